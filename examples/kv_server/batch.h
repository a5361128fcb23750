// Transactions in the encoding of a log, which takes no allocation for each of them.
#pragma once

#include <algorithm>
#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "bytes.h"
#include "commands.h"

namespace kv {

class Batch {
 public:
  // Reads the next transaction of bytes(), and reuses the memory of the last one.
  static void decode(Reader& reader, Transaction& transaction) {
    transaction.is_multi = reader.number(1) != 0;
    transaction.requests.resize(reader.number(4));
    for (Request& request : transaction.requests) {
      request.resize(reader.number(4));
      for (std::string& argument : request) argument = reader.string();
    }
  }

  // The first argument of each request in the rest of bytes(), which is usually its key.
  static std::vector<std::string_view> first_arguments(Reader reader) {
    std::vector<std::string_view> arguments;
    while (!reader.at_end()) {
      reader.take(1);
      for (size_t requests = reader.number(4); requests > 0; --requests) {
        for (size_t i = 0, words = reader.number(4); i < words; ++i) {
          const std::string_view word = reader.string();
          if (i == 1) arguments.push_back(word);
        }
      }
    }
    return arguments;
  }

  const std::string& bytes() const { return bytes_; }
  size_t size() const { return items_.size(); }
  bool empty() const { return items_.empty(); }

  // The number of requests in the transactions that write.
  size_t writes() const {
    size_t total = 0;
    for (const Item& item : items_) total += item.writes;
    return total;
  }

  // The oldest format in which it has its present meaning.
  Format format() const {
    const auto is_new = [](const Item& item) { return item.compares || item.scans; };
    return std::any_of(items_.begin(), items_.end(), is_new) ? Format::kSecond : Format::kFirst;
  }

  // The transactions before the first compare-and-set.
  Batch before_comparison() const {
    Batch first;
    for (const Item& item : items_) {
      if (item.compares) break;
      first.bytes_.append(bytes_, first.bytes_.size(), item.length);
      first.items_.push_back(item);
    }
    return first;
  }

  void add(const Transaction& transaction) {
    const size_t start = bytes_.size();
    append_number(bytes_, transaction.is_multi, 1);
    append_number(bytes_, transaction.requests.size(), 4);
    for (const Request& request : transaction.requests) {
      append_number(bytes_, request.size(), 4);
      for (const std::string& argument : request) append_string(bytes_, argument);
    }
    const size_t writes = has_writes(transaction) ? transaction.requests.size() : 0;
    items_.push_back({bytes_.size() - start, writes, compares(transaction), scans(transaction)});
  }

  void remove_first(size_t count) {
    size_t length = 0;
    for (size_t i = 0; i < count; ++i) length += items_[i].length;
    items_.erase(items_.begin(), items_.begin() + static_cast<ptrdiff_t>(count));
    bytes_.erase(0, length);
    if (bytes_.capacity() > kKeptBytes) bytes_.shrink_to_fit();
  }

 private:
  struct Item {
    size_t length;
    size_t writes;
    bool compares;
    bool scans;
  };

  // An idle connection does not keep the memory of a large request.
  static constexpr size_t kKeptBytes = 64 << 10;

  std::string bytes_;
  std::vector<Item> items_;
};

}  // namespace kv
