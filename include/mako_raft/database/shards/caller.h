// The parts of one worker's transaction that lie in other shards.
#ifndef MAKO_RAFT_DATABASE_SHARDS_CALLER_H
#define MAKO_RAFT_DATABASE_SHARDS_CALLER_H

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <mako.hh>
#include <map>
#include <memory>
#include <stdexcept>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "../commit_step.h"
#include "../schema.h"
#include "connection.h"
#include "epoch.h"
#include "messages.h"

namespace mako_raft::detail {

// Reads go to the helper in the other shard at once, and writes wait for the commit. That locks the
// rows in all shards, validates the reads, takes a timestamp above all their clocks, and installs.
class Caller {
 public:
  struct Read {
    uint32_t shard;
    Message request;
  };

  Caller(Epoch& epoch, Schema& schema, uint32_t partition)
      : epoch_(epoch), schema_(schema), partition_(partition), peers_(epoch.cluster().shards()) {}

  // Call it directly after Mako has begun the transaction.
  void begin() {
    abort();
    if (const uint64_t openings = schema_.openings(); openings != compared_openings_) {
      // A greeting compares the tables.
      compared_openings_ = openings;
      for (Peer& peer : peers_) peer.connection.reset();
    }
    is_doomed_ = false;
    has_met_unavailable_shard_ = false;
    written_bytes_ = 0;
    prepare_step_.add_to_transaction();
  }

  // Returns kDone with the value, or kAbsent. A conflict or a failure aborts the transaction. Like
  // `write`, it throws TableMismatch if the shards number their tables differently.
  Message read(uint32_t shard, const Message& request) {
    require_connection(shard);
    if (request.kind == Kind::kReverseScan && peers_[shard].version < 2) {
      throw std::invalid_argument("the leader of shard " + std::to_string(shard) +
                                  " must be upgraded before another shard can scan it in reverse");
    }
    involve(shard);
    Message reply = send(shard, request) ? receive(shard) : Message{Kind::kRefused};
    if (reply.kind == Kind::kRefused) doom();
    return reply;
  }

  // Pipelines requests of the kind kGet, and fails like `read`. It sends no more of them once the
  // values exceed `max_bytes`, and then returns only the first replies.
  std::vector<Message> read_all(const std::vector<Read>& reads, size_t max_bytes) {
    for (const Read& each : reads) {
      require_connection(each.shard);
      involve(each.shard);
    }
    std::vector<Message> replies;
    size_t sent = 0;
    size_t unanswered_bytes = 0;
    size_t value_bytes = 0;
    const auto has_more = [&] {
      return sent < reads.size() && !is_doomed_ && value_bytes <= max_bytes;
    };
    // Even after a refusal it takes every reply, which a later call would mistake for its own.
    while (has_more() || replies.size() < sent) {
      if (!has_more() || unanswered_bytes >= kWindowBytes) {
        const Read& oldest = reads[replies.size()];
        const Message& reply = replies.emplace_back(receive(oldest.shard));
        unanswered_bytes -= oldest.request.fields.size() + kFrameOverhead;
        value_bytes += reply.fields.size();
        is_doomed_ |= reply.kind == Kind::kRefused;
      } else if (send(reads[sent].shard, reads[sent].request)) {
        unanswered_bytes += reads[sent++].request.fields.size() + kFrameOverhead;
      } else {
        is_doomed_ = true;
      }
    }
    if (is_doomed_) doom();
    return replies;
  }

  // Whether a shard was paused, full or unreachable for the latest transaction.
  bool has_met_unavailable_shard() const {
    return has_met_unavailable_shard_ || !epoch_.is_running();
  }

  // The last write of a row counts, but an insert does not replace a value.
  void write(uint32_t shard, int table, WriteKind kind, std::string key, std::string value) {
    require_connection(shard);
    written_bytes_ += key.size() + value.size() + kWriteOverhead;
    if (written_bytes_ > kMaxMessageBytes - kWriteOverhead) {
      throw std::invalid_argument("a transaction can write 8,000,000 bytes to other shards");
    }
    const auto [row, is_first] = involve(shard).writes.try_emplace({table, std::move(key)});
    if (!is_first && kind == WriteKind::kInsert) {
      if (row->second.first != WriteKind::kRemove) return;
      kind = WriteKind::kPut;
    }
    row->second = {kind, std::move(value)};
  }

  // Call it once Mako has committed, and before the worker leaves the gate. No reply is needed:
  // a helper that does not get this ends the epoch, and the cut then lies below the transaction.
  void install() {
    for (const uint32_t shard : std::exchange(involved_, {})) {
      if (std::exchange(peers_[shard].writes, {}).empty()) continue;
      send(shard, Message{Kind::kInstall}.add_number(uint64_t{TThread::txn->tid_unique_}));
    }
  }

  void abort() {
    for (const uint32_t shard : std::exchange(involved_, {})) {
      peers_[shard].writes.clear();
      send(shard, {Kind::kAbort});
    }
  }

 private:
  using Clock = std::chrono::steady_clock;

  // An upper bound of the bytes that a message needs for a write, or for its header.
  static constexpr size_t kWriteOverhead = 16;
  // A helper stops reading while its replies are unread, so the unanswered requests must fit into
  // the sockets' buffers. This is a quarter of Linux's default for the receiver alone.
  static constexpr size_t kWindowBytes = size_t{32} << 10U;
  // What the headers of a message, the channel and TLS add to the fields.
  static constexpr size_t kFrameOverhead = 40;

  struct Peer {
    std::unique_ptr<Connection> connection;
    uint64_t epoch = 0;
    // The kCallVersion of its helper, or 0 until that has accepted the greeting.
    uint32_t version = 0;
    // Its helper has been asked to lock rows for the present transaction.
    bool may_hold_locks = false;
    std::map<std::pair<int, std::string>, std::pair<WriteKind, std::string>> writes;
    // While connections fail in `epoch`: when to log that.
    Clock::time_point warn_at;
  };

  [[noreturn]] void doom() {
    is_doomed_ = true;
    throw abstract_db::abstract_abort_exception();
  }

  void require_connection(uint32_t shard) {
    if (is_doomed_ || !epoch_.is_running()) doom();
    if (!is_connected(peers_.at(shard)) && !connect(shard)) doom();
  }

  Peer& involve(uint32_t shard) {
    if (std::find(involved_.begin(), involved_.end(), shard) == involved_.end()) {
      involved_.push_back(shard);
      peers_.at(shard).may_hold_locks = false;
    }
    return peers_.at(shard);
  }

  // Mako has locked this shard's rows, and validates its reads afterwards.
  bool prepare() {
    if (involved_.empty()) return true;
    const bool is_one = involved_.size() == 1;
    const auto lock = [&](uint32_t shard) {
      Message request = {is_one ? Kind::kLockAndValidate : Kind::kLock};
      for (const auto& [row, write] : peers_[shard].writes) {
        request.add_number(write.first).add_number(row.first);
        request.add_text(row.second).add_text(write.second);
      }
      return request;
    };
    const auto validate = [](uint32_t) { return Message{Kind::kValidate}; };
    if (is_doomed_ || !ask_all(lock) || (!is_one && !ask_all(validate))) return false;
    TThread::txn->tid_unique_ = take_timestamp() / kTimestampStep;
    return true;
  }

  template <class Request>
  bool ask_all(const Request& request_for) {
    size_t sent = 0;
    while (sent < involved_.size() && send(involved_[sent], request_for(involved_[sent]))) ++sent;
    bool is_done = sent == involved_.size();
    for (size_t i = 0; i < sent; ++i) is_done &= receive(involved_[i]).kind == Kind::kDone;
    return is_done;
  }

  bool is_connected(const Peer& peer) const {
    return peer.connection != nullptr && peer.version != 0 && peer.epoch == epoch_.number();
  }

  // Nothing more is sent in an epoch that a failed call has ended.
  bool send(uint32_t shard, const Message& message) {
    Peer& peer = peers_[shard];
    if (!epoch_.is_running() || !is_connected(peer)) return false;
    try {
      peer.connection->send(message);
      const bool is_lock = message.kind == Kind::kLock || message.kind == Kind::kLockAndValidate;
      peer.may_hold_locks |= is_lock && !peer.writes.empty();
      return true;
    } catch (const std::runtime_error& error) {
      fail(shard, error);
      return false;
    }
  }

  Message receive(uint32_t shard) {
    if (!peers_[shard].connection) return {Kind::kRefused};
    try {
      Message reply = peers_[shard].connection->receive(Wait::kForAnswer);
      has_met_unavailable_shard_ |= reply.kind == Kind::kRefused && !reply.fields.empty();
      return reply;
    } catch (const std::runtime_error& error) {
      fail(shard, error);
      return {Kind::kRefused};
    }
  }

  // Before the first lock, a failure only aborts the transaction.
  void fail(uint32_t shard, const std::runtime_error& error) {
    has_met_unavailable_shard_ = true;
    if (epoch_.is_running()) {
      warn("a call to shard " + std::to_string(shard) + " has failed: " + error.what());
    }
    if (peers_[shard].may_hold_locks) epoch_.cluster().call_failed(epoch_.number());
    peers_[shard].connection.reset();
  }

  // A failure has no effect there, so it only aborts the transaction. That leader may start a
  // moment after this one.
  bool connect(uint32_t shard) {
    Peer& peer = peers_[shard];
    if (std::exchange(peer.epoch, epoch_.number()) != epoch_.number()) {
      peer.warn_at = Clock::now() + std::chrono::seconds(1);
      peer.connection.reset();
    }
    const Message reply = greet(shard);
    peer.version = reply.kind == Kind::kDone ? ByteReader(reply.fields).number<uint32_t>() : 0;
    if (peer.version != 0) return true;
    has_met_unavailable_shard_ = true;
    if (reply.kind == Kind::kTablesDiffer) throw TableMismatch(reply.fields);
    if (Clock::now() >= peer.warn_at && epoch_.is_running()) {
      peer.warn_at = Clock::now() + std::chrono::seconds(10);
      warn("transactions with shard " + std::to_string(shard) + " abort, because its leader " +
           epoch_.cluster().leader(shard).name + " takes no calls: " + reply.fields);
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
    return false;
  }

  // Returns the reply, or a refusal with the cause of a failure.
  Message greet(uint32_t shard) {
    Peer& peer = peers_[shard];
    const Greeting greeting = {Greeting::kProtocol, epoch_.cluster().shard(), shard, partition_,
                               peer.epoch};
    Message hello = Message{Kind::kHello}.add_number(greeting).add_number(kCallVersion);
    hello.fields += encode_names(schema_.opened(shard));
    try {
      if (!peer.connection) peer.connection = dial(shard);
      peer.connection->send(hello);
      return peer.connection->receive_first(Wait::kForAnswer);
    } catch (const std::runtime_error& error) {
      peer.connection.reset();
      return {Kind::kRefused, error.what()};
    }
  }

  std::unique_ptr<Connection> dial(uint32_t shard) const {
    return std::make_unique<Connection>(
        epoch_.cluster().open_channel(shard, epoch_.number(), partition_));
  }

  static void warn(const std::string& text) { mako_raft_log(/*level=*/2, text.c_str()); }

  Epoch& epoch_;
  Schema& schema_;
  const uint32_t partition_;
  std::vector<Peer> peers_;
  uint64_t compared_openings_ = 0;
  std::vector<uint32_t> involved_;
  size_t written_bytes_ = 0;
  // A helper has dropped the reads so far, so they cannot be validated.
  bool is_doomed_ = false;
  bool has_met_unavailable_shard_ = false;
  const CommitStep prepare_step_{[this] { return prepare(); }};
};

// That of this thread, if it is a worker in a cluster.
inline thread_local Caller* this_caller = nullptr;

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_SHARDS_CALLER_H
