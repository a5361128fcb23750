#include "session.h"

#include "discovery.h"

namespace kv {
namespace {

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
  if (!is_admitted_ && name != "auth") return refuse(name, "NOAUTH send the password with AUTH");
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
  if (name == "info") return info_reply(topology);
  const std::string form = request.size() > 1 ? name + ' ' + lowercase(request[1]) : name;
  if (form == "command") return command_reply();
  if (form == "cluster slots" && request.size() == 2) return ListSlots{};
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

// A refused command fails its whole transaction.
std::string Session::refuse(std::string_view name, const std::string& error) {
  if (multi_) multi_->has_failed = true;
  if (name != "exec") return resp::error(error);
  multi_.reset();
  return resp::error("EXECABORT " + error);
}

}  // namespace kv
