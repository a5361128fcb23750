// The four operations that a store gives to the commands.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <vector>

namespace kv {

// One transaction on an ordered table, with the limits of mako_raft::Txn. Exceeding one throws
// std::invalid_argument, and the store then discards the transaction's writes.
class Rows {
 public:
  static constexpr size_t kMaxKeyBytes = 1'000;
  static constexpr size_t kMaxValueBytes = 32'000;
  // An operation counts once more for every 16 bytes of its key.
  static constexpr size_t kMaxOperations = 8'000;
  static constexpr size_t kMaxBytes = 4'000'000;

  struct Row {
    std::string key;
    std::string value;
  };

  virtual ~Rows() = default;
  virtual std::optional<std::string> get(const std::string& key) = 0;
  virtual void put(const std::string& key, const std::string& value) = 0;
  virtual void remove(const std::string& key) = 0;
  // The first `limit` rows from `from` on. An empty `before` means the end of the table.
  virtual std::vector<Row> scan(const std::string& from, const std::string& before,
                                size_t limit) = 0;
};

}  // namespace kv
