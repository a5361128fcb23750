// What the leader holds for one partition: its batch, and the transfers that clients wait for.
#ifndef BANK_PARTITION_H
#define BANK_PARTITION_H

#include <mako_raft/failover.h>
#include <mako_raft/raft_main_helper.h>

#include <cstring>
#include <deque>
#include <fstream>
#include <string>
#include <vector>

#include "ledger.h"
#include "service.h"

// A log is a count, that many transfers, and padding.
inline std::string encode_log(const std::vector<Transfer>& transfers, size_t least_bytes) {
  const uint64_t count = transfers.size();
  std::string log(reinterpret_cast<const char*>(&count), sizeof count);
  for (const Transfer& transfer : transfers) {
    log.append(reinterpret_cast<const char*>(&transfer), sizeof transfer);
  }
  if (log.size() < least_bytes) log += "PADDING";  // For the tests that capture packets.
  log.resize(std::max(log.size(), least_bytes));
  return log;
}

inline std::vector<Transfer> decode_log(const char* log, size_t size) {
  uint64_t count = 0;
  require(size >= sizeof count, "a log has no count");
  std::memcpy(&count, log, sizeof count);
  require(count <= (size - sizeof count) / sizeof(Transfer), "a log is truncated");
  std::vector<Transfer> transfers(count);
  if (count > 0) std::memcpy(transfers.data(), log + sizeof count, count * sizeof(Transfer));
  return transfers;
}

class Partition {
 public:
  Partition(uint32_t id, size_t log_bytes, Ledger* ledger)
      : id_(id), log_bytes_(log_bytes), ledger_(ledger) {}

  // After a takeover, the outcome of the transfers that were not acknowledged stays unknown.
  void begin_session(uint64_t session, bool is_takeover, uint64_t epoch) {
    const std::lock_guard<std::mutex> lock(mutex_);
    require(batch_.empty(), "a worker has parked with a batch");
    if (is_takeover) unacknowledged_.clear();
    session_ = session;
    epoch_ = epoch;
    promised_ = ledger_->clock();
  }

  // Returns the size of the batch.
  size_t execute(uint32_t from, uint32_t to, int64_t amount) {
    const std::lock_guard<std::mutex> lock(mutex_);
    batch_.push_back(ledger_->execute(session_, from, to, amount));
    unacknowledged_.push_back({batch_.back(), now_us(), 0});
    return batch_.size();
  }

  // This shard's half of a transfer to another, whose clock is `theirs`. Returns its timestamp.
  uint64_t pay(uint32_t from, int64_t amount, uint64_t theirs) {
    const std::lock_guard<std::mutex> lock(mutex_);
    batch_.push_back(ledger_->pay(session_, from, amount, theirs));
    unacknowledged_.push_back({batch_.back(), now_us(), epoch_});
    return batch_.back().timestamp;
  }

  // Like Mako, the bank does not learn whether the log was accepted.
  void submit_batch(size_t least_bytes = 0) {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (batch_.empty()) return;
    const std::string log = encode_log(batch_, std::max(log_bytes_, least_bytes));
    add_log_to_nc(log.data(), static_cast<int>(log.size()), id_);
    batch_.clear();
  }

  // The C++ layer drops this log before the partition's queue sees it.
  void submit_with_negative_length() {
    const std::lock_guard<std::mutex> lock(mutex_);
    add_log_to_nc("", -1, id_);
    batch_.clear();
  }

  // A log without a timestamp.
  void submit_marker() const {
    const std::string log = encode_log({}, 0);
    add_log_to_nc(log.data(), static_cast<int>(log.size()), id_);
  }

  // `fastest` is the clock of the cluster.
  void promise(uint64_t fastest = 0) {
    const std::lock_guard<std::mutex> lock(mutex_);
    const uint64_t now = ledger_->promisable(fastest);
    if (batch_.empty() && now > promised_ && mako_raft::promise(id_, now)) promised_ = now;
  }

  // Appends "SESSION NUMBER" to a file that outlives this process, and that the driver reads.
  void acknowledge(Service* service) {
    const std::lock_guard<std::mutex> lock(mutex_);
    const uint64_t watermark = mako_raft::watermark();
    ledger_->forget_through(watermark);
    std::map<uint64_t, uint64_t> newest;
    for (; !unacknowledged_.empty(); unacknowledged_.pop_front()) {
      const Waiting& client = unacknowledged_.front();
      if (client.transfer.timestamp > watermark) break;
      newest[client.transfer.session] = client.transfer.number;
      service->acknowledged(client.executed_us, client.epoch);
    }
    for (const auto& session : newest) {
      // One write of a size that divides a page, so that a kill cannot tear it.
      std::string line = std::to_string(session.first) + ' ' + std::to_string(session.second);
      line.resize(31, ' ');
      clients_ << line << '\n' << std::flush;
    }
  }

 private:
  struct Waiting {
    Transfer transfer;
    uint64_t executed_us;
    uint64_t epoch;  // 0 for a transfer within the shard.
  };

  const uint32_t id_;
  const size_t log_bytes_;
  Ledger* const ledger_;
  std::mutex mutex_;
  uint64_t session_ = 0;
  uint64_t epoch_ = 0;
  uint64_t promised_ = 0;
  std::vector<Transfer> batch_;
  std::deque<Waiting> unacknowledged_;
  std::ofstream clients_{"acknowledged", std::ios::app};
};

#endif  // BANK_PARTITION_H
