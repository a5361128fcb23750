// Runs the tester for hosts on examples/sqlite. Each line of standard input is a client's SQL.
//
//   sqlite_tester [FILE]     begins with a copy of this database, as after an import
//
// It prints the answer to each line. Lines that begin with SELECT are logs too.
#include <filesystem>
#include <iostream>
#include <memory>
#include <string>
#include <vector>

#include "../../examples/sqlite/database.h"

int main(int argc, char** argv) try {
  std::vector<mako_raft::TestLog> logs;
  for (std::string line; std::getline(std::cin, line);) logs.push_back({0, Database::log_of(line)});
  size_t printed = 0;
  const auto new_host = [&](const std::string& directory) {
    const std::string path = directory + "/a.db";
    if (argc > 1 && !std::filesystem::exists(path)) std::filesystem::copy_file(argv[1], path);
    const auto database = std::make_shared<Database>(path);
    mako_raft::ShardHost host = Database::callbacks(database, [](uint64_t, uint64_t) {});
    host.apply = [&, database, apply = host.apply](const mako_raft_committed_log& log) {
      const bool is_first_run = printed < logs.size();
      // Only some replicas serve a read, which must not change what they do next.
      if (!is_first_run && log.slot % 3 == 0) {
        const std::string& other = logs[log.slot % logs.size()].bytes;
        database->read(other.substr(other.find(' ')));
      }
      std::string answer = apply(log);
      if (is_first_run) std::cout << answer << '\n';
      printed += is_first_run ? 1 : 0;
      return answer;
    };
    return host;
  };
  return mako_raft::test_host(new_host, logs).is_partial ? 1 : 0;
} catch (const std::exception& error) {
  std::cerr << error.what() << '\n';
  return 1;
}
