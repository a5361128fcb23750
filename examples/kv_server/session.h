// The meaning of one client's requests: the password, the protocol, MULTI, and what needs no store.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <variant>

#include "store.h"

namespace kv {

// The memory that a request takes, as the parser counts it.
size_t size_of(const Request& request);

class Session {
 public:
  // For one request, and for all requests between MULTI and EXEC.
  static constexpr size_t kMaxRequestBytes = 5 << 20;
  static constexpr size_t kMaxPasswordBytes = 1'024;

  struct Quit {};
  // The reply must wait for the earlier requests, and until all leaders are known.
  using Deferred = std::string (*)(const Topology&);
  // A string is a finished reply.
  using Action = std::variant<std::string, Transaction, Deferred, Quit>;

  // With an empty password, anyone is admitted. The string must outlive the session.
  explicit Session(const std::string& password)
      : password_(password), is_admitted_(password.empty()) {}

  bool is_admitted() const { return is_admitted_; }
  // For the reply to the last request.
  bool speaks_version_3() const { return speaks_version_3_; }
  // The client has sent READONLY.
  bool reads_on_followers() const { return reads_on_followers_; }
  size_t max_request_bytes() const { return is_admitted_ ? kMaxRequestBytes : 65'536; }
  Action handle(Request request, const Topology& topology);

 private:
  struct Multi {
    Transaction transaction{{}, true};
    size_t bytes = 0;
    bool has_failed = false;
  };

  Action handle_local(const Request& request, const Topology& topology);
  Action handle_in_multi(Request request, const Command& command);
  std::string authenticate(const Request& request);
  std::string greet(const Request& request, const Topology& topology);
  std::string set_name(const std::string& name);
  std::string refuse(std::string_view name, const std::string& error);

  static inline int64_t last_id_ = 0;

  const int64_t id_ = ++last_id_;
  const std::string& password_;
  bool is_admitted_;
  bool speaks_version_3_ = false;
  bool reads_on_followers_ = false;
  std::string name_;
  std::optional<Multi> multi_;
};

}  // namespace kv
