// The host that bench_waits.py runs.
//
//   host serve FILE PROCESS     keeps every log as its database. For each line "COUNT BYTES" of
//                               standard input, it commits that many logs and prints "done"
//   host INTERFACE FILE PROCESS CALLS
//                               prints the microseconds for a log and for a read barrier, on a sole
//                               voter. INTERFACE is c, c++ or mako
#include <mako_raft/raft_main_helper.h>
#include <mako_raft/shard.h>

#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <deque>
#include <iostream>
#include <map>
#include <mutex>
#include <stdexcept>
#include <string>

namespace {

constexpr uint32_t kPartitions = 24;
constexpr std::chrono::milliseconds kTimeout(60'000);
constexpr size_t kBlockBytes = size_t{1} << 20U;

void check(mako_raft_status status) { mako_raft::detail::throw_unless_ok(status); }

void check(const mako_raft::Pending& pending) {
  const mako_raft::ShardResult result = pending.wait();
  if (!result.is_ok()) throw std::runtime_error(result.error);
}

void await_leadership(const mako_raft::Shard& shard) {
  for (auto state = shard.state(); !state.is_leader; state = shard.state()) {
    check(shard.watch_state(state.version));
  }
}

std::deque<std::string>& blocks_of(uint32_t partition) {
  static std::mutex mutex;
  static std::map<uint32_t, std::deque<std::string>> partitions;
  const std::lock_guard<std::mutex> guard(mutex);
  return partitions[partition];
}

void serve(const char* file, const char* process) {
  mako_raft::ShardHost host;
  host.apply = [](const mako_raft_committed_log& log) {
    blocks_of(log.partition).emplace_back(log.bytes, log.length);
    return std::string();
  };
  host.save = [](uint32_t partition, mako_raft::ShardOutput& output) {
    for (const std::string& block : blocks_of(partition)) output.write(block);
  };
  host.load = [](uint32_t partition, mako_raft::ShardInput& input) {
    std::deque<std::string>& blocks = blocks_of(partition) = {};
    while (!blocks.emplace_back(input.read(kBlockBytes)).empty()) continue;
  };
  const mako_raft::Shard shard(process, {file}, host);
  for (size_t count = 0, bytes = 0; std::cin >> count >> bytes; std::cout << "done" << std::endl) {
    await_leadership(shard);
    const std::string log(bytes, 'x');
    // With one log for each partition, each becomes an entry.
    std::deque<mako_raft::Pending> outstanding;
    for (size_t number = 0; number < count; ++number) {
      outstanding.push_back(shard.submit(number % kPartitions, log));
      if (outstanding.size() < kPartitions) continue;
      check(outstanding.front());
      outstanding.pop_front();
    }
    for (const mako_raft::Pending& pending : outstanding) check(pending);
  }
}

template <class Call>
void print_time(int calls, const Call& call) {
  call();
  const auto start = std::chrono::steady_clock::now();
  for (int number = 0; number < calls; ++number) call();
  const std::chrono::duration<double, std::micro> time = std::chrono::steady_clock::now() - start;
  std::cout << time.count() / calls << '\n';
}

void time_shard(bool uses_class, const char* file, const char* process, int calls) {
  mako_raft::ShardHost wrapped;
  wrapped.apply = [](const mako_raft_committed_log&) { return std::string(); };
  mako_raft_extended_host plain{};
  plain.base.apply = [](void*, const mako_raft_committed_log*, mako_raft_output*) {};
  const mako_raft::Shard shard(
      process, {file}, uses_class ? mako_raft::AnyHost(wrapped) : mako_raft::AnyHost(plain));
  await_leadership(shard);
  const std::string log(100, 'x');
  if (uses_class) {
    print_time(calls, [&] { check(shard.submit(0, log)); });
    return print_time(calls, [&] { check(shard.read_barrier(kTimeout)); });
  }
  print_time(calls, [&] {
    mako_raft_receipt* receipt = nullptr;
    check(mako_raft_shard_submit(shard.handle(), 0, log.data(), log.size(), &receipt));
    check(mako_raft_receipt_wait(receipt, -1, nullptr, nullptr, nullptr));
    mako_raft_receipt_free(receipt);
  });
  print_time(calls, [&] { check(mako_raft_shard_read_barrier(shard.handle(), kTimeout.count())); });
}

void time_mako(const char* file, const char* process, int calls) {
  const char* const arguments[] = {"host", "-f", file, "-P", process};
  check(mako_raft_setup(5, arguments, nullptr));
  register_for_leader([](const char*, int) {}, 0);
  check(mako_raft_setup2(0, -1));
  const std::string log(100, 'x');
  print_time(calls, [&] {
    add_log_to_nc(log.data(), static_cast<int>(log.size()), 0, 0);
    check(mako_raft_wait_for_submit(0));
  });
  print_time(calls, [] { check(mako_raft_read_barrier(kTimeout.count())); });
  check(mako_raft_shutdown());
}

}  // namespace

int main(int argc, char** argv) try {
  const std::string mode = argc > 1 ? argv[1] : "";
  if (mode == "serve" && argc == 4) {
    serve(argv[2], argv[3]);
  } else if (mode == "mako" && argc == 5) {
    time_mako(argv[2], argv[3], std::stoi(argv[4]));
  } else if ((mode == "c" || mode == "c++") && argc == 5) {
    time_shard(mode == "c++", argv[2], argv[3], std::stoi(argv[4]));
  } else {
    throw std::runtime_error("usage: host serve|c|c++|mako FILE PROCESS [CALLS]");
  }
  return 0;
} catch (const std::exception& error) {
  std::cerr << error.what() << '\n';
  return 1;
}
