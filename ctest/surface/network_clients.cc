// Mako's nc_ functions as its trees declare them, and a client on a socket.

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <string>
#include <vector>

#include "../node/mako_declarations.h"
#include "check.h"
#include "mako_raft.h"

namespace {

typedef std::vector<std::vector<int>> Requests;

constexpr int32_t kNewOrder = 0x53a42839;
constexpr int32_t kRmw = 0x448bbff4;
constexpr int32_t kRead = 0x3fc91b8a;
constexpr int32_t kOwnPayment = 0x11223344;

// An address that no other test has.
std::string own_host() {
  return "127." + std::to_string(16 + (getpid() >> 8) % 200) + "." +
         std::to_string(getpid() & 255) + ".8";
}

int connect_to(const std::string &host, uint16_t port) {
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(port);
  CHECK(inet_pton(AF_INET, host.c_str(), &address.sin_addr) == 1);
  const int client = socket(AF_INET, SOCK_STREAM, 0);
  CHECK(client >= 0);
  if (connect(client, reinterpret_cast<sockaddr *>(&address), sizeof address) == 0) return client;
  close(client);
  return -1;
}

template <class Number>
void append(std::string *bytes, Number number) {
  bytes->append(reinterpret_cast<const char *>(&number), sizeof number);
}

// Sends a request with fewer than 2^20 values as transaction 5; its error code.
template <class Value>
int call(int client, int32_t procedure, const std::vector<Value> &values) {
  std::string body(1, '\5');
  append(&body, procedure);
  // The number of values, in the three-byte form of a variable-length integer.
  body.push_back(static_cast<char>(0xc0 | (values.size() >> 16)));
  append(&body, htons(static_cast<uint16_t>(values.size())));
  body.append(reinterpret_cast<const char *>(values.data()), values.size() * sizeof(Value));
  std::string frame;
  append(&frame, static_cast<uint32_t>(body.size()));
  frame += body;
  CHECK(write(client, frame.data(), frame.size()) == static_cast<ssize_t>(frame.size()));
  char answer[6];
  CHECK(recv(client, answer, sizeof answer, MSG_WAITALL) == sizeof answer);
  CHECK(memcmp(answer, "\2\0\0\0\5", 5) == 0);
  return answer[5];
}

uint64_t dropped(int32_t kind, int32_t partition) {
  uint64_t count = UINT64_MAX;
  CHECK(mako_raft_nc_get_dropped(kind, partition, &count) == MAKO_RAFT_OK);
  return count;
}

// The host has not taken any read request of this partition yet.
void check_that_the_oldest_reads_are_dropped(int client, int32_t partition) {
  constexpr size_t kFitting = 67;  // of 4 MB each in 256 MiB
  constexpr size_t kExcess = 3;
  CHECK(dropped(MAKO_RAFT_NC_READ, partition) == 0);
  std::vector<int64_t> values(500000);
  for (size_t sent = 0; sent < kFitting + kExcess; ++sent) {
    values[0] = static_cast<int64_t>(sent);
    CHECK(call(client, kRead, values) == 0);
  }
  CHECK(dropped(MAKO_RAFT_NC_READ, partition) == kExcess);
  CHECK(dropped(MAKO_RAFT_NC_RMW, partition) == 0);

  mako_raft_nc_requests *kept = nullptr;
  CHECK(mako_raft_nc_take_requests(MAKO_RAFT_NC_READ, partition, &kept) == MAKO_RAFT_OK);
  CHECK(mako_raft_nc_requests_count(kept) == kFitting);
  CHECK(*mako_raft_nc_requests_get(kept, 0, nullptr) == static_cast<int64_t>(kExcess));
  mako_raft_nc_requests_free(kept);

  uint64_t count = 0;
  CHECK(mako_raft_nc_get_dropped(MAKO_RAFT_NC_READ, partition, nullptr) == MAKO_RAFT_INVALID);
  CHECK(mako_raft_nc_get_dropped(MAKO_RAFT_NC_READ, -1, &count) == MAKO_RAFT_INVALID);
  CHECK(mako_raft_nc_get_dropped(7, partition, &count) == MAKO_RAFT_INVALID);
}

}  // namespace

int main() {
  const std::string host = own_host();
  CHECK(nc_get_payment_requests(0)->empty());  // before there is a server
  nc_setup_server(2, host);
  const int client = connect_to(host, 10011);
  CHECK(client >= 0);
  check_that_the_oldest_reads_are_dropped(client, 1);
  CHECK(dropped(MAKO_RAFT_NC_READ, 0) == 0);

  CHECK(call<int32_t>(client, kNewOrder, {1, -2, 3}) == 0);
  Requests *orders = nc_get_new_order_requests(1);
  CHECK((*orders == Requests{{1, -2, 3}}));
  // What arrives while the host reads the list changes it with the next call only.
  CHECK(call<int32_t>(client, kNewOrder, {4}) == 0);
  CHECK(orders->size() == 1);
  CHECK(nc_get_new_order_requests(1) == orders);
  CHECK((*orders == Requests{{1, -2, 3}, {4}}));
  orders->clear();
  CHECK(nc_get_new_order_requests(1)->empty());

  CHECK(call<int64_t>(client, kRmw, {6, (int64_t{1} << 32) + 7}) == 0);
  CHECK((*nc_get_rmw_requests(1) == Requests{{6, 7}}));
  for (const Requests *others : {nc_get_rmw_requests(0), nc_get_read_requests(1),
                                 nc_get_payment_requests(1), nc_get_delivery_requests(1),
                                 nc_get_order_status_requests(1), nc_get_stock_level_requests(1),
                                 nc_get_new_order_requests(-1), nc_get_new_order_requests(2)}) {
    CHECK(others != nullptr && others->empty());
  }

  // The ids of a tree that has generated its own.
  CHECK(call<int32_t>(client, kOwnPayment, {5}) == ENOENT);
  CHECK(mako_raft_nc_name_procedure(MAKO_RAFT_NC_PAYMENT, kOwnPayment) == MAKO_RAFT_OK);
  CHECK(mako_raft_nc_name_procedure(7, kOwnPayment) == MAKO_RAFT_INVALID);
  CHECK(call<int32_t>(client, kOwnPayment, {5}) == 0);
  CHECK((*nc_get_payment_requests(1) == Requests{{5}}));

  CHECK(shutdown_paxos() == 0);
  CHECK(connect_to(host, 10010) == -1 && connect_to(host, 10011) == -1);
  nc_setup_server(1, host);
  const int next = connect_to(host, 10010);
  CHECK(next >= 0 && call<int32_t>(next, kNewOrder, {8}) == 0);
  CHECK((*nc_get_new_order_requests(0) == Requests{{8}}));
  CHECK(shutdown_paxos() == 0);
  close(client);
  close(next);
  puts("passed");
  return 0;
}
