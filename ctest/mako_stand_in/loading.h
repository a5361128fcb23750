// Tests how a load allocates rows and appends them to the leaves. parts.cc runs them.
#ifndef MAKO_RAFT_STAND_IN_LOADING_H
#define MAKO_RAFT_STAND_IN_LOADING_H

#include <cstdint>
#include <random>
#include <string>

#include "offline_shard.h"

namespace loading {

using namespace stand_in;

inline Stream save(OfflineShard& shard) {
  Stream snapshot;
  save_tables(shard.tables, {true, true}, snapshot);
  return snapshot;
}

inline void load(OfflineShard& shard, Stream snapshot, const DeletionListener& on_deletion = {}) {
  const ShardFlags flags = read_snapshot_header(snapshot);
  load_tables(shard.tables, flags, snapshot, on_deletion);
}

// The rows take about ten blocks.
inline void fill(OfflineShard& shard) {
  const std::string value(500, 'x');
  for (int id = 10'000; id < 15'000; ++id) {
    shard.tables.insert(1, {"a long prefix of " + std::to_string(id), value, 10});
  }
}

inline void most_rows_need_no_search() {
  OfflineShard source;
  OfflineShard target;
  fill(source);
  const int64_t before = appended_keys;
  load(target, save(source));
  CHECK(appended_keys - before > 4'400);
  CHECK(target.rows() == source.rows());
}

// Keys share whole slices, end at their boundaries, or differ only in trailing zeros.
inline void keys_of_any_shape_reach_their_layer() {
  const std::string parts[] = {"8 bytes.", std::string(8, '\0'), {'\0'}, "a", "\xff", "seven b"};
  for (const uint32_t old_rows : {0, 1, 30, 1'000}) {
    std::minstd_rand random(1 + old_rows);
    const auto add_rows = [&](OfflineShard& shard, uint32_t count) {
      for (uint32_t row = 0; row < count; ++row) {
        std::string key;
        for (size_t left = random() % 7; left > 0; --left) key += parts[random() % 6];
        shard.tables.overwrite(1, {key, std::string(random() % 2'000, 'x'), row});
      }
    };
    OfflineShard source;
    OfflineShard target;
    add_rows(source, 2'000);
    add_rows(target, old_rows);
    load(target, save(source));
    CHECK(target.rows() == source.rows());
  }
}

inline void a_failed_load_leaks_no_row_and_can_be_repeated() {
  OfflineShard source;
  OfflineShard target;
  fill(source);
  source.tables.overwrite(1, {"a long prefix of 12345", kTombstone, 20});
  const Stream snapshot = save(source);
  const int64_t before = live_blocks;
  const auto interrupt = [](int, const RowView&) { throw std::runtime_error("interrupted"); };
  CHECK(throws([&] { load(target, snapshot, interrupt); }, "interrupted"));
  CHECK(live_blocks - before <= static_cast<int64_t>(target.size()));
  load(target, snapshot);
  CHECK(target.rows() == source.rows());
}

inline void run_all() {
  most_rows_need_no_search();
  a_failed_load_leaks_no_row_and_can_be_repeated();
  keys_of_any_shape_reach_their_layer();
}

}  // namespace loading

#endif
