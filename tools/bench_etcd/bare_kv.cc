// The baseline for small writes: the least that a replicated, durable SET costs. Each of three
// processes has one thread. The leader gathers requests, sends them, syncs them, and answers once a
// follower has synced them too. There are no elections, checksums, recovery or other commands.
//
//   bare_kv direct|cached FILE ADDRESS:PORT [FOLLOWER_ADDRESS:PORT]...
//
// Without followers it is a follower. `direct` writes with O_DIRECT and O_DSYNC, and `cached`
// writes to the page cache and calls fdatasync.
#include <fcntl.h>

#include <algorithm>
#include <cstdint>
#include <unordered_map>
#include <vector>

#include "sockets.h"

namespace {

// Overwrites a file of zeros in a circle, so that a sync allocates no blocks.
class Log {
 public:
  Log(bool is_direct, const char* path)
      : is_direct_(is_direct),
        file_(checked(open(path, O_RDWR | O_CREAT | (is_direct ? O_DIRECT | O_DSYNC : 0), 0600),
                      "create the file")) {
    for (size_t offset = 0; offset < kFileBytes; offset += sizeof buffer_) {
      write(sizeof buffer_, offset);
    }
    posix_fadvise(file_, 0, 0, POSIX_FADV_DONTNEED);
  }

  // Writes whole blocks, and repeats the one that the previous call has left partly filled.
  void append(std::string_view bytes) {
    const size_t end = tail_ + bytes.size(), whole = end / kBlockBytes * kBlockBytes;
    if (end + kBlockBytes > sizeof buffer_) fail("a batch is larger than the buffer");
    std::memcpy(buffer_ + tail_, bytes.data(), bytes.size());
    if (offset_ + whole + kBlockBytes > kFileBytes) offset_ = 0;
    write(whole + kBlockBytes, offset_);
    offset_ += whole;
    tail_ = end - whole;
    std::memmove(buffer_, buffer_ + whole, tail_);
  }

 private:
  static constexpr size_t kBlockBytes = 4096, kFileBytes = 64 << 20;

  void write(size_t length, size_t offset) const {
    const size_t written =
        checked(pwrite(file_, buffer_, length, static_cast<off_t>(offset)), "write");
    if (written != length) fail("the disk is full");
    if (!is_direct_) checked(fdatasync(file_), "sync");
  }

  alignas(kBlockBytes) static inline char buffer_[4 << 20];
  const bool is_direct_;
  const int file_;
  size_t offset_ = 0, tail_ = 0;
};

// Removes one whole "SET key value" in RESP from `input`, or returns false.
bool take_set(std::string_view& input, std::string_view& key, std::string_view& value) {
  constexpr std::string_view kStart = "*3\r\n$3\r\nSET\r\n";
  if (input.size() < kStart.size()) return false;
  if (input.substr(0, kStart.size()) != kStart) fail("the only known command is SET");
  std::string_view rest = input.substr(kStart.size());
  for (std::string_view* argument : {&key, &value}) {
    const size_t line_end = rest.find('\n');
    if (line_end == rest.npos) return false;
    const size_t length = std::atoi(&rest[1]);
    if (rest.size() < line_end + length + 3) return false;
    *argument = rest.substr(line_end + 1, length);
    rest.remove_prefix(line_end + length + 3);
  }
  input = rest;
  return true;
}

struct Requests {
  std::string_view bytes;
  size_t count = 0;
};

// The complete requests at the start of `input`.
Requests whole_requests(std::string_view input) {
  std::string_view rest = input, key, value;
  size_t count = 0;
  while (take_set(rest, key, value)) ++count;
  return {input.substr(0, input.size() - rest.size()), count};
}

class Table {
 public:
  void apply(std::string_view requests) {
    for (std::string_view key, value; take_set(requests, key, value);) {
      key_ = key;
      rows_[key_] = value;
    }
  }

 private:
  std::unordered_map<std::string, std::string> rows_;
  std::string key_;  // Reused, so that a lookup allocates nothing.
};

// The leader sends the requests as they are, and a follower answers with the number of synced
// bytes.
void follow(Log& log, int leader) {
  Table table;
  std::string input;
  uint64_t synced = 0;
  while (receive(leader, input)) {
    const Requests requests = whole_requests(input);
    if (requests.count == 0) continue;
    log.append(requests.bytes);
    synced += requests.bytes.size();
    send_all(leader, {reinterpret_cast<const char*>(&synced), sizeof synced});
    table.apply(requests.bytes);
    input.erase(0, requests.bytes.size());
  }
}

// One batch is in flight at a time, and the next one gathers meanwhile.
class Leader {
 public:
  Leader(Log& log, int listener, std::vector<int> followers)
      : log_(log), listener_(listener), followers_(std::move(followers)) {
    watch(poll_, listener_);
    for (const int follower : followers_) watch(poll_, follower);
  }

  [[noreturn]] void run() {
    for (;;) {
      epoll_event events[256];
      const int ready = epoll_wait(poll_, events, std::size(events), -1);
      for (int i = 0; i < ready; ++i) read_from(events[i].data.fd);
      if (acknowledged_ < sent_) continue;
      answer_batch();
      if (!gathering_.requests.empty()) replicate_batch();
    }
  }

 private:
  struct Sender {
    int connection;
    size_t requests;
  };

  struct Batch {
    std::string requests;
    std::vector<Sender> senders;
  };

  void read_from(int connection) {
    if (connection == listener_) return watch(poll_, accept_from(listener_));
    const bool is_follower = std::count(followers_.begin(), followers_.end(), connection) > 0;
    std::string& input = inputs_[connection];
    if (!receive(connection, input)) {
      if (is_follower) fail("a follower has disconnected");
      close(connection);
      inputs_.erase(connection);
    } else if (is_follower) {
      for (uint64_t synced = 0; input.size() >= sizeof synced; input.erase(0, sizeof synced)) {
        std::memcpy(&synced, input.data(), sizeof synced);
        acknowledged_ = std::max(acknowledged_, synced);
      }
    } else {
      const Requests requests = whole_requests(input);
      gathering_.requests += requests.bytes;
      gathering_.senders.push_back({connection, requests.count});
      input.erase(0, requests.bytes.size());
    }
  }

  void answer_batch() {
    table_.apply(in_flight_.requests);
    for (const Sender& sender : in_flight_.senders) {
      std::string replies;
      for (size_t i = 0; i < sender.requests; ++i) replies += "+OK\r\n";
      send_all(sender.connection, replies);
    }
    in_flight_.requests.clear();
    in_flight_.senders.clear();
  }

  void replicate_batch() {
    std::swap(gathering_, in_flight_);
    for (const int follower : followers_) send_all(follower, in_flight_.requests);
    log_.append(in_flight_.requests);
    sent_ += in_flight_.requests.size();
  }

  Log& log_;
  const int listener_, poll_ = checked(epoll_create1(0), "create an epoll instance");
  const std::vector<int> followers_;
  std::unordered_map<int, std::string> inputs_;
  Table table_;
  Batch gathering_, in_flight_;
  uint64_t sent_ = 0, acknowledged_ = 0;
};

}  // namespace

int main(int argc, char** argv) {
  const std::string mode = argc > 3 ? argv[1] : "";
  if (mode != "direct" && mode != "cached") {
    fail("usage: bare_kv direct|cached FILE ADDRESS:PORT [FOLLOWER_ADDRESS:PORT]...");
  }
  Log log(mode == "direct", argv[2]);
  const int listener = listen_at(parse_address(argv[3]));
  std::vector<int> followers;
  for (int i = 4; i < argc; ++i) followers.push_back(connect_to(parse_address(argv[i])));
  if (followers.empty()) {
    follow(log, accept_from(listener));
  } else {
    Leader(log, listener, std::move(followers)).run();
  }
}
