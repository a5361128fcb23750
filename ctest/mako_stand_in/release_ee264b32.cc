// The snapshots that mako_raft/dbtest.h of release ee264b32 (0.3.0) has stored, and its digests.
// mako_dbtest_narrow covers the names that its edits of Mako use.
//
// The argument is snapshot_ee264b32.bin, which save_tables of that release wrote in format 1 from
// the rows of saved_rows, on a little-endian machine. It must never be regenerated.
#include <mako_raft/database.h>

#include <filesystem>
#include <fstream>
#include <map>
#include <string>
#include <utility>

#include "../surface/check.h"

namespace {

using namespace mako_raft::detail;

// What hash_tables returned for these rows, with digest version 1.
constexpr uint64_t kSavedDigest = 0xb986770c99f0c27f;
constexpr int kSkipped = 77;

// Values and timestamps, by table and key.
using Rows = std::map<std::pair<int, std::string>, std::pair<std::string, uint64_t>>;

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

Rows rows_of(Tables& tables) {
  Rows rows;
  for (int table = kFirstTable; table <= kLastTable; ++table) {
    for (TableCursor cursor(tables, table); !cursor.at_end(); cursor.advance()) {
      const RowView row = cursor.row();
      rows[{table, std::string(row.key)}] = {std::string(row.value), row.timestamp};
    }
  }
  return rows;
}

struct FileReader {
  std::ifstream file;
  uint64_t size;
  uint64_t remaining() { return size - static_cast<uint64_t>(file.tellg()); }
  void read(void* data, size_t length) {
    CHECK(file.read(static_cast<char*>(data), static_cast<std::streamsize>(length)));
  }
};

}  // namespace

// NOLINTNEXTLINE(bugprone-exception-escape): an exception fails the test.
int main(int argc, char** argv) {
  if (__BYTE_ORDER__ != __ORDER_LITTLE_ENDIAN__) return kSkipped;
  CHECK(argc == 2);
  mbta_wrapper mako;
  mako.init();
  Tables tables(mako, /*threads=*/2);
  tables.overwrite(3, {"not in the snapshot", "value", 10});

  FileReader snapshot{std::ifstream(argv[1], std::ios::binary),
                      std::filesystem::file_size(argv[1])};
  const ShardFlags flags = read_snapshot_header(snapshot);
  CHECK(load_tables(tables, flags, snapshot) == 3'000'000'000);
  CHECK(snapshot.file.peek() == EOF);
  CHECK(flags.is_populated && !flags.is_wide);
  Rows expected = saved_rows();
  CHECK(rows_of(tables) == expected);
  // Replicas of different releases compare their digests if the version is the same.
  CHECK(kDigestVersion != 1 || hash_tables(tables, flags) == kSavedDigest);

  // Only the write to row 1 is newer than the row in the snapshot.
  const std::string batch =
      stand_in::encode(20, {{1, "1", "newer"}, {1, "3", "older"}, {3, "added", "row"}});
  for_each_write(batch + std::string(sizeof(BatchTrailer), '\0'), 20,
                 [&](int table, const RowView& row) { tables.put_if_newer(table, row); });
  expected[{1, "1"}] = {"newer", 20};
  expected[{3, "added"}] = {"row", 20};
  CHECK(rows_of(tables) == expected);
  return 0;
}
