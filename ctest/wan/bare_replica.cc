// The baseline for durable, encrypted replication: only the work that it cannot avoid, without Raft
// or snapshots. The leader copies and checksums each log, encrypts and sends it to each follower,
// and writes and syncs it. A follower receives, decrypts, checksums, writes and syncs.
//
//   bare_replica overwrite|fill DIRECTORY [FOLLOWER_ADDRESS]...
//
// It creates the directory. `fill` fills one new file after another, as the library does until its
// first compaction. `overwrite` reuses one file, as the library reuses its segments afterwards.
// Without addresses it is a follower. It takes the commands of wan_replica, except `standby`.
#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <openssl/evp.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include <future>
#include <sstream>

#include "failure.h"
#include "load.h"
#include "sync_timer.h"

#ifdef __x86_64__
#include <nmmintrin.h>
#define CRC_TARGET "sse4.2"
#define CRC_STEP _mm_crc32_u64
#else
#include <arm_acle.h>
#define CRC_TARGET "+crc"
#define CRC_STEP __crc32cd
#endif

namespace {

constexpr int kTagBytes = 16;
constexpr size_t kWireBytes = kLogBytes + kTagBytes;
// Direct I/O needs whole blocks.
constexpr size_t kSlotBytes = (kWireBytes + 4095) / 4096 * 4096;
// The ring of 128 MB holds more than the outstanding logs.
constexpr int64_t kSlots = 448;
constexpr size_t kRingBytes = kSlots * kSlotBytes;
// A new file has about the 64 MiB of the library's segments.
constexpr int64_t kSlotsPerNewFile = kSlots / 2;
// Log N travels on connection N % kConnections. One more carries the acknowledgements.
constexpr int64_t kConnections = 12;
constexpr uint16_t kPort = 17000;
constexpr int64_t kMaxLogsPerSync = 28;
constexpr std::chrono::milliseconds kSyncInterval{4};

// The number of the latest log that has passed some step, plus one.
class Progress {
 public:
  int64_t end() const { return end_; }

  void advance(int64_t end) {
    {
      const std::lock_guard<std::mutex> lock(mutex_);
      end_ = end;
    }
    advanced_.notify_all();
  }

  void wait_for(int64_t number) {
    std::unique_lock<std::mutex> lock(mutex_);
    advanced_.wait(lock, [&] { return end_ > number; });
  }

 private:
  std::atomic<int64_t> end_{0};
  std::mutex mutex_;
  std::condition_variable advanced_;
};

// AES-128-GCM, as in the library's TLS. The key is fixed, so it protects nothing. The nonce is the
// log's number, so a damaged or misplaced log is detected.
class Cipher {
 public:
  Cipher() { EVP_CipherInit_ex(context_, EVP_aes_128_gcm(), nullptr, nullptr, nullptr, 1); }
  Cipher(const Cipher&) = delete;
  ~Cipher() { EVP_CIPHER_CTX_free(context_); }

  void encrypt(int64_t number, const uint8_t* log, uint8_t* sealed) {
    process(true, number, log, sealed);
    finish(sealed);
    EVP_CIPHER_CTX_ctrl(context_, EVP_CTRL_GCM_GET_TAG, kTagBytes, sealed + kLogBytes);
  }

  void decrypt(int64_t number, uint8_t* log) {
    process(false, number, log, log);
    EVP_CIPHER_CTX_ctrl(context_, EVP_CTRL_GCM_SET_TAG, kTagBytes, log + kLogBytes);
    finish(log);
  }

 private:
  void process(bool encrypts, int64_t number, const uint8_t* from, uint8_t* to) {
    uint8_t key[16] = {}, nonce[12] = {};
    std::memcpy(nonce, &number, sizeof number);
    int length = 0;
    EVP_CipherInit_ex(context_, nullptr, nullptr, key, nonce, encrypts);
    if (EVP_CipherUpdate(context_, to, &length, from, kLogBytes) != 1) fail("AES-GCM has failed");
  }

  void finish(uint8_t* to) {
    int length = 0;
    if (EVP_CipherFinal_ex(context_, to, &length) != 1) fail("a log is not the one that was sent");
  }

  EVP_CIPHER_CTX* const context_ = EVP_CIPHER_CTX_new();
};

// Four interleaved sums hide the latency of the CRC32C instruction.
__attribute__((target(CRC_TARGET))) void append_checksum(uint8_t* log) {
  static_assert(kLogBytes % 32 == 0, "a log consists of whole steps");
  auto* word = reinterpret_cast<uint64_t*>(log);
  uint64_t a = 0, b = 0, c = 0, d = 0;
  for (size_t at = 0; at < kLogBytes; at += 32, word += 4) {
    a = CRC_STEP(a, word[0]);
    b = CRC_STEP(b, word[1]);
    c = CRC_STEP(c, word[2]);
    d = CRC_STEP(d, word[3]);
  }
  *word = a ^ b ^ c ^ d;
}

enum class Mode { kOverwrite, kFill };

// The logs on disk, written with direct I/O.
class LogFiles {
 public:
  LogFiles(Mode mode, const char* directory) : mode_(mode) {
    checked(mkdir(directory, 0700), "create the directory");
    directory_ = checked(open(directory, O_RDONLY | O_DIRECTORY), "open the directory");
    if (mode_ == Mode::kFill) {
      prepare_next();
    } else {
      file_ = create();
    }
  }

  // One write must not cross a multiple of this.
  int64_t slots_per_file() const { return mode_ == Mode::kFill ? kSlotsPerNewFile : kSlots; }

  // Writes and syncs the logs from `first` to before `end`.
  void store(int64_t first, int64_t end, const uint8_t* slots) {
    const size_t offset = first % slots_per_file() * kSlotBytes;
    if (mode_ == Mode::kFill && offset == 0) {
      if (file_ >= 0) close(file_);
      file_ = next_file_.get();
      prepare_next();
    }
    const size_t length = (end - first) * kSlotBytes;
    const size_t written =
        checked(pwrite(file_, slots, length, static_cast<off_t>(offset)), "write");
    if (written != length) fail("the disk is full");
    checked(fdatasync(file_), "sync");
  }

 private:
  int create() {
    const std::string name = std::to_string(++created_) + ".log";
    return checked(openat(directory_, name.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_DIRECT, 0600),
                   "create a file for direct I/O");
  }

  // Like the library, this reserves the next file on another thread, so that no commit waits for
  // it.
  void prepare_next() {
    next_file_ = std::async(std::launch::async, [this] {
      const int file = create();
      checked(fallocate(file, 0, 0, kSlotsPerNewFile * kSlotBytes), "reserve a file");
      checked(fsync(file), "sync a new file");
      checked(fsync(directory_), "sync the directory");
      return file;
    });
  }

  const Mode mode_;
  int directory_ = -1, file_ = -1, created_ = 0;
  std::future<int> next_file_;
};

// The latest logs in memory, and their way to the disk.
class Ring {
 public:
  Ring(Mode mode, const char* directory)
      : files_(mode, directory),
        bytes_(static_cast<uint8_t*>(mmap(nullptr, kRingBytes, PROT_READ | PROT_WRITE,
                                          MAP_PRIVATE | MAP_ANONYMOUS, -1, 0))) {
    if (bytes_ == MAP_FAILED) fail("cannot allocate the ring");
    madvise(bytes_, kRingBytes, MADV_HUGEPAGE);
    std::memset(bytes_, 1, kRingBytes);
    if (mode == Mode::kOverwrite) files_.store(0, kSlots, bytes_);
  }

  uint8_t* slot(int64_t number) const { return bytes_ + number % kSlots * kSlotBytes; }
  Progress& filled(int64_t number) { return filled_[number % kConnections]; }
  Progress& synced() { return synced_; }

  // Call once the log is in its slot.
  void publish(int64_t number) {
    append_checksum(slot(number));
    filled(number).advance(number + 1);
  }

  void write_forever(const std::function<void(int64_t end)>& on_synced) {
    for (;;) {
      const int64_t first = synced_.end();
      filled(first).wait_for(first);
      const Clock::time_point start = Clock::now();
      int64_t end = first + 1;
      while (end % files_.slots_per_file() != 0 && end < first + kMaxLogsPerSync &&
             filled(end).end() > end) {
        ++end;
      }
      files_.store(first, end, slot(first));
      synced_.advance(end);
      on_synced(end);
      std::this_thread::sleep_until(start + kSyncInterval);
    }
  }

 private:
  LogFiles files_;
  uint8_t* const bytes_;
  Progress filled_[kConnections], synced_;
};

int new_socket() {
  const int connection = checked(socket(AF_INET, SOCK_STREAM, 0), "create a socket"), on = 1;
  setsockopt(connection, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  return connection;
}

int dial(const char* address) {
  const sockaddr_in peer{AF_INET, htons(kPort), {inet_addr(address)}, {}};
  for (int attempt = 0; attempt < 200; ++attempt) {
    const int connection = new_socket();
    if (connect(connection, reinterpret_cast<const sockaddr*>(&peer), sizeof peer) == 0) {
      // Like the library, this avoids cubic's early end of slow start.
      setsockopt(connection, IPPROTO_TCP, TCP_CONGESTION, "reno", 4);
      return connection;
    }
    close(connection);
    std::this_thread::sleep_for(std::chrono::milliseconds(50));
  }
  fail(std::string("cannot connect to ") + address);
}

void send_all(int connection, const void* bytes, ssize_t length) {
  if (send(connection, bytes, length, MSG_NOSIGNAL) != length) fail("a peer has disconnected");
}

void receive_all(int connection, void* bytes, ssize_t length) {
  if (recv(connection, bytes, length, MSG_WAITALL) != length) fail("a peer has disconnected");
}

// Its threads run until the process exits, so it must not be destroyed.
class Replica {
 public:
  Replica(Mode mode, const char* directory, const std::vector<const char*>& followers)
      : ring_(mode, directory), acknowledged_(followers.size()) {
    for (size_t i = 0; i < followers.size(); ++i) replicate_to(followers[i], &acknowledged_[i]);
    if (leads()) {
      spawn("bare-log", [this] { ring_.write_forever([](int64_t) {}); });
    } else {
      follow();
    }
  }

  void answer(const std::string& line) {
    std::istringstream words(line);
    std::string command;
    double mb_per_s = 0, outstanding_mb = 0;
    words >> command;
    if (command == "load" && leads() && words >> mb_per_s >> outstanding_mb) {
      load_.start(mb_per_s, outstanding_mb);
    } else if (command == "stop") {
      load_.stop();
    } else if (command != "state" && command != "commits") {
      fail("unknown command \"" + line + '"');
    }
    std::cout << "time_us=" << to_us(Clock::now().time_since_epoch()) << " leads=" << leads()
              << " database=1 wrong=0 delivered="
              << (leads() ? committed_.load() : ring_.synced().end());
    load_.print(std::cout);
    if (command == "commits") {
      print_syncs(std::cout);
      load_.print_new_commits(std::cout);
    }
    std::cout << '\n' << std::flush;
  }

 private:
  bool leads() const { return !acknowledged_.empty(); }

  void follow() {
    const int listener = new_socket();
    const sockaddr_in any{AF_INET, htons(kPort), {}, {}};
    checked(bind(listener, reinterpret_cast<const sockaddr*>(&any), sizeof any), "bind");
    checked(listen(listener, SOMAXCONN), "listen");
    const auto next = [&] { return checked(accept(listener, nullptr, nullptr), "accept"); };
    for (int64_t first = 0; first < kConnections; ++first) {
      spawn("bare-receive", [this, first, leader = next()] { receive_logs(leader, first); });
    }
    spawn("bare-log", [this, leader = next()] {
      ring_.write_forever([leader](int64_t end) { send_all(leader, &end, sizeof end); });
    });
  }

  void receive_logs(int leader, int64_t first) {
    Cipher cipher;
    for (int64_t number = first;; number += kConnections) {
      ring_.synced().wait_for(number - kSlots);
      receive_all(leader, ring_.slot(number), kWireBytes);
      cipher.decrypt(number, ring_.slot(number));
      ring_.publish(number);
    }
  }

  void replicate_to(const char* address, Progress* acknowledged) {
    for (int64_t first = 0; first < kConnections; ++first) {
      spawn("bare-send", [this, first, follower = dial(address)] { send_logs(follower, first); });
    }
    spawn("bare-commit", [this, acknowledged, follower = dial(address)] {
      for (int64_t end = 0;; acknowledged->advance(end)) {
        receive_all(follower, &end, sizeof end);
        ring_.synced().wait_for(end - 1);
        const std::lock_guard<std::mutex> lock(commit_mutex_);
        for (; committed_ < end; ++committed_) load_.committed(0);
      }
    });
  }

  void send_logs(int follower, int64_t first) {
    Cipher cipher;
    std::vector<uint8_t> sealed(kWireBytes);
    for (int64_t number = first;; number += kConnections) {
      ring_.filled(number).wait_for(number);
      cipher.encrypt(number, ring_.slot(number), sealed.data());
      send_all(follower, sealed.data(), kWireBytes);
    }
  }

  bool submit(const char* log, size_t length) {
    for (Progress& follower : acknowledged_) follower.wait_for(submitted_ - kSlots);
    std::memcpy(ring_.slot(submitted_), log, length);
    ring_.publish(submitted_++);
    return true;
  }

  Ring ring_;
  std::vector<Progress> acknowledged_;  // The logs that both a follower and the leader have synced.
  int64_t submitted_ = 0;
  std::mutex commit_mutex_;
  std::atomic<int64_t> committed_{0};
  Load load_{Shape::kRandom, 1,
             [this](const char* log, size_t length, uint32_t) { return submit(log, length); }};
};

}  // namespace

int main(int argc, char** argv) {
  const std::string mode = argc > 2 ? argv[1] : "";
  if (mode != "overwrite" && mode != "fill") {
    fail("usage: bare_replica overwrite|fill DIRECTORY [FOLLOWER_ADDRESS]...");
  }
  Replica replica(mode == "fill" ? Mode::kFill : Mode::kOverwrite, argv[2],
                  std::vector<const char*>(argv + 3, argv + argc));
  for (std::string line; std::getline(std::cin, line);) replica.answer(line);
  std::_Exit(0);
}
