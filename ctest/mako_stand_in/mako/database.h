// The interfaces through which an application uses Mako: its tables and its database.
#ifndef MAKO_RAFT_STAND_IN_DATABASE_H
#define MAKO_RAFT_STAND_IN_DATABASE_H

#include <cstdint>
#include <deque>
#include <string>
#include <vector>

#include "mass_trans.h"
#include "settings.h"
#include "transaction.h"

class str_arena {
 public:
  void reset() { strings_.clear(); }
  std::string* operator()() { return &strings_.emplace_back(); }

 private:
  std::deque<std::string> strings_;
};

// The methods with a body here have faults in Mako, so the headers must replace them.
struct abstract_ordered_index {
  struct scan_callback {
    virtual ~scan_callback() = default;
    virtual bool invoke(const char*, size_t, const std::string&) = 0;
  };

  virtual ~abstract_ordered_index() = default;
  virtual int get_table_id() const = 0;
  virtual const char* put(void*, lcdf::Str key, const std::string& stored) = 0;
  virtual void remove(void*, lcdf::Str key) = 0;

  virtual bool get(void*, lcdf::Str, std::string&, size_t = std::string::npos) {
    stand_in::fail("Mako's own get is used");
  }
  virtual const char* insert(void*, lcdf::Str, const std::string&) {
    stand_in::fail("Mako's own insert is used");
  }
  virtual void scan(void*, const std::string&, const std::string*, scan_callback&, str_arena*) {
    stand_in::fail("Mako's own scan is used");
  }
  virtual void rscan(void*, const std::string&, const std::string*, scan_callback&, str_arena*) {
    stand_in::fail("Mako's own rscan is used");
  }
  virtual void scanRemoteOne(void*, const std::string&, const std::string&, std::string&) {
    stand_in::fail("Mako's own scanRemoteOne is used");
  }
  virtual const char* put_mbta(void*, lcdf::Str, bool (*)(const std::string&, const std::string&),
                               const std::string&) {
    stand_in::fail("Mako's own put_mbta is used");
  }
};

class mbta_wrapper;

class mbta_ordered_index : public abstract_ordered_index {
 public:
  using mbta_type = MassTrans;

  mbta_ordered_index(const std::string&, int id, mbta_wrapper*, bool /*is_remote*/ = false)
      : mbta(id) {}

  int get_table_id() const override { return mbta.id(); }
  void set_table_name(const std::string&) {}

  // Only the probes of the edits use these two, on a table of their own.

  const char* put(void*, lcdf::Str key, const std::string& stored) override {
    mbta.transPut(key, StringWrapper(stored));
    return nullptr;
  }

  void remove(void*, lcdf::Str key) override { mbta.transDelete(key); }

  // The stand-in's own. It includes deleted rows and uncommitted inserts.
  size_t stored_rows() const { return mbta.size(); }

 private:
  mbta_type mbta;
};

struct abstract_db {
  struct abstract_abort_exception {};
  enum TxnProfileHint { HINT_DEFAULT };

  virtual ~abstract_db() = default;
  virtual abstract_ordered_index* get_index_by_table_id(int id) = 0;
  virtual abstract_ordered_index* open_index(const std::string& name, int shard) = 0;
  virtual void close_index(abstract_ordered_index*) = 0;
  virtual void thread_init(bool is_loader, int source) = 0;
  virtual void thread_end() = 0;
  virtual void* new_txn(uint64_t, str_arena&, void*, TxnProfileHint = HINT_DEFAULT) = 0;
  virtual bool commit_txn(void*) = 0;
  virtual void abort_txn(void*) = 0;
  virtual void abort_txn_local(void*) = 0;
};

class mbta_wrapper : public abstract_db {
 public:
  abstract_ordered_index* get_index_by_table_id(int id) override {
    return global_table_instances.at(id);
  }

  abstract_ordered_index* open_index(const std::string&, int) override {
    stand_in::fail("Mako would number a table itself");
  }
  void close_index(abstract_ordered_index*) override { stand_in::fail("Mako would free a table"); }
  void thread_init(bool, int) override { stand_in::fail("Mako's thread_init would open a port"); }
  void thread_end() override {}

  void* new_txn(uint64_t, str_arena&, void*, TxnProfileHint = HINT_DEFAULT) override {
    Sto::start_transaction();
    return nullptr;
  }

  bool commit_txn(void*) override {
    if (!Sto::in_progress() || !TThread::txn->try_commit()) throw abstract_abort_exception();
    return true;
  }

  void abort_txn(void*) override { Sto::silent_abort(); }
  void abort_txn_local(void*) override { Sto::silent_abort(); }

 protected:
  std::vector<mbta_ordered_index*> global_table_instances;
};

namespace stand_in {

inline size_t stored_rows(abstract_ordered_index& table) {
  return static_cast<mbta_ordered_index&>(table).stored_rows();
}

}  // namespace stand_in

#endif
