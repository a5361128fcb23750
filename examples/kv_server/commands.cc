#include "commands.h"

#include <algorithm>
#include <charconv>

#include "pattern.h"

namespace kv {
namespace {

// Thrown before the command has written anything.
struct CommandError : std::runtime_error {
  using std::runtime_error::runtime_error;
};

int64_t integer_of(const std::string& text) {
  const std::optional<int64_t> value = parse_integer(text);
  if (!value) throw CommandError("value is not an integer or out of range");
  return *value;
}

std::string reply_with(const std::optional<Entry>& entry) {
  return entry ? resp::bulk(entry->value) : resp::kNull;
}

// The names of options and commands tell the unit: those that begin with "p" take milliseconds, and
// those that end with "at" count from 1970.
int64_t deadline_of(const std::string& name, int64_t amount, int64_t now) {
  const bool is_absolute = name.compare(name.size() - 2, 2, "at") == 0;
  if (__builtin_mul_overflow(amount, name[0] == 'p' ? 1 : 1000, &amount) ||
      __builtin_add_overflow(amount, is_absolute ? 0 : now, &amount)) {
    throw CommandError("the expiry time is out of range");
  }
  return amount;
}

int64_t positive_deadline_of(const std::string& name, const std::string& text, int64_t now) {
  const int64_t amount = integer_of(text);
  if (amount <= 0) throw CommandError("the expiry time must be positive");
  return deadline_of(name, amount, now);
}

std::string get(Keyspace& keys, const Request& request) { return reply_with(keys.get(request[1])); }

bool is_comparison(const std::string& option) { return option == "ifeq" || option == "ifne"; }

// A missing key equals no value.
bool passes(const std::string& comparison, const std::optional<Entry>& entry,
            const std::string& value) {
  return (entry && entry->value == value) == (comparison == "ifeq");
}

bool set_needs_old(const Request& request) {
  return std::any_of(request.begin() + 3, request.end(), [](const std::string& word) {
    const std::string option = lowercase(word);
    return option == "get" || option == "nx" || option == "xx" || option == "keepttl" ||
           is_comparison(option);
  });
}

std::string set(Keyspace& keys, const Request& request) {
  std::string condition, expiry;
  const std::string *amount = nullptr, *expected = nullptr;
  bool returns_old = false;
  for (size_t i = 3; i < request.size(); ++i) {
    const std::string option = lowercase(request[i]);
    const auto choose = [&](std::string& choice) {
      if (!choice.empty() && choice != option) throw CommandError("the options contradict");
      choice = option;
    };
    const bool is_time = option == "ex" || option == "px" || option == "exat" || option == "pxat";
    if (option == "get") {
      returns_old = true;
    } else if (option == "nx" || option == "xx") {
      choose(condition);
    } else if (is_comparison(option) && i + 1 < request.size() && keys.format() > Format::kFirst) {
      choose(condition);
      expected = &request[++i];
    } else if (option == "keepttl" || (is_time && i + 1 < request.size())) {
      choose(expiry);
      if (is_time) amount = &request[++i];
    } else {
      throw CommandError("syntax error at '" + option + "'");
    }
  }
  int64_t deadline = amount ? positive_deadline_of(expiry, *amount, keys.now()) : 0;
  const std::optional<Entry> old = set_needs_old(request) ? keys.get(request[1]) : std::nullopt;
  if (old && expiry == "keepttl") deadline = old->deadline;
  const bool is_allowed =
      expected ? passes(condition, old, *expected) : condition != (old ? "nx" : "xx");
  if (is_allowed) keys.put(request[1], request[2], deadline);
  if (returns_old) return reply_with(old);
  return is_allowed ? resp::kOk : resp::kNull;
}

std::string setnx(Keyspace& keys, const Request& request) {
  return resp::integer(set(keys, {"set", request[1], request[2], "nx"}) == resp::kOk);
}

std::string setex(Keyspace& keys, const Request& request) {
  keys.put(request[1], request[3], positive_deadline_of(request[0], request[2], keys.now()));
  return resp::kOk;
}

std::string getset(Keyspace& keys, const Request& request) {
  return set(keys, {"set", request[1], request[2], "get"});
}

std::string getdel(Keyspace& keys, const Request& request) {
  const std::optional<Entry> entry = keys.get(request[1]);
  if (entry) keys.remove(request[1]);
  return reply_with(entry);
}

// DELEX is from Redis, and DELIFEQ from Valkey.
std::string delete_if(Keyspace& keys, const Request& request) {
  const std::string comparison = request[0] == "delifeq" ? "ifeq"
                                 : request.size() == 4   ? lowercase(request[2])
                                                         : "";
  if (request.size() > 2 && !is_comparison(comparison)) {
    throw CommandError("the only conditions are IFEQ and IFNE, each with one value");
  }
  const std::optional<Entry> entry = keys.get(request[1]);
  const bool is_removed =
      entry && (comparison.empty() || passes(comparison, entry, request.back()));
  if (is_removed) keys.remove(request[1]);
  return resp::integer(is_removed);
}

std::string append(Keyspace& keys, const Request& request) {
  Entry entry = keys.get(request[1]).value_or(Entry{});
  entry.value += request[2];
  keys.put(request[1], entry.value, entry.deadline);
  return resp::integer(static_cast<int64_t>(entry.value.size()));
}

std::string length(Keyspace& keys, const Request& request) {
  return resp::integer(static_cast<int64_t>(keys.get(request[1]).value_or(Entry{}).value.size()));
}

std::string type(Keyspace& keys, const Request& request) {
  return keys.get(request[1]) ? "+string\r\n" : "+none\r\n";
}

template <int kSign>
std::string add(Keyspace& keys, const Request& request) {
  int64_t number = request.size() > 2 ? integer_of(request[2]) : 1;
  const Entry entry = keys.get(request[1]).value_or(Entry{"0"});
  if (__builtin_mul_overflow(number, kSign, &number) ||
      __builtin_add_overflow(number, integer_of(entry.value), &number)) {
    throw CommandError("the counter would overflow");
  }
  keys.put(request[1], std::to_string(number), entry.deadline);
  return resp::integer(number);
}

// DEL and EXISTS.
template <bool kRemoves>
std::string count_keys(Keyspace& keys, const Request& request) {
  int64_t found = 0;
  for (size_t i = 1; i < request.size(); ++i) {
    if (!keys.get(request[i])) continue;
    ++found;
    if (kRemoves) keys.remove(request[i]);
  }
  return resp::integer(found);
}

std::string mget(Keyspace& keys, const Request& request) {
  std::string reply = resp::array(request.size() - 1);
  for (size_t i = 1; i < request.size(); ++i) reply += reply_with(keys.get(request[i]));
  return reply;
}

std::string mset(Keyspace& keys, const Request& request) {
  if (request.size() % 2 == 0) throw CommandError("wrong number of arguments for 'mset' command");
  for (size_t i = 1; i < request.size(); i += 2) keys.put(request[i], request[i + 1], 0);
  return resp::kOk;
}

std::string expire(Keyspace& keys, const Request& request) {
  bool nx = false, xx = false, gt = false, lt = false;
  for (size_t i = 3; i < request.size(); ++i) {
    const std::string option = lowercase(request[i]);
    if (option != "nx" && option != "xx" && option != "gt" && option != "lt") {
      throw CommandError("syntax error at '" + option + "'");
    }
    nx |= option == "nx";
    xx |= option == "xx";
    gt |= option == "gt";
    lt |= option == "lt";
  }
  if ((nx && (xx || gt || lt)) || (gt && lt)) throw CommandError("the options contradict");
  const int64_t deadline = deadline_of(request[0], integer_of(request[2]), keys.now());
  const std::optional<Entry> entry = keys.get(request[1]);
  if (!entry) return resp::integer(0);
  const int64_t old = entry->deadline;
  if (old == 0 ? xx || gt : nx || (gt && deadline <= old) || (lt && deadline >= old)) {
    return resp::integer(0);
  }
  if (deadline <= keys.now()) {
    keys.remove(request[1]);
  } else {
    keys.put(request[1], entry->value, deadline);
  }
  return resp::integer(1);
}

std::string persist(Keyspace& keys, const Request& request) {
  const Entry entry = keys.get(request[1]).value_or(Entry{});
  if (entry.deadline != 0) keys.put(request[1], entry.value, 0);
  return resp::integer(entry.deadline != 0);
}

std::string ttl(Keyspace& keys, const Request& request) {
  const std::optional<Entry> entry = keys.get(request[1]);
  if (!entry || entry->deadline == 0) return resp::integer(entry ? -1 : -2);
  if (request[0] == "pexpiretime") return resp::integer(entry->deadline);
  const int64_t left = entry->deadline - keys.now();
  return resp::integer(request[0] == "pttl" ? left : (left / 500 + 1) / 2);
}

uint64_t cursor_of(const std::string& text) {
  uint64_t cursor = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), cursor);
  if (error != std::errc() || end != text.data() + text.size())
    throw CommandError("invalid cursor");
  return cursor;
}

std::string scan(Keyspace& keys, const Request& request) {
  std::string_view pattern = "*";
  int64_t count = 10;
  bool wants_strings = true;
  for (size_t i = 2; i < request.size(); i += 2) {
    const std::string option = lowercase(request[i]);
    const bool has_value = i + 1 < request.size();
    if (has_value && option == "match") {
      pattern = request[i + 1];
      if (pattern.size() > 256) throw CommandError("a pattern can have at most 256 bytes");
    } else if (has_value && option == "count") {
      count = integer_of(request[i + 1]);
      if (count < 1) throw CommandError("COUNT must be positive");
    } else if (has_value && option == "type") {
      wants_strings = lowercase(request[i + 1]) == "string";
    } else {
      throw CommandError("syntax error at '" + option + "'");
    }
  }
  // Some clients keep the cursor in a double, which has 53 bits. A longer one is from format 1.
  const int shift = keys.format() > Format::kFirst ? 11 : 0;
  const uint64_t cursor = cursor_of(request[1]);
  Keyspace::Scan result = keys.scan(cursor >> 53 ? cursor : cursor << shift, count, shift);
  result.cursor >>= shift;
  std::string matches;
  size_t found = 0;
  for (const std::string& key : result.keys) {
    // A long pattern can go over the key many times.
    keys.count_read(key.size() * (pattern.size() / 8));
    if (!wants_strings || !matches_glob(pattern, key)) continue;
    matches += resp::bulk(key);
    ++found;
  }
  return resp::array(2) + resp::bulk(std::to_string(result.cursor)) + resp::array(found) + matches;
}

// Answers with the next cursor and the number of removed keys. See ShardStore::sweep.
std::string sweep(Keyspace& keys, const Request& request) {
  const Keyspace::Scan result = keys.scan(cursor_of(request[1]), Keyspace::kMaxScanKeys);
  return '+' + std::to_string(result.cursor) + ' ' + std::to_string(result.removed) + "\r\n";
}

std::string queued_echo(Keyspace&, const Request& request) { return echo(request); }

}  // namespace

const std::vector<Command>& all_commands() {
  static const std::vector<Command> commands{
      {"get", 2, Command::kRead, 1, 1, get},
      {"set", -3, Command::kWrite, 1, 1, set},
      {"setnx", 3, Command::kWrite, 1, 1, setnx},
      {"setex", 4, Command::kWrite, 1, 1, setex},
      {"psetex", 4, Command::kWrite, 1, 1, setex},
      {"getset", 3, Command::kWrite, 1, 1, getset},
      {"getdel", 2, Command::kWrite, 1, 1, getdel},
      {"delex", -2, Command::kWrite, 1, 1, delete_if},
      {"delifeq", 3, Command::kWrite, 1, 1, delete_if},
      {"append", 3, Command::kWrite, 1, 1, append},
      {"strlen", 2, Command::kRead, 1, 1, length},
      {"type", 2, Command::kRead, 1, 1, type},
      {"incr", 2, Command::kWrite, 1, 1, add<1>},
      {"decr", 2, Command::kWrite, 1, 1, add<-1>},
      {"incrby", 3, Command::kWrite, 1, 1, add<1>},
      {"decrby", 3, Command::kWrite, 1, 1, add<-1>},
      {"del", -2, Command::kWrite, -1, 1, count_keys<true>},
      {"exists", -2, Command::kRead, -1, 1, count_keys<false>},
      {"mget", -2, Command::kRead, -1, 1, mget},
      {"mset", -3, Command::kWrite, -1, 2, mset},
      {"expire", -3, Command::kWrite, 1, 1, expire},
      {"pexpire", -3, Command::kWrite, 1, 1, expire},
      {"expireat", -3, Command::kWrite, 1, 1, expire},
      {"pexpireat", -3, Command::kWrite, 1, 1, expire},
      {"persist", 2, Command::kWrite, 1, 1, persist},
      {"ttl", 2, Command::kRead, 1, 1, ttl},
      {"pttl", 2, Command::kRead, 1, 1, ttl},
      {"pexpiretime", 2, Command::kRead, 1, 1, ttl},
      {"scan", -2, Command::kRead, 0, 0, scan},
      {"sweep", 2, Command::kInternal, 0, 0, sweep},
      {"ping", -1, Command::kEcho, 0, 0, queued_echo},
      {"echo", 2, Command::kEcho, 0, 0, queued_echo},
      {"multi", 1, Command::kLocal, 0, 0, nullptr},
      {"exec", 1, Command::kLocal, 0, 0, nullptr},
      {"discard", 1, Command::kLocal, 0, 0, nullptr},
      {"auth", -2, Command::kLocal, 0, 0, nullptr},
      {"hello", -1, Command::kLocal, 0, 0, nullptr},
      {"client", -2, Command::kLocal, 0, 0, nullptr},
      {"select", 2, Command::kLocal, 0, 0, nullptr},
      {"asking", 1, Command::kLocal, 0, 0, nullptr},
      {"readonly", 1, Command::kLocal, 0, 0, nullptr},
      {"readwrite", 1, Command::kLocal, 0, 0, nullptr},
      {"quit", -1, Command::kLocal, 0, 0, nullptr},
      {"info", -1, Command::kLocal, 0, 0, nullptr},
      {"command", -1, Command::kLocal, 0, 0, nullptr},
      {"cluster", -2, Command::kLocal, 0, 0, nullptr},
  };
  return commands;
}

const Command* find_command(std::string_view name) {
  for (const Command& command : all_commands()) {
    if (command.name == name) return &command;
  }
  return nullptr;
}

std::string execute(const Transaction& transaction, Keyspace& keys) {
  std::string reply = transaction.is_multi ? resp::array(transaction.requests.size()) : "";
  for (const Request& request : transaction.requests) {
    const Command* const command = find_command(request.at(0));
    // A replica that skipped a command of a later version would silently differ from the others.
    if (!command || !command->run) throw std::runtime_error("a log has an unknown command");
    try {
      reply += command->run(keys, request);
    } catch (const CommandError& error) {
      reply += resp::error(std::string("ERR ") + error.what());
    }
  }
  return reply;
}

std::vector<std::string> keys_to_read(const Transaction& transaction) {
  std::vector<std::string> keys;
  for (const Request& request : transaction.requests) {
    const Command* const command = find_command(request[0]);
    if (!command || command->run == mset || command->run == setex) continue;
    if (command->run == set && !set_needs_old(request)) continue;
    const auto first = request.begin() + 1;
    keys.insert(keys.end(), first,
                command->last_key < 0 ? request.end() : first + command->last_key);
  }
  return keys;
}

bool has_writes(const Transaction& transaction) {
  for (const Request& request : transaction.requests) {
    const Command* const command = find_command(request[0]);
    if (command && command->kind == Command::kWrite) return true;
  }
  return false;
}

bool compares(const Transaction& transaction) {
  const auto is_option = [](const std::string& word) { return is_comparison(lowercase(word)); };
  return std::any_of(transaction.requests.begin(), transaction.requests.end(),
                     [&](const Request& it) {
                       return it[0] == "set" ? std::any_of(it.begin() + 3, it.end(), is_option)
                                             : it[0] == "delex" || it[0] == "delifeq";
                     });
}

bool scans(const Transaction& transaction) {
  return std::any_of(transaction.requests.begin(), transaction.requests.end(),
                     [](const Request& request) { return request[0] == "scan"; });
}

std::string echo(const Request& request) {
  if (request.size() > 2) return resp::error("ERR wrong number of arguments for 'ping' command");
  return request.size() == 2 ? resp::bulk(request[1]) : "+PONG\r\n";
}

}  // namespace kv
