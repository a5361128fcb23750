// The addresses at which clients reach the replicas of all shards.
#ifndef MAKO_RAFT_DATABASE_ADDRESSES_H
#define MAKO_RAFT_DATABASE_ADDRESSES_H

#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <map>
#include <mutex>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "../cluster.h"

namespace mako_raft {

// The published addresses of one shard's replicas, as far as those are connected to this one.
struct ShardAddresses {
  std::optional<std::string> leader;
  std::vector<std::string> followers;

  bool operator==(const ShardAddresses& other) const {
    return leader == other.leader && followers == other.followers;
  }
};

namespace detail {

// The library does not tell a follower who leads the other shards. A leader in a cluster therefore
// adds its epoch to the text that it publishes, and the highest epoch in a shard counts.
// Any thread may call the methods.
class Addresses {
 public:
  explicit Addresses(std::string process) : process_(std::move(process)) {}

  const std::string& process() const { return process_; }

  void set_own(const std::string& address) {
    if (address.size() > kMaxBytes || address.find(' ') != std::string::npos ||
        address.find('\0') != std::string::npos) {
      throw std::runtime_error("an address for clients has at most 400 bytes, and no space or NUL");
    }
    const std::lock_guard<std::mutex> guard(mutex_);
    publish({address, own_.epoch});
  }

  // The cluster epoch in which this replica leads, or 0.
  void set_epoch(uint64_t epoch) {
    const std::lock_guard<std::mutex> guard(mutex_);
    if (epoch != own_.epoch && !own_.address.empty()) publish({own_.address, epoch});
  }

  // By shard. `leader` is the name of this shard's.
  std::vector<ShardAddresses> of_all_shards(const std::optional<std::string>& leader) const {
    if (!cluster_) return {of_own_shard(leader)};
    std::vector<ShardAddresses> shards;
    shards.reserve(cluster_.shards());
    for (uint32_t shard = 0; shard < cluster_.shards(); ++shard) {
      shards.push_back(shard == cluster_.shard() ? of_own_shard(leader)
                                                 : of_other_shard(cluster_.published(shard)));
    }
    return shards;
  }

  ShardAddresses of_own_shard(const std::optional<std::string>& leader) const {
    Texts texts = take_published(mako_raft_get_published());
    // The library's copy takes a moment to appear.
    const std::lock_guard<std::mutex> guard(mutex_);
    texts[process_] = own_.address;
    return sort_by_role(texts, leader);
  }

  static ShardAddresses of_other_shard(const std::map<std::string, std::string>& texts) {
    std::optional<std::string> leader;
    uint64_t highest = 0;
    for (const auto& [name, text] : texts) {
      const uint64_t epoch = decode(text).epoch;
      if (epoch <= highest) continue;
      highest = epoch;
      leader = name;
    }
    return sort_by_role(texts, leader);
  }

 private:
  using Texts = std::map<std::string, std::string>;

  struct Entry {
    std::string address;
    uint64_t epoch = 0;
  };

  static constexpr size_t kMaxBytes = 400;
  static constexpr std::string_view kEpochField = " epoch=";

  static Entry decode(const std::string& text) {
    Entry entry = {text.substr(0, text.find(' ')), 0};
    if (const size_t field = text.find(kEpochField); field != std::string::npos) {
      entry.epoch = std::strtoull(text.c_str() + field + kEpochField.size(), nullptr, 10);
    }
    return entry;
  }

  static ShardAddresses sort_by_role(const Texts& texts, const std::optional<std::string>& leader) {
    ShardAddresses addresses;
    for (const auto& [name, text] : texts) {
      if (text.empty()) continue;
      if (name == leader) {
        addresses.leader = decode(text).address;
      } else {
        addresses.followers.push_back(decode(text).address);
      }
    }
    return addresses;
  }

  void publish(const Entry& entry) {
    std::string text = entry.address;
    if (!text.empty() && entry.epoch != 0) text.append(kEpochField) += std::to_string(entry.epoch);
    if (mako_raft_publish(text.c_str()) != MAKO_RAFT_OK) {
      throw std::runtime_error(mako_raft_last_error());
    }
    own_ = entry;
  }

  const std::string process_;
  const Cluster cluster_;
  mutable std::mutex mutex_;
  Entry own_;
};

}  // namespace detail
}  // namespace mako_raft

#endif  // MAKO_RAFT_DATABASE_ADDRESSES_H
