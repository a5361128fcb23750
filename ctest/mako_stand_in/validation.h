// The stand-in's optimistic concurrency control.
#ifndef MAKO_RAFT_STAND_IN_VALIDATION_H
#define MAKO_RAFT_STAND_IN_VALIDATION_H

#include <cstdint>
#include <functional>
#include <map>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

struct TransItem {};
struct Transaction {};

struct TObject {
  virtual ~TObject() = default;
  virtual bool lock(TransItem&, Transaction&) = 0;
  virtual bool check(TransItem&, Transaction&) = 0;
  virtual void install(TransItem&, Transaction&) = 0;
  virtual void unlock(TransItem&) = 0;
  virtual bool get_is_remote() const = 0;
};

namespace stand_in {

// The validation of each read of this thread's transaction, in their order.
inline thread_local std::vector<std::function<bool()>> pending_checks;

// A version and a lock for each key, whether or not its row exists.
class Versions {
 public:
  using Key = std::pair<const void*, std::string>;

  // Call it before the read. Returns false if the key is locked.
  bool observe(const Key& key) {
    const std::lock_guard<std::mutex> guard(mutex_);
    State& state = states_[key];
    pending_checks.emplace_back([this, &state, version = state.version] {
      const std::lock_guard<std::mutex> again(mutex_);
      return state.version == version && (state.owner == nullptr || state.owner == &pending_checks);
    });
    return state.owner == nullptr;
  }

  bool try_lock(const Key& key) {
    const std::lock_guard<std::mutex> guard(mutex_);
    State& state = states_[key];
    if (state.owner == nullptr) state.owner = &pending_checks;
    return state.owner == &pending_checks;
  }

  void unlock_if_held(const Key& key, bool has_written) {
    const std::lock_guard<std::mutex> guard(mutex_);
    State& state = states_[key];
    if (state.owner == &pending_checks) state = {state.version + (has_written ? 1 : 0), nullptr};
  }

 private:
  struct State {
    uint64_t version = 0;
    const void* owner = nullptr;
  };

  std::mutex mutex_;
  std::map<Key, State> states_;
};

inline Versions versions;

}  // namespace stand_in

struct Sto {
  struct Item {
    const TObject* object;

    void add_read(int) const {
      stand_in::pending_checks.emplace_back([checked = const_cast<TObject*>(object)] {
        TransItem item;
        Transaction transaction;
        return checked->check(item, transaction);
      });
    }
  };

  static Item new_item(const TObject* object, int) { return {object}; }
};

#endif
