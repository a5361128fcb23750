// One client's socket, and the order of its requests and replies.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "event_loop.h"
#include "session.h"
#include "store.h"

namespace kv {

// What all connections share.
struct Service {
  EventLoop& loop;
  Store& store;
  std::string password;
  Topology topology;
};

// The requests that have arrived form a batch, and the next one begins only after its outcome. They
// therefore take effect in order, and a store that is busy stops the reading.
class Connection : public std::enable_shared_from_this<Connection> {
 public:
  // `closed` runs in a later turn of the loop, and should destroy the connection.
  Connection(const Service& service, int socket, std::function<void()> closed);

  // Does whatever is possible now. Call it after the topology has changed.
  void advance();
  // Answers the requests that it has taken and closes. The store must not be executing them.
  void finish();

 private:
  enum class Phase {
    kOpen,
    // No more requests are taken, but the earlier ones are still answered.
    kFinishing,
    // Input is discarded for a moment, because closing on unread input could destroy the replies.
    kLingering,
    kClosed,
  };

  // What the reply to a transaction needs besides its outcome.
  struct Queued {
    bool is_version_3;
    // The finished replies that follow it.
    std::string later_replies{};
  };

  void receive();
  void take_requests();
  void take(Session::Action action);
  bool dispatch();
  void complete(const Outcome& outcome);
  void time_out();
  void answer(const std::vector<std::string>& replies);
  void refuse_batch(const std::function<std::string(const Transaction&)>& error);
  void reply(const std::string& bytes);
  void send();
  ssize_t write_output();
  void resume_sending(short flags);
  void close();
  size_t unsent_bytes() const { return output_.size() - sent_bytes_; }
  bool knows_leaders() const;
  bool is_follower_read() const;
  bool is_output_full() const;
  bool has_work() const { return !batch_.empty() || deferred_; }

  const Service& service_;
  const Descriptor socket_;
  std::function<void()> closed_;
  Event readable_, writable_, timer_, password_timer_, asking_timer_;
  Phase phase_ = Phase::kOpen;

  // In the pieces in which it has arrived.
  std::deque<std::string> input_;
  size_t input_bytes_ = 0;
  bool has_input_ended_ = false;
  Parser parser_;
  Session session_;
  std::string output_;
  // At the start of the output.
  size_t sent_bytes_ = 0;

  Batch batch_;
  // One for each transaction of the batch.
  std::vector<Queued> queued_;
  size_t later_bytes_ = 0;
  // CLUSTER SLOTS, CLUSTER NODES or ASKING follows the batch.
  Session::Deferred deferred_ = nullptr;
  bool is_executing_ = false;
  // The store still has a batch for which the timer has answered.
  bool is_abandoned_ = false;
  // This replica has been asked as a follower, and has answered nothing since.
  bool needs_leader_ = false;
  // The consecutive outcomes with has_lost_conflicts.
  int lost_turns_ = 0;
  // The wait for a leader has timed out, so further requests do not wait until one is known.
  bool has_given_up_ = false;
  // A request was not executed, or may not have been. Nothing tells which later ones the client
  // sent before it knew that, so this connection executes no more until it sends ASKING.
  bool is_fenced_ = false;
};

}  // namespace kv
