// The Masstree below one of Mako's tables. Mako's own methods return only copies of the values.
#ifndef MAKO_RAFT_DATABASE_TREE_H
#define MAKO_RAFT_DATABASE_TREE_H

#include <algorithm>
#include <cstddef>
#include <mako.hh>
#include <string>
#include <string_view>

#include "descent.h"
#include "leaf.h"
#include "node_pool.h"
#include "rcu.h"
#include "versions.h"

namespace mako_raft::detail {

constexpr size_t kMaxKeyBytes = 1'024;

// An explicit instantiation may name a private member, which saves an edit of Mako.
MakoTree& mako_tree_of(mbta_ordered_index& table);
template <MakoTree mbta_ordered_index::*kTree>
struct TreeAccess {
  friend MakoTree& mako_tree_of(mbta_ordered_index& table) { return table.*kTree; }
};
template struct TreeAccess<&mbta_ordered_index::mbta>;

enum class Direction { kAscending, kDescending };

// The lowest key that is greater than `key`.
inline std::string key_after(std::string_view key) { return std::string(key) + '\0'; }

// The highest key that is less than `key`. It is also empty if there is none.
inline std::string key_before(std::string_view key) {
  std::string lower(key.substr(0, kMaxKeyBytes));
  if (key.empty() || key.size() > kMaxKeyBytes) return lower;
  if (lower.back() == '\0') return lower.erase(lower.size() - 1);
  --lower.back();
  return lower.append(kMaxKeyBytes - lower.size(), '\xff');
}

inline std::string highest_key() { return std::string(kMaxKeyBytes, '\xff'); }

inline std::string_view view_of(const lcdf::Str& text) {
  return {text.data(), static_cast<size_t>(text.length())};
}

// The methods need a transaction or an RcuScope, and the rows that they return are valid for as
// long as that lasts.
class Tree {
 public:
  using Search = Descent<Leaf::base_type>;

  explicit Tree(abstract_ordered_index& table)
      : tree_(&mako_tree_of(static_cast<mbta_ordered_index&>(table))) {}

  // Returns null for an absent row.
  StoredRow* find(std::string_view key) const {
    Internals::Cursor cursor(table(), text_of(key));
    return cursor.find_unlocked(thread()) ? cursor.value() : nullptr;
  }

  Search begin_search(std::string_view key) const { return {table().root(), key}; }

  // Calls `visit` with each key from `from` on and its row, until it returns false. It sees every
  // key that no other thread inserts or erases meanwhile.
  template <class Visit>
  void scan(std::string_view from, Direction direction, Visit visit) const {
    Scanner<Visit> scanner{visit};
    const lcdf::Str first = text_of(from.substr(0, kMaxKeyBytes));
    if (direction == Direction::kAscending) {
      table().scan(first, /*includes_first=*/from.size() <= kMaxKeyBytes, scanner, thread());
    } else {
      table().rscan(first, /*includes_first=*/true, scanner, thread());
    }
  }

  // These three change the tree at once. The caller keeps other threads from inserting or erasing
  // the same key.

  // Returns the leaf that has taken the key, or null if the key has a row already.
  Leaf* insert(std::string_view key, StoredRow* row, size_t appended = 0) const {
    NodePool::prepare_insert(key.size(), appended);
    Internals::LockingCursor cursor(table(), text_of(key));
    const bool is_new = !cursor.find_insert(thread());
    if (is_new) cursor.value() = row;
    cursor.finish(is_new ? 1 : 0, thread());
    return is_new ? cursor.node() : nullptr;
  }

  // Stops at a key that has a row already, and returns it or `end`. Ascending keys at the end of a
  // layer take only one search for each leaf.
  const KeyedRow* insert_all(const KeyedRow* next, const KeyedRow* end) const {
    while (next != end) {
      const auto appended = std::min<size_t>(end - next - 1, Leaf::width);
      Leaf* const leaf = insert(next->key, next->row, appended);
      if (leaf == nullptr) break;
      next = appended == 0 ? end : append_to_leaf(*leaf, next, end);
    }
    return next;
  }

  // The row must exist. Masstree frees it later, but not its versions.
  void erase(std::string_view key) const { tree_->remove(text_of(key)); }

  // The others add to this thread's transaction, and throw Transaction::Abort on a conflict. Mako
  // refers to an updated value until the commit.

  // Returns false, and writes nothing, if the key has a row.
  bool add_insert(std::string_view key, const std::string& value) const {
    NodePool::prepare_insert(key.size());
    return !tree_->transInsert(text_of(key), StringWrapper(value));
  }

  void add_update(StoredRow* row, std::string_view key, const std::string& value) const {
    (tree_->*Internals::update())(row, text_of(key), StringWrapper(value));
  }

  void add_deletion(std::string_view key) const { tree_->transDelete(text_of(key)); }

  // The transaction's record of a write to `row`.
  TransItem& item_of(StoredRow* row) const { return Sto::item(tree_, row).item(); }

  // Whether a lookup of `key` would move on from its leaf, had that just been split.
  bool is_beyond_its_leaf(std::string_view key) const {
    Internals::Cursor cursor(table(), text_of(key));
    cursor.find_unlocked(thread());
    const auto* const leaf = cursor.node();
    return leaf->stable_last_key_compare(Internals::Key(text_of(key)), leaf->stable(), thread()) >
           0;
  }

 private:
  // Names the protected members.
  struct Internals : MakoTree {
    using Table = table_type;
    using Cursor = unlocked_cursor_type;
    using LockingCursor = cursor_type;
    using Key = leaf_type::key_type;
    using Update = bool (MakoTree::*)(StoredRow*, lcdf::Str, const StringWrapper&);

    static Table& table_of(MakoTree& tree) { return tree.*&Internals::table_; }
    static Update update() { return &Internals::handlePutFound<true, true, StringWrapper>; }
  };

  template <class Visit>
  struct Scanner {
    Visit& visit;

    template <class Stack, class Key>
    void visit_leaf(const Stack&, const Key&, threadinfo&) {}

    template <class Key>
    bool visit_value(const Key& key, StoredRow* row, threadinfo&) {
      return visit(view_of(key.full_string()), row);
    }
  };

  static lcdf::Str text_of(std::string_view key) {
    return {key.data(), static_cast<int>(key.size())};
  }
  static threadinfo& thread() { return *MakoTree::mythreadinfo.ti; }
  Internals::Table& table() const { return Internals::table_of(*tree_); }

  MakoTree* tree_;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_TREE_H
