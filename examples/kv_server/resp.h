// The Redis protocol: a parser for requests, and the encodings of replies in version 2.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

namespace kv {

// The name of a command, followed by its arguments.
using Request = std::vector<std::string>;

// The memory that an argument takes besides its bytes. Limits on size count it too.
constexpr size_t kArgumentOverhead = 32;

// The connection cannot continue after it.
struct ProtocolError : std::runtime_error {
  using std::runtime_error::runtime_error;
};

class Parser {
 public:
  static constexpr size_t kMaxLineBytes = 65'536;

  // Consumes `input` up to the end of the next request, which is never empty. If the input ends
  // earlier, the parser keeps the part that it has. Throws ProtocolError, also as soon as the
  // request is known to exceed `max_bytes`.
  std::optional<Request> parse(std::string_view& input, size_t max_bytes);

 private:
  void parse_line(std::string_view line, size_t max_bytes);
  void parse_inline(std::string_view line, size_t max_bytes);
  void count(uint64_t bytes, size_t max_bytes);

  Request request_;
  std::string line_;
  size_t size_ = 0;
  size_t missing_arguments_ = 0;
  // Of the last argument, including the line break after it.
  size_t missing_bytes_ = 0;
};

// Accepts only the shortest decimal form, as Redis does.
std::optional<int64_t> parse_integer(std::string_view text);
std::string lowercase(std::string_view text);

namespace resp {

constexpr const char* kOk = "+OK\r\n";
constexpr const char* kNull = "$-1\r\n";

// `text` begins with a code such as ERR, and may quote anything that a client has sent.
std::string error(std::string_view text);
std::string integer(int64_t value);
std::string bulk(std::string_view bytes);
// The elements follow this header.
std::string array(size_t count);
// The same replies in version 3, in which only the null differs among the types that we use.
std::string in_version_3(std::string_view replies);

}  // namespace resp
}  // namespace kv
