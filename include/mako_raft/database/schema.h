// Which table has which number. Mako's logs have only the numbers.
#ifndef MAKO_RAFT_DATABASE_SCHEMA_H
#define MAKO_RAFT_DATABASE_SCHEMA_H

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <mako.hh>
#include <map>
#include <mutex>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

#include "batch.h"

namespace mako_raft::detail {

// These numbers count within a shard. Mako's ids, as in its logs, count across the shards.
constexpr int kFirstTable = 1;
constexpr int kLastTable = mako::NUM_TABLES_PER_SHARD;

// In the order of their numbers.
using TableNames = std::vector<std::string>;

inline std::string encode_names(const TableNames& names) {
  std::string bytes;
  for (const std::string& name : names) append_text(bytes, name);
  return bytes;
}

// Reads to the end.
inline TableNames decode_names(ByteReader bytes) {
  TableNames names;
  while (!bytes.at_end()) {
    if (names.size() == kLastTable) throw std::runtime_error("a list of tables is too long");
    names.emplace_back(bytes.text());
  }
  return names;
}

// The log that records a shard's tables. From the first one on, deleted rows may be purged.
struct TableMarker {
  // Earlier headers read this as a transaction that is longer than the log, and stop.
  static constexpr std::string_view kPrefix{"\0\0\0\0\0\0\xff\xff\xff\xfftables", 16};

  static bool is_one(std::string_view log) { return log.substr(0, kPrefix.size()) == kPrefix; }

  static TableMarker decode(std::string_view log) {
    ByteReader fields(log.substr(kPrefix.size()));
    const auto timestamp = fields.number<uint64_t>();
    return {timestamp, decode_names(fields)};
  }

  std::string encode() const {
    std::string log(kPrefix);
    append_number(log, timestamp);
    return log + encode_names(names);
  }

  uint64_t timestamp;
  TableNames names;
};

struct TableMismatch : std::runtime_error {
  using std::runtime_error::runtime_error;
};

// Two lists agree if one continues the other, so a later version of an application can add tables.
// Any thread may call the methods. They throw TableMismatch, and then change nothing.
class Schema {
 public:
  explicit Schema(uint32_t own_shard) : own_shard_(own_shard) {}

  // Returns the number of a table in `shard`, which is the next one if the name is new.
  int open(uint32_t shard, const std::string& name) {
    const std::lock_guard<std::mutex> guard(mutex_);
    TableNames names = opened_[shard];
    const auto index = std::find(names.begin(), names.end(), name) - names.begin();
    if (index == kLastTable) {
      throw std::runtime_error("cannot open the table \"" + name + "\": Mako has at most " +
                               std::to_string(kLastTable) + " tables in a shard");
    }
    if (static_cast<size_t>(index) == names.size()) {
      names.push_back(name);
      if (shard == own_shard_) compare("this process", names, "the shard", wanted());
      opened_[shard] = names;
      ++openings_;
    }
    return kFirstTable + static_cast<int>(index);
  }

  TableNames opened(uint32_t shard) {
    const std::lock_guard<std::mutex> guard(mutex_);
    return opened_[shard];
  }

  // Changes whenever a result of `opened` does.
  uint64_t openings() const { return openings_; }

  // What the shard's logs have recorded, if anything.
  std::optional<TableNames> recorded() {
    const std::lock_guard<std::mutex> guard(mutex_);
    return recorded_;
  }

  // For a committed marker. After a load it may be older than the snapshot's list.
  void record(const TableNames& names) {
    const std::lock_guard<std::mutex> guard(mutex_);
    compare("this process", opened_[own_shard_], "the shard", names);
    if (!recorded_ || recorded_->size() < names.size()) recorded_ = names;
  }

  // For a snapshot.
  void replace(const std::optional<TableNames>& names) {
    const std::lock_guard<std::mutex> guard(mutex_);
    if (names) compare("this process", opened_[own_shard_], "the shard", *names);
    recorded_ = names;
  }

  // The others are for the leader.

  // Call it at each start, because a marker may have been lost.
  void forget_uncommitted() {
    const std::lock_guard<std::mutex> guard(mutex_);
    requested_.clear();
    submitted_.reset();
  }

  // Takes the tables that `caller` has opened in this shard. Returns false if it has to wait for a
  // marker, because it knows more of them.
  bool admit(uint32_t caller, const TableNames& names) {
    const std::lock_guard<std::mutex> guard(mutex_);
    compare("shard " + std::to_string(caller), names, "shard " + std::to_string(own_shard_),
            wanted());
    if (names.size() > requested_.size()) requested_ = names;
    const std::optional<size_t> marked = marked_count();
    return !marked || names.size() <= *marked;
  }

  // The list for the next marker, if one is needed. The caller must submit it.
  std::optional<TableNames> take_unrecorded() {
    const std::lock_guard<std::mutex> guard(mutex_);
    const std::optional<size_t> marked = marked_count();
    if (marked && wanted().size() <= *marked) return std::nullopt;
    submitted_ = wanted().size();
    return wanted();
  }

 private:
  static void compare(const std::string& owner, const TableNames& names,
                      const std::string& other_owner, const TableNames& others) {
    const auto [name, other] =
        std::mismatch(names.begin(), names.end(), others.begin(), others.end());
    if (name == names.end() || other == others.end()) return;
    throw TableMismatch(owner + " has opened \"" + *name + "\" as table " +
                        std::to_string(name - names.begin() + kFirstTable) + ", but in " +
                        other_owner + " that is \"" + *other +
                        "\"; open the tables in the same order everywhere, and new ones last");
  }

  const TableNames& wanted() {
    const TableNames* longest = &opened_[own_shard_];
    if (requested_.size() > longest->size()) longest = &requested_;
    if (recorded_ && recorded_->size() > longest->size()) longest = &*recorded_;
    return *longest;
  }

  std::optional<size_t> marked_count() const {
    if (!recorded_) return submitted_;
    return std::max(recorded_->size(), submitted_.value_or(0));
  }

  const uint32_t own_shard_;
  std::mutex mutex_;
  std::map<uint32_t, TableNames> opened_;
  std::atomic<uint64_t> openings_{0};
  std::optional<TableNames> recorded_;
  // The longest list that another shard has opened here.
  TableNames requested_;
  // The length of the list in the last marker that this leader has submitted.
  std::optional<size_t> submitted_;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_SCHEMA_H
