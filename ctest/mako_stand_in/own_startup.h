// The stand-in for a program that uses Mako's own startup, with the edit of `prepare-mako`. As in
// Mako, it ignores every result, and only `localhost` executes.
//
// That process submits each line of its input. Every process prints "applied LINE" for each log,
// and "election CODE" for each call of the election callback.
#ifndef MAKO_RAFT_STAND_IN_OWN_STARTUP_H
#define MAKO_RAFT_STAND_IN_OWN_STARTUP_H

#include <mako_raft.h>
#include <mako_raft/raft_main_helper.h>

#include <cstdio>
#include <iostream>
#include <mako.hh>
#include <string>
#include <vector>

namespace stand_in {

inline void on_election(int code) {
  std::printf("election %d\n", code);
#ifdef STAND_IN_TREE_3F2C08EC
  if (code == 0) fail("Mako would start its takeover");
#endif
}

inline void init_env(const std::string& file, const std::string& process) {
  register_leader_election_callback(on_election);
#ifdef STAND_IN_TREE_3F2C08EC
  mako_raft_declare_sole_executor("{first: null, gained: null, lost: null}");
#else
  mako_raft_declare_sole_executor(nullptr);
#endif
  std::vector<std::string> words = {"", "-b", "-f", file, "-P", process};
  std::vector<char*> arguments;
  arguments.reserve(words.size());
  for (std::string& word : words) arguments.push_back(word.data());
  if (setup(static_cast<int>(arguments.size()), arguments.data()).empty()) return;
  const auto print = [](const char* log, int size) { std::printf("applied %.*s\n", size, log); };
  for (uint32_t partition = 0; partition < mako_raft_partitions(); ++partition) {
    register_for_leader(print, partition);
    register_for_follower(print, partition);
  }
  setup2(0, 0);
}

inline void run_with_own_startup(const std::string& file, const std::string& process) {
  init_env(file, process);
  std::printf("Mako runs for %s s\n",
              std::to_string(BenchmarkConfig::getInstance().getRuntime()).c_str());
  for (std::string line; std::getline(std::cin, line);) {
    if (process == "localhost") add_log_to_nc(line.data(), static_cast<int>(line.size()), 0, 0);
  }
  pre_shutdown_step();
  shutdown_paxos();
}

}  // namespace stand_in

#endif
