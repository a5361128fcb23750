// The snapshot, pause and step-down calls of C and C++, in a shard of one process that is set up
// several times on the same data directory.

#include <ftw.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <atomic>
#include <fstream>
#include <mutex>
#include <new>
#include <stdexcept>
#include <string>

#include "check.h"
#include "mako_raft.h"
#include "mako_raft/digest.h"
#include "mako_raft/raft_main_helper.h"
#include "mako_raft/streamed_snapshots.h"

namespace {

const size_t kImageBytes = 3 << 20;
const size_t kLogBytes = 256 << 10;
const int kUnreplayed = 123 * 10 + 3;

typedef std::queue<std::tuple<int, int, int, int, const char*>> Queue;

std::atomic<int> large_allocations{0}, destroyed{0}, pauses{0}, resumes{0}, commits{0};
std::atomic<uint64_t> loaded_bytes{0};
std::mutex workers;

// The test's timeout bounds this.
template <class Condition>
void wait_until(const Condition& holds) {
  while (!holds()) usleep(1000);
}

void set_up(std::string file) {
  char program[] = "", option[] = "-f";
  char* argv[] = {program, option, &file[0]};
  CHECK(setup(3, argv).size() == 1);
}

void start_and_lead() {
  CHECK(setup2() == 0);
  wait_until([] { return mako_raft_is_leader(0); });
}

void count_destruction(void*) { ++destroyed; }
void do_nothing(void*) {}

void arguments_are_checked_and_contexts_destroyed(const std::string& file) {
  CHECK(mako_raft_set_on_step_down(-1) == MAKO_RAFT_INVALID);
  CHECK(mako_raft_set_on_step_down(4) == MAKO_RAFT_INVALID);
  CHECK(mako_raft_state_size(nullptr) == 0);
  const auto register_pause = [](mako_raft_pause_callback pause, mako_raft_pause_callback resume) {
    return mako_raft_register_pause(pause, resume, nullptr, count_destruction);
  };
  CHECK(register_pause(do_nothing, nullptr) == MAKO_RAFT_INVALID && destroyed == 1);
  CHECK(register_pause(do_nothing, do_nothing) == MAKO_RAFT_OK && destroyed == 1);
  CHECK(register_pause(nullptr, nullptr) == MAKO_RAFT_OK && destroyed == 3);
  CHECK(register_pause(do_nothing, do_nothing) == MAKO_RAFT_OK);
  // If the shutdown did not forget this, the next save would come without a pause.
  CHECK(mako_raft_set_on_step_down(MAKO_RAFT_STEP_DOWN_SAVES_AS_LEADER) == MAKO_RAFT_OK);
  set_up(file);
  CHECK(shutdown_paxos() == 0 && destroyed == 4);
}

class Install : public janus::PreparedStateMachineSnapshotInstall {
 public:
  explicit Install(const std::string& image) : image_(image) {}
  bool Commit() override {
    CHECK(image_.size() == kImageBytes && image_.find_first_not_of('s') == std::string::npos);
    // The first load fails after it has filled the un-replayed queue.
    return ++commits > 1;
  }

 private:
  const std::string& image_;
};

// The first log stays un-replayed for ever.
void register_host() {
  register_for_follower_par_id_return(
      [](const char*&, int, int, int slot, Queue& queue) {
        CHECK(queue.size() == (slot == 1 ? 0 : 1));
        return slot == 1 ? kUnreplayed : 0;
      },
      0);
  register_snapshot_callbacks_for_partition(
      0,
      [](uint64_t) {
        if (pauses != resumes + 1) return std::string();
        return std::string(kImageBytes, 's');
      },
      [](const std::string& image, uint64_t slot) {
        CHECK(mako_raft_set_persisted(0, slot + 1000) == MAKO_RAFT_INVALID);
        return std::unique_ptr<Install>(new Install(image));
      });
}

void a_paused_leader_saves(const std::string& file, const std::string& first_segment) {
  set_up(file);
  register_host();
  register_pause_callbacks(
      [] {
        const std::lock_guard<std::mutex> lock(workers);
        ++pauses;
      },
      [] { ++resumes; });
  start_and_lead();
  const std::string log(kLogBytes, 'x');
  wait_until([&] {
    const std::lock_guard<std::mutex> lock(workers);
    if (pauses == resumes && get_outstanding_logs(0) == 0) submit(log.data(), kLogBytes, 0);
    return access(first_segment.c_str(), F_OK) != 0;
  });
  CHECK(shutdown_paxos() == 0);
  CHECK(pauses > 0 && pauses == resumes);
}

void each_load_allocates_one_string_and_replaces_the_queue(const std::string& file) {
  set_up(file);
  register_host();
  set_on_step_down(MAKO_RAFT_STEP_DOWN_RELOAD);
  large_allocations = 0;
  start_and_lead();
  CHECK(commits == 2 && large_allocations == 2);
  submit("x", 1, 0);
  wait_for_submit(0);
  CHECK(shutdown_paxos() == 0);
}

void refuse_to_save(void*, uint32_t, uint64_t, mako_raft_state_writer* writer) {
  mako_raft_state_finish(writer, "this host only loads");
}

bool load_and_count(void*, uint32_t, uint64_t slot, mako_raft_state_reader* reader) {
  char buffer[4096];
  size_t length = 0;
  do {
    CHECK(mako_raft_state_read(reader, buffer, sizeof buffer, &length) == MAKO_RAFT_OK);
    loaded_bytes += length;
  } while (length > 0);
  CHECK(mako_raft_state_size(reader) == loaded_bytes);
  CHECK(mako_raft_set_persisted(0, slot) == MAKO_RAFT_OK);
  return true;
}

void a_c_host_learns_the_size(const std::string& file) {
  set_up(file);
  register_for_follower([](const char*, int) {}, 0);
  CHECK(mako_raft_register_database(0, refuse_to_save, load_and_count, false, nullptr, nullptr) ==
        MAKO_RAFT_OK);
  start_and_lead();
  CHECK(loaded_bytes > kImageBytes + kLogBytes);
  CHECK(shutdown_paxos() == 0);
}

// Remembers which slots it was given. Its snapshots are padded to kImageBytes.
class StreamingHost {
 public:
  enum Kind { kBlocking, kCaptured, kLiveScan };

  explicit StreamingHost(Kind kind) : kind_(kind) {
    register_for_follower_par_id_return(
        [this](const char*&, int, int, int slot, Queue&) {
          // Only a scan may contain a log that is delivered after the load.
          CHECK(slot == last_slot + 1 || (kind_ == kLiveScan && slot <= last_slot));
          slot <= last_slot ? ++repeated : ++last_slot;
          return 0;
        },
        0);
    const auto load = [this](mako_raft::SnapshotReader& reader) { this->load(reader); };
    if (kind == kCaptured) {
      const auto capture = [this] {
        const int point = last_slot;
        return [this, point](mako_raft::SnapshotWriter& writer) { save(writer, &point); };
      };
      mako_raft::register_captured_snapshots(0, capture, load, true);
    } else {
      mako_raft::register_streamed_snapshots(
          0, kind == kLiveScan ? mako_raft::SaveMode::kLiveScan : mako_raft::SaveMode::kBlocking,
          [this](mako_raft::SnapshotWriter& writer) { save(writer, nullptr); }, load, true);
    }
  }

  std::atomic<int> last_slot{0}, repeated{0}, saves{0}, loads{0};
  std::atomic<bool> saves_for_ever{false}, is_saving_for_ever{false};

 private:
  void save(mako_raft::SnapshotWriter& writer, const int* point) {
    static thread_local int saves_of_this_thread = 0;
    CHECK(++saves_of_this_thread == ++saves);
    if (saves == 1) throw std::runtime_error("the first save fails");
    is_saving_for_ever = saves_for_ever.load();
    wait_until([&] {
      const bool has_delivered = static_cast<uint64_t>(last_slot) > writer.slot();
      return kind_ == kBlocking || (has_delivered && !is_saving_for_ever) || writer.is_cancelled();
    });
    is_saving_for_ever = false;
    int row[1024] = {point ? *point : last_slot.load()};
    for (size_t bytes = 0; bytes < kImageBytes; bytes += sizeof row) writer.write(row, sizeof row);
  }

  void load(mako_raft::SnapshotReader& reader) {
    int row[1024] = {};
    CHECK(reader.remaining() == kImageBytes);
    while (reader.remaining() > 0) reader.read(row, sizeof row);
    // The first load reads past the end, which throws.
    if (++loads == 1) reader.read(row, 1);
    last_slot = row[0];
  }

  Kind kind_;
};

template <class Condition>
void submit_until(const Condition& holds) {
  const std::string log(kLogBytes, 'x');
  wait_until([&] {
    submit(log.data(), kLogBytes, 0);
    wait_for_submit(0);
    return holds();
  });
}

void snapshots_are_streamed(StreamingHost::Kind kind, const std::string& file,
                            const std::string& first_segment) {
  large_allocations = 0;
  set_up(file);
  StreamingHost first(kind);
  CHECK(mako_raft_set_save_mode(3) == MAKO_RAFT_INVALID);
  CHECK(mako_raft_set_save_mode((kind + 1) % 3) == MAKO_RAFT_ORDER);
  start_and_lead();
  submit_until([&] { return access(first_segment.c_str(), F_OK) != 0; });
  first.saves_for_ever = kind != StreamingHost::kBlocking;
  submit_until([&] { return first.is_saving_for_ever == first.saves_for_ever; });
  CHECK(shutdown_paxos() == 0 && !first.is_saving_for_ever);

  set_up(file);
  StreamingHost second(kind);
  start_and_lead();
  CHECK(second.loads == 2 && second.last_slot == first.last_slot && large_allocations == 0);
  CHECK((second.repeated > 0) == (kind == StreamingHost::kLiveScan));
  CHECK(shutdown_paxos() == 0);
}

// One request of `mako-raft check`.
std::string request_check(const std::string& path, int id) {
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  path.copy(address.sun_path, sizeof address.sun_path - 1);
  const int stream = socket(AF_UNIX, SOCK_STREAM, 0);
  CHECK(stream >= 0);
  CHECK(connect(stream, reinterpret_cast<sockaddr*>(&address), sizeof address) == 0);
  CHECK(dprintf(stream, "POST /check/%d HTTP/1.1\r\n\r\n", id) > 0);
  std::string reply;
  for (char byte = 0; read(stream, &byte, 1) == 1;) reply += byte;
  close(stream);
  return reply;
}

void a_digest_is_reported_may_throw_and_sees_its_cancellation(const std::string& file) {
  const std::string socket = file + ".sock";
  const auto check_says = [&](int id, const char* part) {
    wait_until([&] { return request_check(socket, id).find("HTTP/1.1 202") != 0; });
    return request_check(socket, id).find(part) != std::string::npos;
  };
  CHECK(setenv("MAKO_RAFT_CONTROL_SOCKET", socket.c_str(), 1) == 0);
  set_up(file);
  register_for_follower([](const char*, int) {}, 0);
  loaded_bytes = 0;
  CHECK(mako_raft_register_database(0, refuse_to_save, load_and_count, false, nullptr, nullptr) ==
        MAKO_RAFT_OK);
  CHECK(mako_raft_register_pause([](void*) {}, [](void*) {}, nullptr, nullptr) == MAKO_RAFT_OK);
  mako_raft::register_digest(0, 4, [] { return 0xabc; });
  start_and_lead();
  CHECK(check_says(1, "\"digest\":\"0000000000000abc\",\"version\":4"));
  mako_raft::register_digest(0, 4, []() -> uint64_t { throw std::runtime_error("expected"); });
  CHECK(check_says(2, "\"verdict\":\"incomplete\""));

  std::atomic<bool> is_hashing{false};
  mako_raft::register_digest(0, 4, [&] {
    is_hashing = true;
    wait_until(mako_raft::digest_is_cancelled);
    is_hashing = false;
    return 0;
  });
  wait_until([&] { return !request_check(socket, 3).empty() && is_hashing; });
  CHECK(shutdown_paxos() == 0 && !is_hashing);
}

int remove_entry(const char* path, const struct stat*, int, FTW*) { return remove(path); }

}  // namespace

// Not inlined, or the compiler would warn that memory from new is passed to free.
__attribute__((noinline)) void* operator new(size_t bytes) {
  if (bytes > 2 * kLogBytes) ++large_allocations;
  void* memory = malloc(bytes == 0 ? 1 : bytes);
  if (memory == nullptr) throw std::bad_alloc();
  return memory;
}
__attribute__((noinline)) void operator delete(void* memory) noexcept { free(memory); }
__attribute__((noinline)) void operator delete(void* memory, size_t) noexcept { free(memory); }

int main() try {
  char directory[] = "/tmp/mako-raft-snapshot-XXXXXX";
  CHECK(mkdtemp(directory) != nullptr);
  const std::string file = std::string(directory) + "/one.yml";
  const std::string data = std::string(directory) + "/data";
  std::ofstream(file) << "site: {server: [[\"s0:21600\"]]}\nprocess: {s0: localhost}\n"
                      << "host: {localhost: 127." << 16 + (getpid() >> 8) % 200 << "."
                      << (getpid() & 255) << ".6}\n"
                      << "raft: {bootstrap: auto, log_disk_bytes: 1MiB, durability: os, data_dir: "
                      << data << "}\n";
  arguments_are_checked_and_contexts_destroyed(file);
  a_paused_leader_saves(file, data + "/group-0/segment-0000000001.log");
  each_load_allocates_one_string_and_replaces_the_queue(file);
  a_c_host_learns_the_size(file);
  a_digest_is_reported_may_throw_and_sees_its_cancellation(file);
  for (const auto kind :
       {StreamingHost::kBlocking, StreamingHost::kCaptured, StreamingHost::kLiveScan}) {
    CHECK(nftw(data.c_str(), remove_entry, 8, FTW_DEPTH) == 0);
    snapshots_are_streamed(kind, file, data + "/group-0/segment-0000000001.log");
  }
  CHECK(nftw(directory, remove_entry, 8, FTW_DEPTH) == 0);
  puts("passed");
  return 0;
} catch (const std::exception& error) {
  fprintf(stderr, "%s\n", error.what());
  return 1;
}
