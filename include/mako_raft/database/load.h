// Loads a snapshot into Mako's tables, on several threads.
#ifndef MAKO_RAFT_DATABASE_LOAD_H
#define MAKO_RAFT_DATABASE_LOAD_H

#include <algorithm>
#include <condition_variable>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <stdexcept>
#include <string>
#include <string_view>
#include <thread>
#include <utility>

#include "node_pool.h"
#include "snapshot_format.h"
#include "tables.h"

namespace mako_raft::detail {

// Whole rows of a snapshot, which replace everything in a range of keys.
struct RowBlock {
  KeyRange range;
  std::string rows;
};

// Cuts what follows the header of a snapshot into blocks.
template <class Reader>
class BlockReader {
 public:
  BlockReader(Reader& reader, bool is_wide) : reader_(reader), is_wide_(is_wide) {}

  // Returns false after the last table.
  bool next(RowBlock& block) {
    if (rest_.table > kLastTable) {
      if (position_ == buffer_.size()) return false;
      throw std::runtime_error("the snapshot continues after its last table");
    }
    refill();
    const std::string_view all = std::string_view(buffer_).substr(position_);
    std::string_view left = all;
    std::string_view last_key;
    while (begins_with_row(left)) last_key = take_row(left, is_wide_).key;
    block.rows = all.substr(0, all.size() - left.size());
    block.range = rest_;
    position_ += block.rows.size();
    if (left.size() >= sizeof(RowHeader) &&
        row_header_of(left).key_size == RowHeader::kEndOfTable) {
      position_ += sizeof(RowHeader);
      rest_ = {rest_.table + 1, {}, {}};
    } else if (block.rows.empty()) {
      throw std::runtime_error("the snapshot is truncated");
    } else {
      block.range.before = rest_.from = key_after(last_key);
    }
    return true;
  }

 private:
  // More than the longest row.
  static constexpr size_t kBlockBytes = 256 << 10;

  void refill() {
    const size_t kept = buffer_.size() - position_;
    const size_t added = std::min<uint64_t>(kBlockBytes - kept, reader_.remaining());
    if (added == 0) return;
    buffer_.erase(0, std::exchange(position_, 0));
    buffer_.resize(kept + added);
    reader_.read(&buffer_[kept], added);
  }

  bool begins_with_row(std::string_view bytes) const {
    if (bytes.size() < sizeof(RowHeader)) return false;
    const RowHeader header = row_header_of(bytes);
    return header.key_size != RowHeader::kEndOfTable &&
           bytes.size() >= row_head_size(is_wide_) + header.key_size + header.value_size;
  }

  Reader& reader_;
  const bool is_wide_;
  KeyRange rest_;
  std::string buffer_;
  size_t position_ = 0;
};

// From the thread that reads the blocks to all that load them.
class BlockQueue {
 public:
  explicit BlockQueue(size_t capacity) : capacity_(capacity) {}

  // False once it is closed.
  bool has_space() {
    const std::lock_guard<std::mutex> guard(mutex_);
    return !is_closed_ && blocks_.size() < capacity_;
  }

  void push(RowBlock block) {
    const std::lock_guard<std::mutex> guard(mutex_);
    blocks_.push_back(std::move(block));
    changed_.notify_one();
  }

  void close() {
    const std::lock_guard<std::mutex> guard(mutex_);
    is_closed_ = true;
    changed_.notify_all();
  }

  // Returns false if it is empty, and with `waits` only if it is closed too.
  bool pop(RowBlock& block, bool waits) {
    std::unique_lock<std::mutex> lock(mutex_);
    changed_.wait(lock, [&] { return !waits || is_closed_ || !blocks_.empty(); });
    if (blocks_.empty()) return false;
    block = std::move(blocks_.front());
    blocks_.pop_front();
    return true;
  }

 private:
  const size_t capacity_;
  std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<RowBlock> blocks_;
  bool is_closed_ = false;
};

// Gets the table and the row for each deleted row of a snapshot, on any thread.
using DeletionListener = std::function<void(int, const RowView&)>;

// Changes only the rows that differ, which on a former leader are few. Returns the newest
// timestamp.
inline uint64_t load_block(Tables& tables, const RowBlock& block, bool is_wide,
                           const DeletionListener& on_deletion) {
  const int table = block.range.table;
  TableCursor old(tables, block.range);
  uint64_t newest = 0;
  for (std::string_view rest = block.rows; !rest.empty();) {
    const RowView row = take_row(rest, is_wide);
    newest = std::max(newest, row.timestamp);
    if (on_deletion && row.value == kTombstone) on_deletion(table, row);
    for (; !old.at_end() && old.row().key < row.key; old.advance()) {
      tables.erase(table, old.row().key);
    }
    if (old.at_end() || old.row().key != row.key) {
      tables.insert(table, row);
      continue;
    }
    if (old.row().timestamp != row.timestamp || old.row().value != row.value) {
      tables.overwrite(table, row);
    }
    old.advance();
  }
  for (; !old.at_end(); old.advance()) tables.erase(table, old.row().key);
  return newest;
}

// Reads what follows the header. Returns the newest timestamp.
template <class Reader>
uint64_t load_tables(Tables& tables, const ShardFlags& flags, Reader& reader,
                     const DeletionListener& on_deletion = {}) {
  BlockReader<Reader> blocks(reader, flags.has_wide_rows());
  BlockQueue queue(2 * size_t{tables.pool().size()});
  const std::thread::id caller = std::this_thread::get_id();
  std::mutex mutex;
  uint64_t newest = 0;
  tables.pool().run([&] {
    // Whichever thread leaves first has seen the end or an error, and releases the others.
    const std::unique_ptr<BlockQueue, void (*)(BlockQueue*)> closer(
        &queue, [](BlockQueue* left) { left->close(); });
    // Only the thread of the load callback may read.
    const bool reads = std::this_thread::get_id() == caller;
    for (RowBlock block; !tables.pool().has_failed();) {
      while (reads && queue.has_space()) {
        blocks.next(block) ? queue.push(std::move(block)) : queue.close();
      }
      // The other threads may have emptied the queue meanwhile.
      if (!queue.pop(block, /*waits=*/!reads)) {
        if (reads && queue.has_space()) continue;
        return NodePool::donate();
      }
      const uint64_t timestamp = load_block(tables, block, flags.has_wide_rows(), on_deletion);
      const std::lock_guard<std::mutex> guard(mutex);
      newest = std::max(newest, timestamp);
    }
  });
  return newest;
}

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_LOAD_H
