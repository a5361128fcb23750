// The stand-in's names for TPC-C. ../workload.h defines what its loader and its runner do.
#ifndef MAKO_RAFT_STAND_IN_TPCC_H
#define MAKO_RAFT_STAND_IN_TPCC_H

#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <string>
#include <vector>

#include "database.h"
#include "rpc.h"

namespace new_order {
struct key {
  int32_t no_w_id;
  int32_t no_d_id;
  int32_t no_o_id;
};
}  // namespace new_order

namespace history {
struct key {
  uint32_t h_date;
};
}  // namespace history

inline std::string Encode(const new_order::key& key) {
  char text[40];
  std::snprintf(text, sizeof text, "%02d %02d %010d", key.no_w_id, key.no_d_id, key.no_o_id);
  return text;
}

inline void Decode(const std::string& text, new_order::key& key) {
  key = {std::stoi(text), std::stoi(text.substr(3)), std::stoi(text.substr(6))};
}

inline void Decode(const std::string& text, history::key& key) {
  key = {static_cast<uint32_t>(std::stoul(text))};
}

namespace stand_in {

struct TpccTables {
  abstract_ordered_index* item = nullptr;
  // By warehouse.
  std::vector<abstract_ordered_index*> stock;
  // Those of the last warehouse that is in another shard, if there is one.
  abstract_ordered_index* remote_item = nullptr;
  abstract_ordered_index* remote_stock = nullptr;
};

// With the stock, a warehouse has eleven tables as in Mako, or twelve with EXTRA_TABLESPACE.
inline std::vector<std::string> unused_tablespaces() {
  std::vector<std::string> names = {"new_order", "a", "b", "c", "d", "e", "f", "g", "h", "i"};
  if (std::getenv("EXTRA_TABLESPACE") != nullptr) names.emplace_back("extra");
  return names;
}

// This shard's tables come first, and count their warehouses from 0. The others count them from 1,
// across all shards.
inline TpccTables open_tpcc_tables(abstract_db& database, size_t warehouses) {
  const BenchmarkConfig& settings = BenchmarkConfig::getInstance();
  TpccTables tables;
  tables.item = database.open_index("item", -1);
  for (size_t number = 0; number < warehouses; ++number) {
    tables.stock.push_back(database.open_index("stock_" + std::to_string(number), -1));
  }
  std::vector<abstract_ordered_index*> unused;
  for (const std::string& tablespace : unused_tablespaces()) {
    for (size_t number = 0; number < warehouses; ++number) {
      unused.push_back(database.open_index(tablespace + '_' + std::to_string(number), -1));
    }
  }
  for (abstract_ordered_index* const table : unused) {
    if (table != database.get_index_by_table_id(table->get_table_id())) {
      fail("a worker would use another tree than the replay");
    }
  }
  const auto open_remote = [&](const std::string& tablespace) {
    abstract_ordered_index* last = nullptr;
    for (size_t index = 0; index < warehouses * settings.getNshards(); ++index) {
      if (index / warehouses == settings.getShardIndex()) continue;
      last = database.open_index(tablespace + "_remote_" + std::to_string(index + 1),
                                 static_cast<int>(index / warehouses));
    }
    return last;
  };
  tables.remote_item = open_remote("item");
  tables.remote_stock = open_remote("stock");
  for (const std::string& tablespace : unused_tablespaces()) open_remote(tablespace);
  return tables;
}

}  // namespace stand_in

struct bench_loader {
  abstract_db* database;
  stand_in::TpccTables tables;
  void run();
};

struct bench_runner {
  abstract_db* database = nullptr;
  stand_in::TpccTables tables;
  int f_mode = 0;
  std::vector<bench_loader*> make_loaders() { return {new bench_loader{database, tables}}; }
  void run();
};

inline bench_runner* start_workers_tpcc(int, abstract_db* database, int warehouses) {
  static bench_runner runner;
  runner.database = database;
  try {
    runner.tables = stand_in::open_tpcc_tables(*database, warehouses);
  } catch (...) {
    stand_in::fail("an exception would destroy the runner's unused barriers");
  }
  const BenchmarkConfig& settings = BenchmarkConfig::getInstance();
  if (settings.getNumErpcServer() > 0) stand_in::fail("Mako would start its RPC servers");
  if (settings.getNshards() > 1) stand_in::fail("Mako would start its RPC helpers");
  return &runner;
}

#endif
