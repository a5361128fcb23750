// Executes this shard's part of the transactions of one worker of another shard.
#ifndef MAKO_RAFT_DATABASE_SHARDS_HELPER_H
#define MAKO_RAFT_DATABASE_SHARDS_HELPER_H

#include <cstddef>
#include <cstdint>
#include <deque>
#include <mako.hh>
#include <mutex>
#include <optional>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

#include "../batch.h"
#include "../commit_step.h"
#include "../gate.h"
#include "connection.h"
#include "epoch.h"
#include "messages.h"

namespace mako_raft::detail {

// The part is an ordinary transaction of Mako, whose commit waits for the worker twice: when its
// rows are locked, and when its reads are validated. One thread calls `serve`.
class Helper {
 public:
  Helper(abstract_db& database, const Gate& gate, Epoch& epoch, uint32_t partition)
      : database_(database), gate_(gate), epoch_(epoch), partition_(partition) {}

  // Returns when the connection has ended.
  void serve(Connection& connection) {
    connection_ = &connection;
    connection_epoch_ = connection.epoch();
    try {
      for (;;) {
        const Message request = next_request();
        const std::lock_guard<std::mutex> guard(busy_);
        handle(request);
      }
    } catch (const std::exception&) {
      // It holds no lock, so the worker can abort.
      const std::lock_guard<std::mutex> guard(busy_);
      abort();
    }
  }

  // Call it after the gate has closed. The helper then changes no row until the gate opens.
  void wait_until_idle() { const std::lock_guard<std::mutex> guard(busy_); }

 private:
  using Conflict = abstract_db::abstract_abort_exception;

  // That of Mako's own helpers.
  static constexpr size_t kMaxScannedRows = 512;
  // A reply to a scan ends with the row that reaches this size.
  static constexpr size_t kPageBytes = size_t{1} << 20U;

  // An open transaction keeps Masstree from freeing rows, so it must not outlast its epoch.
  Message next_request() {
    try {
      if (is_open_) return connection_->receive(Wait::kWhileEpochRuns);
    } catch (const std::runtime_error&) {
      if (epoch_.cluster().is_running(connection_epoch_)) throw;
      // The connection stays open, because a failed call would spoil a planned stop.
      const std::lock_guard<std::mutex> guard(busy_);
      abort();
    }
    return connection_->receive(Wait::kUntilClosed);
  }

  void handle(const Message& request) {
    if (request.kind == Kind::kAbort) return abort();
    owes_reply_ = true;
    const char* reason = "it is paused or full";
    try {
      if (!gate_.admits() || !epoch_.cluster().is_running(connection_epoch_)) throw Conflict();
      if (!is_open_) {
        // It must not wait, because the worker holds back the watermark that would make room.
        if (!gate_.has_room()) throw Conflict();
        is_open_ = true;
        arena_.reset();
        transaction_ = database_.new_txn(0, arena_, nullptr);
        locked_step_.add_to_transaction();
      }
      reason = "";
      execute(request);
    } catch (const Conflict&) {
      abort();
      if (owes_reply_) reply({Kind::kRefused, reason});
    } catch (const std::exception&) {
      // The rows that it has inserted must be gone before it counts as idle.
      abort();
      throw;
    }
  }

  void execute(const Message& request) {
    ByteReader fields(request.fields);
    switch (request.kind) {
      case Kind::kGet:
        return get(fields);
      case Kind::kGetMiddle:
        return get_middle(fields);
      case Kind::kScan:
        return scan(fields, &abstract_ordered_index::scan);
      case Kind::kReverseScan:
        return scan(fields, &abstract_ordered_index::rscan);
      case Kind::kLock:
      case Kind::kLockAndValidate:
        validates_at_once_ = request.kind == Kind::kLockAndValidate;
        return commit(fields);
      default:
        throw CallError("a message is out of turn");
    }
  }

  void abort() {
    if (std::exchange(is_open_, false)) database_.abort_txn_local(transaction_);
  }

  void reply(const Message& message) {
    owes_reply_ = false;
    connection_->send(message);
  }

  abstract_ordered_index& read_table(ByteReader& fields) {
    const auto id = fields.number<int>();
    const auto shard = static_cast<int>(epoch_.cluster().shard());
    if (id < 1 || (id - 1) / mako::NUM_TABLES_PER_SHARD != shard) {
      throw CallError("a table is not in this shard");
    }
    return *database_.get_index_by_table_id(id);
  }

  static std::string read_key(ByteReader& fields) {
    std::string key(fields.text());
    if (!is_valid_key(key)) throw CallError("a key has a wrong length");
    return key;
  }

  void get(ByteReader& fields) {
    abstract_ordered_index& table = read_table(fields);
    Message answer = {Kind::kDone};
    if (!table.get(transaction_, read_key(fields), answer.fields)) answer = {Kind::kAbsent};
    reply(answer);
  }

  void get_middle(ByteReader& fields) {
    struct Rows : abstract_ordered_index::scan_callback {
      std::vector<std::string> values;
      bool invoke(const char*, size_t, const std::string& value) override {
        values.push_back(value);
        return values.size() < kMaxScannedRows;
      }
    } rows;
    abstract_ordered_index& table = read_table(fields);
    const std::string from(fields.text());
    const std::string before(fields.text());
    table.scan(transaction_, from, &before, rows, nullptr);
    if (rows.values.empty()) throw Conflict();
    reply({Kind::kDone, rows.values[(rows.values.size() - 1) / 2]});
  }

  void scan(ByteReader& fields, decltype(&abstract_ordered_index::scan) walk) {
    struct Page : abstract_ordered_index::scan_callback {
      Message rows = {Kind::kDone};
      uint64_t wanted = 0;
      bool invoke(const char* key, size_t key_size, const std::string& value) override {
        rows.add_text({key, key_size}).add_text(value);
        if (wanted-- > 1 && rows.fields.size() < kPageBytes) return true;
        rows.add_text("");
        return false;
      }
    } page;
    abstract_ordered_index& table = read_table(fields);
    const std::string from(fields.text());
    const std::string end(fields.text());
    page.wanted = fields.number<uint64_t>();
    (table.*walk)(transaction_, from, &end, page, nullptr);
    reply(page.rows);
  }

  void commit(ByteReader& writes) {
    std::optional<Epoch::Hold> hold;
    has_writes_ = !writes.at_end();
    if (has_writes_) hold.emplace(epoch_);
    // Mako refers to the values until the commit.
    std::deque<std::string> values;
    while (!writes.at_end()) {
      const auto kind = writes.number<WriteKind>();
      abstract_ordered_index& table = read_table(writes);
      const std::string key = read_key(writes);
      const std::string& value = values.emplace_back(writes.text());
      if (kind == WriteKind::kRemove) {
        table.remove(transaction_, key);
      } else if (!is_valid_value(value)) {
        throw CallError("a value has a wrong length");
      } else if (kind == WriteKind::kInsert) {
        table.insert(transaction_, key, value);
      } else {
        table.put(transaction_, key, value);
      }
    }
    validated_step_.add_to_transaction();
    database_.commit_txn(transaction_);
    is_open_ = false;
    submit_batch(pending_batch, partition_);
  }

  // Replies, and returns whether the worker goes on with a message of this kind.
  bool await(Kind kind) {
    try {
      reply({Kind::kDone});
      if (kind == Kind::kInstall && !has_writes_) return true;
      const Message next = connection_->receive(Wait::kForAnswer);
      if (next.kind == Kind::kAbort) return false;
      if (next.kind != kind) throw CallError("a message is out of turn");
      owes_reply_ = kind == Kind::kValidate;
      if (!owes_reply_) TThread::txn->tid_unique_ = ByteReader(next.fields).number<uint64_t>();
      return true;
    } catch (const std::runtime_error&) {
      if (!has_writes_) {
        connection_->shut_down();
        return false;
      }
      // The worker may have committed. This comes before the promises are let go.
      epoch_.cluster().call_failed(connection_epoch_);
      return false;
    }
  }

  abstract_db& database_;
  const Gate& gate_;
  Epoch& epoch_;
  const uint32_t partition_;
  std::mutex busy_;
  Connection* connection_ = nullptr;
  uint64_t connection_epoch_ = 0;
  bool owes_reply_ = false;

  bool is_open_ = false;
  void* transaction_ = nullptr;
  str_arena arena_;
  bool validates_at_once_ = false;
  bool has_writes_ = false;
  const CommitStep locked_step_{[this] { return validates_at_once_ || await(Kind::kValidate); }};
  const CommitStep validated_step_{[this] { return await(Kind::kInstall); }};
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_SHARDS_HELPER_H
