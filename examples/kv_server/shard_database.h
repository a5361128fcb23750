// The state machine that the Shard replicates: its logs, its snapshots and its digest.
#pragma once

#include <mako_raft/shard.h>

#include <mutex>

#include "batch.h"
#include "memory_table.h"

namespace kv {

// A log is the format, the leader's time and a batch of transactions. The response has a reply for
// each transaction that was executed. A snapshot is the number 1, followed by keys and values.
class ShardDatabase {
 public:
  static std::string log_of(Format format, int64_t now, const std::string& batch) {
    return encode_number(static_cast<uint8_t>(format), 1) + encode_number(now, 8) + batch;
  }

  // Returns the response without changing anything, or nothing if the log meets an overdue key.
  std::optional<std::string> read(std::string_view log) {
    try {
      return run(log, MemoryTransaction::kReadOnly);
    } catch (const MemoryTransaction::NeedsWrite&) {
      return std::nullopt;
    }
  }

  // The callbacks share the database, because one may outlast a shutdown that times out.
  // Only partition 0 is used, so any others have empty snapshots.
  static mako_raft::ShardHost callbacks(const std::shared_ptr<ShardDatabase>& self) {
    mako_raft::ShardHost host;
    host.format = kLogFormat;
    host.apply = [self](const mako_raft_committed_log& log) {
      return self->run({log.bytes, log.length}, MemoryTransaction::kReadWrite);
    };
    // After a live scan, some logs would be applied twice, which INCR does not allow.
    host.save_mode = MAKO_RAFT_SAVE_CAPTURED;
    host.capture = [self](uint32_t partition) {
      if (partition == 0) self->captured_ = self->table_;
    };
    host.save = [self](uint32_t partition, mako_raft::ShardOutput& output) {
      if (partition == 0) self->save(output);
    };
    host.load = [self](uint32_t partition, mako_raft::ShardInput& input) {
      if (partition == 0) self->load(input);
    };
    host.digest = [self](uint32_t partition) { return partition == 0 ? self->digest() : 0; };
    return host;
  }

 private:
  // A new command, encoding or limit needs a further format, which may be written only once
  // ShardState::host_format allows it. See "Formats of the host" in docs/upgrading.md.
  static constexpr uint32_t kLogFormat = static_cast<uint32_t>(Format::kSecond);
  static constexpr uint32_t kSnapshotFormat = 1;
  // The rest of a batch is left out once it has read this much, which bounds the response.
  static constexpr size_t kBatchReadBytes = 1 << 20;

  static Format check_format(uint64_t format, uint32_t newest) {
    if (format >= 1 && format <= newest) return static_cast<Format>(format);
    throw std::runtime_error("the data is from a later version of kv_server, or another program");
  }

  void prefetch(const Reader& batch) {
    std::vector<uint64_t> prefixes;
    for (const std::string_view key : Batch::first_arguments(batch)) {
      if (Keyspace::fits(key)) prefixes.push_back(Keyspace::cursor_of(key));
    }
    const std::lock_guard lock(mutex_);
    table_.prefetch(prefixes);
  }

  std::string run(std::string_view log, MemoryTransaction::Access access) {
    Reader reader(log);
    const Format format = check_format(reader.number(1), kLogFormat);
    const auto now = static_cast<int64_t>(reader.number(8));
    prefetch(reader);
    std::string response;
    Transaction transaction;
    for (size_t bytes_read = 0; !reader.at_end() && bytes_read < kBatchReadBytes;) {
      Batch::decode(reader, transaction);
      const std::lock_guard lock(mutex_);
      MemoryTransaction rows(table_, access);
      Keyspace keys(rows, now, format);
      try {
        append_string(response, execute(transaction, keys));
      } catch (const std::invalid_argument& limit) {
        rows.roll_back();
        append_string(response, resp::error(std::string("ERR ") + limit.what()));
      }
      bytes_read += keys.bytes_read();
    }
    return response;
  }

  // Runs beside `apply`, which copies a page before it writes to it, until the page is released.
  void save(mako_raft::ShardOutput& output) {
    const auto release = [this](size_t index) {
      const std::lock_guard lock(mutex_);
      captured_.clear_page(index);
    };
    size_t index = 0;
    try {
      output.write(encode_number(kSnapshotFormat, 1));
      for (; index < MemoryTable::kPages; release(index++)) {
        std::string bytes;
        for (const MemoryRow& row : captured_.page(index)) {
          append_string(bytes, row.key());
          append_string(bytes, row.value());
        }
        output.write(bytes);
      }
    } catch (...) {
      while (index < MemoryTable::kPages) release(index++);
      throw;
    }
  }

  void load(mako_raft::ShardInput& input) {
    const auto read_string = [&](const std::string& header) {
      const size_t length = Reader(header).number(4);
      return std::string(Reader(input.read(std::min(length, Rows::kMaxValueBytes))).take(length));
    };
    check_format(Reader(input.read(1)).number(1), kSnapshotFormat);
    MemoryTable loaded;
    for (std::string header = input.read(4); !header.empty(); header = input.read(4)) {
      const std::string key = read_string(header);
      loaded.put({key, read_string(input.read(4))});
    }
    const std::lock_guard lock(mutex_);
    std::swap(table_, loaded);
  }

  uint64_t digest() const {
    uint64_t hash = 0;
    for (size_t i = 0; i < MemoryTable::kPages && !mako_raft_digest_is_cancelled(); ++i) {
      for (const MemoryRow& row : table_.page(i)) {
        hash += hash_bytes(row.value(), hash_bytes(row.key()));
      }
    }
    return hash;
  }

  // Only the partition's thread writes to the table, so that thread may read it without the lock.
  std::mutex mutex_;
  MemoryTable table_;
  MemoryTable captured_;
};

}  // namespace kv
