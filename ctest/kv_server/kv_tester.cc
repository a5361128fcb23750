// Runs the tester for hosts on the database of examples/kv_server.
#include <cstdint>
#include <iostream>
#include <memory>
#include <random>
#include <sstream>
#include <string>
#include <vector>

#include "shard_database.h"

int main() try {
  // Each K becomes a key.
  const std::vector<std::string> requests = {
      "set K 5",  "set K text px 30", "set K 7 nx",   "get K",  "incr K",   "del K K", "append K 1",
      "mget K K", "mset K 1 K 2",     "pexpire K 50", "pttl K", "exists K", "scan 0",  "sweep 0"};
  std::mt19937 random(1);  // NOLINT(bugprone-random-generator-seed): the test must repeat.
  std::vector<mako_raft::TestLog> logs;
  for (int64_t now = 1'000; now < 2'500; now += 5) {
    std::istringstream words(requests[random() % requests.size()]);
    kv::Request request;
    for (std::string word; words >> word;) {
      request.push_back(word == "K" ? "key" + std::to_string(random() % 12) : word);
    }
    kv::Batch batch;
    batch.add({{request}});
    logs.push_back({0, kv::ShardDatabase::log_of(kv::Format::kSecond, now, batch.bytes())});
  }
  const auto new_host = [](const std::string&) {
    return kv::ShardDatabase::callbacks(std::make_shared<kv::ShardDatabase>());
  };
  return mako_raft::test_host(new_host, logs).is_partial ? 1 : 0;
} catch (const std::exception& error) {
  std::cerr << error.what() << '\n';
  return 1;
}
