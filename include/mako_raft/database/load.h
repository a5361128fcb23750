// Loads a snapshot into Mako's tables, on several threads.
#ifndef MAKO_RAFT_DATABASE_LOAD_H
#define MAKO_RAFT_DATABASE_LOAD_H

#include <algorithm>
#include <condition_variable>
#include <cstdint>
#include <cstdlib>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <stdexcept>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "node_pool.h"
#include "snapshot_format.h"
#include "tables.h"

namespace mako_raft::detail {

// Whole rows of a snapshot, which replace everything in a range of keys.
struct RowBlock {
  // Counts from 0.
  uint64_t number = 0;
  KeyRange range;
  std::string rows;
  size_t row_count = 0;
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
    size_t count = 0;
    for (; begins_with_row(left); ++count) last_key = take_row(left, is_wide_).key;
    block.number = blocks_++;
    block.row_count = count;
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
  uint64_t blocks_ = 0;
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

// Loads one block in two steps. Blocks take the first in parallel, and the second in order, because
// Masstree fills its leaves only with keys that arrive at the end. It leaves others half empty.
class BlockLoader {
 public:
  BlockLoader(Tables& tables, RowBlock block) : tables_(tables), block_(std::move(block)) {}
  BlockLoader(const BlockLoader&) = delete;
  BlockLoader& operator=(const BlockLoader&) = delete;

  ~BlockLoader() {
    for (const KeyedRow& unused : tail_) std::free(unused.row);
  }

  uint64_t number() const { return block_.number; }

  // Changes only the rows that differ, which on a former leader are few. Rows after the last old
  // one are only allocated. Returns the newest timestamp.
  uint64_t merge(bool is_wide, const DeletionListener& on_deletion) {
    const int table = block_.range.table;
    TableCursor old(tables_, block_.range);
    tail_.reserve(block_.row_count);
    uint64_t newest = 0;
    for (std::string_view rest = block_.rows; !rest.empty();) {
      const RowView row = take_row(rest, is_wide);
      newest = std::max(newest, row.timestamp);
      if (on_deletion && row.value == kTombstone) on_deletion(table, row);
      for (; !old.at_end() && old.row().key < row.key; old.advance()) {
        tables_.erase(table, old.row().key);
      }
      if (old.at_end()) {
        tail_.push_back({row.key, make_row(row.value, row.timestamp)});
      } else if (old.row().key != row.key) {
        tables_.insert(table, row);
      } else {
        if (old.row().timestamp != row.timestamp || old.row().value != row.value) {
          tables_.overwrite(table, row);
        }
        old.advance();
      }
    }
    for (; !old.at_end(); old.advance()) tables_.erase(table, old.row().key);
    return newest;
  }

  void insert_tail() { tables_.insert_all(block_.range.table, std::exchange(tail_, {})); }

 private:
  Tables& tables_;
  const RowBlock block_;
  // Their keys point into the block.
  std::vector<KeyedRow> tail_;
};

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
      const auto loader = std::make_shared<BlockLoader>(tables, std::exchange(block, {}));
      const uint64_t timestamp = loader->merge(flags.has_wide_rows(), on_deletion);
      tables.pool().in_order(loader->number(), [loader] { loader->insert_tail(); });
      const std::lock_guard<std::mutex> guard(mutex);
      newest = std::max(newest, timestamp);
    }
  });
  return newest;
}

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_LOAD_H
