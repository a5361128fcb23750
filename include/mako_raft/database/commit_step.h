// Runs a function in the middle of one of Mako's commits, which saves an edit of Mako.
#ifndef MAKO_RAFT_DATABASE_COMMIT_STEP_H
#define MAKO_RAFT_DATABASE_COMMIT_STEP_H

#include <functional>
#include <mako.hh>
#include <utility>

namespace mako_raft::detail {

// A commit locks its rows, takes a timestamp, validates its reads in their order, and then installs
// and logs its writes. This poses as a read, so its function runs as part of the validation. It may
// replace the timestamp, aborts the transaction by returning false, and must not throw.
class CommitStep : public TObject {
 public:
  explicit CommitStep(std::function<bool()> function) : function_(std::move(function)) {}

  // It runs after the reads so far have been validated, and before the later ones.
  void add_to_transaction() const { Sto::new_item(this, 0).add_read(0); }

 private:
  bool check(TransItem&, Transaction&) override { return function_(); }
  bool get_is_remote() const override { return false; }
  // These concern writes.
  bool lock(TransItem&, Transaction&) override { return true; }
  void install(TransItem&, Transaction&) override {}
  void unlock(TransItem&) override {}

  const std::function<bool()> function_;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_COMMIT_STEP_H
