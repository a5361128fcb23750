// The stand-in's names for TPC-C. workload.h defines what its loader and its runner do.
#ifndef MAKO_RAFT_STAND_IN_TPCC_H
#define MAKO_RAFT_STAND_IN_TPCC_H

#include <cstdint>
#include <cstdio>
#include <string>
#include <vector>

#include "database.h"

namespace new_order {
struct key {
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
  char text[32];
  std::snprintf(text, sizeof text, "%02d %010d", key.no_d_id, key.no_o_id);
  return text;
}

inline void Decode(const std::string& text, new_order::key& key) {
  key = {std::stoi(text), std::stoi(text.substr(3))};
}

inline void Decode(const std::string& text, history::key& key) {
  key = {static_cast<uint32_t>(std::stoul(text))};
}

struct bench_loader {
  abstract_db* database;
  void run();
};

struct bench_runner {
  abstract_db* database = nullptr;
  int f_mode = 0;
  std::vector<bench_loader*> make_loaders() { return {new bench_loader{database}}; }
  void run();
};

inline bench_runner* start_workers_tpcc(int, abstract_db* database, int) {
  static bench_runner runner;
  runner.database = database;
  return &runner;
}

#endif
