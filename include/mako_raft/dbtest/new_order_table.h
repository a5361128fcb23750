// Lets TPC-C's Delivery transaction continue after a change of leader.
#ifndef MAKO_RAFT_DBTEST_NEW_ORDER_TABLE_H
#define MAKO_RAFT_DBTEST_NEW_ORDER_TABLE_H

#include <bitset>
#include <cstddef>
#include <mako.hh>
#include <string>

#include "../database/local_table.h"

namespace mako_raft::dbtest {

// The undelivered orders of one warehouse, which one worker uses.
//
// Delivery scans each district from a cursor in that worker's memory. If deliveries were dropped,
// the cursor is too high and skips orders. This table starts the scan at the district's first order
// until the worker has found one, which resets its cursor.
class NewOrderTable : public detail::LocalTable {
 public:
  using LocalTable::LocalTable;

  // Call it while the workers are parked.
  void distrust_cursors() { has_valid_cursor_.reset(); }

  void scan(void* transaction, const std::string& from, const std::string* before,
            scan_callback& callback, str_arena* strings) override {
    new_order::key key;
    Decode(from, key);
    if (has_valid_cursor_.test(key.no_d_id)) {
      return LocalTable::scan(transaction, from, before, callback, strings);
    }
    key.no_o_id = 0;
    Forwarder forwarder(callback);
    LocalTable::scan(transaction, Encode(key), before, forwarder, strings);
    has_valid_cursor_.set(key.no_d_id, forwarder.has_seen_a_row);
  }

 private:
  struct Forwarder : scan_callback {
    explicit Forwarder(scan_callback& to) : callback(to) {}

    bool invoke(const char* key, size_t key_size, const std::string& value) override {
      has_seen_a_row = true;
      return callback.invoke(key, key_size, value);
    }

    scan_callback& callback;
    bool has_seen_a_row = false;
  };

  // Districts are numbered from 1 to 10.
  std::bitset<11> has_valid_cursor_;
};

}  // namespace mako_raft::dbtest

#endif  // MAKO_RAFT_DBTEST_NEW_ORDER_TABLE_H
