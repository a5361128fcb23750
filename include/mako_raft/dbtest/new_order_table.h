// Lets TPC-C's Delivery transaction continue after a change of leader.
#ifndef MAKO_RAFT_DBTEST_NEW_ORDER_TABLE_H
#define MAKO_RAFT_DBTEST_NEW_ORDER_TABLE_H

#include <bitset>
#include <cstddef>
#include <mako.hh>
#include <string>
#include <vector>

#include "../database/local_table.h"

namespace mako_raft::dbtest {

// The undelivered orders of one or more warehouses, each of which one worker uses.
//
// Delivery scans each district from a cursor in that worker's memory. If deliveries were dropped,
// the cursor is too high and skips orders. This table starts the scan at the district's first order
// until the worker has found one, which resets its cursor.
class NewOrderTable : public detail::LocalTable {
 public:
  using LocalTable::LocalTable;

  // Call it while the workers are parked.
  void distrust_cursors() {
    for (Districts& districts : valid_cursors_) districts.reset();
  }

  void scan(void* transaction, const std::string& from, const std::string* before,
            scan_callback& callback, str_arena* strings) override {
    new_order::key key;
    Decode(from, key);
    Districts& has_valid_cursor = valid_cursors_.at(key.no_w_id - 1);
    if (has_valid_cursor.test(key.no_d_id)) {
      return LocalTable::scan(transaction, from, before, callback, strings);
    }
    key.no_o_id = 0;
    Forwarder forwarder(callback);
    LocalTable::scan(transaction, Encode(key), before, forwarder, strings);
    has_valid_cursor.set(key.no_d_id, forwarder.has_seen_a_row);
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
  using Districts = std::bitset<11>;

  // By warehouse, so that no two workers write the same element.
  std::vector<Districts> valid_cursors_ =
      std::vector<Districts>(BenchmarkConfig::getInstance().getNthreads());
};

}  // namespace mako_raft::dbtest

#endif  // MAKO_RAFT_DBTEST_NEW_ORDER_TABLE_H
