// A table of another shard, as a worker uses it.
#ifndef MAKO_RAFT_DATABASE_SHARDS_REMOTE_TABLE_H
#define MAKO_RAFT_DATABASE_SHARDS_REMOTE_TABLE_H

#include <algorithm>
#include <cstdint>
#include <mako.hh>
#include <stdexcept>
#include <string>
#include <string_view>

#include "caller.h"
#include "messages.h"

namespace mako_raft::detail {

// A callback that knows how many rows it needs. A transaction conflicts with the writes to all rows
// that another shard has sent, whether or not it has used them.
struct LimitedScan : abstract_ordered_index::scan_callback {
  virtual uint64_t rows_wanted() const = 0;
};

// As with Mako's local tables, a transaction does not read its own writes.
class RemoteTable : public mbta_ordered_index {
 public:
  RemoteTable(const std::string& name, int id, mbta_wrapper* database)
      : mbta_ordered_index(name, id, database, /*is_remote=*/true),
        shard_((id - 1) / mako::NUM_TABLES_PER_SHARD) {}

  bool get(void*, lcdf::Str key, std::string& value, size_t) override {
    Message reply = caller().read(shard_, request(Kind::kGet).add_text(text_of(key)));
    value = std::move(reply.fields);
    return reply.kind == Kind::kDone;
  }

  // For Caller::read_all. The key must be valid.
  Caller::Read read_of(const std::string& key) {
    return {shard_, request(Kind::kGet).add_text(key)};
  }

  // As in Mako, it reads the middle row of the range, and aborts if there is none.
  void scanRemoteOne(void*, const std::string& from, const std::string& before,
                     std::string& value) override {
    value = caller().read(shard_, range_request(Kind::kGetMiddle, from, before)).fields;
  }

  void scan(void*, const std::string& from, const std::string* before, scan_callback& callback,
            str_arena* strings) override {
    read_range(Kind::kScan, from, before != nullptr ? *before : "", callback, strings);
  }

  void rscan(void*, const std::string& from, const std::string* after, scan_callback& callback,
             str_arena* strings) override {
    read_range(Kind::kReverseScan, from, after != nullptr ? *after : "", callback, strings);
  }

  const char* put(void*, lcdf::Str key, const std::string& value) override {
    return write(WriteKind::kPut, key, value);
  }
  const char* insert(void*, lcdf::Str key, const std::string& value) override {
    return write(WriteKind::kInsert, key, value);
  }
  void remove(void*, lcdf::Str key) override { write(WriteKind::kRemove, key, ""); }

  // Mako would use an empty local copy for this.
  const char* put_mbta(void*, lcdf::Str, bool (*)(const std::string&, const std::string&),
                       const std::string&) override {
    refuse("put_mbta");
  }

 private:
  static Caller& caller() {
    if (this_caller == nullptr) throw std::runtime_error("only a worker can use another shard");
    return *this_caller;
  }

  [[noreturn]] static void refuse(const std::string& what) {
    throw std::invalid_argument("a table of another shard does not support " + what);
  }

  // The helper would close the connection, and that would end the epoch in all shards.
  static std::string text_of(const lcdf::Str& key) {
    std::string text(key.data(), key.length());
    if (!is_valid_key(text)) refuse("a key that is empty or has more than 1,024 bytes");
    return text;
  }

  Message request(Kind kind) { return Message{kind}.add_number(get_table_id()); }

  // Either bound may be empty.
  Message range_request(Kind kind, const std::string& from, const std::string& before) {
    if (from.size() > kMaxKeyBytes || before.size() > kMaxKeyBytes) refuse("such a long key");
    return request(kind).add_text(from).add_text(before);
  }

  // Each page of rows takes a round trip.
  void read_range(Kind kind, const std::string& from, const std::string& end,
                  scan_callback& callback, str_arena* strings) {
    constexpr uint64_t kFirstPageRows = 16;
    constexpr uint64_t kPageRowsMax = 1 << 16;
    const auto* const limited = dynamic_cast<const LimitedScan*>(&callback);
    Message next = range_request(kind, from, end);
    std::string own_string;
    for (uint64_t rows = kFirstPageRows;; rows = std::min(8 * rows, kPageRowsMax)) {
      const Message page = caller().read(
          shard_, next.add_number(limited != nullptr ? limited->rows_wanted() : rows));
      std::string_view last_key;
      for (ByteReader fields(page.fields);;) {
        if (fields.at_end()) return;
        const std::string_view key = fields.text();
        if (key.empty()) break;
        std::string& value = strings != nullptr ? *(*strings)() : own_string;
        value = fields.text();
        if (!callback.invoke(key.data(), key.size(), value)) return;
        last_key = key;
      }
      const std::string rest = kind == Kind::kScan ? key_after(last_key) : key_before(last_key);
      next = request(kind).add_text(rest).add_text(end);
    }
  }

  const char* write(WriteKind kind, const lcdf::Str& key, const std::string& value) {
    if (kind != WriteKind::kRemove && !is_valid_value(value)) {
      refuse("a value that is empty or has more than 65,535 bytes");
    }
    caller().write(shard_, get_table_id(), kind, text_of(key), value);
    return nullptr;
  }

  const uint32_t shard_;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_SHARDS_REMOTE_TABLE_H
