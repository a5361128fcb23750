// A bank that fails over with the watermark. Like Mako, it executes first and submits batches with
// add_log_to_nc. Its snapshots scan the live database.
//
// The driver controls it like the host in ../host: each line of standard input is a list of
// NAME=NUMBER words, and is answered with the state as JSON. The end of the input shuts it down.
#include <mako_raft/digest.h>
#include <mako_raft/streamed_snapshots.h>
#include <sys/prctl.h>

#include <csignal>
#include <iostream>
#include <sstream>

#include "workers.h"

namespace {

std::map<std::string, int64_t> default_knobs() {
  return {
      {"log_bytes", 8192},  // Logs are padded to this size. Read at the start.
      {"rate", 0},          // Logs per second of each busy partition.
      {"tick_ms", 10},      // The workers act once in this time. Read at the start.
      {"eager", 0},         // They submit and promise in each tick, as they always do in a cluster.
      {"markers", 1},       // They sometimes submit a log without a timestamp.
      {"cross_percent", 30},  // In a cluster: the share of transfers to other shards.
      {"call_padding", 0},    // Bytes added to each call that installs. Read at the start.
      {"reply_padding", 0},   // The same for its reply.
      {"scripted", 0},        // The partitions below this number act only on commands.
      {"save_ms", 100},       // The duration of a scan.
      {"ballast", 0},         // Bytes added to a snapshot. The same on all replicas.
      {"undo", 0},            // It offers the undo callback. Read at the start.
      {"fail_undo", 0},       // That callback throws.
      {"ignore_cut", 0},      // A planted bug: replay every committed transfer.
      {"replay_error", 0},  // A planted bug: replay moves this much more money than the leader did.
  };
}

template <class Action>
void for_each_word(const std::string& line, const Action& action) {
  std::istringstream words(line);
  std::string name;
  for (int64_t value = 0; std::getline(words >> std::ws, name, '=') >> value;) action(name, value);
}

// Measures the longest time between two deliveries.
class DeliveryGaps {
 public:
  void note_delivery() {
    const std::lock_guard<std::mutex> lock(mutex_);
    const Clock::time_point now = Clock::now();
    longest_ = std::max(longest_, now - last_);
    last_ = now;
  }

  // Covers the gaps that have ended since the last call.
  uint64_t take_longest_ms() {
    const std::lock_guard<std::mutex> lock(mutex_);
    return std::exchange(longest_, {}) / std::chrono::milliseconds(1);
  }

 private:
  using Clock = std::chrono::steady_clock;

  std::mutex mutex_;
  Clock::time_point last_ = Clock::now();
  Clock::duration longest_{};
};

class Bank : public mako_raft::FailoverHost {
 public:
  explicit Bank(std::map<std::string, int64_t> knobs) : knobs_(std::move(knobs)) {}

  uint64_t timestamp(uint32_t, const char* log, size_t size) override {
    const std::vector<Transfer> transfers = decode_log(log, size);
    return transfers.empty() ? 0 : transfers.back().timestamp;
  }

  void apply(const mako_raft::CommittedLog& log) override {
    require(log.timestamp == timestamp(log.partition, log.data, log.size), "a wrong timestamp");
    require(!is_loading_, "a log is delivered during a load");
    gaps_.note_delivery();
    log_bytes_ += log.size;
    if (log.is_own) {
      require(log.cut == MAKO_RAFT_NO_CUT, "a log that this database has executed is cut");
      return;
    }
    require(!is_executing_, "another replica's log is delivered while the host executes");
    const uint64_t cut = knobs_["ignore_cut"] ? MAKO_RAFT_NO_CUT : log.cut;
    const int64_t error = knobs_["replay_error"];
    for (Transfer transfer : decode_log(log.data, log.size)) {
      transfer.from_balance -= error;
      transfer.to_balance += error;
      if (transfer.timestamp <= cut) {
        ledger_.replay(transfer);
      } else {
        ++dropped_;
      }
    }
  }

  void start_executing(uint64_t after, bool is_takeover) override {
    require(!is_executing_.exchange(true), "a host that executes is started");
    require(!is_saving_ && !is_loading_, "the host is started during a scan or a load");
    require(knobs_["ignore_cut"] || workers_.is_in_cluster() ||
                ledger_.tables().money() == kAccounts * kOpeningBalance,
            "the host is started on a database in which money is not conserved");
    if (is_takeover) ledger_.forget_through(UINT64_MAX);
    ledger_.continue_after(after);
    workers_.start(is_takeover);
  }

  void stop_executing() override {
    workers_.stop();
    require(is_executing_.exchange(false), "a host that does not execute is stopped");
  }

  bool has_undo() const override { return knobs_["undo"] != 0; }

  void undo(uint64_t cut) override {
    require(!is_executing_ && !is_saving_ && !is_loading_, "the database is in use during an undo");
    require(cut >= mako_raft::watermark(), "an acknowledged transfer is undone");
    if (knobs_["fail_undo"]) throw std::runtime_error("the knob fail_undo is set");
    undone_ += ledger_.undo(cut);
    ++undos_;
  }

  // Reads one account at a time while replay continues, so the result alone is inconsistent.
  void save(mako_raft::SnapshotWriter& writer) {
    const Flag saving(&is_saving_);
    require(!is_executing_ && !is_loading_, "a scan begins while the host executes or loads");
    ++saves_;
    const auto began = std::chrono::steady_clock::now();
    const std::chrono::microseconds duration(1000 * knobs_["save_ms"]);
    for (uint32_t number = 0; number < kAccounts; ++number) {
      std::this_thread::sleep_until(began + duration * (number + 1) / kAccounts);
      const Account account = ledger_.account(number);
      writer.write(&account, sizeof account);
    }
    const Tables tables = ledger_.tables();
    const uint64_t count = tables.sessions.size();
    writer.write(&count, sizeof count);
    for (const auto& session : tables.sessions) {
      const uint64_t row[2] = {session.first, session.second};
      writer.write(row, sizeof row);
    }
    const std::vector<char> ballast(knobs_["ballast"]);
    if (!ballast.empty()) writer.write(ballast.data(), ballast.size());
    ++finished_saves_;
  }

  void load(mako_raft::SnapshotReader& reader) {
    const Flag loading(&is_loading_);
    require(!is_executing_ && !is_saving_, "a load begins while the host executes or scans");
    ++loads_;
    Tables tables;
    reader.read(tables.accounts.data(), sizeof tables.accounts);
    uint64_t count = 0;
    for (reader.read(&count, sizeof count); count > 0; --count) {
      uint64_t row[2] = {};
      reader.read(row, sizeof row);
      tables.sessions[row[0]] = row[1];
    }
    std::vector<char> ballast(knobs_["ballast"]);
    if (!ballast.empty()) reader.read(ballast.data(), ballast.size());
    ledger_.install(tables);
  }

  uint64_t digest() const {
    require(!is_executing_, "the database is hashed while the host executes");
    return ledger_.tables().digest();
  }

  // The value of a command is a partition.
  void obey(const std::string& name, int64_t value) {
    if (name == "transfer") {
      // Passes on the 100 that the previous command has paid, so it depends on that transfer.
      workers_.act(value, [this](Partition& it) { it.execute(payer_, payer_ + 1, 100); });
      ++payer_;
    } else if (name == "submit") {
      workers_.act(value, [](Partition& it) { it.submit_batch(); });
    } else if (name == "submit_oversized") {
      workers_.act(value, [](Partition& it) { it.submit_batch(/*least_bytes=*/2U << 20U); });
    } else if (name == "submit_invalid") {
      workers_.act(value, [](Partition& it) { it.submit_with_negative_length(); });
    } else if (name == "promise") {
      workers_.act(value, [](Partition& it) { it.promise(); });
    } else if (name == "measure_gap") {
      gap_ms_ = gaps_.take_longest_ms();
    } else if (name == "measure_latency") {
      latency_us_ = workers_.service().take_median_us();
    } else if (name == "forget_gaps") {
      workers_.service().forget_gaps();
    } else if (name == "list_sessions") {
      lists_sessions_ = true;
    } else {
      knobs_.set(name, value);
      if (name == "rate" || name == "scripted") workers_.finish_rounds();
    }
  }

  void print_state() {
    const auto field = [](const std::string& name, uint64_t value) {
      std::cout << ",\"" << name << "\":" << value;
    };
    const Tables tables = ledger_.tables();
    uint64_t transfers = 0;
    std::cout << "{\"money\":" << tables.money();
    for (const auto& session : tables.sessions) {
      transfers += session.second;
      if (lists_sessions_) field(std::to_string(session.first), session.second);
    }
    lists_sessions_ = false;
    field("transfers", transfers);
    field("log_bytes", log_bytes_);
    field("digest", tables.digest());
    field("clock", ledger_.clock());
    field("watermark", mako_raft::watermark());
    field("dropped", dropped_);
    field("undos", undos_);
    field("undone", undone_);
    field("leads", is_executing_ && mako_raft_is_leader(0));
    field("complete", get_database_state(0) == 1);
    field("saving", is_saving_);
    field("saves", saves_);
    field("finished_saves", finished_saves_);
    field("loads", loads_);
    field("gap_ms", gap_ms_);
    field("latency_us", latency_us_);
    const Service::Period served = workers_.service().period();
    field("served_epoch", served.epoch);
    field("first_served_us", served.first_us);
    field("last_served_us", served.last_us);
    field("served_gap_us", served.longest_gap_us);
    std::cout << "}\n" << std::flush;
  }

  // The workers still run: the library has to stop them, and to commit their batches.
  int shut_down() {
    pre_shutdown_step();
    const int status = shutdown_paxos();
    require(!is_executing_ && !is_saving_, "the host executes or scans after the shutdown");
    workers_.join();
    return status;
  }

 private:
  // Sets a flag while a callback runs, even if an exception ends it.
  class Flag {
   public:
    explicit Flag(std::atomic<bool>* flag) : flag_(flag) {
      require(!flag_->exchange(true), "two scans or two loads overlap");
    }
    ~Flag() { *flag_ = false; }

   private:
    std::atomic<bool>* flag_;
  };

  Knobs knobs_;
  Ledger ledger_;
  Workers workers_{&ledger_, &knobs_};
  std::atomic<bool> is_executing_{false}, is_saving_{false}, is_loading_{false};
  std::atomic<uint64_t> saves_{0}, finished_saves_{0}, loads_{0}, undos_{0}, undone_{0};
  std::atomic<uint64_t> dropped_{0};    // Committed transfers above a cut.
  std::atomic<uint64_t> log_bytes_{0};  // Delivered to this incarnation.
  DeliveryGaps gaps_;
  uint64_t gap_ms_ = 0, latency_us_ = 0;
  uint32_t payer_ = 0;
  bool lists_sessions_ = false;  // In the next answer.
};

}  // namespace

int main(int argc, char** argv) try {
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  std::string line;
  if (!std::getline(std::cin, line) || setup(argc, argv).empty()) return 1;
  auto knobs = default_knobs();
  for_each_word(line, [&](const std::string& name, int64_t value) { knobs.at(name) = value; });

  const auto bank = std::make_shared<Bank>(knobs);
  mako_raft::register_failover(bank);
  mako_raft::register_digest(0, 1, [bank] { return bank->digest(); });
  mako_raft::register_streamed_snapshots(
      0, mako_raft::SaveMode::kLiveScan,
      [bank](mako_raft::SnapshotWriter& writer) { bank->save(writer); },
      [bank](mako_raft::SnapshotReader& reader) { bank->load(reader); });
  require(setup2() == 0, "setup2 failed");

  for (bank->print_state(); std::getline(std::cin, line); bank->print_state()) {
    for_each_word(line, [&](const std::string& name, int64_t value) { bank->obey(name, value); });
  }
  return bank->shut_down();
} catch (const std::exception& error) {
  require(false, error.what());
}
