// Writes one worker's transactions to a file. process_test/src/history/records.rs reads it.
//
// The file is mapped, so a record costs no system call and survives kill -9. A record is written
// before its transaction commits, and gets its outcome later. It is a Header, and then a list of
// numbers in LEB128, in which each Step is followed by its arguments.
#ifndef MAKO_RAFT_HISTORY_RECORDER_H
#define MAKO_RAFT_HISTORY_RECORDER_H

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <ctime>
#include <initializer_list>
#include <string>
#include <system_error>

namespace lists_test {

inline uint64_t now_ns() {
  timespec now = {};
  clock_gettime(CLOCK_MONOTONIC, &now);
  return static_cast<uint64_t>(now.tv_sec) * 1'000'000'000 + now.tv_nsec;
}

// Every attempt has its own, so that a read from an aborted one is recognised.
struct TransactionId {
  uint32_t recorder;
  // From 1.
  uint32_t attempt;
};

// A version is the attempt and the recorder of its writer, and the digest of its value.
enum Step : uint8_t {
  // A shard and a group, to which the following steps apply.
  kGroup,
  // The phase of that group.
  kPhase,
  // A slot.
  kAbsent,
  // A slot and a version.
  kRead,
  // The first slot, the one after the last, the limit, and the number of rows. Each row is a slot
  // and a version.
  kScan,
  // A slot and a digest.
  kAppend,
  // A slot.
  kDelete,
};

enum class Purpose : uint8_t { kOrdinary, kThrows, kFinalRead };
enum class Ending : uint8_t { kUnknown, kDurable, kDropped };

class Recorder {
 public:
  // The position of a record.
  using Ticket = size_t;

  Recorder(const std::string& directory, uint32_t number) : id_{number, 0} {
    const std::string path = directory + '/' + std::to_string(number) + ".history";
    descriptor_ = open(path.c_str(), O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0644);
    if (descriptor_ < 0) fail(errno, "cannot create " + path);
    void* const file = mmap(nullptr, kMaxBytes, PROT_READ | PROT_WRITE, MAP_SHARED, descriptor_, 0);
    if (file == MAP_FAILED) fail(errno, "cannot map " + path);
    file_ = static_cast<char*>(file);
    reserve(sizeof(Header));
  }
  Recorder(const Recorder&) = delete;
  Recorder& operator=(const Recorder&) = delete;
  ~Recorder() {
    munmap(file_, kMaxBytes);
    close(descriptor_);
  }

  // The record of the previous attempt is discarded, unless `keep` was called.
  void begin_attempt() {
    discard();
    steps_.clear();
    ++id_.attempt;
    invoked_ns_ = now_ns();
  }

  TransactionId id() const { return id_; }
  uint64_t invoked_ns() const { return invoked_ns_; }

  void add(std::initializer_list<uint64_t> numbers) {
    for (uint64_t number : numbers) {
      for (; number >= 0x80; number >>= 7U) steps_ += static_cast<char>(number | 0x80U);
      steps_ += static_cast<char>(number);
    }
  }

  // Call it at the end of the transaction's function.
  void write(Purpose purpose) {
    const auto bytes = static_cast<uint32_t>(sizeof(Header) + steps_.size());
    reserve(end_ + bytes + sizeof(Header));
    store(end_, Header{0, id_.attempt, invoked_ns_, 0, purpose, Ending::kUnknown});
    steps_.copy(file_ + end_ + sizeof(Header), steps_.size());
    // A discarded record may have been longer.
    store(end_ + bytes, uint32_t{0});
    store(end_, bytes);
  }

  // The attempt has written nothing.
  void discard() { store(end_, uint32_t{0}); }

  // The attempt has committed in this process.
  Ticket keep() {
    const Ticket ticket = end_;
    end_ += sizeof(Header) + steps_.size();
    return ticket;
  }

  void complete(Ticket ticket, Ending ending) {
    store(ticket + offsetof(Header, completed_ns), now_ns());
    store(ticket + offsetof(Header, ending), ending);
  }

 private:
  struct [[gnu::packed]] Header {
    // Of the whole record. 0 ends the file.
    uint32_t bytes;
    uint32_t attempt;
    uint64_t invoked_ns;
    uint64_t completed_ns;
    Purpose purpose;
    Ending ending;
  };

  static constexpr size_t kMaxBytes = size_t{1} << 32U;
  static constexpr size_t kGrowthBytes = size_t{1} << 20U;

  [[noreturn]] static void fail(int error, const std::string& what) {
    throw std::system_error(error, std::generic_category(), what);
  }

  void reserve(size_t bytes) {
    if (bytes <= size_) return;
    size_ = bytes + kGrowthBytes;
    if (size_ > kMaxBytes) fail(EFBIG, "cannot extend the history");
    if (ftruncate(descriptor_, static_cast<off_t>(size_)) != 0) {
      fail(errno, "cannot extend the history");
    }
  }

  // The fences keep the stores in order for a process that is killed between two of them.
  template <class Value>
  void store(size_t position, const Value& value) {
    std::atomic_signal_fence(std::memory_order_seq_cst);
    std::memcpy(file_ + position, &value, sizeof value);
    std::atomic_signal_fence(std::memory_order_seq_cst);
  }

  int descriptor_ = -1;
  char* file_ = nullptr;
  size_t size_ = 0;
  size_t end_ = 0;
  TransactionId id_;
  uint64_t invoked_ns_ = 0;
  std::string steps_;
};

}  // namespace lists_test

#endif  // MAKO_RAFT_HISTORY_RECORDER_H
