// Copies rows as they were at the timestamp of a view.
#ifndef MAKO_RAFT_DATABASE_VIEW_READER_H
#define MAKO_RAFT_DATABASE_VIEW_READER_H

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "batch.h"
#include "deadline.h"
#include "rcu.h"
#include "tables.h"
#include "views.h"

namespace mako_raft::detail {

// The methods throw ViewUnavailable. They hold no lock while they wait or call the application.
class ViewReader {
 public:
  // It waits at most `timeout` for a row that a transaction has locked.
  ViewReader(Tables& tables, Lease& lease, std::chrono::milliseconds timeout)
      : tables_(tables), lease_(lease), timeout_(timeout) {}

  std::optional<std::string> get(int table, std::string_view key) {
    std::string value;
    Found found = Found::kAbsent;
    repeat_while_locked([&](const OldRows& old) {
      return tables_.with_row(table, key, [&](const LockedRow& row) {
        found = append_value(old, row, value);
        return found != Found::kLocked;
      });
    });
    if (found == Found::kAbsent) return std::nullopt;
    return value;
  }

  // Calls visit(key, value) until it returns false.
  template <class Visit>
  void scan(KeyRange range, Direction direction, const Visit& visit) {
    constexpr size_t kFirstPageKeys = 16;
    constexpr size_t kPageKeysMax = 256;
    Page page;
    for (size_t keys = kFirstPageKeys; page.has_more; keys = std::min(4 * keys, kPageKeysMax)) {
      repeat_while_locked(
          [&](const OldRows& old) { return copy_page(old, range, direction, keys, page); });
      for (const Page::Row& row : page.rows) {
        if (!visit(row.key, std::string_view(&page.values[row.start], row.size))) {
          return;
        }
      }
    }
  }

 private:
  struct Page {
    struct Row {
      std::string_view key;
      size_t start;
      size_t size;
    };

    KeyList keys;
    std::vector<Row> rows;
    std::string values;
    bool has_more = true;
  };

  enum class Found { kValue, kAbsent, kLocked };

  // `values` changes only if there is a value.
  static Found append_value(const OldRows& old, const LockedRow& row, std::string& values) {
    if (row.stored == nullptr) return Found::kAbsent;
    const size_t start = values.size();
    const Observation seen = Observation::copy(*row.stored, values, start);
    const std::optional<std::string_view> value =
        seen.state == Observation::State::kValid
            ? old.value_of(row, Version(&values[start], values.size() - start))
            : kTombstone;
    if (!value) {
      throw ViewUnavailable(
          "a row has changed, and the version that the view needs was not kept; that happens to "
          "values of more than 32,000 bytes, and just after an adoption");
    }
    if (*value == kTombstone) {
      values.resize(start);
      return seen.state == Observation::State::kLocked ? Found::kLocked : Found::kAbsent;
    }
    if (value->data() == &values[start]) {
      values.resize(start + value->size());
    } else {
      values.replace(start, std::string::npos, *value);
    }
    return Found::kValue;
  }

  // Replaces `page` with the next rows, and removes them from `range`. Returns false if the first
  // is locked.
  bool copy_page(const OldRows& old, KeyRange& range, Direction direction, size_t limit,
                 Page& page) {
    constexpr size_t kPageBytes = size_t{256} << 10U;
    const auto copy = [&](const LockedRow& row) {
      const size_t start = page.values.size();
      if (start >= kPageBytes) return false;
      const Found found = append_value(old, row, page.values);
      if (found == Found::kValue) page.rows.push_back({row.key, start, page.values.size() - start});
      return found != Found::kLocked;
    };
    page.rows.clear();
    page.values.clear();
    KeyRange listed = range;
    page.has_more = tables_.take_keys(listed, limit, page.keys, direction);
    const size_t count = tables_.with_rows(page.keys, 0, copy);
    page.has_more |= count < page.keys.size();
    if (count > 0) range.skip_through(page.keys[count - 1], direction);
    return count > 0 || !page.has_more;
  }

  // Mako signals no unlock. A lock lasts for microseconds, or for round trips to other shards.
  template <class Attempt>
  void repeat_while_locked(const Attempt& attempt) {
    const auto as_reader = [&](const OldRows& old) {
      const GuestThread guest;
      const RcuScope reading;
      return attempt(old);
    };
    if (lease_.use(as_reader)) return;
    const Deadline deadline = std::chrono::steady_clock::now() + timeout_;
    for (std::this_thread::yield(); !lease_.use(as_reader);) {
      if (std::chrono::steady_clock::now() >= deadline) {
        throw ViewUnavailable("a transaction has kept a row locked for longer than the timeout");
      }
      std::this_thread::sleep_for(std::chrono::microseconds(50));
    }
  }

  Tables& tables_;
  Lease& lease_;
  const std::chrono::milliseconds timeout_;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_VIEW_READER_H
