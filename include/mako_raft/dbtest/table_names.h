// TPC-C opens a table of another shard under another name than that shard does.
#ifndef MAKO_RAFT_DBTEST_TABLE_NAMES_H
#define MAKO_RAFT_DBTEST_TABLE_NAMES_H

#include <cstddef>
#include <map>
#include <stdexcept>
#include <string>

namespace mako_raft::dbtest {

// A tablespace has either one table, such as "item", or one for each warehouse, such as "stock_0".
// Other shards call those "item_remote_3" and "stock_remote_3", with the warehouse counted from 1
// across all shards.
class TpccTableNames {
 public:
  explicit TpccTableNames(size_t warehouses_per_shard) : warehouses_(warehouses_per_shard) {}

  // Every shard has the same tables, and opens its own first.
  void add_local(const std::string& name) {
    const size_t end = name.find_last_not_of("0123456789");
    const bool is_numbered = end + 1 < name.size() && name[end] == '_';
    is_numbered_[is_numbered ? name.substr(0, end) : name] = is_numbered;
  }

  size_t tablespaces() const { return is_numbered_.size(); }

  // Returns the name that the table has in its own shard.
  std::string translate(const std::string& remote_name) const {
    const std::string infix = "_remote_";
    const size_t end = remote_name.rfind(infix);
    const auto tablespace = is_numbered_.find(remote_name.substr(0, end));
    if (end == std::string::npos || tablespace == is_numbered_.end()) {
      throw std::runtime_error("TPC-C has opened the unknown table \"" + remote_name + '"');
    }
    if (!tablespace->second) return tablespace->first;
    const size_t warehouse = std::stoul(remote_name.substr(end + infix.size()));
    return tablespace->first + '_' + std::to_string((warehouse - 1) % warehouses_);
  }

 private:
  const size_t warehouses_;
  std::map<std::string, bool> is_numbered_;
};

}  // namespace mako_raft::dbtest

#endif  // MAKO_RAFT_DBTEST_TABLE_NAMES_H
