// A replica of a shard, on the functions that Mako calls. The lines that you type into the leader
// arrive on all replicas, in one order.
//
//   helper=$(pkg-config --variable=helper mako-raft)
//   c++ -o replica replica.cc $helper $(pkg-config --cflags --libs mako-raft)
//   ./replica -f shard.yml -P localhost         and in two more terminals with -P p1 and -P p2
#include <mako_raft.h>
#include <mako_raft/raft_main_helper.h>

#include <iostream>
#include <string>

int main(int argc, char* argv[]) {
  // What is wrong with the arguments or the file stands in the library's log, on standard error.
  if (setup(argc, argv).empty()) return 1;

  // Called for each log, on a thread of the library.
  auto print_line = [](const char*& log, int len, int, int slot,
                       std::queue<std::tuple<int, int, int, int, const char*>>&) {
    std::cout << std::to_string(slot) + ": " + std::string(log, len) + "\n" << std::flush;
    return 0;
  };
  // The first gets the logs that this process submitted, the second all others.
  register_for_leader_par_id_return(print_line, 0);
  register_for_follower_par_id_return(print_line, 0);

  // Called when this process becomes the leader, and when another has taken over.
  register_leader_election_callback([](int code) {
    std::cout << (code == 1 ? "This replica leads: type here.\n" : "Another replica leads.\n")
              << std::flush;
  });
  // This host acts only on committed logs, so a refused log does not make it diverge.
  set_on_step_down(MAKO_RAFT_STEP_DOWN_SAVES_AS_LEADER);
  if (setup2() != 0) return 1;

  // A log that is typed into another replica is refused; the library says so on standard error.
  std::string line;
  while (std::getline(std::cin, line)) add_log_to_nc(line.data(), static_cast<int>(line.size()), 0);

  // Ctrl-D: what was accepted is replicated, and another replica takes over.
  pre_shutdown_step();
  return shutdown_paxos();
}
