// The patterns of SCAN's MATCH. fnmatch cannot be used, because keys may contain NUL, and because
// the result must not depend on a replica's locale.
#pragma once

#include <algorithm>
#include <cstddef>
#include <string_view>

namespace kv {

// Compares `letter` with the element of the pattern at `at`, and moves `at` past that element.
inline bool matches_element(std::string_view pattern, size_t& at, unsigned char letter) {
  const auto next = [&]() -> unsigned char { return pattern[at++]; };
  const auto skip = [&](char wanted) {
    return at < pattern.size() && pattern[at] == wanted && ++at;
  };
  const auto skip_escape = [&] { return at + 1 < pattern.size() && skip('\\'); };
  if (skip('?')) return true;
  if (skip_escape() || !skip('[')) return next() == letter;
  const bool is_negated = skip('^');
  bool is_listed = false;
  while (at < pattern.size() && !skip(']')) {
    const bool is_escaped = skip_escape();
    const unsigned char first = next();
    const unsigned char last = !is_escaped && at + 1 < pattern.size() && skip('-') ? next() : first;
    is_listed |= std::min(first, last) <= letter && letter <= std::max(first, last);
  }
  return is_listed != is_negated;
}

// Returns only to the last star, so the time is at most the product of the lengths.
inline bool matches_glob(std::string_view pattern, std::string_view text) {
  size_t at = 0, after_star = 0, star_end = 0;
  for (size_t i = 0; i < text.size();) {
    if (at < pattern.size() && pattern[at] == '*') {
      after_star = ++at;
      star_end = i;
    } else if (at < pattern.size() && matches_element(pattern, at, text[i])) {
      ++i;
    } else if (after_star > 0) {
      at = after_star;
      i = ++star_end;
    } else {
      return false;
    }
  }
  return pattern.find_first_not_of('*', at) == pattern.npos;
}

}  // namespace kv
