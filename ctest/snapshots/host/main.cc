// A host that treats the library as Mako does: it has several partitions, executes before it
// submits, holds transactions in a batch, cannot undo, and saves and loads slowly.
//
// Each line of standard input is a list of NAME=NUMBER words: the knobs of knobs.h, or the commands
// of Host::obey. The first line is read before setup2. Each line is answered with the state, as
// JSON. The end of the input shuts the host down.
#include <dlfcn.h>
#include <mako_raft.h>
#include <pthread.h>
#include <sys/prctl.h>

#include <atomic>
#include <cerrno>
#include <csignal>
#include <iostream>
#include <sstream>
#include <stdexcept>

#include "workers.h"

namespace {

std::atomic<int64_t> threads_left{INT64_MAX};

// Measures the longest time without a commit of this process's own logs.
class GapMeter {
 public:
  void reset() {
    const std::lock_guard<std::mutex> lock(mutex_);
    last_ = Clock::now();
    longest_ = {};
  }

  void committed() {
    const std::lock_guard<std::mutex> lock(mutex_);
    const auto now = Clock::now();
    longest_ = std::max(longest_, now - last_);
    last_ = now;
  }

  int64_t longest_ms() const {
    const std::lock_guard<std::mutex> lock(mutex_);
    return std::max(longest_, Clock::now() - last_) / std::chrono::milliseconds(1);
  }

 private:
  mutable std::mutex mutex_;
  Clock::time_point last_ = Clock::now();
  Clock::duration longest_{};
};

class Install : public janus::PreparedStateMachineSnapshotInstall {
 public:
  explicit Install(std::function<void()> commit) : commit_(std::move(commit)) {}

  bool Commit() override {
    commit_();
    return true;
  }

 private:
  std::function<void()> commit_;
};

class Host {
 public:
  void obey(const std::string& line) {
    std::istringstream words(line);
    std::string name;
    for (int64_t value = 0; std::getline(words >> std::ws, name, '=') >> value;) {
      if (name == "reset_gap") {
        gaps_.reset();
      } else if (name == "threads_left") {
        threads_left = value;
      } else if (name == "set_persisted") {
        last_status_ = mako_raft_set_persisted(0, value);
      } else if (name == "execute_unlogged") {
        Batch batch{0, {{static_cast<uint64_t>(value)}}};
        database_.execute(0, &batch);
      } else if (name == "recall_slot") {
        recalled_ = database_.recall(knobs_["recall_partition"], value);
      } else if (name == "declare_true") {
        database_.declare_true();
      } else {
        knobs_.set(name, value);
        workers_.set_rate(knobs_["rate"]);
      }
    }
  }

  void register_callbacks() {
    for (uint32_t partition = 0; partition < partitions_; ++partition) {
      register_delivery(partition);
      if (partition < knobs_["parts"]) register_snapshots(partition);
      if (knobs_["persisted"]) mako_raft_set_persisted(partition, knobs_["persisted"]);
    }
    if (knobs_["format"]) mako_raft_set_host_format(knobs_["format"]);
    raft_impl::register_leader_election_callback([this](int code) {
      step_downs_ += code != 1 && workers_.leads();
      if (code == 1) inherited_logs_ = database_.logs();
      workers_.set_leading(code == 1);
    });
    if (knobs_["pause"]) {
      raft_impl::register_pause_callbacks([this] { pause(); }, [this] { resume(); });
    }
  }

  // Does not wait to be told that this process leads, so the database may still be empty.
  void execute_if_eager() {
    if (!knobs_["eager"]) return;
    for (uint32_t partition = 0; partition < partitions_; ++partition) {
      Batch batch{0, {{1, 2, 3, 4}}};
      const char* log = reinterpret_cast<const char*>(&batch);
      if (knobs_["undo"]) {
        database_.execute_or_undo(partition, &batch, [&] {
          return mako_raft_submit(log, sizeof batch, partition, nullptr, nullptr) == MAKO_RAFT_OK;
        });
      } else {
        database_.execute(partition, &batch);
        raft_impl::add_log_to_nc(log, sizeof batch, partition, 0);
      }
    }
  }

  void print_state() const {
    // Read first: if no worker runs, the tables include everything that was executed.
    std::cout << "{\"running\":" << workers_.running() << ",\"tables\":\"";
    uint64_t logs = 0, log_bytes = 0, stale_logs = 0, differing = 0, refused = 0, lost = 0;
    uint32_t partition = 0;
    for (const Table& table : database_.tables()) {
      std::cout << table.slot << ':' << std::hex << table.contents << std::dec << ' ';
      logs += table.slot;
      log_bytes += table.log_bytes;
      stale_logs += table.stale_logs;
      differing += table.contents != table.replayed;
      mako_raft_counters counters{};
      counters.size = sizeof counters;
      mako_raft_get_counters(partition++, &counters);
      refused += counters.refused;
      lost += counters.lost;
    }
    std::cout << '"';
    const auto field = [](const char* name, uint64_t value) {
      std::cout << ",\"" << name << "\":" << value;
    };
    field("logs", logs);
    field("log_bytes", log_bytes);
    field("stale_logs", stale_logs);
    field("differing", differing);
    field("refused", refused);
    field("lost", lost);
    field("leads", workers_.leads() && raft_impl::is_replication_leader(0));
    field("step_downs", step_downs_);
    field("inherited_logs", inherited_logs_);
    field("complete", raft_impl::get_database_state(0) == 1);
    field("saving", saving_);
    field("loading", loading_);
    field("saves", saves_);
    field("loads", loads_);
    field("pauses", pauses_);
    field("resumes", resumes_);
    field("longest_gap_ms", gaps_.longest_ms());
    field("last_status", last_status_);
    field("recalled", recalled_);
    std::cout << "}\n" << std::flush;
  }

  int shut_down() {
    workers_.join();
    raft_impl::pre_shutdown_step();
    // The driver judges lost logs by the counters.
    const int status = raft_impl::shutdown_paxos();
    return status == 2 ? 0 : status;
  }

 private:
  void register_delivery(uint32_t partition) {
    const auto callback = [this, partition](bool is_own) {
      return [this, partition, is_own](const char*& log, int length, int, int slot, auto&) {
        require(saving_ + loading_ == 0, "a log is delivered during a save or a load");
        knobs_.wait_until_zero("hold_apply");
        if (!is_own) std::this_thread::sleep_for(std::chrono::milliseconds(knobs_["apply_ms"]));
        database_.deliver(partition, slot, log, length, is_own);
        if (knobs_["history"]) database_.remember(partition);
        if (is_own) gaps_.committed();
        return 0;
      };
    };
    raft_impl::register_for_leader_par_id_return(callback(true), partition);
    raft_impl::register_for_follower_par_id_return(callback(false), partition);
  }

  void register_snapshots(uint32_t part) {
    if (knobs_["c_api"]) {
      mako_raft_register_database(part, save_from_c, load_from_c, false, this, nullptr);
      return;
    }
    raft_impl::register_snapshot_callbacks_for_partition(
        part, [this, part](uint64_t slot) { return save(part, slot); },
        [this, part](const std::string& image, uint64_t slot) { return load(part, image, slot); });
  }

  uint32_t partitions_of(uint32_t part) const {
    return part + 1 == knobs_["parts"] ? partitions_ - part : 1;
  }

  // Reads the database last, so that a transaction executed during the save is noticed.
  std::string save(uint32_t part, uint64_t slot) {
    if (part == 0 && knobs_["fail_saves"] > 0) {
      knobs_.set("fail_saves", knobs_["fail_saves"] - 1);
      throw std::runtime_error("this save fails on request");
    }
    ++saving_;
    saves_ += part == 0;
    knobs_.wait_until_zero("hold_save");
    std::this_thread::sleep_for(std::chrono::milliseconds(knobs_["save_ms"]));
    std::string image = database_.save(part, partitions_of(part), slot, knobs_["ballast"]);
    --saving_;
    return image;
  }

  std::unique_ptr<Install> load(uint32_t part, const std::string& image, uint64_t slot) {
    loads_ += part == 0;
    if (knobs_["fail_loads"] != 0) throw std::runtime_error("this load fails on request");
    ++loading_;
    knobs_.wait_until_zero("hold_load");
    std::this_thread::sleep_for(std::chrono::milliseconds(knobs_["load_ms"]));
    --loading_;
    return std::make_unique<Install>(
        [this, part, tables = Database::parse(image, partitions_of(part), slot)] {
          require(!workers_.leads(), "a snapshot is loaded into a leader");
          database_.install(part, tables);
        });
  }

  static void save_from_c(void* host, uint32_t part, uint64_t slot,
                          mako_raft_state_writer* writer) {
    const std::string image = static_cast<Host*>(host)->save(part, slot);
    mako_raft_state_write(writer, image.data(), image.size());
    mako_raft_state_finish(writer, nullptr);
  }

  static bool load_from_c(void* host, uint32_t part, uint64_t slot,
                          mako_raft_state_reader* reader) {
    std::string image;
    std::array<char, 65536> piece{};
    for (size_t got = 1; got > 0; image.append(piece.data(), got)) {
      if (mako_raft_state_read(reader, piece.data(), piece.size(), &got) != MAKO_RAFT_OK) {
        return false;
      }
    }
    return static_cast<Host*>(host)->load(part, image, slot)->Commit();
  }

  void pause() {
    require(pauses_++ == resumes_, "a paused host is paused again");
    knobs_.wait_until_zero("hold_pause");
    workers_.set_paused(true);
  }

  void resume() {
    require(++resumes_ == pauses_, "a host that is not paused is resumed");
    workers_.set_paused(false);
  }

  const uint32_t partitions_ = mako_raft_partitions();
  Knobs knobs_;
  Database database_{partitions_};
  Workers workers_{partitions_, &database_, &knobs_};
  GapMeter gaps_;
  std::atomic<uint64_t> saving_{0}, loading_{0};                        // Running callbacks.
  std::atomic<uint64_t> saves_{0}, loads_{0}, pauses_{0}, resumes_{0};  // Calls begun.
  std::atomic<uint64_t> step_downs_{0};
  std::atomic<uint64_t> inherited_logs_{0};  // In the database when it was last told that it leads.
  mako_raft_status last_status_ = MAKO_RAFT_OK;
  uint64_t recalled_ = 0;
};

}  // namespace

// Stands in for RLIMIT_NPROC, which does not apply to root and counts unrelated processes.
extern "C" int pthread_create(pthread_t* thread, const pthread_attr_t* attributes,
                              void* (*start)(void*), void* argument) noexcept {
  using Create = int (*)(pthread_t*, const pthread_attr_t*, void* (*)(void*), void*);
  static const auto create = reinterpret_cast<Create>(dlsym(RTLD_NEXT, "pthread_create"));
  return --threads_left < 0 ? EAGAIN : create(thread, attributes, start, argument);
}

int main(int argc, char** argv) {
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  std::string line;
  if (!std::getline(std::cin, line) || raft_impl::setup(argc, argv).empty()) return 1;
  Host host;
  host.obey(line);
  host.register_callbacks();
  require(raft_impl::setup2() == 0, "setup2 failed");
  host.execute_if_eager();
  for (host.print_state(); std::getline(std::cin, line); host.print_state()) host.obey(line);
  return host.shut_down();
}
