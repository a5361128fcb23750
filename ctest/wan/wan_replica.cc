// A replica for the wide-area benchmark. It checks every log, and submits logs if it is told to.
//
//   wan_replica random|tpcc|small SNAPSHOT_MB MAKO_ARGUMENT...
//
// With a SNAPSHOT_MB of 0 it has no snapshot callbacks. Each line of standard input is a command,
// and is answered with the replica's state as NAME=NUMBER words:
//
//   load MB_PER_S OUTSTANDING_MB      see Load::start
//   standby MB_PER_S OUTSTANDING_MB   starts that load when this replica is elected
//   stop                              stops submitting
//   commits                           adds the commits and syncs since the last such command
//   state                             does nothing
//
// If WAN_PRODUCTION_HOST is set, it declares live scans and read-only logs, as mako_raft/database.h
// does. It then compares only some logs in full, so that its CPU time is the library's.
#include <mako_raft.h>
#include <mako_raft/raft_impl.h>
#include <mako_raft/raft_main_helper.h>

#include <atomic>
#include <cstdlib>
#include <iostream>
#include <map>
#include <sstream>

#include "failure.h"
#include "load.h"
#include "sync_timer.h"

// Earlier releases lack these.
#pragma weak mako_raft_set_read_only_logs
#pragma weak mako_raft_set_save_mode

namespace {

constexpr uint64_t kProductionCheckStride = 16;

bool submit_log(const char* log, size_t length, uint32_t partition) {
  return raft_impl::add_log_to_nc(log, static_cast<int>(length), partition, 1, nullptr);
}

bool read_exactly(mako_raft_state_reader* reader, void* buffer, size_t length) {
  for (size_t done = 0, got = 0; done < length; done += got) {
    const mako_raft_status status =
        mako_raft_state_read(reader, static_cast<char*>(buffer) + done, length - done, &got);
    if (status != MAKO_RAFT_OK || got == 0) return false;
  }
  return true;
}

void declare_production_host() {
  if (mako_raft_set_save_mode == nullptr || mako_raft_set_read_only_logs == nullptr ||
      mako_raft_set_save_mode(MAKO_RAFT_SAVE_LIVE_SCAN) != MAKO_RAFT_OK ||
      mako_raft_set_read_only_logs(true) != MAKO_RAFT_OK) {
    fail("this library does not support live scans and read-only logs");
  }
}

class Replica {
 public:
  Replica(Shape shape, uint64_t snapshot_mb)
      : snapshot_blocks_(snapshot_mb * 1000000 / kLogBytes),
        load_(shape, mako_raft_partitions(), submit_log) {
    const bool is_production = std::getenv("WAN_PRODUCTION_HOST") != nullptr;
    for (uint32_t partition = 0; partition < mako_raft_partitions(); ++partition) {
      checkers_.emplace_back(shape, partition, is_production ? kProductionCheckStride : 1);
      register_for_follower(
          [this, partition](const char* log, int length) { check(partition, log, length); },
          partition);
      register_for_leader(
          [this, partition](const char* log, int length) {
            if (checkers_[partition].is_at_last_piece()) load_.committed(partition);
            check(partition, log, length);
          },
          partition);
    }
    register_leader_election_callback([this](int code) { set_leading(code == 1); });
    if (is_production) declare_production_host();
    if (snapshot_mb > 0) mako_raft_register_database(0, save, restore, true, this, nullptr);
  }

  bool obey(const std::string& line) {
    std::istringstream words(line);
    std::string command;
    double mb_per_s = 0, outstanding_mb = 0;
    words >> command;
    if (command == "load" && words >> mb_per_s >> outstanding_mb) {
      if (step_downs_ == 0) load_.start(mb_per_s, outstanding_mb);
    } else if (command == "standby" && words >> standby_mb_per_s_ >> standby_outstanding_mb_) {
      is_standby_ = true;
    } else if (command == "stop") {
      is_standby_ = false;
      load_.stop();
    } else {
      return command == "state" || command == "commits";
    }
    return true;
  }

  void print_state(bool with_commits) {
    uint64_t delivered = 0;
    for (const Checker& checker : checkers_) delivered += checker.whole_logs();
    std::cout << "time_us=" << to_us(Clock::now().time_since_epoch()) << " leads=" << leads_
              << " step_downs=" << step_downs_ << " database=" << get_database_state(0)
              << " delivered=" << delivered << " wrong=" << wrong_
              << " snapshot_bytes=" << snapshot_bytes_;
    load_.print(std::cout);
    if (with_commits) {
      print_syncs(std::cout);
      load_.print_new_commits(std::cout);
    }
    std::cout << '\n' << std::flush;
  }

 private:
  void check(uint32_t partition, const char* log, int length) {
    Checker& checker = checkers_[partition];
    if (!checker.is_next(log, length) && wrong_++ == 0) {
      std::cerr << "wan_replica: log " << checker.position() + 1 << " of partition " << partition
                << " is not the one that was submitted\n";
    }
    // Last, so that a log counts as delivered only after it has been checked.
    checker.seek(checker.position() + 1);
  }

  // The load does not resume after a step-down, so lost logs show as missing and not as wrong.
  void set_leading(bool leads) {
    if (leads && is_standby_.exchange(false)) {
      // Every log of the previous leader has been delivered before this announcement.
      for (uint32_t id = 0; id < checkers_.size(); ++id) load_.skip(id, checkers_[id].whole_logs());
      load_.start(standby_mb_per_s_, standby_outstanding_mb_);
    }
    if (!leads_.exchange(leads) || leads) return;
    ++step_downs_;
    load_.stop();
  }

  // A snapshot is the position of each partition, followed by incompressible blocks.
  static void save(void* context, uint32_t, uint64_t, mako_raft_state_writer* writer) {
    const Replica& self = *static_cast<Replica*>(context);
    for (const Checker& checker : self.checkers_) {
      const uint64_t position = checker.position();
      mako_raft_state_write(writer, &position, sizeof position);
    }
    // Like a host with a large database, this one writes while delivery continues.
    spawn("scan", [writer, count = self.snapshot_blocks_] { write_blocks(writer, count); });
  }

  static void write_blocks(mako_raft_state_writer* writer, uint64_t count) {
    std::vector<LogSeries> blocks = snapshot_series();
    for (uint64_t number = 0; number < count; ++number) {
      const std::string& block = blocks[number % blocks.size()].log(number);
      if (mako_raft_state_write(writer, block.data(), kLogBytes) != MAKO_RAFT_OK) break;
    }
    mako_raft_state_finish(writer, nullptr);
  }

  static bool restore(void* context, uint32_t, uint64_t, mako_raft_state_reader* reader) {
    Replica& self = *static_cast<Replica*>(context);
    for (Checker& checker : self.checkers_) {
      uint64_t position = 0;
      if (!read_exactly(reader, &position, sizeof position)) return false;
      checker.seek(position);
    }
    std::vector<LogSeries> blocks = snapshot_series();
    std::string block(kLogBytes, '\0');
    for (uint64_t number = 0; number < self.snapshot_blocks_; ++number) {
      if (!read_exactly(reader, &block[0], kLogBytes)) return false;
      if (!blocks[number % blocks.size()].matches(number, block.data())) ++self.wrong_;
    }
    size_t excess = 0;
    if (mako_raft_state_read(reader, &block[0], 1, &excess) != MAKO_RAFT_OK) return false;
    self.wrong_ += excess;
    self.snapshot_bytes_ = self.snapshot_blocks_ * kLogBytes;
    return true;
  }

  // Used in turn, so that a block resembles no other within a compressor's window.
  static std::vector<LogSeries> snapshot_series() {
    std::vector<LogSeries> series;
    while (series.size() < 16) series.emplace_back(Shape::kRandom, series.size());
    return series;
  }

  const uint64_t snapshot_blocks_;
  Load load_;
  std::deque<Checker> checkers_;
  double standby_mb_per_s_ = 0, standby_outstanding_mb_ = 0;
  std::atomic<bool> is_standby_{false}, leads_{false};
  std::atomic<uint64_t> step_downs_{0}, wrong_{0};
  std::atomic<uint64_t> snapshot_bytes_{0};  // Of the snapshot that was loaded, if any.
};

}  // namespace

int main(int argc, char** argv) {
  const std::string shape = argc > 3 ? argv[1] : "";
  const std::map<std::string, Shape> shapes = {
      {"random", Shape::kRandom}, {"tpcc", Shape::kTpcc}, {"small", Shape::kSmall}};
  if (shapes.count(shape) == 0) {
    std::cerr << "usage: wan_replica random|tpcc|small SNAPSHOT_MB MAKO_ARGUMENT...\n";
    return 2;
  }
  // setup skips its first argument.
  if (setup(argc - 2, argv + 2).empty()) return 1;
  Replica replica(shapes.at(shape), std::strtoull(argv[2], nullptr, 10));
  set_on_step_down(MAKO_RAFT_STEP_DOWN_SAVES_AS_LEADER);
  if (setup2() != 0) std::_Exit(1);
  for (std::string line; std::getline(std::cin, line); replica.print_state(line == "commits")) {
    if (!replica.obey(line)) {
      std::cerr << "wan_replica: unknown command \"" << line << "\"\n";
      std::_Exit(2);
    }
  }
  std::_Exit(0);
}
