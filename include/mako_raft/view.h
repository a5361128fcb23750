// Reads a mako_raft::Database at one moment, on any replica. See docs/mako-views.md.
#ifndef MAKO_RAFT_VIEW_H
#define MAKO_RAFT_VIEW_H

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include "database.h"
#include "database/view_reader.h"
#include "txn.h"

namespace mako_raft {

enum class Freshness {
  // The view has every transaction that was acknowledged before it opened. It needs a majority.
  kLinearizable,
  // The view has what this replica knows to be durable, which can be arbitrarily old.
  kStale,
};

// The durable rows of this shard at one timestamp. It never conflicts and holds up no transaction,
// but it keeps old rows in memory, so destroy it when it has been read.
//
// Any thread may use it, but not inside a transaction. The constructor and the methods throw
// ViewUnavailable, and std::invalid_argument for a table of another shard.
class View {
 public:
  using Row = Txn::Row;

  static constexpr std::chrono::milliseconds kDefaultTimeout{5'000};

  // `timeout` limits this call, and each later wait for a row that a transaction has locked.
  explicit View(const Database& database, Freshness freshness = Freshness::kLinearizable,
                std::chrono::milliseconds timeout = kDefaultTimeout)
      : database_(database.shared_from_this()),
        timeout_(std::clamp(timeout, {}, std::chrono::milliseconds(UINT32_MAX))) {
    refuse_in_transaction();
    const Deadline deadline = std::chrono::steady_clock::now() + timeout_;
    try {
      while (!try_open(freshness, deadline)) continue;
    } catch (...) {
      close();
      throw;
    }
  }

  View(const View&) = delete;
  View& operator=(const View&) = delete;
  ~View() { close(); }

  // It has exactly the durable transactions whose Receipt::timestamp is at most this.
  uint64_t timestamp() const { return lease_->timestamp(); }

  std::optional<std::string> get(Table& table, std::string_view key) const {
    const int number = number_of(table);
    if (key.size() > detail::kMaxKeyBytes) return std::nullopt;
    return reader().get(number, key);
  }

  // Calls visit(key, value), with two std::string_view, for the rows from the key `from` on and
  // before the key `before`, until it returns false. An empty `before` means the end of the table.
  // `visit` may take any time, and may use this view.
  template <class Visit, class = std::enable_if_t<!std::is_integral_v<Visit>>>
  void scan(Table& table, const std::string& from, const std::string& before,
            const Visit& visit) const {
    reader().scan(range_of(table, from, before), detail::Direction::kAscending, visit);
  }

  // The same rows, from the highest key down.
  template <class Visit, class = std::enable_if_t<!std::is_integral_v<Visit>>>
  void reverse_scan(Table& table, const std::string& from, const std::string& before,
                    const Visit& visit) const {
    reader().scan(range_of(table, from, before), detail::Direction::kDescending, visit);
  }

  // These two return at most `limit` rows, as those of a Txn do.

  std::vector<Row> scan(Table& table, const std::string& from, const std::string& before,
                        size_t limit) const {
    return collect(range_of(table, from, before), detail::Direction::kAscending, limit);
  }

  std::vector<Row> reverse_scan(Table& table, const std::string& from, const std::string& before,
                                size_t limit) const {
    return collect(range_of(table, from, before), detail::Direction::kDescending, limit);
  }

 private:
  // A load or the shutdown does not wake a thread that waits in the library.
  static constexpr uint32_t kLongestWaitMs = 50;

  static void refuse_in_transaction() {
    if (Database::this_worker().is_inside) {
      throw std::runtime_error("a transaction cannot use a view");
    }
  }

  static uint32_t milliseconds_until(Deadline deadline) {
    using std::chrono::milliseconds;
    const auto left = std::chrono::ceil<milliseconds>(deadline - std::chrono::steady_clock::now());
    return static_cast<uint32_t>(std::max(left, milliseconds(0)).count());
  }

  [[noreturn]] static void refuse(const std::string& reason) {
    throw ViewUnavailable("cannot open a view: " + reason);
  }

  static int number_of(Table& table) {
    auto* const local = dynamic_cast<detail::LocalTable*>(&table);
    if (local == nullptr) throw std::invalid_argument("a view has only the tables of this shard");
    return local->get_table_id() - detail::table_id_offset();
  }

  static detail::KeyRange range_of(Table& table, const std::string& from,
                                   const std::string& before) {
    return {number_of(table), from, before.empty() ? std::nullopt : std::optional(before)};
  }

  // Returns false if the database was replaced meanwhile, which may have undone the barrier.
  bool try_open(Freshness freshness, Deadline deadline) {
    detail::Host& host = database_->host();
    const auto durable = [&host] { return host.durable_timestamp(); };
    const uint64_t resets = host.views().resets();
    close();
    require_running();
    if (freshness == Freshness::kLinearizable &&
        mako_raft_read_barrier(milliseconds_until(deadline)) != MAKO_RAFT_OK) {
      refuse(mako_raft_last_error());
    }
    while (!(lease_ = host.views().open(durable))) {
      await(1, deadline, "this replica's database is missing, loading or diverged");
    }
    while (!lease_->has_ended() && durable() < lease_->timestamp()) {
      await(lease_->timestamp(), deadline,
            "this replica has only a part of the latest transactions, and the leader has not sent "
            "the rest within the timeout");
    }
    return host.views().resets() == resets;
  }

  void await(uint64_t timestamp, Deadline deadline, const char* obstacle) const {
    require_running();
    const uint32_t left = milliseconds_until(deadline);
    if (left == 0) refuse(obstacle);
    mako_raft_wait_until_applied(timestamp, std::min(left, kLongestWaitMs));
  }

  void require_running() const {
    if (database_->has_shut_down()) refuse("the replica has shut down");
  }

  void close() {
    if (lease_) database_->host_->views().end(*std::exchange(lease_, nullptr), "it was closed");
  }

  detail::ViewReader reader() const {
    refuse_in_transaction();
    return {database_->host().tables(), *lease_, timeout_};
  }

  std::vector<Row> collect(detail::KeyRange range, detail::Direction direction,
                           size_t limit) const {
    std::vector<Row> rows;
    if (limit == 0) return rows;
    reader().scan(std::move(range), direction, [&](std::string_view key, std::string_view value) {
      rows.push_back({std::string(key), std::string(value)});
      return rows.size() < limit;
    });
    return rows;
  }

  const std::shared_ptr<const Database> database_;
  const std::chrono::milliseconds timeout_;
  std::shared_ptr<detail::Lease> lease_;
};

}  // namespace mako_raft

#endif  // MAKO_RAFT_VIEW_H
