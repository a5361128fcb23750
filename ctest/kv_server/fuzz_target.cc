// Treats the input as the bytes from one client, and executes its requests on a table in memory.
// scripts/fuzz_kv.sh links this with libFuzzer, and the tests with fuzz_replay.cc.
#include <cstdio>
#include <cstdlib>
#include <deque>

#include "discovery.h"
#include "memory_table.h"
#include "session.h"

namespace {

// Small enough for the fuzzer to exceed.
constexpr size_t kMaxRequestBytes = 2'500;

void require(bool holds, const char* rule) {
  if (holds) return;
  std::fprintf(stderr, "violated: %s\n", rule);
  std::abort();
}

// Returns the requests, and the error that has ended them.
std::pair<std::vector<kv::Request>, std::string> parse(std::string_view input, size_t piece_bytes) {
  std::vector<kv::Request> requests;
  kv::Parser parser;
  try {
    for (size_t start = 0; start < input.size(); start += piece_bytes) {
      std::string_view piece = input.substr(start, piece_bytes);
      while (auto request = parser.parse(piece, kMaxRequestBytes)) {
        requests.push_back(std::move(*request));
      }
      require(piece.empty(), "the parser consumes an incomplete request");
    }
  } catch (const kv::ProtocolError& error) {
    return {requests, error.what()};
  }
  return {requests, ""};
}

// A client would otherwise attribute all later replies to the wrong requests.
void require_one_reply(std::string_view bytes) {
  kv::Reader reader(bytes);
  for (int64_t missing = 1; missing > 0; --missing) {
    const char kind = reader.take(1)[0];
    std::string line;
    while (line.empty() || line.back() != '\n') line += reader.take(1);
    require(line.size() > 2 && line.find('\r') == line.size() - 2, "a line ends with CRLF");
    if (kind == '+' || kind == '-') continue;
    const int64_t number = kv::parse_integer(line.substr(0, line.size() - 2)).value();
    require(kind == ':' || kind == '*' || kind == '$' || kind == '%', "a reply has a known type");
    if (kind == '*' || kind == '%') missing += kind == '%' ? 2 * number : number;
    if (kind == '$' && number >= 0) {
      require(reader.take(number + 2).substr(number) == "\r\n", "a string has its stated length");
    }
  }
  require(reader.at_end(), "a request has one reply");
}

void execute(const std::vector<kv::Request>& requests, const std::string& password) {
  // Creating a table takes longer than most inputs, so each of them undoes its writes instead.
  static kv::MemoryTable table;
  std::deque<kv::MemoryTransaction> executed;
  const kv::Topology topology{true, 0, {{"leader:1", {"follower:2"}}, {}, {"other:3", {}}}};
  kv::Session session(password);
  bool knows_password = password.empty();
  int64_t now = 1'000'000;
  for (const kv::Request& request : requests) {
    require(!request.empty() && kv::size_of(request) <= kMaxRequestBytes, "the size limit");
    knows_password |= std::count(request.begin(), request.end(), password) > 0;
    const kv::Session::Action action = session.handle(request, topology);
    if (const auto* reply = std::get_if<std::string>(&action)) require_one_reply(*reply);
    const auto* transaction = std::get_if<kv::Transaction>(&action);
    if (!transaction) continue;
    require(knows_password, "nothing is executed without the password");
    require_one_reply(kv::redirect(topology, *transaction));
    now += 400;
    kv::Keyspace keys(executed.emplace_back(table, kv::MemoryTransaction::kReadWrite), now);
    try {
      require_one_reply(kv::execute(*transaction, keys));
    } catch (const std::invalid_argument&) {
      executed.back().roll_back();
    }
  }
  for (; !executed.empty(); executed.pop_back()) executed.back().roll_back();
  for (const kv::Request& request : requests) {
    for (const std::string& key : request) {
      const size_t page = kv::MemoryTable::page_of(kv::encode_number(kv::hash_bytes(key), 8));
      require(table.page(page).empty(), "a rollback removes every write");
    }
  }
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view input(reinterpret_cast<const char*>(data), size);
  const auto parsed = parse(input, size);
  require(parsed == parse(input, 1 + size % 13), "the boundaries of packets do not matter");
  execute(parsed.first, size % 8 == 0 ? "secret" : "");
  return 0;
}
