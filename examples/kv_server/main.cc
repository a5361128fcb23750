// A replicated key-value server that speaks the Redis protocol. docs/kv-server.md describes it, and
// gives an order in which to read these files.
#include <getopt.h>
#include <sys/resource.h>

#include <cerrno>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <fstream>

#include "server.h"
#include "store.h"

namespace {

constexpr const char* kUsage = R"(usage: kv_server -f FILE [-f FILE]... -P NAME [OPTION]...
  -f FILE               the shard's configuration; MAKO_RAFT_DATA_DIR and the other variables apply
  -P NAME               this replica's name in it
  --port PORT           the port for clients (6379)
  --bind ADDRESS        the address for clients (127.0.0.1)
  --announce HOST:PORT  where clients reach this replica, if that differs from the two above
  --password-file FILE  clients must send the first line of this file with AUTH
  --no-password         allows an address other than loopback without a password
  --max-clients COUNT   the most connections at a time (1000)
)";

struct UsageError : std::runtime_error {
  using std::runtime_error::runtime_error;
};

struct Options {
  std::vector<std::string> files;
  std::string process, announce, password;
  std::string bind = "127.0.0.1", port = "6379";
  size_t max_clients = 1000;
  bool allows_no_password = false;
};

int64_t number_of(const std::string& name, const std::string& text, int64_t max) {
  const int64_t number = kv::parse_integer(text).value_or(0);
  if (number >= 1 && number <= max) return number;
  throw UsageError(name + " must be from 1 to " + std::to_string(max) + ", not \"" + text + '"');
}

std::string read_password(const std::string& path) {
  std::ifstream file(path);
  if (!file) throw std::runtime_error("cannot read " + path + ": " + std::strerror(errno));
  std::string line(2 * kv::Session::kMaxPasswordBytes, '\0');
  line.resize(file.read(line.data(), static_cast<std::streamsize>(line.size())).gcount());
  if (line.rfind("\xEF\xBB\xBF", 0) == 0) line.erase(0, 3);
  line = line.substr(0, line.find_first_of("\r\n"));
  if (line.empty() || line.size() > kv::Session::kMaxPasswordBytes ||
      line.find('\0') != line.npos) {
    throw std::runtime_error(path + " must begin with a password of 1 to 1,024 bytes in UTF-8");
  }
  return line;
}

// The address for MOVED, in which Redis clients expect IPv6 without brackets.
std::string announced_address(const Options& options) {
  const std::string address =
      options.announce.empty() ? options.bind + ':' + options.port : options.announce;
  const size_t colon = address.rfind(':');
  if (colon == 0 || colon == address.npos || address.find_first_of(" /") != address.npos) {
    throw UsageError("--announce must be HOST:PORT, not \"" + address + '"');
  }
  number_of("the port of --announce", address.substr(colon + 1), UINT16_MAX);
  std::string host = address.substr(0, colon);
  if (host.front() == '[' && host.back() == ']') host = host.substr(1, host.size() - 2);
  if (host.find_first_not_of("0.:") == host.npos) {
    throw UsageError("clients cannot be sent to " + host + "; give --announce HOST:PORT");
  }
  return host + address.substr(colon);
}

Options parse_options(int argc, char** argv) {
  const option names[] = {{"port", required_argument, nullptr, 'p'},
                          {"bind", required_argument, nullptr, 'b'},
                          {"announce", required_argument, nullptr, 'a'},
                          {"password-file", required_argument, nullptr, 'w'},
                          {"no-password", no_argument, nullptr, 'n'},
                          {"max-clients", required_argument, nullptr, 'm'},
                          {"help", no_argument, nullptr, 'h'},
                          {}};
  Options options;
  for (int code; (code = getopt_long(argc, argv, "f:P:h", names, nullptr)) != -1;) {
    if (code == 'f') options.files.emplace_back(optarg);
    if (code == 'P') options.process = optarg;
    if (code == 'p') options.port = std::to_string(number_of("--port", optarg, UINT16_MAX));
    if (code == 'b') options.bind = optarg;
    if (code == 'a') options.announce = optarg;
    if (code == 'w') options.password = read_password(optarg);
    if (code == 'n') options.allows_no_password = true;
    if (code == 'm') options.max_clients = number_of("--max-clients", optarg, 1'000'000);
    if (code == 'h') std::exit(std::fputs(kUsage, stdout) < 0);
    if (code == '?') throw UsageError("wrong options");
  }
  if (optind < argc) throw UsageError(std::string("unexpected argument \"") + argv[optind] + '"');
  if (options.files.empty() || options.process.empty()) throw UsageError("-f and -P are required");
  options.announce = announced_address(options);
  return options;
}

// Clients must never take the descriptors that the replica needs for its files and peers.
void reserve_descriptors(size_t max_clients) {
  const size_t needed = max_clients + 512;
  rlimit limit{};
  getrlimit(RLIMIT_NOFILE, &limit);
  limit.rlim_cur = std::max<rlim_t>(limit.rlim_cur, needed);
  if (setrlimit(RLIMIT_NOFILE, &limit) == 0) return;
  throw std::runtime_error("raise ulimit -n to " + std::to_string(needed) +
                           ", or lower --max-clients");
}

void serve(const Options& options) {
  reserve_descriptors(options.max_clients);
  std::signal(SIGPIPE, SIG_IGN);
  kv::EventLoop loop;
  const auto stop = [&](short) { loop.stop(); };
  kv::Event terminated(loop.base(), SIGTERM, EV_SIGNAL | EV_PERSIST, stop);
  kv::Event interrupted(loop.base(), SIGINT, EV_SIGNAL | EV_PERSIST, stop);
  terminated.start();
  interrupted.start();

  // The port comes first, so that a replica that cannot serve never joins its shard.
  const bool is_unprotected = options.password.empty() && !options.allows_no_password;
  auto listener = kv::listen_at(loop, options.bind, options.port,
                                is_unprotected ? kv::Reach::kLoopback : kv::Reach::kAnywhere);
  kv::ShardClock clock(loop, evconnlistener_get_fd(listener.get()));
  const auto store = kv::start_store(loop, options.process, options.files, options.announce);
  kv::Topology unknown;
  unknown.own_address = options.announce;
  kv::Server server({loop, *store, options.password, unknown}, std::move(listener), clock,
                    options.max_clients);
  std::fprintf(stderr, "kv_server: clients connect to %s, %s a password\n",
               options.announce.c_str(), options.password.empty() ? "without" : "with");
  loop.run();
  store->shut_down();
  server.finish();
}

}  // namespace

int main(int argc, char** argv) {
  try {
    serve(parse_options(argc, argv));
    return 0;
  } catch (const UsageError& error) {
    std::fprintf(stderr, "kv_server: %s\n%s", error.what(), kUsage);
    return 2;
  } catch (const std::exception& error) {
    std::fprintf(stderr, "kv_server: %s\n", error.what());
    return 1;
  }
}
