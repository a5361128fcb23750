// Registers a C++ function that hashes the host's database, for `mako-raft check`. This header
// needs only the C ABI, so it can be included beside Mako's own headers. See docs/snapshots.md.
#ifndef MAKO_RAFT_DIGEST_H
#define MAKO_RAFT_DIGEST_H

#include <cstdint>
#include <cstdio>
#include <exception>
#include <functional>
#include <stdexcept>
#include <string>
#include <utility>

#include "../mako_raft.h"
#include "unloading.h"

#ifndef __cpp_exceptions
#error "mako_raft/digest.h needs exceptions; without them, use mako_raft.h"
#endif

namespace mako_raft {
namespace detail {

struct DigestFunction {
  std::function<uint32_t()> version;
  std::function<uint64_t()> hash;

  static bool call(void* context, uint32_t partition, uint64_t* digest,
                   uint32_t* version) noexcept {
    const DigestFunction& self = *static_cast<const DigestFunction*>(context);
    try {
      *digest = self.hash();
      *version = self.version();
      return true;
    } catch (const std::exception& error) {
      log_failure(partition, error.what());
    } catch (...) {
      log_failure(partition, "not a std::exception");
    }
    return false;
  }

  static void destroy(void* context) noexcept { delete static_cast<DigestFunction*>(context); }

  static void log_failure(uint32_t partition, const char* what) noexcept {
    if (mako_raft_digest_is_cancelled()) return;
    const int kErrorLevel = 1;
    char line[1024];
    std::snprintf(line, sizeof line, "the digest function of partition %u threw an exception: %s",
                  partition, what);
    mako_raft_log(kErrorLevel, line);
  }
};

// `version` is called after each digest.
static inline void register_digest(uint32_t partition, std::function<uint32_t()> version,
                                   std::function<uint64_t()> hash) {
  typedef DigestFunction Function;
  withdraw_when_unloaded();
  const mako_raft_status status =
      hash ? mako_raft_register_digest(partition, &Function::call,
                                       new Function{std::move(version), std::move(hash)},
                                       &Function::destroy)
           : mako_raft_register_digest(partition, nullptr, nullptr, nullptr);
  if (status != MAKO_RAFT_OK) {
    throw std::runtime_error(std::string("register_digest: ") + mako_raft_last_error());
  }
}

}  // namespace detail

// Registers the function that hashes the database of `partition`. If one database serves all
// partitions, register partition 0 only. Equal contents must give equal digests on every replica.
// Change `version` whenever the function changes: only digests of one version are compared.
//
// `hash` runs on the partition's apply thread, while no log of any partition is delivered. If it
// throws, this replica is left out of the check. An empty function removes the registration.
//
// Call this after setup. Throws std::runtime_error if the registration is refused.
static inline void register_digest(uint32_t partition, uint32_t version,
                                   std::function<uint64_t()> hash) {
  detail::register_digest(
      partition, [version] { return version; }, std::move(hash));
}

// Whether the digest that this thread computes is no longer wanted. The function should then return
// any value at once, because a failover may be waiting for it. Ask every few thousand rows.
inline bool digest_is_cancelled() noexcept { return mako_raft_digest_is_cancelled(); }

}  // namespace mako_raft

#endif  // MAKO_RAFT_DIGEST_H
