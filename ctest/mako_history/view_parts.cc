// Plays the races of views on one thread, with a Host but without a replica. view_parts.sh also
// runs it with each pin and hook removed.
#include <mako_raft/database/host.h>
#include <mako_raft/database/view_reader.h>

#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "checks.h"
#include "offline_shard.h"

namespace {

using namespace stand_in;
using mako_raft::ViewUnavailable;

constexpr size_t kMaxViewBytes = 100'000;

// What the library reports as the replay floor and as applied.
uint64_t applied = 0;
uint64_t watermark = 0;

Write deletion(const std::string& key) { return {kDeletion | 1, key, "B"}; }

class Replica {
 public:
  Replica() {
    watermark = 0;
    shard.retire_to(host.partitions()[0].retired_versions());
    deliver(TableMarker{10, {"table"}}.encode(), 10, /*is_own=*/false);
    reach(10);
  }

  void replay(uint64_t timestamp, const std::vector<Write>& writes) {
    deliver(batch_of(encode(timestamp, writes)), timestamp, /*is_own=*/false);
  }

  // An empty value deletes.
  void execute(uint64_t timestamp, const std::string& key, const std::string& value) {
    shard.execute(static_cast<int64_t>(timestamp / 10), key, value);
    last_batch_ =
        batch_of(encode(timestamp, {value.empty() ? deletion(key) : Write{1, key, value}}));
    CHECK(host.timestamp(0, last_batch_.data(), last_batch_.size()) == timestamp);
  }

  void execute_durably(uint64_t timestamp, const std::string& key, const std::string& value) {
    execute(timestamp, key, value);
    deliver(last_batch_, watermark = timestamp, /*is_own=*/true);
    reach(timestamp);
  }

  // Everything up to `timestamp` has been applied, and the timer frees what it can.
  void reach(uint64_t timestamp) {
    applied = timestamp;
    for (int round = 0; round < 5; ++round) {
      while (host.collect_garbage(0) == Purger::Progress::kBusy) continue;
    }
  }

  std::shared_ptr<Lease> open() {
    return host.views().open([this] { return host.durable_timestamp(); });
  }

  // Each key and its value, without separators.
  std::string read(Lease& lease) {
    std::string text;
    ViewReader(host.tables(), lease, {})
        .scan({}, Direction::kAscending, [&](std::string_view key, std::string_view value) {
          text.append(key).append(value);
          return true;
        });
    return text;
  }

  bool has_ended(Lease& lease, const char* reason) {
    return throws<ViewUnavailable>([&] { read(lease); }, reason);
  }

  OfflineShard shard;
  Schema schema{0};
  Host host{shard, schema, {std::chrono::milliseconds(1), 1'000'000, kMaxViewBytes}};

 private:
  void deliver(std::string log, uint64_t timestamp, bool is_own) {
    host.apply({log.data(), log.size(), 0, 0, is_own, timestamp, MAKO_RAFT_NO_CUT});
  }

  std::string last_batch_;
};

void a_follower_keeps_images_of_what_it_overwrites() {
  Replica replica;
  replica.replay(20, {{1, "a", "1"}, {1, "b", "1"}, {1, "c", "1"}});
  const auto view = replica.open();
  CHECK(view->timestamp() == 20);
  replica.replay(30, {{1, "a", std::string(500, '2')}, deletion("b"), {1, "d", "2"}});
  replica.replay(40, {{1, "a", "3"}, deletion("d")});
  replica.reach(40);
  const auto later = replica.open();
  CHECK(replica.read(*view) == "a1b1c1" && replica.read(*later) == "a3c1");
  replica.host.views().end(*view, "closed");
  replica.reach(40);
  CHECK(replica.shard.size() == 2);
}

void an_older_write_can_arrive_after_a_newer_one() {
  Replica replica;
  replica.replay(20, {{1, "a", "1"}, {1, "c", "1"}});
  replica.replay(50, {});
  const auto view = replica.open();
  replica.replay(60, {{1, "a", "6"}, {1, "b", "6"}, {1, "c", "6"}});
  replica.replay(40, {{1, "a", "4"}, {1, "b", "4"}, deletion("c")});
  replica.replay(30, {{1, "a", "3"}, {1, "c", "3"}});
  replica.reach(60);
  CHECK(replica.read(*view) == "a4b4");
}

void a_batch_notices_a_view_that_opens_meanwhile() {
  Replica replica;
  Replay slow_partition(replica.host.tables(), replica.host.views());
  replica.host.views().announce(20);
  // This is more than a group.
  for (int row = 0; row < 2000; ++row) slow_partition.add(1, {"a", "2", 20});
  const auto view = replica.open();
  replica.replay(30, {{1, "b", "3"}});
  slow_partition.add(1, {"b", "2", 20});
  slow_partition.finish();
  CHECK(replica.read(*view) == "a2b2");
}

void a_row_that_is_deleted_again_stays_for_a_view() {
  Replica replica;
  replica.replay(20, {deletion("a")});
  replica.replay(30, {{1, "a", "3"}});
  const auto view = replica.open();
  replica.replay(40, {deletion("a")});
  replica.reach(40);
  CHECK(replica.read(*view) == "a3");
}

void a_leader_keeps_the_versions_of_a_view() {
  Replica replica;
  replica.execute_durably(20, "a", "first");
  replica.execute_durably(30, "a", "1");
  replica.execute_durably(40, "b", "1");
  replica.execute(50, "a", "pending");
  const auto view = replica.open();
  replica.execute_durably(60, "a", std::string(500, '2'));
  replica.execute_durably(70, "b", "");
  replica.execute_durably(80, "c", "2");
  CHECK(view->timestamp() == 40 && replica.read(*view) == "a1b1");
  const int64_t blocks = live_blocks;
  replica.host.views().end(*view, "closed");
  replica.reach(80);
  CHECK(live_blocks <= blocks - 3 && replica.shard.size() == 2);
}

void a_view_outlasts_a_takeover_an_undo_and_the_next_leader() {
  Replica replica;
  replica.replay(20, {{1, "a", "1"}, {1, "b", "1"}});
  const auto as_follower = replica.open();
  replica.replay(30, {{1, "a", "2"}});
  replica.execute_durably(40, "a", "3");
  const auto as_leader = replica.open();
  replica.execute_durably(50, "a", "4");
  replica.execute_durably(60, "c", "4");
  replica.execute(70, "b", "dropped");
  replica.execute(80, "d", "dropped");
  replica.host.undo(60);
  replica.reach(60);
  CHECK(replica.read(*as_follower) == "a1b1" && replica.read(*as_leader) == "a3b1");
  replica.replay(90, {{1, "a", "5"}, deletion("b"), {1, "c", "5"}, {1, "d", "5"}});
  replica.reach(90);
  CHECK(replica.read(*as_follower) == "a1b1" && replica.read(*as_leader) == "a3b1");
}

void a_view_after_an_undo_has_the_surviving_transactions() {
  Replica replica;
  replica.execute_durably(20, "a", "1");
  replica.execute(30, "a", "survives");
  replica.execute(40, "a", "dropped");
  replica.host.undo(30);
  replica.reach(20);
  const auto view = replica.open();
  CHECK(view->timestamp() == 30 && replica.read(*view) == "asurvives");
}

// An adopted database keeps transactions that were never delivered, but not what they replaced.
void a_row_without_its_old_version_is_an_error() {
  Replica replica;
  replica.execute_durably(20, "a", "first");
  replica.execute_durably(30, "a", "1");
  replica.execute(40, "a", "adopted");
  watermark = 40;
  replica.reach(30);
  CHECK(replica.has_ended(*replica.open(), "was not kept"));

  Replica follower;
  const auto view = follower.open();
  follower.shard.put_if_newer(1, {"a", "without an image", 20});
  CHECK(follower.has_ended(*view, "was not kept"));
}

void a_load_ends_all_views() {
  Replica source;
  source.replay(50, {{1, "a", "loaded"}});
  Stream snapshot;
  save_tables(source.shard.tables, {true, true, TableNames{"table"}}, snapshot);

  Replica replica;
  replica.replay(90, {{1, "a", "1"}});
  const auto view = replica.open();
  applied = 0;
  replica.host.load(snapshot);
  CHECK(replica.has_ended(*view, "snapshot") && !replica.open());
  // A live scan has rows from after its position.
  replica.reach(20);
  CHECK(replica.open()->timestamp() == 50);
}

// Each round keeps 10,000 bytes more. Returns after how many the view has ended.
template <class Round>
uint64_t rounds_until_the_limit(const Round& round) {
  Replica replica;
  for (uint64_t number = 0; number < 20; ++number) {
    replica.replay(20, {{1, std::to_string(number), std::string(10'000, 'x')}});
  }
  replica.reach(20);
  const auto view = replica.open();
  uint64_t rounds = 0;
  for (; rounds < 20 && !view->has_ended(); ++rounds) round(replica, rounds, 100 + 20 * rounds);
  CHECK(replica.has_ended(*view, "max_view_bytes"));
  return rounds;
}

void everything_that_a_view_keeps_counts_towards_the_limit() {
  CHECK(rounds_until_the_limit([](Replica& replica, uint64_t round, uint64_t timestamp) {
          replica.replay(timestamp, {{1, std::to_string(round), "small"}});
        }) == 10);
  CHECK(rounds_until_the_limit([](Replica& replica, uint64_t, uint64_t timestamp) {
          replica.execute_durably(timestamp, "0", std::string(10'000, 'y'));
        }) == 10);
  // A deleted row keeps both its own buffer and the version that has moved out of it.
  CHECK(rounds_until_the_limit([](Replica& replica, uint64_t round, uint64_t timestamp) {
          replica.execute_durably(timestamp, std::to_string(round), "");
        }) == 5);
}

}  // namespace

// These replace the library's, so that a Host can run without a replica.
uint32_t mako_raft_partitions() { return 1; }
uint64_t mako_raft_replay_floor() { return applied; }
uint64_t mako_raft_wait_until_applied(uint64_t, uint32_t) { return applied; }
uint64_t mako_raft_watermark() { return watermark; }

// NOLINTNEXTLINE(bugprone-exception-escape): an exception fails the test.
int main() {
  CHECK(OfflineShard::set_up_process().missing().empty());
  a_follower_keeps_images_of_what_it_overwrites();
  an_older_write_can_arrive_after_a_newer_one();
  a_batch_notices_a_view_that_opens_meanwhile();
  a_row_that_is_deleted_again_stays_for_a_view();
  a_leader_keeps_the_versions_of_a_view();
  a_view_outlasts_a_takeover_an_undo_and_the_next_leader();
  a_view_after_an_undo_has_the_surviving_transactions();
  a_row_without_its_old_version_is_an_error();
  a_load_ends_all_views();
  everything_that_a_view_keeps_counts_towards_the_limit();
  return 0;
}
