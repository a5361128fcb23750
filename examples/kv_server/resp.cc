#include "resp.h"

#include <algorithm>
#include <charconv>
#include <utility>

namespace kv {

std::optional<Request> Parser::parse(std::string_view& input, size_t max_bytes) {
  while (!input.empty()) {
    if (missing_bytes_ > 0) {
      const size_t taken = std::min(missing_bytes_, input.size());
      std::string& argument = request_.back().append(input.substr(0, taken));
      input.remove_prefix(taken);
      missing_bytes_ -= taken;
      if (missing_bytes_ > 0) break;
      if (std::string_view(argument).substr(argument.size() - 2) != "\r\n") {
        throw ProtocolError("an argument does not have its stated length");
      }
      argument.erase(argument.size() - 2);
      --missing_arguments_;
    } else {
      const size_t end = std::min(input.find('\n'), input.size());
      if (line_.size() + end > kMaxLineBytes) throw ProtocolError("a line exceeds 64 KiB");
      std::string_view line = input.substr(0, end);
      input.remove_prefix(end);
      // Only a line that arrives in pieces is copied.
      if (input.empty() || !line_.empty()) line = line_.append(line);
      if (input.empty()) break;
      input.remove_prefix(1);
      if (!line.empty() && line.back() == '\r') line.remove_suffix(1);
      parse_line(line, max_bytes);
      line_.clear();
    }
    if (missing_arguments_ == 0 && !request_.empty()) {
      size_ = 0;
      return std::exchange(request_, {});
    }
  }
  return std::nullopt;
}

void Parser::parse_line(std::string_view line, size_t max_bytes) {
  const char kind = line.empty() ? ' ' : line[0];
  if (missing_arguments_ > 0) {
    const int64_t length = kind == '$' ? parse_integer(line.substr(1)).value_or(-1) : -1;
    if (length < 0) throw ProtocolError("expected '$' and the length of an argument");
    count(length, max_bytes);
    request_.emplace_back();
    missing_bytes_ = length + 2;
  } else if (kind == '*') {
    const std::optional<int64_t> arguments = parse_integer(line.substr(1));
    if (!arguments) throw ProtocolError("expected the number of arguments after '*'");
    missing_arguments_ = std::clamp<int64_t>(*arguments, 0, INT32_MAX);
    count(missing_arguments_ * kArgumentOverhead, max_bytes);
    request_.reserve(std::min<size_t>(missing_arguments_, 8));
  } else {
    parse_inline(line, max_bytes);
  }
}

// The form that people type into nc.
void Parser::parse_inline(std::string_view line, size_t max_bytes) {
  if (line.find_first_of("\"'") != line.npos) {
    throw ProtocolError("an inline command cannot have quotes; use redis-cli");
  }
  for (size_t start = line.find_first_not_of(" \t"); start != line.npos;) {
    const size_t end = line.find_first_of(" \t", start);
    request_.emplace_back(line.substr(start, end - start));
    count(request_.back().size() + kArgumentOverhead, max_bytes);
    start = line.find_first_not_of(" \t", end);
  }
  // Otherwise a web page could make a browser send commands as the body of a request.
  if (!request_.empty() && (request_[0] == "POST" || lowercase(request_[0]) == "host:")) {
    throw ProtocolError("this port speaks the Redis protocol, not HTTP");
  }
}

void Parser::count(uint64_t bytes, size_t max_bytes) {
  size_ += bytes;
  if (size_ > max_bytes) {
    throw ProtocolError("the request exceeds " + std::to_string(max_bytes) + " bytes");
  }
}

std::optional<int64_t> parse_integer(std::string_view text) {
  int64_t value = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  if (error != std::errc() || end != text.data() + text.size()) return std::nullopt;
  const bool has_extra_zero = text.size() > 1 && text[text[0] == '-' ? 1 : 0] == '0';
  return has_extra_zero ? std::nullopt : std::optional(value);
}

std::string lowercase(std::string_view text) {
  std::string result(text);
  for (char& letter : result) {
    if (letter >= 'A' && letter <= 'Z') letter += 'a' - 'A';
  }
  return result;
}

namespace resp {

std::string error(std::string_view text) {
  std::string line(text.substr(0, 512));
  for (char& letter : line) {
    if (letter < ' ' || letter > '~') letter = '?';
  }
  return '-' + line + "\r\n";
}

std::string integer(int64_t value) { return ':' + std::to_string(value) + "\r\n"; }

std::string bulk(std::string_view bytes) {
  std::string reply = '$' + std::to_string(bytes.size()) + "\r\n";
  reply.append(bytes).append("\r\n");
  return reply;
}

std::string array(size_t count) { return '*' + std::to_string(count) + "\r\n"; }

std::string in_version_3(std::string_view replies) {
  std::string result;
  while (!replies.empty()) {
    size_t length = replies.find('\n') + 1;
    const bool is_null = replies.substr(0, length) == kNull;
    if (replies[0] == '$' && !is_null) {
      length += parse_integer(replies.substr(1, length - 3)).value_or(0) + 2;
    }
    result += is_null ? "_\r\n" : replies.substr(0, length);
    replies.remove_prefix(length);
  }
  return result;
}

}  // namespace resp
}  // namespace kv
