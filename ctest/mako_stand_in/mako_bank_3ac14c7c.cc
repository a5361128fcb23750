// A bank on Mako that survives the loss of its leader. docs/mako.md says how to build it.
//
//   mako_bank PROCESS SHARD_FILE MAKO_SHARD_CONFIG WORKERS [REPORT_EVERY]
//
// Whichever replica leads moves money between the accounts of a branch, as fast as it can. An
// account exists only while its balance is not zero. Each worker numbers its transactions, and
// reports every REPORT_EVERY of them (default 100,000) once they are durable. In a cluster, the
// accounts of each branch are spread over the shards.
#include <mako_raft/worker.h>

#include <chrono>
#include <cinttypes>
#include <cstdio>
#include <cstdlib>
#include <deque>
#include <memory>
#include <optional>
#include <random>
#include <stdexcept>
#include <string>
#include <thread>
#include <utility>
#include <vector>

namespace {

using mako_raft::Outcome;
using mako_raft::Receipt;
using mako_raft::Table;
using mako_raft::Txn;

constexpr unsigned kBranches = 1000;
constexpr unsigned kAccountsPerBranch = 8;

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

struct Account {
  Table& table;
  std::string key;
};

Account find_account(const Bank& bank, unsigned branch, unsigned number) {
  return {*bank.accounts[number % bank.accounts.size()],
          std::to_string(branch) + '/' + std::to_string(number)};
}

int64_t balance_of(Txn& txn, const Account& account) {
  return number_in(txn.get(account.table, account.key));
}

void deposit(Txn& txn, const Account& account, int64_t amount, const std::string& memo) {
  const int64_t balance = balance_of(txn, account) + amount;
  if (balance == 0) return txn.remove(account.table, account.key);
  txn.put(account.table, account.key, std::to_string(balance) + ' ' + memo);
}

// A service would keep each client's reply here, and send it once the outcome is final.
class Replies {
 public:
  Replies(const Bank& bank, unsigned worker) : bank_(bank), worker_(worker) {}

  void add(Receipt receipt, int64_t number) {
    if (std::exchange(leadership_, receipt.leadership) != receipt.leadership) {
      report("continues after", number - 1);
    }
    waiting_.push_back({receipt, number});
  }

  void send_final_ones() {
    int64_t durable = 0;
    int64_t dropped = 0;
    int64_t unknown = 0;
    for (; !waiting_.empty(); waiting_.pop_front()) {
      const Outcome outcome = bank_.database.outcome(waiting_.front().receipt);
      if (outcome == Outcome::kPending) break;
      if (outcome == Outcome::kDurable) durable = waiting_.front().number;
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
    int64_t number;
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

void work(const Bank& bank, unsigned id) {
  mako_raft::Worker worker(bank.database);
  Replies replies(bank, id);
  std::mt19937 random(std::random_device{}());
  for (; !bank.database.has_shut_down(); replies.send_final_ones()) {
    // A former leader still owes its clients their replies.
    if (!bank.database.wait_until_executing(std::chrono::milliseconds(10))) continue;
    const unsigned branch = random() % kBranches;
    const unsigned payer = random() % kAccountsPerBranch;
    const unsigned payee = random() % kAccountsPerBranch;
    const std::string memo(random() % 200, '.');
    int64_t number = 0;
    int64_t total = 0;
    const std::optional<Receipt> receipt = worker.execute([&](Txn& txn) {
      deposit(txn, find_account(bank, branch, payer), -1, memo);
      deposit(txn, find_account(bank, branch, payee), 1, memo);
      total = 0;
      for (unsigned account = 0; account < kAccountsPerBranch; ++account) {
        total += balance_of(txn, find_account(bank, branch, account));
      }
      number = number_in(txn.get(bank.journal, std::to_string(id))) + 1;
      txn.put(bank.journal, std::to_string(id), std::to_string(number));
    });
    if (receipt && total != 0) {
      std::fprintf(stderr, "the accounts of branch %u add up to %" PRId64 "\n", branch, total);
      std::abort();
    }
    if (receipt) replies.add(*receipt, number);
  }
  replies.send_final_ones();
}

void run(const std::vector<std::string>& arguments) {
  BenchmarkConfig& settings = BenchmarkConfig::getInstance();
  settings.setPaxosProcName(arguments[0]);
  settings.setPaxosConfigFile({arguments[1]});
  settings.setConfig(new transport::Configuration(arguments[2]));
  settings.setNshards(settings.getConfig()->nshards);
  settings.setNthreads(std::stoul(arguments[3]));

  const std::shared_ptr<mako_raft::Database> database = mako_raft::Database::open();
  std::vector<Table*> accounts;
  for (unsigned shard = 0; shard < mako_raft::Database::shards(); ++shard) {
    accounts.push_back(&database->open_table("accounts", shard));
  }
  const Bank bank = {*database, accounts, database->open_table("journal"),
                     arguments.size() > 4 ? std::stoll(arguments[4]) : 100'000};
  database->start();
  std::vector<std::thread> workers;
  for (unsigned id = 0; id < database->workers(); ++id) workers.emplace_back(work, bank, id);

  mako_raft::Database::wait_for_exit();
  const std::optional<std::string> failure = database->shut_down();
  for (std::thread& worker : workers) worker.join();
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
