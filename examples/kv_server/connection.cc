#include "connection.h"

#include <sys/socket.h>

#include <cerrno>

#include "discovery.h"

namespace kv {
namespace {

constexpr size_t kInputBytes = 64 << 10;
constexpr size_t kBatchTransactions = 256;
constexpr size_t kBatchBytes = 256 << 10;
// Nothing more is executed while this much waits for the client.
constexpr size_t kUnsentBytes = 8 << 20;
// Many clients read only after they have sent a whole pipeline, so their requests wait meanwhile.
constexpr size_t kWaitingInputBytes = 256 << 20;
constexpr std::chrono::seconds kSendTimeout{10};
// Clients soon give up after CLUSTERDOWN, so requests wait through an election.
constexpr std::chrono::seconds kLeaderTimeout{5};
constexpr std::chrono::seconds kPasswordTimeout{60};
constexpr std::chrono::seconds kLingerTimeout{1};
constexpr std::chrono::seconds kAskingTimeout{2};
// A transaction that never wins would keep a worker busy, even after its client has gone.
constexpr int kMaxLostTurns = 5;

std::string no_leader(const Transaction&) {
  return resp::error("CLUSTERDOWN no leader is known; see mako-raft status");
}

// A plain error, because clients repeat a request after MOVED or CLUSTERDOWN.
std::string unknown_outcome(const Transaction&) {
  return resp::error("ERR outcome unknown: leadership was lost, and this may still take effect");
}

std::string lost_conflicts(const Transaction&) {
  return resp::error("ERR not executed: this or an earlier request kept conflicting with others");
}

}  // namespace

Connection::Connection(const Service& service, int socket, std::function<void()> closed)
    : service_(service),
      socket_(socket),
      closed_(std::move(closed)),
      readable_(service.loop.base(), socket, EV_READ | EV_PERSIST, [this](short) { receive(); }),
      writable_(service.loop.base(), socket, EV_WRITE,
                [this](short flags) { resume_sending(flags); }),
      timer_(service.loop.base(), -1, 0, [this](short) { time_out(); }),
      password_timer_(service.loop.base(), -1, 0,
                      [this](short) {
                        if (!session_.is_admitted()) close();
                      }),
      asking_timer_(service.loop.base(), -1, 0, [this](short) { finish(); }),
      session_(service.password) {
  password_timer_.start(kPasswordTimeout);
  readable_.start();
}

void Connection::receive() {
  char buffer[kInputBytes];
  const ssize_t count = recv(socket_.get(), buffer, sizeof buffer, 0);
  if (count < 0 && (errno == EAGAIN || errno == EINTR)) return;
  if (count < 0 || (count == 0 && phase_ == Phase::kLingering)) return close();
  has_input_ended_ = count == 0;
  if (phase_ == Phase::kOpen && count > 0) {
    if (input_.empty() || input_.back().size() >= kInputBytes / 4) input_.emplace_back();
    input_.back().append(buffer, count);
    input_bytes_ += count;
    if (input_bytes_ > kWaitingInputBytes) return close();
    // A client that is still sending is not expected to read, so this restarts the timeout.
    if (session_.is_admitted()) writable_.stop();
  }
  advance();
}

void Connection::advance() {
  // A closed connection keeps its place while the store has its batch, which bounds those batches.
  if (phase_ == Phase::kClosed && !is_executing_ && closed_) {
    service_.loop.post(std::exchange(closed_, nullptr));
  }
  if (phase_ >= Phase::kLingering) return;
  if (knows_leaders()) has_given_up_ = false;
  while (!is_executing_ && !is_output_full()) {
    take_requests();
    if (!dispatch()) break;
  }
  // A busy leader may take any time, so the timer runs only while this replica does not lead.
  const bool is_stalled =
      is_executing_ ? !service_.topology.is_leader : has_work() && !knows_leaders();
  is_stalled ? timer_.start(kLeaderTimeout) : timer_.stop();
  // The next batch is read while this one commits.
  const bool has_room = session_.is_admitted() ? input_bytes_ < kBatchBytes || is_output_full()
                                               : input_bytes_ < kInputBytes;
  has_room && !has_input_ended_ ? readable_.start() : readable_.stop();
  send();
}

void Connection::finish() {
  if (phase_ >= Phase::kLingering) return;
  phase_ = Phase::kFinishing;
  time_out();
}

void Connection::take_requests() {
  const auto wants_more = [this] {
    return phase_ == Phase::kOpen && !deferred_ && batch_.size() < kBatchTransactions &&
           batch_.bytes().size() + later_bytes_ < kBatchBytes && !is_output_full();
  };
  try {
    while (!input_.empty() && wants_more()) {
      std::string_view rest = input_.front();
      while (!rest.empty() && wants_more()) {
        std::optional<Request> request = parser_.parse(rest, session_.max_request_bytes());
        if (request) take(session_.handle(std::move(*request), service_.topology));
      }
      const size_t taken = input_.front().size() - rest.size();
      input_bytes_ -= taken;
      if (input_.front().erase(0, taken).empty()) input_.pop_front();
    }
  } catch (const ProtocolError& error) {
    reply(resp::error(std::string("ERR Protocol error: ") + error.what()));
    phase_ = Phase::kFinishing;
  }
  if (input_.empty() && has_input_ended_) phase_ = Phase::kFinishing;
  if (phase_ != Phase::kOpen) {
    input_.clear();
    input_bytes_ = 0;
  }
}

void Connection::take(Session::Action action) {
  if (auto* const transaction = std::get_if<Transaction>(&action)) {
    batch_.add(*transaction);
    queued_.push_back({session_.speaks_version_3()});
  } else if (const auto* const bytes = std::get_if<std::string>(&action)) {
    reply(session_.speaks_version_3() ? resp::in_version_3(*bytes) : *bytes);
  } else if (const auto* const deferred = std::get_if<Session::Deferred>(&action)) {
    deferred_ = *deferred;
  } else {
    reply(resp::kOk);
    phase_ = Phase::kFinishing;
  }
}

// Returns false if there is nothing to do, or no leader to do it.
bool Connection::dispatch() {
  const Topology& topology = service_.topology;
  const bool has_leader = knows_leaders();
  if (!has_work() || (!has_leader && !has_given_up_)) return false;
  if (batch_.empty()) {
    const Session::Deferred deferred = std::exchange(deferred_, nullptr);
    reply(has_leader ? deferred(topology) : no_leader({}));
    if (has_leader && deferred == asking_reply && !is_abandoned_) {
      is_fenced_ = false;
      asking_timer_.stop();
    }
  } else if (!has_leader) {
    refuse_batch(no_leader);
  } else if (!is_fenced_ && (topology.is_leader || (is_follower_read() && !needs_leader_))) {
    is_executing_ = true;
    needs_leader_ = !topology.is_leader;
    service_.store.execute(batch_, [weak = weak_from_this()](const Outcome& outcome) {
      if (const auto self = weak.lock()) self->complete(outcome);
    });
  } else {
    // A read that this follower cannot answer does not keep it from answering later ones.
    const bool fences = is_fenced_ || !is_follower_read();
    refuse_batch([&](const Transaction& refused) { return redirect(topology, refused); });
    is_fenced_ = fences;
    // A client that does not follow ASK needs a new connection to use this leader.
    if (topology.is_leader) asking_timer_.start(kAskingTimeout);
  }
  return true;
}

void Connection::complete(const Outcome& outcome) {
  if (std::exchange(is_abandoned_, false)) return;
  is_executing_ = false;
  answer(outcome.replies);
  if (outcome.is_rest_unknown && batch_.writes() > 0) refuse_batch(unknown_outcome);
  lost_turns_ = outcome.has_lost_conflicts ? lost_turns_ + 1 : 0;
  if (lost_turns_ == kMaxLostTurns) refuse_batch(lost_conflicts);
  advance();
}

void Connection::time_out() {
  if (phase_ == Phase::kLingering) return close();
  has_given_up_ = true;
  if (std::exchange(is_executing_, false)) {
    is_fenced_ = is_abandoned_ = true;
    if (batch_.writes() > 0) refuse_batch(unknown_outcome);
  }
  advance();
}

// Removes as many transactions from the batch as there are replies.
void Connection::answer(const std::vector<std::string>& replies) {
  for (size_t i = 0; i < replies.size(); ++i) {
    const auto& [is_version_3, later_replies] = queued_[i];
    is_version_3 ? output_ += resp::in_version_3(replies[i]) : output_ += replies[i];
    output_ += later_replies;
    later_bytes_ -= later_replies.size();
  }
  if (!replies.empty()) needs_leader_ = false;
  const auto count = static_cast<ptrdiff_t>(replies.size());
  batch_.remove_first(replies.size());
  queued_.erase(queued_.begin(), queued_.begin() + count);
}

void Connection::refuse_batch(const std::function<std::string(const Transaction&)>& error) {
  is_fenced_ = true;
  std::vector<std::string> replies;
  replies.reserve(batch_.size());
  Transaction transaction;
  for (Reader reader(batch_.bytes()); !reader.at_end();) {
    Batch::decode(reader, transaction);
    replies.push_back(error(transaction));
  }
  answer(replies);
}

// Queues a finished reply after those of all earlier requests.
void Connection::reply(const std::string& bytes) {
  if (batch_.empty()) {
    output_ += bytes;
  } else {
    queued_.back().later_replies += bytes;
    later_bytes_ += bytes.size();
  }
}

void Connection::send() {
  const bool was_full = is_output_full();
  if (unsent_bytes() > 0) {
    const ssize_t sent = write_output();
    if (sent < 0 && errno != EAGAIN && errno != EINTR) return close();
    // Progress restarts the timeout.
    if (sent > 0) writable_.stop();
  }
  if (was_full || unsent_bytes() > 0) {
    writable_.start(kSendTimeout);
  } else if (phase_ == Phase::kFinishing && !has_work()) {
    phase_ = Phase::kLingering;
    shutdown(socket_.get(), SHUT_WR);
    readable_.start();
    timer_.start(kLingerTimeout);
  }
}

ssize_t Connection::write_output() {
  const ssize_t count = ::send(socket_.get(), output_.data() + sent_bytes_, unsent_bytes(), 0);
  if (count <= 0) return count;
  sent_bytes_ += count;
  // Moving the rest after every call would be slow for a large output.
  if (4 * sent_bytes_ >= unsent_bytes()) output_.erase(0, std::exchange(sent_bytes_, 0));
  if (output_.empty() && output_.capacity() > kInputBytes) output_.shrink_to_fit();
  return count;
}

void Connection::resume_sending(short flags) {
  // A socket is reported only once much of its buffer is free, so a slow reader can reach the
  // timeout.
  if ((flags & EV_WRITE) == 0 && write_output() <= 0) return close();
  advance();
}

// Whether the leaders are known that the next reply needs. A client would keep an incomplete list
// of slots, and its scans would miss a shard.
bool Connection::knows_leaders() const {
  const Topology& topology = service_.topology;
  return batch_.empty() && deferred_ ? topology.has_all_leaders() : !topology.leader().empty();
}

bool Connection::is_follower_read() const {
  return session_.reads_on_followers() && batch_.writes() == 0;
}

bool Connection::is_output_full() const {
  return unsent_bytes() >= (session_.is_admitted() ? kUnsentBytes : kInputBytes);
}

void Connection::close() {
  phase_ = Phase::kClosed;
  for (Event* event : {&readable_, &writable_, &timer_}) event->stop();
  advance();
}

}  // namespace kv
