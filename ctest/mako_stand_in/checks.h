// Checks that the tests on the stand-in share.
#ifndef MAKO_RAFT_STAND_IN_CHECKS_H
#define MAKO_RAFT_STAND_IN_CHECKS_H

#include <chrono>
#include <stdexcept>
#include <string_view>
#include <thread>

#include "../surface/check.h"

// Whether the call throws an Error whose message contains `text`.
template <class Error = std::runtime_error, class Call>
bool throws(const Call& call, std::string_view text = "") {
  try {
    call();
    return false;
  } catch (const Error& error) {
    return std::string_view(error.what()).find(text) != std::string_view::npos;
  }
}

// For what a timer does in the background. Returns false if it does not happen.
template <class Condition>
bool eventually(const Condition& holds) {
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(30);
  while (!holds()) {
    if (std::chrono::steady_clock::now() > deadline) return false;
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  return true;
}

#endif
