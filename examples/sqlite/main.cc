// A replicated SQLite database. docs/own-files.md shows how to build and run it.
//
// A client sends one line of SQL at a time, and gets one line of JSON. A line that begins with
// SELECT is a linearizable read on any replica, and any other is one transaction on the leader.
// It trusts its clients completely, so it is only an example. An address other than loopback needs
// the option --no-password.
#include <arpa/inet.h>
#include <mako_raft/shard.h>
#include <strings.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <csignal>
#include <cstdlib>
#include <cstring>
#include <thread>

#include "database.h"

namespace {

constexpr std::chrono::seconds kTimeout{10};
constexpr size_t kLineBytesMax = 16 << 20;

class Service {
 public:
  Service(const char* file, const char* process, const char* database)
      : database_(std::make_shared<Database>(database)), shard_(process, {file}, host()) {
    database_->report_to(report_);
  }

  std::string answer(const std::string& sql) {
    if (strncasecmp(sql.c_str(), "SELECT", 6) != 0) {
      const mako_raft::ShardResult result = shard_.submit(0, Database::log_of(sql)).wait(kTimeout);
      return result.is_ok() ? result.response : failure(result);
    }
    const mako_raft::ShardResult barrier = shard_.read_barrier(kTimeout).wait();
    if (!barrier.is_ok()) return failure(barrier);
    try {
      return database_->read(sql);
    } catch (const std::exception& error) {
      shard_.fail(error.what());
      return json_error(error.what());
    }
  }

  void shut_down() const {
    shard_.shutdown();
    database_->checkpoint();
  }

 private:
  mako_raft::ShardHost host() {
    mako_raft::ShardHost host = Database::callbacks(database_, report_);
    // The shutdown then reports the failure, and the supervisor restarts the process.
    host.replica_failed = [](const char*) { kill(getpid(), SIGTERM); };
    return host;
  }

  static std::string failure(const mako_raft::ShardResult& result) {
    const bool may_commit =
        result.status == MAKO_RAFT_OUTCOME_UNKNOWN || result.status == MAKO_RAFT_UNFINISHED;
    return "{\"error\":" + json_string(result.error) + (may_commit ? ",\"may_commit\":true}" : "}");
  }

  const Database::Report report_ = [this](uint64_t slot, uint64_t bytes) {
    shard_.set_persisted(0, slot);
    shard_.set_snapshot_bytes(bytes);
  };
  const std::shared_ptr<Database> database_;
  const mako_raft::Shard shard_;
};

// An incomplete last line is not executed, because it may have lost its WHERE clause.
void serve(Service& service, int client) {
  std::string input;
  char buffer[1 << 14];
  for (ssize_t count = 0;
       input.size() <= kLineBytesMax && (count = recv(client, buffer, sizeof buffer, 0)) > 0;) {
    size_t end = input.size();
    input.append(buffer, count);
    for (; (end = input.find('\n', end)) != std::string::npos; end = 0) {
      const std::string reply = service.answer(input.substr(0, end)) + '\n';
      send(client, reply.data(), reply.size(), MSG_NOSIGNAL);
      input.erase(0, end + 1);
    }
  }
  close(client);
}

int listen_at(const std::string& address, bool is_network_trusted) {
  sockaddr_in local{};
  local.sin_family = AF_INET;
  const size_t colon = address.find(':');
  char* end = nullptr;
  const unsigned long port = std::strtoul(address.c_str() + colon + 1, &end, 10);
  if (inet_pton(AF_INET, address.substr(0, colon).c_str(), &local.sin_addr) != 1 || *end != '\0' ||
      port == 0 || port > UINT16_MAX) {
    throw std::runtime_error("expected an address such as 127.0.0.1:5400, not " + address);
  }
  if (!is_network_trusted && ntohl(local.sin_addr.s_addr) >> 24 != IN_LOOPBACKNET) {
    throw std::runtime_error("other machines could run any SQL at " + address +
                             "; use 127.0.0.1, or add --no-password if the network is trusted");
  }
  local.sin_port = htons(port);
  const int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
  if (listener < 0 || setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0 ||
      bind(listener, reinterpret_cast<sockaddr*>(&local), sizeof local) != 0 ||
      listen(listener, SOMAXCONN) != 0) {
    throw std::system_error(errno, std::generic_category(), "cannot listen at " + address);
  }
  return listener;
}

}  // namespace

int main(int argc, char** argv) try {
  const bool is_network_trusted = argc == 6 && std::strcmp(argv[5], "--no-password") == 0;
  if (argc != 5 && !is_network_trusted) {
    std::fprintf(stderr, "usage: %s SHARD.yml PROCESS DATABASE ADDRESS:PORT [--no-password]\n",
                 argv[0]);
    return 2;
  }
  // A copy of the database must not be readable by more users than its original.
  umask(S_IRWXG | S_IRWXO);
  // SQL's localtime must be the same on every replica.
  setenv("TZ", "UTC", 1);
  sigset_t signals;
  sigemptyset(&signals);
  for (const int number : {SIGTERM, SIGINT}) sigaddset(&signals, number);
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);

  const int listener = listen_at(argv[4], is_network_trusted);
  // It is never destroyed, because the clients' threads use it until the process ends.
  static Service& service = *new Service(argv[1], argv[2], argv[3]);
  std::thread([listener] {
    for (;;) {
      const int client = accept(listener, nullptr, nullptr);
      if (client >= 0) std::thread(serve, std::ref(service), client).detach();
    }
  }).detach();
  int number = 0;
  sigwait(&signals, &number);
  service.shut_down();
  return 0;
} catch (const std::exception& error) {
  std::fprintf(stderr, "%s\n", error.what());
  return 1;
}
