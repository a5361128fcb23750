// The callbacks of a C++ host. Include mako_raft/shard.h.
#ifndef MAKO_RAFT_SHARD_HOST_H
#define MAKO_RAFT_SHARD_HOST_H

#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <cstring>
#include <exception>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "../../mako_raft.h"
#include "error.h"

namespace mako_raft {

// The streams of a snapshot are valid during their callback. They throw ShardError if the save or
// load has failed or has been cancelled. Let that exception leave the callback.
class ShardOutput {
 public:
  explicit ShardOutput(mako_raft_output* output) : output_(output) {}

  void write(std::string_view bytes) {
    detail::throw_unless_ok(mako_raft_output_write(output_, bytes.data(), bytes.size()));
  }

 private:
  mako_raft_output* output_;
};

class ShardInput {
 public:
  explicit ShardInput(mako_raft_input* input) : input_(input) {}

  // Returns fewer bytes only at the end.
  std::string read(size_t count) {
    std::string bytes(count, '\0');
    detail::throw_unless_ok(mako_raft_input_read(input_, bytes.data(), bytes.size(), &count));
    bytes.resize(count);
    return bytes;
  }

 private:
  mako_raft_input* input_;
};

// A host that changes its database only in `apply`. All other fields are optional, and mean the
// same as in mako_raft_extended_host.
struct ShardHost {
  // Returns the response for the submitter. An exception stops the replica.
  std::function<std::string(const mako_raft_committed_log&)> apply;

  // An exception fails only this save, load or digest.
  std::function<void(uint32_t partition, ShardOutput&)> save;
  std::function<void(uint32_t partition, ShardInput&)> load;
  std::function<void(uint32_t partition)> capture;
  std::function<uint64_t(uint32_t partition)> digest;

  // These must not throw.
  std::function<void(bool is_leader)> leadership_changed;
  std::function<void(const char* reason)> replica_failed;
  std::function<uint64_t(uint32_t partition)> persisted;

  int32_t save_mode = MAKO_RAFT_SAVE_BLOCKING;
  uint32_t digest_version = 0;
  uint32_t format = 0;

  // Completes the logs that were applied since the last call. An exception stops the replica.
  std::function<void(uint32_t partition, uint64_t slot)> end_batch{};

  // The first must not throw. An exception from the second fails the start.
  std::function<uint64_t()> files_id{};
  std::function<void(uint64_t id)> set_files_id{};
};

namespace detail {
class HostFactory;
}

// The last argument of Shard's constructors: a ShardHost, or the C structure, which can also
// describe a host that executes before it submits.
class AnyHost {
 public:
  AnyHost(const mako_raft_extended_host& host) : raw_(host) { raw_.base.size = sizeof raw_; }

  AnyHost(ShardHost host) : owned_(std::make_unique<ShardHost>(std::move(host))) {
    raw_.base.size = sizeof raw_;
    raw_.base.destructor = [](void* context) noexcept { delete &of(context); };
    raw_.save_mode = owned_->save_mode;
    raw_.format = owned_->format;
    if (owned_->apply) raw_.try_apply = apply;
    if (owned_->end_batch) raw_.end_batch = end_batch;
    if (owned_->save) raw_.base.save = save;
    if (owned_->load) raw_.base.load = load;
    if (owned_->capture) raw_.capture = capture;
    if (owned_->digest) raw_.digest = digest;
    if (owned_->leadership_changed) raw_.base.leadership_changed = leadership_changed;
    if (owned_->replica_failed) raw_.replica_failed = replica_failed;
    if (owned_->persisted) raw_.persisted = persisted;
    if (owned_->files_id) raw_.files_id = files_id;
    if (owned_->set_files_id) raw_.set_files_id = set_files_id;
  }

 private:
  friend class Shard;
  friend class detail::HostFactory;

  // The library destroys the context from now on, even if the start fails.
  const mako_raft_host* release() noexcept {
    if (owned_) raw_.base.context = owned_.release();
    return &raw_.base;
  }

  static ShardHost& of(void* context) noexcept { return *static_cast<ShardHost*>(context); }

  // Call it inside a catch block, to whose end the text is valid.
  static const char* exception_text() noexcept {
    try {
      throw;
    } catch (const std::exception& error) {
      return error.what();
    } catch (...) {
      return "not a std::exception";
    }
  }

  static bool log_exception(const char* callback) noexcept {
    const int kErrorLevel = 1;
    char line[1024];
    std::snprintf(line, sizeof line, "%s threw an exception: %s", callback, exception_text());
    mako_raft_log(kErrorLevel, line);
    return false;
  }

  static bool write_exception(mako_raft_output* output) noexcept {
    const char* const reason = exception_text();
    mako_raft_output_write(output, reason, std::strlen(reason));
    return false;
  }

  template <class Call>
  static bool attempt(const char* callback, const Call& call) noexcept {
    try {
      call();
      return true;
    } catch (const ShardError& error) {
      // The library already knows why its stream has ended.
      return error.status() != MAKO_RAFT_UNFINISHED && log_exception(callback);
    } catch (...) {
      return log_exception(callback);
    }
  }

  static bool apply(void* context, const mako_raft_committed_log* log,
                    mako_raft_output* response) noexcept {
    try {
      const std::string bytes = of(context).apply(*log);
      if (log->is_own) ShardOutput(response).write(bytes);
      return true;
    } catch (...) {
      return write_exception(response);
    }
  }

  static bool end_batch(void* context, uint32_t partition, uint64_t slot,
                        mako_raft_output* reason) noexcept {
    try {
      of(context).end_batch(partition, slot);
      return true;
    } catch (...) {
      return write_exception(reason);
    }
  }

  static bool save(void* context, uint32_t partition, mako_raft_output* raw) noexcept {
    ShardOutput output(raw);
    return attempt("save", [&] { of(context).save(partition, output); });
  }

  static bool load(void* context, uint32_t partition, mako_raft_input* raw) noexcept {
    ShardInput input(raw);
    return attempt("load", [&] { of(context).load(partition, input); });
  }

  static bool capture(void* context, uint32_t partition) noexcept {
    return attempt("capture", [&] { of(context).capture(partition); });
  }

  static bool digest(void* context, uint32_t partition, uint64_t* value,
                     uint32_t* version) noexcept {
    *version = of(context).digest_version;
    return attempt("digest", [&] { *value = of(context).digest(partition); });
  }

  static void leadership_changed(void* context, int32_t code) noexcept {
    of(context).leadership_changed(code != 0);
  }

  static void replica_failed(void* context, const char* reason) noexcept {
    of(context).replica_failed(reason);
  }

  static uint64_t persisted(void* context, uint32_t partition) noexcept {
    return of(context).persisted(partition);
  }

  static uint64_t files_id(void* context) noexcept { return of(context).files_id(); }

  static bool set_files_id(void* context, uint64_t id) noexcept {
    return attempt("set_files_id", [&] { of(context).set_files_id(id); });
  }

  std::unique_ptr<ShardHost> owned_;
  mako_raft_extended_host raw_{};
};

}  // namespace mako_raft

#endif  // MAKO_RAFT_SHARD_HOST_H
