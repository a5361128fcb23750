// A result that arrives later. Include mako_raft/shard.h.
#ifndef MAKO_RAFT_SHARD_PENDING_H
#define MAKO_RAFT_SHARD_PENDING_H

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "../../mako_raft.h"
#include "error.h"

namespace mako_raft {

struct ShardResult {
  mako_raft_status status = MAKO_RAFT_OK;
  // Explains any other status.
  std::string error;
  // For a log that was applied: its slot, and what `apply` returned.
  uint64_t slot = 0;
  std::string response;

  bool is_ok() const noexcept { return status == MAKO_RAFT_OK; }
};

// Owns a mako_raft_receipt, or holds the refusal of the call that should have made one. Destroying
// it cancels no log, and it may outlive its Shard.
class [[nodiscard]] Pending {
 public:
  // MAKO_RAFT_OK if the call was accepted. Otherwise the result has this status too.
  mako_raft_status refusal() const noexcept { return refusal_; }

  // A negative timeout means no limit. After MAKO_RAFT_UNFINISHED the wait may be repeated.
  [[nodiscard]] ShardResult wait(
      std::chrono::milliseconds timeout = std::chrono::milliseconds(-1)) const {
    if (refusal_ != MAKO_RAFT_OK) return {refusal_, reason_, 0, {}};
    uint64_t slot = 0;
    const char* bytes = nullptr;
    size_t length = 0;
    const mako_raft_status status =
        mako_raft_receipt_wait(receipt_.get(), timeout.count(), &slot, &bytes, &length);
    if (status != MAKO_RAFT_OK) return {status, mako_raft_last_error(), 0, {}};
    return {status, {}, slot, length > 0 ? std::string(bytes, length) : std::string()};
  }

  // Calls `callback` once: inside this call if the result is known, and otherwise on a thread of
  // the library. It must neither block nor throw.
  void then(std::function<void(ShardResult)> callback) && {
    if (refusal_ != MAKO_RAFT_OK) return callback(wait());
    using Waiter = std::pair<Pending, std::function<void(ShardResult)>>;
    const auto notify = [](void* context) noexcept {
      const std::unique_ptr<Waiter> owned(static_cast<Waiter*>(context));
      owned->second(owned->first.wait(std::chrono::milliseconds(0)));
    };
    const mako_raft_receipt* const receipt = receipt_.get();
    auto* const waiter = new Waiter(std::move(*this), std::move(callback));
    const mako_raft_status status = mako_raft_receipt_notify(receipt, notify, waiter);
    if (status != MAKO_RAFT_OK) delete waiter;
    detail::throw_unless_ok(status);
  }

 private:
  friend class Shard;

  Pending(mako_raft_status status, mako_raft_receipt* receipt)
      : receipt_(receipt, mako_raft_receipt_free),
        refusal_(status),
        reason_(status == MAKO_RAFT_OK ? "" : mako_raft_last_error()) {}

  std::unique_ptr<mako_raft_receipt, void (*)(mako_raft_receipt*)> receipt_;
  mako_raft_status refusal_;
  std::string reason_;
};

}  // namespace mako_raft

#endif  // MAKO_RAFT_SHARD_PENDING_H
