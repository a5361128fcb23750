// How long dbtest runs, and how its replicas agree on the end.
#ifndef MAKO_RAFT_DBTEST_RUN_CLOCK_H
#define MAKO_RAFT_DBTEST_RUN_CLOCK_H

#include <algorithm>
#include <charconv>
#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <mutex>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>

#include "../cluster.h"
#include "../database/deadline.h"

namespace mako_raft::dbtest {

// Returns nothing unless the whole text is a number.
inline std::optional<uint32_t> parse_number(std::string_view text) {
  uint32_t number = 0;
  const char* const end = text.data() + text.size();
  const std::from_chars_result result = std::from_chars(text.data(), end, number);
  if (result.ec != std::errc() || result.ptr != end) return std::nullopt;
  return number;
}

// MAKO_DBTEST_SECONDS overrides Mako's own time. Returns nothing for a run without an end.
inline std::optional<std::chrono::seconds> configured_runtime(uint64_t makos_seconds) {
  // The milliseconds must fit in the int with which Mako counts them.
  constexpr uint32_t kMaxSeconds = 2'000'000;
  const char* const text = std::getenv("MAKO_DBTEST_SECONDS");
  if (text == nullptr || *text == '\0') return std::chrono::seconds(makos_seconds);
  const std::optional<uint32_t> seconds = parse_number(text);
  if (!seconds || *seconds > kMaxSeconds) {
    throw std::runtime_error(std::string("MAKO_DBTEST_SECONDS is \"") + text +
                             "\"; expected a whole number of seconds up to " +
                             std::to_string(kMaxSeconds) + ", or 0 to run until a signal");
  }
  if (*seconds == 0) return std::nullopt;
  return std::chrono::seconds(*seconds);
}

// The run begins when the shard's first leader starts its workers. Each replica then publishes the
// time that is left, and adopts the earliest end that it hears of. Nothing is logged, so a restart
// cannot replay the end of an earlier run, and a replica that is cut off still ends.
// Any thread may call the methods.
class RunClock {
 public:
  // Without a runtime, this replica ignores the others and never ends.
  explicit RunClock(std::optional<std::chrono::seconds> runtime) : runtime_(runtime) {}

  // Begins a run, unless this replica has heard of one. Returns false if that one is over.
  bool start() { return !exchange(/*begins_run=*/true); }

  // Call it regularly. Returns true once the time is up.
  bool synchronize() { return exchange(/*begins_run=*/false); }

 private:
  using Clock = std::chrono::steady_clock;

  static constexpr std::string_view kPrefix = "dbtest_ms_left=";

  bool exchange(bool begins_run) {
    if (!runtime_) return false;
    const std::lock_guard<std::mutex> guard(mutex_);
    const Clock::time_point now = Clock::now();
    for (const auto& [member, text] : detail::take_published(mako_raft_get_published())) {
      if (text.rfind(kPrefix, 0) != 0) continue;
      const std::optional<uint32_t> left = parse_number(text.substr(kPrefix.size()));
      // A process that has just started does not join a run that is over.
      if (!left || (*left == 0 && end_ == kNoDeadline)) continue;
      end_ = std::min(end_, now + std::chrono::milliseconds(*left));
    }
    if (end_ == kNoDeadline) {
      if (!begins_run) return false;
      end_ = now + *runtime_;
    }
    // Rounded up, or the end would come closer with each exchange.
    const auto left = std::chrono::ceil<std::chrono::milliseconds>(std::max(end_, now) - now);
    mako_raft_publish((std::string(kPrefix) + std::to_string(left.count())).c_str());
    return end_ <= now;
  }

  const std::optional<std::chrono::seconds> runtime_;
  std::mutex mutex_;
  Deadline end_ = kNoDeadline;
};

}  // namespace mako_raft::dbtest

#endif  // MAKO_RAFT_DBTEST_RUN_CLOCK_H
