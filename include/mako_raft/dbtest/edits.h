// Checks the edits of tpcc.cc, which show only in the transactions that it executes.
#ifndef MAKO_RAFT_DBTEST_EDITS_H
#define MAKO_RAFT_DBTEST_EDITS_H

#include <cstdint>
#include <mako.hh>
#include <set>
#include <string>
#include <string_view>

#include "../database/batch.h"

namespace mako_raft::dbtest {

// The ids of the tables with these names.
struct TpccTables {
  std::set<int> district;
  std::set<int> new_order;
  std::set<int> history;
};

// Returns the name of an edit whose absence this batch shows, or null.
inline const char* find_missing_edit(std::string_view batch, uint64_t newest_timestamp,
                                     const TpccTables& tables) {
  // A payment reads the counter a moment before it commits.
  constexpr uint32_t kDateOffset = 1U << 31U;
  constexpr uint32_t kDateLagMax = 1U << 28U;

  std::set<uint64_t> orders;
  std::set<uint64_t> district_updates;
  bool has_wrong_date = false;
  detail::for_each_write(batch, newest_timestamp, [&](int table, const detail::RowView& row) {
    if (tables.district.count(table) != 0) district_updates.insert(row.timestamp);
    if (tables.new_order.count(table) != 0 && row.value != detail::kTombstone) {
      orders.insert(row.timestamp);
    }
    if (tables.history.count(table) == 0) return;
    history::key key;
    Decode(std::string(row.key), key);
    const auto counter = static_cast<uint32_t>(row.timestamp / detail::kTimestampStep);
    has_wrong_date |= counter + kDateOffset - key.h_date > kDateLagMax;
  });
  for (const uint64_t order : orders) {
    if (district_updates.count(order) != 0) continue;
    return "g_new_order_fast_id_gen in tpcc.cc";
  }
  if (!has_wrong_date) return nullptr;
  return "the date in txn_payment in tpcc.cc";
}

}  // namespace mako_raft::dbtest

#endif  // MAKO_RAFT_DBTEST_EDITS_H
