// mako_raft/shard.h within one process. The example server tests it with several.
#include <mako_raft/shard.h>
#include <unistd.h>

#include <atomic>
#include <filesystem>
#include <fstream>
#include <future>
#include <thread>

#include "check.h"

namespace {

using mako_raft::Shard;
using mako_raft::ShardHost;
using mako_raft::ShardResult;

Shard::Pairs members() {
  const int id = getpid();
  return {{"a", "127." + std::to_string(16 + id / 256 % 200) + '.' + std::to_string(id % 256) +
                    ".41:7001"}};
}

Shard::Pairs in_memory() { return {{"durability", "memory"}}; }

mako_raft::ShardState await_leadership(const Shard& shard) {
  for (;;) {
    mako_raft::ShardState state = shard.state();
    if (state.is_leader && state.members.at("a")) return state;
    CHECK(shard.watch_state(state.version).wait().is_ok());
  }
}

ShardResult notified(mako_raft::Pending pending) {
  const auto promise = std::make_shared<std::promise<ShardResult>>();
  std::future<ShardResult> future = promise->get_future();
  std::move(pending).then([promise](ShardResult result) { promise->set_value(std::move(result)); });
  return future.get();
}

bool throws(mako_raft_status status, const char* text, const std::function<void()>& call) {
  try {
    call();
    return false;
  } catch (const mako_raft::ShardError& error) {
    return error.status() == status && std::strstr(error.what(), text) != nullptr;
  }
}

// Keeps the last log, and answers with the one before.
ShardHost register_host(const std::shared_ptr<std::string>& value) {
  ShardHost host;
  host.apply = [value](const mako_raft_committed_log& log) {
    const std::string bytes(log.bytes, log.length);
    if (bytes == "fail") throw std::runtime_error("the host's disk is full");
    return std::exchange(*value, bytes);
  };
  return host;
}

void results_are_awaited_or_notified() {
  const auto value = std::make_shared<std::string>();
  std::optional<mako_raft::Pending> survivor;
  {
    const Shard shard("a", 1, members(), in_memory(), register_host(value));
    shard.publish("port 1");
    const mako_raft::ShardState state = await_leadership(shard);
    CHECK(state.term > 0 && state.leader == "a" && state.members.at("a") == "port 1");
    CHECK(shard.submit(0, std::string("a\0b", 3)).wait().slot == 1);
    CHECK(notified(shard.try_submit(0, {})).response == std::string("a\0b", 3));
    CHECK(notified(shard.read_barrier(std::chrono::minutes(1))).is_ok());
    CHECK(notified(shard.watch_queue(0, 100)).is_ok());
    CHECK(shard.try_submit(7, "x").refusal() == MAKO_RAFT_INVALID);
    CHECK(notified(shard.submit(7, "x")).error.find("partition 7") != std::string::npos);
    survivor = shard.submit(0, "last");
    CHECK(survivor->wait().is_ok());
  }
  CHECK(survivor->wait().slot == 3);
  CHECK(value.use_count() == 1);
}

void the_operator_has_methods_too() {
  char directory[] = "/tmp/mako-raft-shard-class-XXXXXX";
  CHECK(mkdtemp(directory) != nullptr);
  const std::filesystem::path root = directory;
  const auto new_host = [] {
    const auto value = std::make_shared<std::string>();
    ShardHost host = register_host(value);
    host.save = [value](uint32_t, mako_raft::ShardOutput& output) { output.write(*value); };
    host.load = [value](uint32_t, mako_raft::ShardInput& input) { *value = input.read(100); };
    host.digest = [value](uint32_t) { return value->size(); };
    return host;
  };
  const std::chrono::seconds timeout(60);
  const std::string address = members()[0].second;
  {
    const Shard first("a", 1, members(), {{"data_dir", root / "a"}}, new_host());
    first.init(timeout);
    first.publish("here");
    await_leadership(first);
    CHECK(first.submit(0, "blue").wait().is_ok());
    CHECK(
        throws(MAKO_RAFT_INVALID, "not a voter", [&] { first.transfer_leadership("b", timeout); }));

    first.add_member("b", address.substr(0, address.size() - 1) + '2', timeout);
    first.update_member("b", address.substr(0, address.size() - 1) + '3', timeout);
    std::ofstream(root / "b.yml") << first.members() << "raft: {data_dir: " << root / "b"
                                  << "}\n";
    const Shard second("b", {root / "b.yml"}, new_host());
    first.transfer_leadership("b", timeout);
    // The old leader may see the result before the new one has told its host.
    await_leadership(second);
    CHECK(second.submit(0, "green").wait().response == "blue");

    const mako_raft::ShardComparison comparison = first.check(timeout);
    CHECK(comparison.is_equal && comparison.json.find("\"b\"") != std::string::npos);
    const uint64_t saved = second.snapshot(timeout);
    CHECK(saved > 0 && second.backup(root / "backup", timeout) >= saved);
    CHECK(throws(MAKO_RAFT_IO, "backup", [&] { second.backup(root / "backup", timeout); }));
    second.remove_member("a", timeout);
    CHECK(second.status().find("\"leader\"") != std::string::npos);
    CHECK(throws(MAKO_RAFT_INVALID, "not a voter",
                 [&] { second.transfer_leadership("a", timeout); }));
  }
  std::filesystem::remove_all(root);
}

void the_tester_reports_a_difference_or_a_partial_test() {
  int hosts = 0;
  const auto correct = [](const std::string&) {
    return register_host(std::make_shared<std::string>());
  };
  const auto varying = [&](const std::string&) {
    return register_host(std::make_shared<std::string>(std::to_string(++hosts)));
  };
  const auto failing = [](const std::string&) -> ShardHost { throw std::runtime_error("no disk"); };
  CHECK(mako_raft::test_host(correct, {{0, "blue"}, {0, "green"}}).is_partial);
  CHECK(throws(MAKO_RAFT_INTERNAL, "logs[0]", [&] {
    mako_raft::test_host(varying, {{0, "blue"}});
  }));
  CHECK(throws(MAKO_RAFT_INTERNAL, "start", [&] { mako_raft::test_host(failing, {{0, "blue"}}); }));
}

void a_failed_start_releases_the_host() {
  const auto value = std::make_shared<std::string>();
  CHECK(throws(MAKO_RAFT_INVALID, "absent.yml",
               [&] { const Shard shard("a", {"absent.yml"}, register_host(value)); }));
  CHECK(value.use_count() == 1);
  CHECK(throws(MAKO_RAFT_INVALID, "apply is null",
               [] { const Shard shard("a", 1, members(), in_memory(), ShardHost()); }));
}

void only_an_exception_from_apply_stops_the_replica() {
  std::promise<std::string> failure;
  std::promise<void> elected;
  std::atomic<int> saves{0};
  ShardHost host = register_host(std::make_shared<std::string>());
  host.replica_failed = [&](const char* reason) { failure.set_value(reason); };
  host.leadership_changed = [&](bool is_leader) {
    if (is_leader) elected.set_value();
  };
  host.save = [&](uint32_t, mako_raft::ShardOutput&) { throw ++saves; };
  host.load = [](uint32_t, mako_raft::ShardInput&) {};
  const Shard shard("a", 1, members(), in_memory(), host);
  elected.get_future().get();
  CHECK(shard.submit(0, "x").wait().is_ok());
  while (saves == 0) CHECK(mako_raft_shard_snapshot(shard.handle(), 200, nullptr) != MAKO_RAFT_OK);
  CHECK(shard.submit(0, "y").wait().response == "x");
  CHECK(!shard.submit(0, "fail").wait().is_ok());
  CHECK(failure.get_future().get().find("disk is full") != std::string::npos);
  CHECK(throws(MAKO_RAFT_INTERNAL, "disk is full", [&] { shard.state(); }));
  CHECK(throws(MAKO_RAFT_INTERNAL, "disk is full", [&] { shard.shutdown(); }));
}

void a_host_with_its_own_files_reports_and_fails() {
  for (const bool fails_in_batch : {true, false}) {
    std::promise<std::string> failure;
    ShardHost host = register_host(std::make_shared<std::string>());
    host.replica_failed = [&](const char* reason) { failure.set_value(reason); };
    host.end_batch = [](uint32_t, uint64_t slot) {
      if (slot == 2) throw std::runtime_error("the commit has failed");
    };
    const Shard shard("a", 1, members(), in_memory(), host);
    CHECK(shard.submit(0, "x").wait().is_ok());
    shard.set_persisted(0, 1);
    CHECK(throws(MAKO_RAFT_INVALID, "only reached slot 1", [&] { shard.set_persisted(0, 2); }));
    CHECK(mako_raft_shard_fail(shard.handle(), nullptr) == MAKO_RAFT_INVALID);
    if (fails_in_batch) {
      CHECK(shard.submit(0, "y").wait().status == MAKO_RAFT_OUTCOME_UNKNOWN);
    } else {
      shard.fail("the commit has failed \xff");
    }
    CHECK(failure.get_future().get().find("the commit has failed") != std::string::npos);
  }
}

void the_c_structure_describes_any_host() {
  mako_raft_extended_host host{};
  host.base.executes_before_submit = true;
  host.base.apply = [](void*, const mako_raft_committed_log* log, mako_raft_output* response) {
    mako_raft_output_write(response, log->bytes, log->length);
  };
  const Shard shard("a", 1, members(), in_memory(), host);
  shard.publish("here");
  await_leadership(shard);
  CHECK(shard.submit(0, "echo").wait().response == "echo");
}

struct StaticObject {
  std::atomic<bool> is_in_use{false};
  ~StaticObject() {
    if (is_in_use) std::abort();
  }
} static_object;

// The callback of a read barrier runs on the library's event loop, unless it is already due.
[[noreturn]] void the_exit_waits_for_a_notification() {
  const Shard shard("a", 1, members(), in_memory(), register_host(std::make_shared<std::string>()));
  const std::thread::id main_thread = std::this_thread::get_id();
  for (;;) {
    const auto is_elsewhere = std::make_shared<std::promise<bool>>();
    std::future<bool> began = is_elsewhere->get_future();
    shard.read_barrier(std::chrono::minutes(1)).then([=](const ShardResult&) {
      if (std::this_thread::get_id() == main_thread) return is_elsewhere->set_value(false);
      static_object.is_in_use = true;
      is_elsewhere->set_value(true);
      // A slow callback.
      std::this_thread::sleep_for(std::chrono::milliseconds(200));
      static_object.is_in_use = false;
    });
    if (began.get()) std::exit(0);
  }
}

}  // namespace

// NOLINTNEXTLINE(bugprone-exception-escape): an exception fails the test.
int main() {
  results_are_awaited_or_notified();
  the_operator_has_methods_too();
  the_tester_reports_a_difference_or_a_partial_test();
  a_failed_start_releases_the_host();
  only_an_exception_from_apply_stops_the_replica();
  a_host_with_its_own_files_reports_and_fails();
  the_c_structure_describes_any_host();
  the_exit_waits_for_a_notification();
}
