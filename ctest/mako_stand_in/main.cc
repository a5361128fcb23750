// Compiles mako_raft/dbtest.h against a stand-in for Mako (see mako.hh). Without arguments it tests
// the header's parts. With FILE PROCESS [SHARDS THREADS [COUNTER]] it is a replica for the driver.
#include "workload.h"

thread_local StringAllocator* pending_batch;

namespace {

using namespace mako_raft::dbtest;
using stand_in::encode;

struct Database {
  mbta_wrapper mako;
  Tables tables{mako};
  Database() { mako.init(); }

  void replay(const std::string& transactions, uint64_t cut = UINT64_MAX) {
    for_each_write(transactions + std::string(8, '\0'), cut,
                   [this](int table, const RowView& row) { tables.put_if_newer(table, row); });
  }
  auto& rows(int table) { return mako.storage[table].rows; }
  std::string_view value(const std::string& key) { return parse_row(key, rows(1).at(key)).value; }
  uint64_t hash() { return hash_tables(tables, true); }
};

struct Stream {
  std::string bytes;
  size_t position = 0;
  void write(const void* data, size_t size) { bytes.append(static_cast<const char*>(data), size); }
  void read(void* data, size_t size) {
    CHECK(bytes.copy(static_cast<char*>(data), size, position) == size);
    position += size;
  }
};

template <class Call>
bool throws(const Call& call) {
  try {
    call();
    return false;
  } catch (const std::runtime_error&) {
    return true;
  }
}

void replay_keeps_the_newest_write_up_to_the_cut() {
  Database database;
  database.replay(encode(20, {{1, "a", "at the cut"}, {0x8001, "b", "ignored"}}) +
                      encode(30, {{1, "a", "dropped"}, {1, "c", "dropped"}}),
                  20);
  database.replay(encode(10, {{1, "a", "older"}, {1, "b", "older"}}));
  CHECK(database.value("a") == "at the cut");
  CHECK(database.value("b") == kTombstone);
  CHECK(database.rows(1).size() == 2);

  CHECK(throws([&] { database.replay(encode(40, {{1, "a", "value"}}).substr(0, 15)); }));
  CHECK(throws([&] { database.replay(encode(40, {{kLastTable + 1, "a", "value"}})); }));
}

void a_row_can_outgrow_its_buffer() {
  Database database;
  database.tables.overwrite(1, {"a", kTombstone, 20});
  database.tables.overwrite(1, {"a", std::string(100, 'x'), 10});
  CHECK(database.value("a") == std::string(100, 'x'));
  database.replay(encode(30, {{1, "a", std::string(1000, 'y')}}));
  CHECK(database.value("a") == std::string(1000, 'y'));
}

void a_load_replaces_any_contents() {
  Database source;
  Database target;
  for (uint32_t i = 0; i < 2000; ++i) {
    const std::string key = std::to_string(i);
    if (i % 3 != 0) source.tables.overwrite(1, {key, i % 11 != 0 ? "value" : kTombstone, i});
    if (i % 2 != 0) target.tables.overwrite(1, {key, "value", i % 5 != 0 ? i : 9999});
  }
  source.tables.overwrite(2, {"only here", "value", 10});
  target.tables.overwrite(kLastTable, {"only here", "value", 10});

  Stream snapshot;
  save_tables(source.tables, true, snapshot);
  const LoadedSnapshot loaded = load_tables(target.tables, snapshot);
  CHECK(loaded.is_populated && loaded.newest_timestamp == 1999);
  for (int table = 1; table <= kLastTable; ++table) CHECK(source.rows(table) == target.rows(table));

  Stream foreign{"another host's snapshot"};
  CHECK(throws([&] { load_tables(target.tables, foreign); }));
}

void the_digest_covers_every_part_of_a_row() {
  const auto hash = [](int table, const RowView& row) {
    Database database;
    database.tables.overwrite(table, row);
    return database.hash();
  };
  const uint64_t original = hash(1, {"key", "a long value", 10});
  CHECK(original != hash(2, {"key", "a long value", 10}));
  CHECK(original != hash(1, {"kez", "a long value", 10}));
  CHECK(original != hash(1, {"key", "a long valuf", 10}));
  CHECK(original != hash(1, {"key", "a long value", 20}));
}

void delivery_finds_the_oldest_order_from_a_stale_cursor() {
  struct FirstOrder : abstract_ordered_index::scan_callback {
    new_order::key key = {0, 0};
    bool invoke(const char* text, size_t size, const std::string&) override {
      Decode(std::string(text, size), key);
      return false;
    }
  };
  NewOrderTable table("new_order_0", 1, nullptr);
  const auto next_order = [&](int32_t cursor) {
    FirstOrder first;
    const std::string end = Encode({10, INT32_MAX});
    table.scan(nullptr, Encode({10, cursor}), &end, first, nullptr);
    return first.key.no_o_id;
  };
  for (int32_t id = 50; id < 100; ++id) table.rows[Encode({10, id})] = stand_in::stored("B", 10);
  CHECK(next_order(0) == 0);
  for (int32_t id = 100; id < 110; ++id) table.rows[Encode({10, id})] = stand_in::stored("new", 10);
  CHECK(next_order(0) == 100);
  CHECK(next_order(105) == 105);
  table.distrust_cursors();
  CHECK(next_order(105) == 100);
}

}  // namespace

// NOLINTNEXTLINE(bugprone-exception-escape): an exception fails the test.
int main(int argc, char** argv) {
  if (argc < 3) {
    replay_keeps_the_newest_write_up_to_the_cut();
    a_row_can_outgrow_its_buffer();
    a_load_replaces_any_contents();
    the_digest_covers_every_part_of_a_row();
    delivery_finds_the_oldest_order_from_a_stale_cursor();
    return 0;
  }
  std::setvbuf(stdout, nullptr, _IOLBF, 0);
  BenchmarkConfig& settings = BenchmarkConfig::getInstance();
  settings.files = {argv[1]};
  settings.process = argv[2];
  if (argc > 4) {
    settings.shards = std::stoul(argv[3]);
    settings.threads = std::stoul(argv[4]);
  }
  if (argc > 5) sync_util::sync_logger::local_replica_id = std::stoi(argv[5]);
  return mako_raft::run_dbtest();
}
