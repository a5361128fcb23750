// Mako's C++ functions on top of the C ABI.
//
// This file only translates: std::function to function pointer + context, exceptions stopped at the
// boundary, std::queue and malloc for Mako's un-replayed logs. It is compiled by the program that
// uses it (CMake targets MakoRaft::helper and MakoRaft::raft_impl), never into the library, so that it has that
// program's C++ standard, standard library and allocator. C++11.
//
// The functions are written in namespace raft_impl. The global ones call them, and never the other way round: a tree
// of 2026 has global functions of its own, which choose between raft_impl and its other implementation. Such a tree
// links MakoRaft::raft_impl, which compiles this file with MAKO_RAFT_IMPL_ONLY and so without the global ones.

#include <climits>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <exception>
#include <memory>
#include <mutex>
#include <new>
#include <utility>

#include "mako_raft.h"
#include "mako_raft/boundary.h"
#include "mako_raft/raft_impl.h"
#include "mako_raft/replication_config.h"
#include "mako_raft/snapshots.h"
#include "mako_raft/unreplayed.h"
#ifndef MAKO_RAFT_IMPL_ONLY
#include "mako_raft/raft_main_helper.h"
#endif

extern "C" {
// Both targets make every link ask for this symbol (-u): where a second provider of the same functions
// is linked, ours is bound, or the link fails with "multiple definition".
extern const int mako_raft_cpp_surface;
const int mako_raft_cpp_surface = 1;
}

namespace {

// --- callbacks ----------------------------------------------------------------------------------

// Each of the three forms of Mako's log callbacks is a type with
//   uint32_t operator()(const char* log, size_t length, uint32_t partition, uint64_t slot).

struct SimpleForm {
  std::function<void(const char*, int)> callback;

  uint32_t operator()(const char* log, size_t length, uint32_t, uint64_t) const {
    callback(log, static_cast<int>(length));
    return 0;
  }
};

struct ParIdForm {
  std::function<void(const char*&, int, int)> callback;

  uint32_t operator()(const char* log, size_t length, uint32_t partition, uint64_t) const {
    callback(log, static_cast<int>(length), static_cast<int>(partition));
    return 0;
  }
};

template <class Returned>
struct ReturnForm {
  std::function<Returned(const char*&, int, int, int, typename Unreplayed<Returned>::Queue&)> callback;
  std::shared_ptr<Unreplayed<Returned>> unreplayed;

  uint32_t operator()(const char* log, size_t length, uint32_t partition, uint64_t slot) const {
    const char* shown = log;  // the callback may move it
    const Returned returned = callback(shown, static_cast<int>(length), static_cast<int>(partition),
                                       static_cast<int>(slot), unreplayed->logs());
    unreplayed->keep_if_unreplayed(returned, log, length, partition, slot);
    return ReturnValue<Returned>::encoded(returned);
  }
};

enum Role { kLeader, kFollower };

const char* name_of(Role role) { return role == kLeader ? "leader" : "follower"; }

template <class Form>
struct Registered {
  Form form;
  Role role;
};

template <class Form>
uint32_t deliver(void* context, const char* log, size_t length, uint32_t partition,
                 uint64_t slot) noexcept {
  const Registered<Form>& registered = *static_cast<const Registered<Form>*>(context);
  return or_terminate([&] { return registered.form(log, length, partition, slot); },
                      [&](char* text, size_t size) {
                        std::snprintf(text, size, "the %s callback of partition %u at slot %llu",
                                      name_of(registered.role), partition,
                                      static_cast<unsigned long long>(slot));
                      });
}

void announce(void* context, int32_t code) noexcept {
  typedef std::function<void(int)> Callback;
  or_terminate([&] { (*static_cast<const Callback*>(context))(code); },
               [&](char* text, size_t size) {
                 std::snprintf(text, size, "the leader election callback with code %d",
                               static_cast<int>(code));
               });
}

struct PauseCallbacks {
  std::function<void()> pause;
  std::function<void()> resume;
};

void call_pause(void* context) noexcept {
  or_terminate(static_cast<const PauseCallbacks*>(context)->pause,
               [](char* text, size_t size) { std::snprintf(text, size, "the pause callback"); });
}

void call_resume(void* context) noexcept {
  or_terminate(static_cast<const PauseCallbacks*>(context)->resume,
               [](char* text, size_t size) { std::snprintf(text, size, "the resume callback"); });
}

// The destructor of a callback's context. What a std::function captured must not throw when it is
// destroyed; where it does, this ends the process.
template <class T>
void destroy(void* context) noexcept {
  delete static_cast<T*>(context);
}

// The program or shared object that this file is compiled into may be unloaded (dlclose) while the library, which never is,
// holds callbacks: those that are kept from one life to the next, or all where nobody shut down.
struct Unloading {
  ~Unloading() {
    if (mako_raft_withdraw_module(this) == MAKO_RAFT_UNFINISHED) mako_raft_log(kError, mako_raft_last_error());
  }
};

// Before the first registration, and so behind the static objects that callbacks use: dlclose destroys it before them.
void withdraw_when_unloaded() {
  static const Unloading unloading;
  (void)unloading;
}

// Hands a callback over to the library. Registering happens a few times in a process's life: an
// exception here is memory running out, and is reported as such.
template <class Form>
void register_log(const char* function, Role role, Form form, uint32_t partition) {
  if (!form.callback) {
    char line[128];
    std::snprintf(line, sizeof line, "%s: the callback for partition %u is empty; ignored", function,
                  partition);
    mako_raft_log(kError, line);
    return;
  }
  withdraw_when_unloaded();
  typedef Registered<Form> Context;
  std::unique_ptr<Context> context(new Context{std::move(form), role});
  const auto register_for =
      role == kLeader ? mako_raft_register_for_leader : mako_raft_register_for_follower;
  ok_or_logged(function,
               register_for(&deliver<Form>, context.release(), &destroy<Context>, partition));
}

// --- submission ---------------------------------------------------------------------------------

// Must work in a thread_local destructor: no static with a destructor, no allocation. True when the log was
// accepted; a refusal is counted and warned about by the library, at a bounded rate.
bool submit_log(const char* log, int length, uint32_t partition, uint16_t* leader_site) {
  if (leader_site != nullptr) *leader_site = MAKO_RAFT_UNKNOWN_SITE;
  if (length < 0) {
    char reason[128];
    std::snprintf(reason, sizeof reason, "partition %u: the length of a log is %d; expected 0 or more",
                  partition, length);
    mako_raft_refuse(partition, reason);
    return false;
  }
  const size_t bytes = static_cast<size_t>(length);
  return mako_raft_submit(log, bytes, partition, nullptr, leader_site) == MAKO_RAFT_OK;
}

// For the functions without a result, whose caller cannot learn of a refusal. A return type is not part of a symbol, so
// the parameters decide: add_log_to_nc with four counts as void, and with five as bool, as in every vintage of Mako.
void submit_or_drop(const char* log, int length, uint32_t partition) {
  if (!submit_log(log, length, partition, nullptr)) mako_raft_report_dropped(partition);
}

// --- requests of Mako's network clients ---------------------------------------------------------

typedef std::vector<std::vector<int>> Requests;

// What one of the nc_get_ functions returns for one partition.
struct RequestList {
  Requests requests;
  bool has_failed = false;
};

// A list that its host never empties takes no more than this. What comes then waits in the library, which has a bound too.
const size_t kListBytesMax = size_t(256) << 20;

bool has_room(const Requests& requests) {
  size_t bytes = requests.size() * sizeof(requests[0]);
  for (const std::vector<int>& request : requests) bytes += request.size() * sizeof(int);
  return bytes < kListBytesMax;
}

// The list changes here and nowhere else, so the host reads it without a lock.
Requests* requests_of(const char* function, int32_t kind, int par_id) {
  // Leaked on purpose: the host keeps pointers to the lists.
  static std::mutex& mutex = *new std::mutex;
  static auto& lists = *new std::map<std::pair<int32_t, int>, RequestList>;
  std::lock_guard<std::mutex> lock(mutex);
  RequestList& list = lists[std::make_pair(kind, par_id)];
  if (!has_room(list.requests)) return &list.requests;
  mako_raft_nc_requests* taken = nullptr;
  const mako_raft_status status = mako_raft_nc_take_requests(kind, par_id, &taken);
  // Hosts ask again and again: one line is enough.
  if (!list.has_failed) ok_or_logged(function, status);
  list.has_failed = status != MAKO_RAFT_OK;
  std::unique_ptr<mako_raft_nc_requests, void (*)(mako_raft_nc_requests*)> owned(taken, mako_raft_nc_requests_free);
  for (size_t i = 0; i < mako_raft_nc_requests_count(taken); ++i) {
    size_t count = 0;
    const int64_t* values = mako_raft_nc_requests_get(taken, i, &count);
    std::vector<int> request(count);
    for (size_t at = 0; at < count; ++at) request[at] = static_cast<int>(values[at]);
    list.requests.push_back(std::move(request));
  }
  return &list.requests;
}

}  // namespace

namespace raft_impl {

// --- life cycle ---------------------------------------------------------------------------------

std::vector<std::string> setup(int argc, char* argv[]) {
  mako_raft_names* names = nullptr;
  if (!ok_or_logged("setup", mako_raft_setup(argc, argv, &names))) return {};
  create_config(argc, argv);
  std::unique_ptr<mako_raft_names, void (*)(mako_raft_names*)> owned(names, mako_raft_names_free);
  std::vector<std::string> sites;
  for (size_t i = 0; i < mako_raft_names_count(names); ++i) {
    sites.push_back(mako_raft_names_get(names, i));
  }
  return sites;
}

int setup2(int action, int shardIndex) {
  return ok_or_logged("setup2", mako_raft_setup2(action, shardIndex)) ? 0 : 1;
}

std::map<std::string, std::string> getHosts(std::string file) {
  mako_raft_hosts* hosts = nullptr;
  if (!ok_or_logged("getHosts", mako_raft_get_hosts(file.c_str(), &hosts))) return {};
  std::unique_ptr<mako_raft_hosts, void (*)(mako_raft_hosts*)> owned(hosts, mako_raft_hosts_free);
  std::map<std::string, std::string> addresses;
  for (size_t i = 0; i < mako_raft_hosts_count(hosts); ++i) {
    addresses[mako_raft_hosts_name(hosts, i)] = mako_raft_hosts_address(hosts, i);
  }
  return addresses;
}

void pre_shutdown_step() { ok_or_logged("pre_shutdown_step", mako_raft_pre_shutdown_step()); }

int shutdown_paxos() {
  const mako_raft_status status = mako_raft_shutdown();
  if (!ok_or_logged("shutdown_paxos", status) && status != MAKO_RAFT_LOST) return 1;
  destroy_config();
  return status == MAKO_RAFT_LOST ? 2 : 0;
}

// --- callbacks ----------------------------------------------------------------------------------

void register_for_leader(std::function<void(const char*, int)> callback, uint32_t par_id) {
  register_log("register_for_leader", kLeader, SimpleForm{std::move(callback)}, par_id);
}

void register_for_follower(std::function<void(const char*, int)> callback, uint32_t par_id) {
  register_log("register_for_follower", kFollower, SimpleForm{std::move(callback)}, par_id);
}

void register_for_leader_par_id(std::function<void(const char*&, int, int)> callback, uint32_t par_id) {
  register_log("register_for_leader_par_id", kLeader, ParIdForm{std::move(callback)}, par_id);
}

void register_for_follower_par_id(std::function<void(const char*&, int, int)> callback,
                                  uint32_t par_id) {
  register_log("register_for_follower_par_id", kFollower, ParIdForm{std::move(callback)}, par_id);
}

void register_for_leader_par_id_return(
    std::function<int(const char*&, int, int, int,
                      std::queue<std::tuple<int, int, int, int, const char*>>&)>
        callback,
    uint32_t par_id) {
  register_log("register_for_leader_par_id_return", kLeader,
               ReturnForm<int>{std::move(callback), unreplayed_of<int>(par_id)}, par_id);
}

void register_for_follower_par_id_return(
    std::function<int(const char*&, int, int, int,
                      std::queue<std::tuple<int, int, int, int, const char*>>&)>
        callback,
    uint32_t par_id) {
  register_log("register_for_follower_par_id_return", kFollower,
               ReturnForm<int>{std::move(callback), unreplayed_of<int>(par_id)}, par_id);
}

void register_leader_election_callback(std::function<void(int)> callback) {
  typedef std::function<void(int)> Callback;
  const char* const function = "register_leader_election_callback";
  if (!callback) {
    ok_or_logged(function, mako_raft_register_leader_election_callback(nullptr, nullptr, nullptr));
    return;
  }
  withdraw_when_unloaded();
  std::unique_ptr<Callback> context(new Callback(std::move(callback)));
  ok_or_logged(function, mako_raft_register_leader_election_callback(&announce, context.release(),
                                                                    &destroy<Callback>));
}

void register_snapshot_callbacks_for_partition(uint32_t par_id, janus::RaftCreateSnapshotFn create,
                                               janus::RaftPrepareSnapshotFn prepare) {
  const char* const function = "register_snapshot_callbacks_for_partition";
  if (!create || !prepare) {
    mako_raft_log(kError, "register_snapshot_callbacks_for_partition: a callback is empty; ignored");
    return;
  }
  withdraw_when_unloaded();
  std::unique_ptr<Snapshots> context(new Snapshots(std::move(create), std::move(prepare), par_id));
  ok_or_logged(function, mako_raft_register_database(par_id, &Snapshots::save, &Snapshots::load, false,
                                                     context.release(), &destroy<Snapshots>));
}

void register_pause_callbacks(std::function<void()> pause, std::function<void()> resume) {
  withdraw_when_unloaded();
  const mako_raft_pause_callback on_pause = pause ? &call_pause : nullptr;
  const mako_raft_pause_callback on_resume = resume ? &call_resume : nullptr;
  std::unique_ptr<PauseCallbacks> context(new PauseCallbacks{std::move(pause), std::move(resume)});
  ok_or_logged("register_pause_callbacks",
               mako_raft_register_pause(on_pause, on_resume, context.release(), &destroy<PauseCallbacks>));
}

void set_on_step_down(int declaration) { ok_or_logged("set_on_step_down", mako_raft_set_on_step_down(declaration)); }

// --- logs ---------------------------------------------------------------------------------------

void submit(const char* log, int len, uint32_t par_id) { submit_or_drop(log, len, par_id); }

void add_log(const char* log, int len, uint32_t par_id) { submit_or_drop(log, len, par_id); }

void add_log_without_queue(const char* log, int len, uint32_t par_id) { submit_or_drop(log, len, par_id); }

bool add_log_to_nc(const char* log, int len, uint32_t par_id, int /* batch_size */, uint16_t* leader_hint_out) {
  return submit_log(log, len, par_id, leader_hint_out);
}

bool is_replication_leader(uint32_t par_id) { return mako_raft_is_leader(par_id); }

void wait_for_submit(uint32_t par_id) {
  ok_or_logged("wait_for_submit", mako_raft_wait_for_submit(par_id));
}

int get_outstanding_logs(uint32_t par_id) {
  uint64_t logs = 0;
  if (mako_raft_get_outstanding_logs(par_id, &logs) != MAKO_RAFT_OK) return -1;
  return logs > INT_MAX ? INT_MAX : static_cast<int>(logs);
}

int get_database_state(uint32_t par_id) { return mako_raft_get_database_state(par_id); }

void send_no_ops_for_mark(int epoch) {
  ok_or_logged("send_no_ops_for_mark", mako_raft_send_no_ops_for_mark(epoch));
}

void send_no_ops_to_all_workers(int epoch) {
  ok_or_logged("send_no_ops_to_all_workers", mako_raft_send_no_ops_to_all_workers(epoch));
}

// --- leadership and epochs ----------------------------------------------------------------------

void set_preferred_leader(int site_id) {
  ok_or_logged("set_preferred_leader", mako_raft_set_preferred_leader(site_id));
}

void upgrade_p1_to_leader() { ok_or_logged("upgrade_p1_to_leader", mako_raft_upgrade_to_leader()); }

int get_epoch() { return mako_raft_get_epoch(); }

void set_epoch(int epoch) { mako_raft_set_epoch(epoch); }

// --- figures ------------------------------------------------------------------------------------

void worker_info_stats(size_t partitions) { mako_raft_worker_info_stats(partitions); }

void microbench_paxos() { ok_or_logged("microbench_paxos", mako_raft_microbench()); }

void microbench_paxos_queue() { ok_or_logged("microbench_paxos_queue", mako_raft_microbench_queue()); }

// --- the server for Mako's network clients ------------------------------------------------------

void nc_setup_server(int nthreads, std::string host) {
  ok_or_logged("nc_setup_server", mako_raft_nc_setup_server(nthreads, host.c_str()));
}

std::vector<std::vector<int>>* nc_get_new_order_requests(int par_id) {
  return requests_of("nc_get_new_order_requests", MAKO_RAFT_NC_NEW_ORDER, par_id);
}
std::vector<std::vector<int>>* nc_get_payment_requests(int par_id) {
  return requests_of("nc_get_payment_requests", MAKO_RAFT_NC_PAYMENT, par_id);
}
std::vector<std::vector<int>>* nc_get_delivery_requests(int par_id) {
  return requests_of("nc_get_delivery_requests", MAKO_RAFT_NC_DELIVERY, par_id);
}
std::vector<std::vector<int>>* nc_get_order_status_requests(int par_id) {
  return requests_of("nc_get_order_status_requests", MAKO_RAFT_NC_ORDER_STATUS, par_id);
}
std::vector<std::vector<int>>* nc_get_stock_level_requests(int par_id) {
  return requests_of("nc_get_stock_level_requests", MAKO_RAFT_NC_STOCK_LEVEL, par_id);
}
std::vector<std::vector<int>>* nc_get_read_requests(int par_id) {
  return requests_of("nc_get_read_requests", MAKO_RAFT_NC_READ, par_id);
}
std::vector<std::vector<int>>* nc_get_rmw_requests(int par_id) {
  return requests_of("nc_get_rmw_requests", MAKO_RAFT_NC_RMW, par_id);
}

}  // namespace raft_impl

#ifndef MAKO_RAFT_IMPL_ONLY

// --- the same outside a namespace ---------------------------------------------------------------

// Mako's own helper is a shared library, so a test program can define one of these functions as a mock. With
// MAKO_RAFT_ALLOW_MOCKS, that works here too. It is not the default, because a second helper could then win unnoticed.
#ifdef MAKO_RAFT_ALLOW_MOCKS
#define MAKO_RAFT_GLOBAL __attribute__((weak))
#else
#define MAKO_RAFT_GLOBAL
#endif

MAKO_RAFT_GLOBAL std::vector<std::string> setup(int argc, char* argv[]) { return raft_impl::setup(argc, argv); }
MAKO_RAFT_GLOBAL int setup2(int action, int shardIndex) { return raft_impl::setup2(action, shardIndex); }
MAKO_RAFT_GLOBAL std::map<std::string, std::string> getHosts(std::string file) {
  return raft_impl::getHosts(std::move(file));
}
MAKO_RAFT_GLOBAL void pre_shutdown_step() { raft_impl::pre_shutdown_step(); }
MAKO_RAFT_GLOBAL int shutdown_paxos() { return raft_impl::shutdown_paxos(); }

MAKO_RAFT_GLOBAL void register_for_leader(std::function<void(const char*, int)> callback, uint32_t par_id) {
  raft_impl::register_for_leader(std::move(callback), par_id);
}
MAKO_RAFT_GLOBAL void register_for_follower(std::function<void(const char*, int)> callback, uint32_t par_id) {
  raft_impl::register_for_follower(std::move(callback), par_id);
}
MAKO_RAFT_GLOBAL void register_for_leader_par_id(std::function<void(const char*&, int, int)> callback, uint32_t par_id) {
  raft_impl::register_for_leader_par_id(std::move(callback), par_id);
}
MAKO_RAFT_GLOBAL void register_for_follower_par_id(std::function<void(const char*&, int, int)> callback, uint32_t par_id) {
  raft_impl::register_for_follower_par_id(std::move(callback), par_id);
}
MAKO_RAFT_GLOBAL void register_for_leader_par_id_return(
    std::function<int(const char*&, int, int, int,
                      std::queue<std::tuple<int, int, int, int, const char*>>&)>
        callback,
    uint32_t par_id) {
  raft_impl::register_for_leader_par_id_return(std::move(callback), par_id);
}
MAKO_RAFT_GLOBAL void register_for_follower_par_id_return(
    std::function<int(const char*&, int, int, int,
                      std::queue<std::tuple<int, int, int, int, const char*>>&)>
        callback,
    uint32_t par_id) {
  raft_impl::register_for_follower_par_id_return(std::move(callback), par_id);
}
MAKO_RAFT_GLOBAL void register_leader_election_callback(std::function<void(int)> callback) {
  raft_impl::register_leader_election_callback(std::move(callback));
}

// The two of August 2025, which only that tree's own headers declare.
typedef std::queue<std::tuple<std::vector<uint32_t>, int, int, int, const char*>> AugustQueue;
typedef std::function<std::vector<uint32_t>(const char*&, int, int, int, AugustQueue&)> AugustCallback;

MAKO_RAFT_GLOBAL void register_for_leader_par_id_return(AugustCallback callback, uint32_t par_id) {
  register_log("register_for_leader_par_id_return", kLeader,
               ReturnForm<std::vector<uint32_t>>{std::move(callback),
                                                 unreplayed_of<std::vector<uint32_t>>(par_id)},
               par_id);
}

MAKO_RAFT_GLOBAL void register_for_follower_par_id_return(AugustCallback callback, uint32_t par_id) {
  register_log("register_for_follower_par_id_return", kFollower,
               ReturnForm<std::vector<uint32_t>>{std::move(callback),
                                                 unreplayed_of<std::vector<uint32_t>>(par_id)},
               par_id);
}

MAKO_RAFT_GLOBAL void register_snapshot_callbacks_for_partition(uint32_t par_id, janus::RaftCreateSnapshotFn create,
                                               janus::RaftPrepareSnapshotFn prepare) {
  raft_impl::register_snapshot_callbacks_for_partition(par_id, std::move(create), std::move(prepare));
}
MAKO_RAFT_GLOBAL void register_pause_callbacks(std::function<void()> pause, std::function<void()> resume) {
  raft_impl::register_pause_callbacks(std::move(pause), std::move(resume));
}
MAKO_RAFT_GLOBAL void set_on_step_down(int declaration) { raft_impl::set_on_step_down(declaration); }

MAKO_RAFT_GLOBAL void submit(const char* log, int len, uint32_t par_id) { submit_or_drop(log, len, par_id); }
MAKO_RAFT_GLOBAL void add_log(const char* log, int len, uint32_t par_id) { submit_or_drop(log, len, par_id); }
MAKO_RAFT_GLOBAL void add_log_without_queue(const char* log, int len, uint32_t par_id) { submit_or_drop(log, len, par_id); }
MAKO_RAFT_GLOBAL void add_log_to_nc(const char* log, int len, uint32_t par_id, int /* batch_size */) {
  submit_or_drop(log, len, par_id);
}
// Of late 2026, declared by that tree's own headers: beside the one above a call with four arguments would be ambiguous.
MAKO_RAFT_GLOBAL bool add_log_to_nc(const char* log, int len, uint32_t par_id, int /* batch_size */,
                                    uint16_t* leader_hint_out) {
  return submit_log(log, len, par_id, leader_hint_out);
}

MAKO_RAFT_GLOBAL void wait_for_submit(uint32_t par_id) { raft_impl::wait_for_submit(par_id); }
MAKO_RAFT_GLOBAL int get_outstanding_logs(uint32_t par_id) { return raft_impl::get_outstanding_logs(par_id); }
MAKO_RAFT_GLOBAL int get_database_state(uint32_t par_id) { return raft_impl::get_database_state(par_id); }
MAKO_RAFT_GLOBAL void send_no_ops_for_mark(int epoch) { raft_impl::send_no_ops_for_mark(epoch); }
MAKO_RAFT_GLOBAL void send_no_ops_to_all_workers(int epoch) { raft_impl::send_no_ops_to_all_workers(epoch); }

MAKO_RAFT_GLOBAL void set_preferred_leader(int site_id) { raft_impl::set_preferred_leader(site_id); }
MAKO_RAFT_GLOBAL void upgrade_p1_to_leader() { raft_impl::upgrade_p1_to_leader(); }
MAKO_RAFT_GLOBAL int get_epoch() { return raft_impl::get_epoch(); }
MAKO_RAFT_GLOBAL void set_epoch(int epoch) { raft_impl::set_epoch(epoch); }

MAKO_RAFT_GLOBAL void worker_info_stats(size_t partitions) { raft_impl::worker_info_stats(partitions); }
MAKO_RAFT_GLOBAL void microbench_paxos() { raft_impl::microbench_paxos(); }
MAKO_RAFT_GLOBAL void microbench_paxos_queue() { raft_impl::microbench_paxos_queue(); }

MAKO_RAFT_GLOBAL void nc_setup_server(int nthreads, std::string host) {
  raft_impl::nc_setup_server(nthreads, std::move(host));
}
MAKO_RAFT_GLOBAL std::vector<std::vector<int>>* nc_get_new_order_requests(int par_id) {
  return raft_impl::nc_get_new_order_requests(par_id);
}
MAKO_RAFT_GLOBAL std::vector<std::vector<int>>* nc_get_payment_requests(int par_id) {
  return raft_impl::nc_get_payment_requests(par_id);
}
MAKO_RAFT_GLOBAL std::vector<std::vector<int>>* nc_get_delivery_requests(int par_id) {
  return raft_impl::nc_get_delivery_requests(par_id);
}
MAKO_RAFT_GLOBAL std::vector<std::vector<int>>* nc_get_order_status_requests(int par_id) {
  return raft_impl::nc_get_order_status_requests(par_id);
}
MAKO_RAFT_GLOBAL std::vector<std::vector<int>>* nc_get_stock_level_requests(int par_id) {
  return raft_impl::nc_get_stock_level_requests(par_id);
}
MAKO_RAFT_GLOBAL std::vector<std::vector<int>>* nc_get_read_requests(int par_id) {
  return raft_impl::nc_get_read_requests(par_id);
}
MAKO_RAFT_GLOBAL std::vector<std::vector<int>>* nc_get_rmw_requests(int par_id) {
  return raft_impl::nc_get_rmw_requests(par_id);
}

#endif  // MAKO_RAFT_IMPL_ONLY
