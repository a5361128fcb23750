// Runs the tester for hosts on examples/service.cc, through the C interface.
#include <vector>

#define main service_main
#include "../../examples/service.cc"  // NOLINT(bugprone-suspicious-include): it has no header.
#undef main

int main() {
  const auto new_host = [](void*, const char*) -> const mako_raft_host* {
    static const mako_raft_extended_host host = callbacks();
    values.clear();
    return &host.base;
  };
  const std::vector<std::string> texts = {"/a 1", "/b two words", "/a ", "/c 3", "/b 4"};
  std::vector<mako_raft_test_log> logs;
  logs.reserve(texts.size());
  for (const std::string& text : texts) logs.push_back({0, text.data(), text.size()});
  bool is_partial = true;
  if (mako_raft_test_host(new_host, nullptr, logs.data(), logs.size(), &is_partial) !=
      MAKO_RAFT_OK) {
    fprintf(stderr, "%s\n", mako_raft_last_error());
  }
  return is_partial ? 1 : 0;
}
