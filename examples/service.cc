// A replicated key-value store behind HTTP, which ends cleanly on SIGTERM. The systemd unit and the
// example for Kubernetes run it.
//
//   c++ -std=c++17 -o mako-raft-service service.cc $(pkg-config --cflags --libs mako-raft)
//   MAKO_RAFT_DATA_DIR=data/p1 ./mako-raft-service shard.yml p1 8080
//   mako-raft init -f shard.yml                   once, when all replicas of a new shard run
//
//   curl -X PUT -d blue localhost:8080/colour     on the leader
//   curl localhost:8080/colour                    on any replica
//
// It listens on loopback. For another address, such as 0.0.0.0:8080, add `--password-file FILE`,
// or `--no-password` if the network is trusted. Clients send the first line of that file:
//
//   curl --oauth2-bearer PASSWORD 10.0.0.2:8080/colour
//
// It answers one request at a time and does not encrypt them, so it is only an example.
#include <arpa/inet.h>
#include <mako_raft_shard.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <atomic>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <fstream>
#include <map>
#include <mutex>
#include <optional>
#include <string>

namespace {

constexpr size_t kRequestBytesMax = 1 << 20;
constexpr int kTimeoutMs = 5000;

// Empty if clients need none.
std::string password;
std::mutex mutex;
std::map<std::string, std::string> values;
std::atomic<int> listener{-1};
std::atomic<bool> is_stopping{false};

// Ends the loop in main. Before the replica has started, there is nothing to finish.
void stop() {
  is_stopping = true;
  if (listener < 0) _exit(0);
  shutdown(listener, SHUT_RDWR);
}

// A log is a key, a space and a value.
std::string log_of(const std::string& key, const std::string& value) { return key + ' ' + value; }

void store(std::map<std::string, std::string>& into, const std::string& log) {
  const size_t space = log.find(' ');
  into[log.substr(0, space)] = log.substr(space + 1);
}

void apply(void*, const mako_raft_committed_log* log, mako_raft_output*) {
  const std::lock_guard lock(mutex);
  store(values, std::string(static_cast<const char*>(log->bytes), log->length));
}

// The library applies no log during the next three callbacks.
bool save(void*, uint32_t, mako_raft_output* output) {
  for (const auto& [key, value] : values) {
    const std::string log = log_of(key, value);
    const uint64_t length = log.size();
    if (mako_raft_output_write(output, &length, sizeof length) != MAKO_RAFT_OK ||
        mako_raft_output_write(output, log.data(), length) != MAKO_RAFT_OK) {
      return false;
    }
  }
  return true;
}

bool load(void*, uint32_t, mako_raft_input* input) {
  std::map<std::string, std::string> loaded;
  for (;;) {
    uint64_t length = 0;
    size_t count = 0;
    if (mako_raft_input_read(input, &length, sizeof length, &count) != MAKO_RAFT_OK) return false;
    if (count == 0) break;
    if (count != sizeof length || length > kRequestBytesMax) return false;
    std::string log(length, '\0');
    if (mako_raft_input_read(input, log.data(), length, &count) != MAKO_RAFT_OK) return false;
    if (count != length) return false;
    store(loaded, log);
  }
  const std::lock_guard lock(mutex);
  values.swap(loaded);
  return true;
}

// FNV-1a, which is the same on every machine.
bool digest(void*, uint32_t, uint64_t* hash, uint32_t* version) {
  *hash = 0xcbf29ce484222325;
  for (const auto& [key, value] : values) {
    for (const unsigned char byte : log_of(key, log_of(std::to_string(value.size()), value))) {
      *hash = (*hash ^ byte) * 0x100000001b3;
    }
  }
  *version = 1;
  return true;
}

mako_raft_extended_host callbacks() {
  mako_raft_extended_host host{};
  host.base.size = sizeof host;
  host.base.apply = apply;
  host.base.save = save;
  host.base.load = load;
  host.digest = digest;
  return host;
}

struct Request {
  std::string method, key, body;
  bool is_authorized;
};

// The time of the comparison does not show how much of a guess was right.
bool has_password(const std::string& headers) {
  const std::string name = "\r\nauthorization: bearer ", expected = password + "\r\n";
  const char* found = strcasestr(headers.c_str(), name.c_str());
  if (!found || strlen(found) < name.size() + expected.size()) return false;
  int difference = 0;
  for (size_t i = 0; i < expected.size(); ++i) difference |= found[name.size() + i] ^ expected[i];
  return difference == 0;
}

std::optional<Request> read_request(int client) {
  std::string text;
  size_t head = std::string::npos, length = 0;
  while (head == std::string::npos || text.size() < head + length) {
    char buffer[1 << 16];
    const ssize_t count = recv(client, buffer, sizeof buffer, 0);
    if (count <= 0 || text.size() + count > kRequestBytesMax) return std::nullopt;
    text.append(buffer, count);
    if (head != std::string::npos || text.find("\r\n\r\n") == std::string::npos) continue;
    head = text.find("\r\n\r\n") + 4;
    const std::string headers = text.substr(0, head);
    const char* found = strcasestr(headers.c_str(), "\r\ncontent-length:");
    length = found ? strtoul(strchr(found, ':') + 1, nullptr, 10) : 0;
    if (length > kRequestBytesMax) return std::nullopt;
  }
  char method[8], key[256];
  if (sscanf(text.c_str(), "%7s %255s", method, key) != 2) return std::nullopt;
  return Request{method, key, text.substr(head, length),
                 password.empty() || has_password(text.substr(0, head))};
}

std::string response(const char* status, const std::string& body) {
  return std::string("HTTP/1.1 ") + status + "\r\nContent-Length: " + std::to_string(body.size()) +
         "\r\nContent-Type: application/octet-stream\r\nConnection: close\r\n\r\n" + body;
}

// A write that has failed may still take effect, and can safely be repeated.
std::string answer(const mako_raft_shard* shard, const Request& request) {
  const auto failure = [] {
    return response("503 Service Unavailable", mako_raft_last_error() + std::string("\n"));
  };
  if (!request.is_authorized) return response("403 Forbidden", "wrong or missing password\n");
  if (request.method == "PUT") {
    const std::string log = log_of(request.key, request.body);
    mako_raft_receipt* receipt = nullptr;
    const bool is_applied =
        mako_raft_shard_submit(shard, 0, log.data(), log.size(), &receipt) == MAKO_RAFT_OK &&
        mako_raft_receipt_wait(receipt, kTimeoutMs, nullptr, nullptr, nullptr) == MAKO_RAFT_OK;
    std::string text = is_applied ? response("200 OK", "ok\n") : failure();
    mako_raft_receipt_free(receipt);
    return text;
  }
  if (request.method != "GET") return response("501 Not Implemented", "use GET or PUT\n");
  if (mako_raft_shard_read_barrier(shard, kTimeoutMs) != MAKO_RAFT_OK) return failure();
  const std::lock_guard lock(mutex);
  const auto found = values.find(request.key);
  if (found == values.end()) return response("404 Not Found", "not found\n");
  return response("200 OK", found->second);
}

// Reads PORT or ADDRESS:PORT.
std::optional<sockaddr_in> parse_address(std::string text) {
  if (text.find(':') == std::string::npos) text = "127.0.0.1:" + text;
  const size_t colon = text.find(':');
  char* end = nullptr;
  const unsigned long port = strtoul(text.c_str() + colon + 1, &end, 10);
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(port);
  if (port == 0 || port > UINT16_MAX || *end != '\0' ||
      inet_pton(AF_INET, text.substr(0, colon).c_str(), &address.sin_addr) != 1) {
    return std::nullopt;
  }
  return address;
}

// Returns -1 after an error.
int listen_at(sockaddr_in address) {
  const int socket = ::socket(AF_INET, SOCK_STREAM, 0), on = 1;
  const bool listens = socket >= 0 &&
                       setsockopt(socket, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0 &&
                       bind(socket, reinterpret_cast<sockaddr*>(&address), sizeof address) == 0 &&
                       listen(socket, SOMAXCONN) == 0;
  return listens ? socket : -1;
}

void serve(const mako_raft_shard* shard, int client) {
  const timeval timeout{kTimeoutMs / 1000, 0};
  setsockopt(client, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
  setsockopt(client, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
  const std::optional<Request> request = read_request(client);
  const std::string text =
      request ? answer(shard, *request) : response("400 Bad Request", "not a valid request\n");
  send(client, text.data(), text.size(), MSG_NOSIGNAL);
  close(client);
}

}  // namespace

int main(int argc, char** argv) {
  const bool has_file = argc == 6 && strcmp(argv[4], "--password-file") == 0;
  const bool has_option = has_file || (argc == 5 && strcmp(argv[4], "--no-password") == 0);
  const auto address = argc == 4 || has_option ? parse_address(argv[3]) : std::nullopt;
  if (!address) {
    fprintf(stderr,
            "usage: %s SHARD.yml PROCESS [ADDRESS:]PORT [--password-file FILE | --no-password]\n",
            argv[0]);
    return 2;
  }
  if (!has_option && ntohl(address->sin_addr.s_addr) >> 24 != IN_LOOPBACKNET) {
    fprintf(stderr,
            "other machines could read and change every key at %s; add --password-file FILE, or "
            "--no-password if the network is trusted\n",
            argv[3]);
    return 2;
  }
  if (has_file) {
    std::getline(std::ifstream(argv[5]), password);
    password = password.substr(0, password.find('\r'));
    if (password.empty()) {
      fprintf(stderr, "cannot read a password from the first line of %s\n", argv[5]);
      return 1;
    }
  }
  // The first process of a container ignores a signal for which it has no handler.
  for (const int number : {SIGTERM, SIGINT}) std::signal(number, [](int) { stop(); });
  const int socket = listen_at(*address);
  if (socket < 0) {
    perror("cannot listen for clients");
    return 1;
  }

  mako_raft_extended_host host = callbacks();
  // The shutdown then reports the failure, and the supervisor restarts the process.
  host.replica_failed = [](void*, const char*) {
    if (listener < 0) _exit(1);
    stop();
  };
  mako_raft_shard* shard = nullptr;
  if (mako_raft_shard_start(argv[2], &argv[1], 1, &host.base, &shard) != MAKO_RAFT_OK) {
    fprintf(stderr, "%s\n", mako_raft_last_error());
    return 1;
  }
  listener = socket;
  while (!is_stopping) {
    const int client = accept(socket, nullptr, nullptr);
    if (client >= 0) serve(shard, client);
  }
  const bool is_clean = mako_raft_shard_shutdown(shard) == MAKO_RAFT_OK;
  if (!is_clean) fprintf(stderr, "%s\n", mako_raft_last_error());
  mako_raft_shard_free(shard);
  return is_clean ? 0 : 1;
}
