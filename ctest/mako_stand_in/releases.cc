// What the headers of earlier releases have stored, and what they do with today's logs:
//
//   releases ee264b32|3ac14c7c|9b1a0a26 SNAPSHOT
//
// save_tables of each release wrote its snapshot_RELEASE.bin on a little-endian machine, from the
// rows that are listed here. Those files must never be regenerated.
#define STAND_IN_TABLES 4

#include <mako_raft/worker.h>

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

#include "offline_shard.h"

// The cast selects among overloads, so that later releases may add some.
#define HAS_TYPE(member, ...) static_assert(sizeof(static_cast<__VA_ARGS__>(&member)) != 0, #member)

namespace {

using namespace mako_raft::detail;
using stand_in::Rows;

constexpr int kSkipped = 77;

// Version 0.3.0, with format 1.
namespace release_ee264b32 {

// What hash_tables returned for these rows, with digest version 1.
constexpr uint64_t kSavedDigest = 0xb986770c99f0c27f;

// Table 3 is empty, and table 1 has more rows than a cursor reads at once.
Rows saved_rows() {
  Rows rows;
  for (uint32_t i = 1; i <= 300; ++i)
    rows[{1, std::to_string(i)}] = {std::to_string(i * i), 10 * i};
  rows[{2, "deleted"}] = {"B", 3010};
  rows[{2, "long"}] = {std::string(300, 'x'), 3020};
  rows[{4, std::string("\0\xff", 2)}] = {std::string("\xff\0\1", 3), 3'000'000'000};
  return rows;
}

void check(stand_in::Stream snapshot) {
  stand_in::OfflineShard shard;
  Tables& tables = shard.tables;
  tables.overwrite(3, {"not in the snapshot", "value", 10});

  const ShardFlags flags = read_snapshot_header(snapshot);
  CHECK(load_tables(tables, flags, snapshot) == 3'000'000'000);
  CHECK(snapshot.remaining() == 0);
  CHECK(flags.is_populated && !flags.is_wide);
  Rows expected = saved_rows();
  CHECK(shard.rows() == expected);
  // Replicas of different releases compare their digests if the version is the same.
  CHECK(kDigestVersion != 1 || hash_tables(tables, flags) == kSavedDigest);

  // Only the write to row 1 is newer than the row in the snapshot.
  shard.replay(stand_in::encode(20, {{1, "1", "newer"}, {1, "3", "older"}, {3, "added", "row"}}),
               20);
  expected[{1, "1"}] = {"newer", 20};
  expected[{3, "added"}] = {"row", 20};
  CHECK(shard.rows() == expected);
}

}  // namespace release_ee264b32

// Version 0.4.0, with format 2.
namespace release_3ac14c7c {

// What hash_tables returned for these rows, with the digest versions 1 and 2.
constexpr uint64_t kSavedDigest = 0x587cbee1b692d192;

// The low 32 bits of the timestamps wrap within table 1.
Rows saved_rows() {
  constexpr uint64_t kWrap = uint64_t{7} << 32U;
  Rows rows;
  for (uint64_t i = 1; i <= 300; ++i) {
    rows[{1, std::to_string(i)}] = {std::to_string(i * i), kWrap - 1000 + 10 * i};
  }
  rows[{2, "deleted"}] = {"B", kWrap + 3010};
  rows[{2, "long"}] = {std::string(300, 'x'), 3020};
  rows[{4, std::string("\0\xff", 2)}] = {std::string("\xff\0\1", 3), 2'000'000'000'000'000};
  return rows;
}

// A frozen copy of how that release divides a log into transactions. An exception stops its
// replica.
void divide(std::string_view log) {
  if (log == "wide timestamps" || log.size() <= 8) return;
  for (ByteReader transactions(log.substr(0, log.size() - 8)); !transactions.at_end();) {
    transactions.number<uint32_t>();
    transactions.number<uint16_t>();
    transactions.bytes(transactions.number<uint32_t>());
  }
}

void check(stand_in::Stream snapshot) {
  stand_in::OfflineShard shard;
  shard.tables.overwrite(3, {"not in the snapshot", "value", 10});
  const ShardFlags flags = read_snapshot_header(snapshot);
  CHECK(flags.is_populated && flags.is_wide && !flags.names);
  CHECK(load_tables(shard.tables, flags, snapshot) == 2'000'000'000'000'000);
  CHECK(snapshot.remaining() == 0 && shard.rows() == saved_rows());
  CHECK(kDigestVersion == 1 && kClusterDigestVersion == 2 && shard.hash(flags) == kSavedDigest);

  // A shard can roll back until its first marker.
  stand_in::Stream saved;
  save_tables(shard.tables, flags, saved);
  CHECK(saved.bytes == snapshot.bytes);
  divide(stand_in::batch_of(stand_in::encode(10, {{1, "key", "value"}})));

  // Afterwards, that release refuses the marker and the snapshots.
  for (const TableNames& names : {TableNames{}, TableNames{"a"}, TableNames(kLastTable, "table")}) {
    CHECK(throws([&] { divide(TableMarker{10, names}.encode()); }, "truncated"));
    const std::string header = snapshot_header({true, true, names});
    const auto format = ByteReader(header).number<uint32_t>();
    CHECK(format != 0x4d4b0001 && format != 0x4d4b0002);
  }
}

}  // namespace release_3ac14c7c

// Version 0.5.0, with format 3. It has the same rows, and the names of the tables.
namespace release_9b1a0a26 {

using release_3ac14c7c::saved_rows;
using namespace std::string_view_literals;

// What hash_tables returned, with digest version 3.
constexpr uint64_t kSavedDigest = 0x387f19417e5f92bb;

// The log with which that release recorded these names.
constexpr uint64_t kMarkerTimestamp = 0x7'0000'0008;
constexpr std::string_view kMarker =
    "\0\0\0\0\0\0\xff\xff\xff\xfftables"
    "\x08\0\0\0\7\0\0\0"
    "\7\0\0\0squares\5\0\0\0notes\5\0\0\0empty\6\0\0\0binary"sv;

void check(stand_in::Stream snapshot) {
  const TableNames names = {"squares", "notes", "empty", "binary"};
  CHECK(ByteReader(snapshot.bytes).number<uint32_t>() == 0x4d4b0003);
  stand_in::OfflineShard shard;
  shard.tables.overwrite(3, {"not in the snapshot", "value", 10});
  const ShardFlags flags = read_snapshot_header(snapshot);
  CHECK(flags.is_populated && flags.is_wide && flags.names == names);
  CHECK(load_tables(shard.tables, flags, snapshot) == 2'000'000'000'000'000);
  CHECK(snapshot.remaining() == 0 && shard.rows() == saved_rows());

  CHECK(TableMarker::is_one(kMarker));
  const TableMarker marker = TableMarker::decode(kMarker);
  CHECK(marker.timestamp == kMarkerTimestamp && marker.names == names);

  // That release declares host format 1, so it must be able to read what is written in that format.
  stand_in::Stream saved;
  save_tables(shard.tables, flags, saved);
  CHECK(saved.bytes == snapshot.bytes && marker.encode() == kMarker);

  // This digest leaves out deleted rows.
  CHECK(kNamedDigestVersion == 3 && shard.hash(flags) == kSavedDigest);
  shard.tables.overwrite(3, {"also deleted", "B", 10});
  CHECK(shard.hash(flags) == kSavedDigest);
}

}  // namespace release_9b1a0a26

// Versions 0.6.0 and 0.7.0 store the same formats. They have added the interfaces below. If one
// stops compiling, restore it instead of editing this list.
namespace release_ccefb104 {

using namespace mako_raft;
using std::optional;
using std::string;
using std::vector;

HAS_TYPE(ShardAddresses::leader, optional<string> ShardAddresses::*);
HAS_TYPE(ShardAddresses::followers, vector<string> ShardAddresses::*);

HAS_TYPE(DatabaseState::is_executing, bool DatabaseState::*);
HAS_TYPE(DatabaseState::is_leader, bool DatabaseState::*);
HAS_TYPE(DatabaseState::leader, optional<string> DatabaseState::*);
HAS_TYPE(DatabaseState::addresses, vector<ShardAddresses> DatabaseState::*);
HAS_TYPE(DatabaseState::failure, optional<string> DatabaseState::*);
HAS_TYPE(DatabaseState::has_shut_down, bool DatabaseState::*);

static_assert(std::is_same_v<OutcomeCallback, std::function<void(Outcome)>>);
static_assert(std::is_same_v<StateCallback, std::function<void(const DatabaseState&)>>);
HAS_TYPE(Database::publish_address, void (Database::*)(const string&));
HAS_TYPE(Database::address_of, optional<string> (Database::*)(const ShardLeader&) const);
HAS_TYPE(Database::state, DatabaseState (Database::*)() const);
HAS_TYPE(Database::watch_state, void (Database::*)(const StateCallback&) const);
HAS_TYPE(Database::on_outcome, void (Database::*)(Receipt, OutcomeCallback) const);

static_assert(Txn::kMaxPrefetchedBytes >= 8'000'000);
HAS_TYPE(Txn::prefetch, void (Txn::*)(const vector<Txn::TableKey>&));
HAS_TYPE(Worker::has_lost_conflict, bool (Worker::*)() const);
HAS_TYPE(Worker::flush, void (Worker::*)());

// For the templates, operators and default arguments. It only has to compile.
[[maybe_unused]] bool use(Worker& worker, Table& table, Deadline deadline) {
  const std::shared_ptr<Database> first = Database::open("a", {"shard.yml"});
  const std::shared_ptr<Database> second = Database::open("a", {"shard.yml"}, DatabaseOptions());
  const auto read = [&](Txn& txn) { txn.prefetch({std::pair<Table*, string>(&table, "key")}); };
  const auto visit = [](std::string_view key, std::string_view value) { return key != value; };
  const optional<Receipt> previous = worker.execute_after(std::nullopt, read);
  return worker.execute_after(previous, read, deadline) && worker.peek(table, "", visit) &&
         worker.peek(table, "key", visit, deadline) && first->state() == second->state() &&
         first->state().addresses[0] == ShardAddresses();
}

}  // namespace release_ccefb104
}  // namespace

// NOLINTNEXTLINE(bugprone-exception-escape): an exception fails the test.
int main(int argc, char** argv) {
  if (__BYTE_ORDER__ != __ORDER_LITTLE_ENDIAN__) return kSkipped;
  CHECK(argc == 3);
  stand_in::OfflineShard::set_up_process();
  const std::map<std::string, void (*)(stand_in::Stream)> checks = {
      {"ee264b32", &release_ee264b32::check},
      {"3ac14c7c", &release_3ac14c7c::check},
      {"9b1a0a26", &release_9b1a0a26::check}};
  checks.at(argv[1])(stand_in::Stream::from_file(argv[2]));
  return 0;
}
