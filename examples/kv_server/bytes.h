// The encodings of rows, logs and snapshots. They are stored, so they must never change.
#pragma once

#include <cstddef>
#include <cstdint>
#include <stdexcept>
#include <string>
#include <string_view>

namespace kv {

// Big-endian, so that the bytes sort like the numbers.
inline void append_number(std::string& output, uint64_t value, size_t width) {
  char bytes[sizeof value];
  for (size_t i = width; i-- > 0; value >>= 8) bytes[i] = static_cast<char>(value);
  output.append(bytes, width);
}

inline std::string encode_number(uint64_t value, size_t width) {
  std::string bytes;
  append_number(bytes, value, width);
  return bytes;
}

inline void append_string(std::string& output, std::string_view bytes) {
  append_number(output, bytes.size(), 4);
  output.append(bytes);
}

class Reader {
 public:
  explicit Reader(std::string_view bytes) : rest_(bytes) {}

  bool at_end() const { return rest_.empty(); }
  std::string_view string() { return take(number(4)); }

  uint64_t number(size_t width) {
    uint64_t value = 0;
    for (const unsigned char byte : take(width)) value = value << 8 | byte;
    return value;
  }

  std::string_view take(size_t count) {
    if (count > rest_.size()) throw std::runtime_error("the data was not written by kv_server");
    const std::string_view taken = rest_.substr(0, count);
    rest_.remove_prefix(count);
    return taken;
  }

 private:
  std::string_view rest_;
};

// FNV-1a, with a last step that spreads similar keys over the high bits.
inline uint64_t hash_bytes(std::string_view bytes, uint64_t hash = 0xcbf29ce484222325) {
  for (const unsigned char byte : bytes) hash = (hash ^ byte) * 0x100000001b3;
  return (hash ^ hash >> 32) * 0x9e3779b97f4a7c15;
}

}  // namespace kv
