// A closed loop of SETs with values of 100 bytes, on 100,000 keys. Each connection sends DEPTH
// requests at once and waits for all replies, as redis-benchmark does. Any reply but +OK ends it
// with status 1. It prints the number of writes, the seconds, and the p50 and p99 in microseconds.
//
//   load ADDRESS:PORT CONNECTIONS DEPTH SECONDS
#include <algorithm>
#include <chrono>
#include <map>
#include <random>
#include <vector>

#include "sockets.h"

namespace {

constexpr int kRandomDigits = 5;
constexpr int kReplyTimeoutMs = 60'000;

double now() {
  return std::chrono::duration<double>(std::chrono::steady_clock::now().time_since_epoch()).count();
}

// The requests that a connection sends at once, and the replies that it expects.
class Pipeline {
 public:
  explicit Pipeline(int depth) {
    for (int i = 0; i < depth; ++i) {
      requests_ += "*3\r\n$3\r\nSET\r\n$24\r\n";
      key_offsets_.push_back(requests_.size());
      requests_ += std::string(24, '0') + "\r\n$100\r\n" + std::string(100, 'v') + "\r\n";
      replies_ += "+OK\r\n";
    }
  }

  const std::string& with_new_keys() {
    for (const size_t key : key_offsets_) {
      for (int i = 0; i < kRandomDigits; ++i)
        requests_[key + i] = static_cast<char>('0' + random_() % 10);
    }
    return requests_;
  }

  bool is_answered_by(const std::string& input) const {
    if (replies_.compare(0, input.size(), input) != 0) fail("a write has failed: " + input);
    return input.size() == replies_.size();
  }

 private:
  std::string requests_, replies_;
  std::vector<size_t> key_offsets_;
  std::minstd_rand random_{std::random_device()()};
};

struct Client {
  std::string input;
  double sent_at = 0;
};

// Returns the latency of each pipeline in seconds, once every client has all its replies.
std::vector<double> run(const std::vector<int>& connections, Pipeline& pipeline, double end) {
  const int poll = checked(epoll_create1(0), "create an epoll instance");
  std::map<int, Client> clients;
  const auto send_requests = [&](int connection) {
    const std::string& requests = pipeline.with_new_keys();
    clients[connection].sent_at = now();
    send_all(connection, requests);
  };
  for (const int connection : connections) {
    watch(poll, connection);
    send_requests(connection);
  }
  std::vector<double> latencies;
  for (size_t waiting = clients.size(); waiting > 0;) {
    epoll_event events[256];
    const int ready = epoll_wait(poll, events, std::size(events), kReplyTimeoutMs);
    if (ready == 0) fail("there was no reply for a minute");
    for (int i = 0; i < ready; ++i) {
      const int connection = events[i].data.fd;
      Client& client = clients[connection];
      if (!receive(connection, client.input)) fail("the server has closed the connection");
      if (!pipeline.is_answered_by(client.input)) continue;
      client.input.clear();
      latencies.push_back(now() - client.sent_at);
      if (now() < end) {
        send_requests(connection);
      } else {
        --waiting;
      }
    }
  }
  return latencies;
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 5) fail("usage: load ADDRESS:PORT CONNECTIONS DEPTH SECONDS");
  const int count = std::atoi(argv[2]), depth = std::atoi(argv[3]);
  if (count < 1 || depth < 1) fail("CONNECTIONS and DEPTH must be at least 1");
  std::vector<int> connections(count);
  for (int& connection : connections) connection = connect_to(parse_address(argv[1]));
  Pipeline pipeline(depth);

  const double start = now();
  std::vector<double> latencies = run(connections, pipeline, start + std::atof(argv[4]));
  const double seconds = now() - start;
  std::sort(latencies.begin(), latencies.end());
  const auto percentile_us = [&](size_t percent) {
    return 1e6 * latencies[latencies.size() * percent / 100];
  };
  std::printf("%zu %f %.0f %.0f\n", latencies.size() * depth, seconds, percentile_us(50),
              percentile_us(99));
}
