#include "session.h"

#include <algorithm>

#include "discovery.h"

namespace kv {
namespace {

constexpr const char* kNoPassword = "NOAUTH send the password with AUTH";
constexpr size_t kMaxNameBytes = 1'024;

// The time does not depend on where the first difference is.
bool is_password(const std::string& guess, const std::string& password) {
  size_t difference = guess.size() ^ password.size();
  for (size_t i = 0; i < guess.size(); ++i) difference |= guess[i] ^ password[i % password.size()];
  return difference == 0;
}

}  // namespace

size_t size_of(const Request& request) {
  size_t bytes = 0;
  for (const std::string& argument : request) bytes += kArgumentOverhead + argument.size();
  return bytes;
}

Session::Action Session::handle(Request request, const Topology& topology) {
  const Command* const command = find_command(lowercase(request[0]));
  if (!command || command->kind == Command::kInternal) {
    return refuse("", "ERR unknown command '" + request[0].substr(0, 128) + "'");
  }
  const std::string_view name = command->name;
  request[0] = name;
  const auto count = static_cast<int>(request.size());
  if (command->arity > 0 ? count != command->arity : count < -command->arity) {
    return refuse(name, "ERR wrong number of arguments for '" + request[0] + "' command");
  }
  if (name == "quit") return Quit{};
  if (!is_admitted_ && name != "auth" && name != "hello") return refuse(name, kNoPassword);
  if (multi_) return handle_in_multi(std::move(request), *command);
  if (command->kind == Command::kEcho) return echo(request);
  if (command->kind == Command::kLocal) return handle_local(request, topology);
  Transaction transaction;
  transaction.requests.push_back(std::move(request));
  return transaction;
}

Session::Action Session::handle_local(const Request& request, const Topology& topology) {
  const std::string& name = request[0];
  if (name == "multi") {
    multi_ = Multi{};
    return resp::kOk;
  }
  if (name == "exec") return resp::error("ERR EXEC without MULTI");
  if (name == "discard") return resp::error("ERR DISCARD without MULTI");
  if (name == "auth") return authenticate(request);
  if (name == "asking") return asking_reply;
  if (name == "hello") return greet(request, topology);
  if (name == "readonly" || name == "readwrite") {
    reads_on_followers_ = name == "readonly";
    return resp::kOk;
  }
  if (name == "select")
    return request[1] == "0" ? resp::kOk : resp::error("ERR there is only the database 0");
  if (name == "info") return info_reply(topology);
  const std::string form = request.size() > 1 ? name + ' ' + lowercase(request[1]) : name;
  if (form == "command") return command_reply();
  if (form == "client id" && request.size() == 2) return resp::integer(id_);
  if (form == "client setname" && request.size() == 3) return set_name(request[2]);
  if (form == "client getname" && request.size() == 2)
    return name_.empty() ? resp::kNull : resp::bulk(name_);
  if (form == "client setinfo" && request.size() == 4) return resp::kOk;
  if (form == "cluster info" && request.size() == 2) return cluster_info_reply(topology);
  if (form == "cluster slots" && request.size() == 2) return slots_reply;
  if (form == "cluster nodes" && request.size() == 2) return nodes_reply;
  if (form == "cluster keyslot" && request.size() == 3) return resp::integer(slot_of(request[2]));
  return resp::error("ERR unknown subcommand or wrong number of arguments for '" + form + "'");
}

Session::Action Session::handle_in_multi(Request request, const Command& command) {
  const std::string name = request[0];
  if (name == "multi") return resp::error("ERR MULTI cannot be nested");
  if (name == "exec" || name == "discard") {
    Multi ended = *std::exchange(multi_, std::nullopt);
    if (name == "discard") return resp::kOk;
    if (ended.has_failed) return resp::error("EXECABORT a command of the transaction was refused");
    return std::move(ended.transaction);
  }
  if (command.kind == Command::kLocal) return refuse(name, "ERR MULTI cannot hold '" + name + "'");
  multi_->bytes += size_of(request);
  if (multi_->bytes > kMaxRequestBytes) return refuse(name, "ERR the transaction exceeds 5 MiB");
  multi_->transaction.requests.push_back(std::move(request));
  return "+QUEUED\r\n";
}

std::string Session::authenticate(const Request& request) {
  if (request.size() > 3) return resp::error("ERR AUTH takes a password, and a user before it");
  const bool has_user = request.size() == 3;
  if (password_.empty() && !has_user) return resp::error("ERR this server has no password");
  const bool is_right = password_.empty() || is_password(request.back(), password_);
  if (!is_right || (has_user && request[1] != "default")) {
    return resp::error("WRONGPASS wrong password, or a user other than 'default'");
  }
  is_admitted_ = true;
  return resp::kOk;
}

// HELLO [VERSION [AUTH USER PASSWORD] [SETNAME NAME]]
std::string Session::greet(const Request& request, const Topology& topology) {
  if (request.size() > 1 && request[1] != "2" && request[1] != "3") {
    return resp::error("NOPROTO the protocol's version must be 2 or 3");
  }
  const std::string* name = &name_;
  for (size_t i = 2; i < request.size(); i += 2) {
    const std::string option = lowercase(request[i]);
    if (option == "auth" && i + 2 < request.size()) {
      std::string reply = authenticate({option, request[i + 1], request[i + 2]});
      if (reply != resp::kOk) return reply;
      ++i;
    } else if (option == "setname" && i + 1 < request.size()) {
      name = &request[i + 1];
    } else {
      return resp::error("ERR syntax error at '" + option + "'");
    }
  }
  if (!is_admitted_) return resp::error(kNoPassword);
  if (std::string reply = set_name(*name); reply != resp::kOk) return reply;
  if (request.size() > 1) speaks_version_3_ = request[1] == "3";
  using resp::bulk;
  return (speaks_version_3_ ? "%7\r\n" : resp::array(14)) + bulk("server") + bulk("redis") +
         bulk("version") + bulk("7.0.0") + bulk("proto") +
         resp::integer(speaks_version_3_ ? 3 : 2) + bulk("id") + resp::integer(id_) + bulk("mode") +
         bulk("cluster") + bulk("role") + bulk(topology.is_leader ? "master" : "replica") +
         bulk("modules") + resp::array(0);
}

std::string Session::set_name(const std::string& name) {
  const auto is_visible = [](char letter) { return letter > ' ' && letter <= '~'; };
  if (name.size() > kMaxNameBytes || !std::all_of(name.begin(), name.end(), is_visible)) {
    return resp::error("ERR a client's name can have 1,024 ASCII characters, and no spaces");
  }
  name_ = name;
  return resp::kOk;
}

// A refused command fails its whole transaction.
std::string Session::refuse(std::string_view name, const std::string& error) {
  if (multi_) multi_->has_failed = true;
  if (name != "exec") return resp::error(error);
  multi_.reset();
  return resp::error("EXECABORT " + error);
}

}  // namespace kv
