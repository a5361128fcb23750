#include "mako_reader.h"

#include <optional>
#include <stdexcept>
#include <utility>

#include "mako_worker.h"
#include "shard_clock.h"

namespace kv {
namespace {

// Throws std::invalid_argument for whatever needs a worker.
class ViewRows : public Rows {
 public:
  ViewRows(const mako_raft::View& view, const std::vector<mako_raft::Table*>& tables)
      : view_(view), table_(*tables[shard_]), shards_(tables.size()) {}

  std::optional<std::string> get(const std::string& key) override {
    count(key.size());
    if (shard_of_row(key, shards_) != shard_) refuse();
    return view_.get(table_, key);
  }

  std::vector<Row> scan(const std::string& from, const std::string& before, size_t limit) override {
    count(0);
    std::vector<Row> rows;
    for (mako_raft::View::Row& row : view_.scan(table_, from, before, limit)) {
      rows.push_back({std::move(row.key), std::move(row.value)});
    }
    return rows;
  }

  void put(const std::string&, const std::string&) override { refuse(); }
  void remove(const std::string&) override { refuse(); }

 private:
  [[noreturn]] static void refuse() { throw std::invalid_argument("this needs a transaction"); }

  void count(size_t key_bytes) {
    operations_ += 1 + key_bytes / 16;
    if (operations_ > kMaxOperations) refuse();
  }

  const size_t shard_ = mako_raft::Database::shard();
  const mako_raft::View& view_;
  mako_raft::Table& table_;
  const size_t shards_;
  size_t operations_ = 0;
};

}  // namespace

std::vector<std::string> read_from(const mako_raft::View& view,
                                   const std::vector<mako_raft::Table*>& tables,
                                   const Batch& batch) {
  std::vector<std::string> replies;
  size_t bytes_read = 0;
  Transaction transaction;
  for (Reader reader(batch.bytes()); !reader.at_end() && bytes_read < kBatchReadBytes;) {
    Batch::decode(reader, transaction);
    ViewRows rows(view, tables);
    Keyspace keys(rows, ShardClock::now());
    try {
      replies.push_back(execute(transaction, keys));
    } catch (const std::invalid_argument&) {
      break;
    }
    bytes_read += keys.bytes_read();
  }
  return replies;
}

}  // namespace kv
