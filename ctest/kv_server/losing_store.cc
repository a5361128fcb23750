// A store without data, whose first key is a script: each "c" is a turn that is lost to conflicts,
// and any other letter one with a full queue. It then replies how many requests it has executed.
#include "event_loop.h"
#include "store.h"

namespace kv {
namespace {

class LosingStore : public Store {
 public:
  explicit LosingStore(EventLoop& loop) : loop_(loop) {}

  void execute(const Batch& batch, Done done) override {
    Reader reader(batch.bytes());
    Transaction first;
    Batch::decode(reader, first);
    const std::string& script = first.requests.at(0).at(1);
    Outcome outcome;
    if (turn_ < script.size()) {
      outcome.has_lost_conflicts = script[turn_++] == 'c';
    } else {
      turn_ = 0;
      outcome.replies.push_back(resp::integer(++executed_));
    }
    loop_.post([done = std::move(done), outcome] { done(outcome); });
  }

  void sweep(const std::vector<uint64_t>&, SweepDone) override {}
  void watch(std::function<void(Topology)> changed) override {
    loop_.post([changed = std::move(changed)] { changed({true, 0, {Replicas{"leader:1", {}}}}); });
  }
  void shut_down() override {}

 private:
  EventLoop& loop_;
  size_t turn_ = 0;
  int64_t executed_ = 0;
};

}  // namespace

std::unique_ptr<Store> start_store(EventLoop& loop, const std::string&,
                                   const std::vector<std::string>&, const std::string&) {
  return std::make_unique<LosingStore>(loop);
}

}  // namespace kv
