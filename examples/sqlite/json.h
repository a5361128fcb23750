// The values of an answer, as JSON.
#ifndef SQLITE_SERVICE_JSON_H
#define SQLITE_SERVICE_JSON_H

#include <sqlite3.h>

#include <cstddef>
#include <cstdio>
#include <string>
#include <string_view>

// The length of the first character, or 0 if that is not UTF-8.
inline size_t character_bytes(std::string_view text) {
  const auto byte = [&](size_t at) { return at < text.size() ? text[at] & 0xff : 0; };
  if (byte(0) < 0x80) return 1;
  const size_t length = byte(0) < 0xe0 ? 2 : byte(0) < 0xf0 ? 3 : 4;
  for (size_t at = 1; at < length; ++at) {
    if ((byte(at) & 0xc0) != 0x80) return 0;
  }
  // The first two bytes show an overlong form, a surrogate, and a number beyond Unicode.
  const int start = byte(0) << 8 | byte(1);
  const auto is_in = [&](int low, int high) { return start >= low && start <= high; };
  return is_in(0xc280, 0xdfbf) || is_in(0xe0a0, 0xed9f) || is_in(0xee80, 0xefbf) ||
                 is_in(0xf090, 0xf48f)
             ? length
             : 0;
}

inline std::string json_string(std::string_view text) {
  std::string json = "\"";
  while (!text.empty()) {
    const size_t length = character_bytes(text);
    const int first = text[0] & 0xff;
    if (length > 0 && first >= ' ' && first != '"' && first != '\\') {
      json += text.substr(0, length);
    } else {
      char escaped[7];
      std::snprintf(escaped, sizeof escaped, "\\u%04x", length > 0 ? first : 0xfffd);
      json += escaped;
    }
    text.remove_prefix(length > 0 ? length : 1);
  }
  return json + '"';
}

inline std::string json_error(std::string_view text) {
  return "{\"error\":" + json_string(text) + "}";
}

// A BLOB as it is, and any other value as text.
inline std::string_view bytes_of(sqlite3_stmt* row, int column) {
  const void* const bytes = sqlite3_column_type(row, column) == SQLITE_BLOB
                                ? sqlite3_column_blob(row, column)
                                : sqlite3_column_text(row, column);
  return {static_cast<const char*>(bytes), static_cast<size_t>(sqlite3_column_bytes(row, column))};
}

// null, a string, or {"hex":"..."} for a BLOB.
inline std::string json_value(sqlite3_stmt* row, int column) {
  const int type = sqlite3_column_type(row, column);
  if (type == SQLITE_NULL) return "null";
  if (type != SQLITE_BLOB) return json_string(bytes_of(row, column));
  std::string json = "{\"hex\":\"";
  for (const unsigned char byte : bytes_of(row, column)) {
    for (const int digit : {byte >> 4, byte & 15}) json += "0123456789abcdef"[digit];
  }
  return json + "\"}";
}

#endif  // SQLITE_SERVICE_JSON_H
