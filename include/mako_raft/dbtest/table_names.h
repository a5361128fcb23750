// Maps the names that TPC-C opens to the tables of a shard.
#ifndef MAKO_RAFT_DBTEST_TABLE_NAMES_H
#define MAKO_RAFT_DBTEST_TABLE_NAMES_H

#include <cstddef>
#include <mako.hh>
#include <map>
#include <stdexcept>
#include <string>

namespace mako_raft::dbtest {

// A tablespace has either one table, such as "item", or one for each warehouse, such as "stock_0".
// Other shards call those "item_remote_3" and "stock_remote_3", with the warehouse counted from 1
// across all shards.
//
// Mako's 200 tables are enough for 18 warehouses. Further ones share the tables of the first, which
// is safe because every key includes its warehouse.
class TpccTableNames {
 public:
  explicit TpccTableNames(size_t warehouses_per_shard) : warehouses_(warehouses_per_shard) {}

  // Every shard has the same tables, and opens its own first. Returns the name to open.
  std::string add_local(const std::string& name) {
    const size_t end = name.find_last_not_of("0123456789");
    const bool is_numbered = end + 1 < name.size() && name[end] == '_';
    const std::string tablespace = is_numbered ? name.substr(0, end) : name;
    is_numbered_[tablespace] = is_numbered;
    return is_numbered ? table_of(tablespace, std::stoul(name.substr(end + 1))) : name;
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
    return table_of(tablespace->first, (warehouse - 1) % warehouses_);
  }

 private:
  // All but "item". Stored data depends on these numbers.
  static constexpr size_t kNumberedTablespaces = 11;
  static constexpr size_t kTablesPerTablespace =
      (mako::NUM_TABLES_PER_SHARD - 1) / kNumberedTablespaces;

  static std::string table_of(const std::string& tablespace, size_t warehouse) {
    return tablespace + '_' + std::to_string(warehouse % kTablesPerTablespace);
  }

  const size_t warehouses_;
  std::map<std::string, bool> is_numbered_;
};

}  // namespace mako_raft::dbtest

#endif  // MAKO_RAFT_DBTEST_TABLE_NAMES_H
