// Plays a race in Masstree on one thread.
//
// Masstree asks its thread object for a fence before it reads or locks a node, and another thread's
// steps can be played at that moment. It calls that fence in each round of a wait. Nothing here
// depends on time or on scheduling.
#ifndef MAKO_RAFT_DATABASE_SCRIPT_H
#define MAKO_RAFT_DATABASE_SCRIPT_H

#include <functional>
#include <utility>

namespace mako_raft::detail {

// A thread has one at a time.
class Script {
 public:
  enum class Event { kRead, kLock, kUnlock };

  // Thrown out of a wait or a retry that would never end, because no other thread uses the tree.
  struct Stuck {};

  struct Fence {
    template <class... Arguments>
    void operator()(const Arguments&...) const {
      current().count_step();
    }
  };

  Script() { current_ = this; }
  Script(const Script&) = delete;
  Script& operator=(const Script&) = delete;
  ~Script() { current_ = nullptr; }

  static Script& current() { return *current_; }

  // Calls `step` once, before the event of that kind that follows `skipped` others.
  void interrupt(Event event, int skipped, std::function<void()> step) {
    awaited_ = event;
    skipped_ = skipped;
    step_ = std::move(step);
  }

  Fence note(Event event) {
    count_step();
    if (step_ && event == awaited_ && skipped_-- == 0) std::exchange(step_, nullptr)();
    return {};
  }

 private:
  // The longest probe takes a few thousand.
  static constexpr int kStepsMax = 1'000'000;

  void count_step() {
    if (++steps_ > kStepsMax) throw Stuck();
  }

  static inline thread_local Script* current_ = nullptr;

  Event awaited_ = Event::kRead;
  int skipped_ = 0;
  std::function<void()> step_;
  int steps_ = 0;
};

// A node's version word that also shows the script the two calls that take no fence.
template <class Word>
class ScriptedLock : public Word {
 public:
  ScriptedLock() = default;
  explicit ScriptedLock(bool is_leaf) : Word(is_leaf) {}
  ScriptedLock(const Word& word) : Word(word) {}

  using Word::lock;
  auto lock() { return Word::lock(*this, Script::Fence()); }

  using Word::unlock;
  void unlock() {
    Script::current().note(Script::Event::kUnlock);
    Word::unlock();
  }
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_SCRIPT_H
