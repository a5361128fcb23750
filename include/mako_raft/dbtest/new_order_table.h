// Lets TPC-C's Delivery transaction continue after a change of leader.
#ifndef MAKO_RAFT_DBTEST_NEW_ORDER_TABLE_H
#define MAKO_RAFT_DBTEST_NEW_ORDER_TABLE_H

#include <bitset>
#include <cstdint>
#include <mako.hh>
#include <string>

#include "../database/tables.h"

namespace mako_raft::dbtest {

// The undelivered orders of one warehouse, which one worker uses.
//
// Delivery scans each district from a cursor in that worker's memory. After a takeover the cursor
// may be too low, and the scan then gives up after ten tombstones. If deliveries were dropped it is
// too high, and skips orders. This table corrects the start of the scan until the worker has found
// an order, which resets its cursor.
class NewOrderTable : public mbta_ordered_index {
 public:
  using mbta_ordered_index::mbta_ordered_index;

  // Call it while the workers are parked.
  void distrust_cursors() { has_valid_cursor_.reset(); }

  void scan(void* transaction, const std::string& from, const std::string* before,
            scan_callback& callback, str_arena* strings) override {
    new_order::key key;
    Decode(from, key);
    if (has_valid_cursor_.test(key.no_d_id)) {
      return mbta_ordered_index::scan(transaction, from, before, callback, strings);
    }
    if (!find_oldest_undelivered(key, before)) return;
    mbta_ordered_index::scan(transaction, Encode(key), before, callback, strings);
    has_valid_cursor_.set(key.no_d_id);
  }

 private:
  // A binary search: orders are delivered oldest first, so all tombstones precede all live rows.
  bool find_oldest_undelivered(new_order::key& key, const std::string* before) {
    detail::RowChunk next(1);
    bool found = false;
    int32_t low = 0;
    for (int32_t high = INT32_MAX; low < high;) {
      key.no_o_id = low + (high - low) / 2;
      next.fill(*this, Encode(key), before);
      if (next.size() == 1 && next[0].value == detail::kTombstone) {
        low = key.no_o_id + 1;
      } else {
        high = key.no_o_id;
        found = next.size() == 1;
      }
    }
    key.no_o_id = low;
    return found;
  }

  // Districts are numbered from 1 to 10.
  std::bitset<11> has_valid_cursor_;
};

}  // namespace mako_raft::dbtest

#endif  // MAKO_RAFT_DBTEST_NEW_ORDER_TABLE_H
