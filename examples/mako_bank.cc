// A bank on Mako that survives the loss of its leader. docs/mako.md says how to build it.
//
//   mako_bank PROCESS SHARD_FILE MAKO_SHARD_CONFIG WORKERS [REPORT_EVERY]
//
// Whichever replica leads moves money between the accounts of a branch, as fast as it can. An
// account exists only while its balance is not zero, and has an overdraft limit. Each worker
// numbers its transactions, and reports every REPORT_EVERY of them (default 100,000) once they are
// durable. In a cluster, each shard has its own accounts of every branch. Every replica audits its
// shard's total with a view.
#include <mako_raft/view.h>
#include <mako_raft/worker.h>

#include <chrono>
#include <cinttypes>
#include <cstdio>
#include <cstdlib>
#include <deque>
#include <future>
#include <memory>
#include <optional>
#include <random>
#include <stdexcept>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

namespace {

using mako_raft::Deadline;
using mako_raft::Outcome;
using mako_raft::Receipt;
using mako_raft::Table;
using mako_raft::Txn;

constexpr unsigned kBranches = 1000;
// In each shard.
constexpr unsigned kAccountsPerBranch = 8;
constexpr int64_t kOverdraftLimit = 20;
constexpr std::chrono::seconds kRequestTimeout(5);
constexpr std::chrono::seconds kAuditInterval(1);

struct Bank {
  mako_raft::Database& database;
  // By shard.
  std::vector<Table*> accounts;
  // For each worker, the number of its last transaction.
  Table& journal;
  int64_t report_every;
};

int64_t number_in(const std::optional<std::string>& value) {
  return value ? std::stoll(*value) : 0;
}

// The keys of a branch's accounts begin with this.
std::string prefix_of(unsigned branch) { return std::to_string(branch) + '/'; }

struct Account {
  Table& table;
  std::string key;
};

// A further shard adds accounts and moves none, so the bank can grow.
Account choose_account(const Bank& bank, unsigned branch, std::mt19937& random) {
  return {*bank.accounts[random() % bank.accounts.size()],
          prefix_of(branch) + std::to_string(random() % kAccountsPerBranch)};
}

// The refusal of a request. Nothing is written.
struct OverdraftRefused {};

void deposit(Txn& txn, const Account& account, int64_t amount, const std::string& memo) {
  const int64_t balance = number_in(txn.get(account.table, account.key)) + amount;
  if (amount < 0 && balance < -kOverdraftLimit) throw OverdraftRefused();
  if (balance == 0) return txn.remove(account.table, account.key);
  txn.put(account.table, account.key, std::to_string(balance) + ' ' + memo);
}

int64_t total_of(Txn& txn, const Bank& bank, unsigned branch) {
  const std::string prefix = prefix_of(branch);
  int64_t total = 0;
  for (Table* const table : bank.accounts) {
    for (const Txn::Row& row : txn.scan(*table, prefix, prefix + '~', kAccountsPerBranch)) {
      total += std::stoll(row.value);
    }
  }
  return total;
}

// The replies whose outcomes are not final yet. These workers are never idle, so they ask between
// transactions. A service uses Database::on_outcome instead, as kv_server/mako_store.cc does.
class Replies {
 public:
  Replies(const Bank& bank, unsigned worker) : bank_(bank), worker_(worker) {}

  // A refusal has no number. It rests on reads, so it has to wait as well.
  void add(Receipt receipt, std::optional<int64_t> number) {
    if (number && std::exchange(leadership_, receipt.leadership) != receipt.leadership) {
      report("continues after", *number - 1);
    }
    waiting_.push_back({receipt, number});
  }

  // By default it waits for none of them.
  void send_final_ones(Deadline deadline = Deadline()) {
    int64_t durable = 0;
    int64_t dropped = 0;
    int64_t unknown = 0;
    for (; !waiting_.empty(); waiting_.pop_front()) {
      const Waiting& oldest = waiting_.front();
      const Outcome outcome = bank_.database.wait_for_outcome(oldest.receipt, deadline);
      if (outcome == Outcome::kPending) break;
      if (outcome == Outcome::kDurable) durable = oldest.number.value_or(durable);
      dropped += outcome == Outcome::kDropped ? 1 : 0;
      unknown += outcome == Outcome::kUnknown ? 1 : 0;
    }
    if (durable >= reported_ + bank_.report_every) report("durable through", reported_ = durable);
    if (dropped > 0) report("dropped", dropped);
    if (unknown > 0) report("unknown", unknown);
  }

 private:
  struct Waiting {
    Receipt receipt;
    std::optional<int64_t> number;
  };

  void report(const char* what, int64_t number) const {
    std::printf("worker %u: %s %" PRId64 "\n", worker_, what, number);
  }

  const Bank& bank_;
  const unsigned worker_;
  std::deque<Waiting> waiting_;
  uint64_t leadership_ = 0;
  int64_t reported_ = 0;
};

void transfer(const Bank& bank, unsigned id, mako_raft::Worker& worker, Replies& replies) {
  static thread_local std::mt19937 random(std::random_device{}());
  const unsigned branch = random() % kBranches;
  const Account payer = choose_account(bank, branch, random);
  const Account payee = choose_account(bank, branch, random);
  const std::string memo(random() % 200, '.');
  int64_t number = 0;
  int64_t total = 0;
  const auto transaction = [&](Txn& txn) {
    deposit(txn, payer, -1, memo);
    deposit(txn, payee, 1, memo);
    total = total_of(txn, bank, branch);
    number = number_in(txn.get(bank.journal, std::to_string(id))) + 1;
    txn.put(bank.journal, std::to_string(id), std::to_string(number));
  };
  try {
    const std::optional<Receipt> receipt =
        worker.execute(transaction, std::chrono::steady_clock::now() + kRequestTimeout);
    if (!receipt) return;
    if (total != 0) {
      std::fprintf(stderr, "the accounts of branch %u add up to %" PRId64 "\n", branch, total);
      std::abort();
    }
    replies.add(*receipt, number);
  } catch (const OverdraftRefused&) {
    if (const std::optional<Receipt> receipt = worker.receipt())
      replies.add(*receipt, std::nullopt);
  } catch (const mako_raft::DeadlineExceeded& error) {
    std::printf("worker %u: gives up a request: %s\n", id, error.what());
  }
}

void work(const Bank& bank, unsigned id) {
  constexpr std::chrono::milliseconds kIdleTime(100);
  mako_raft::Worker worker(bank.database);
  Replies replies(bank, id);
  std::string known_leader;
  while (!bank.database.has_shut_down()) {
    if (bank.database.wait_until_executing(kIdleTime)) {
      transfer(bank, id, worker, replies);
      replies.send_final_ones();
      continue;
    }
    // A former leader still owes its clients their replies.
    replies.send_final_ones(std::chrono::steady_clock::now() + kIdleTime);
    // A service would redirect its clients to Database::address_of(*leader).
    const std::optional<mako_raft::ShardLeader> leader = bank.database.leader();
    if (id == 0 && leader && std::exchange(known_leader, leader->name) != leader->name) {
      std::printf("the leader is %s at %s\n", leader->name.c_str(), leader->host.c_str());
    }
  }
  replies.send_final_ones(mako_raft::kNoDeadline);
}

// The transfers go on meanwhile. In a cluster, the other shards have the rest of the money.
void audit(const Bank& bank) {
  try {
    const mako_raft::View view(bank.database);
    int64_t accounts = 0;
    int64_t total = 0;
    view.scan(*bank.accounts[mako_raft::Database::shard()], "", "",
              [&](std::string_view, std::string_view value) {
                ++accounts;
                total += std::stoll(std::string(value));
                return true;
              });
    std::printf("audit: %" PRId64 " accounts add up to %" PRId64 "\n", accounts, total);
    if (total != 0 && bank.accounts.size() == 1) std::abort();
  } catch (const mako_raft::ViewUnavailable& error) {
    std::printf("no audit: %s\n", error.what());
  }
}

void audit_until(const Bank& bank, std::future<void> end) {
  while (end.wait_for(kAuditInterval) == std::future_status::timeout) audit(bank);
}

void run(const std::vector<std::string>& arguments) {
  BenchmarkConfig& settings = BenchmarkConfig::getInstance();
  settings.setPaxosProcName(arguments[0]);
  settings.setPaxosConfigFile({arguments[1]});
  settings.setConfig(new transport::Configuration(arguments[2]));
  settings.setNshards(settings.getConfig()->nshards);
  settings.setNthreads(std::stoul(arguments[3]));

  mako_raft::DatabaseOptions options;
  options.can_grow = true;
  const std::shared_ptr<mako_raft::Database> database = mako_raft::Database::open(options);
  std::vector<Table*> accounts;
  accounts.reserve(mako_raft::Database::shards());
  for (unsigned shard = 0; shard < mako_raft::Database::shards(); ++shard) {
    accounts.push_back(&database->open_table("accounts", shard));
  }
  const Bank bank = {*database, accounts, database->open_table("journal"),
                     arguments.size() > 4 ? std::stoll(arguments[4]) : 100'000};
  database->start();
  std::vector<std::thread> workers;
  workers.reserve(database->workers());
  for (unsigned id = 0; id < database->workers(); ++id) workers.emplace_back(work, bank, id);
  std::promise<void> end_of_audits;
  std::thread auditor(audit_until, bank, end_of_audits.get_future());

  mako_raft::Database::wait_for_exit();
  end_of_audits.set_value();
  const std::optional<std::string> failure = database->shut_down();
  for (std::thread& worker : workers) worker.join();
  auditor.join();
  if (failure) throw std::runtime_error(*failure);
}

}  // namespace

int main(int argc, char** argv) try {
  if (argc != 5 && argc != 6) {
    std::fputs("usage: mako_bank PROCESS SHARD_FILE MAKO_SHARD_CONFIG WORKERS [REPORT_EVERY]\n",
               stderr);
    return 2;
  }
  std::setvbuf(stdout, nullptr, _IOLBF, 0);
  run({argv + 1, argv + argc});
  return 0;
} catch (const std::exception& error) {
  std::fprintf(stderr, "mako_bank: %s\n", error.what());
  return 1;
}
