//! The host that wrote `directory` and `backup`, and what they contain.
//!
//! Both come from release ee264b32 (0.3.0) and must never be regenerated. The shard had one voter
//! and two partitions, with `log_disk_bytes: 1MiB` and `fragment_bytes: 4KiB`. Its history was:
//!
//! 1. Transactions 1 to 96 alternated between the partitions, each in a log of 40,000 bytes. A
//!    snapshot covers them all, and the start of the Raft log was compacted.
//! 2. A learner was added and removed, and the databases were checked.
//! 3. Transactions 97 to 104 were committed as in `logs_after_the_snapshot`. The process was
//!    killed, and the takeover after its restart cut at 102.
//! 4. Transaction 105 was committed and released by a promise, and 106 was committed and held.
//! 5. `Shard::backup` wrote the backup, and the shutdown released 106 with a clean stop.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::Duration;

use mako_raft::config::Builder;
use mako_raft::{Execution, ExecutionStart, Host, Log, Shard};

const TIMEOUT: Duration = Duration::from_secs(30);
/// The snapshot has the transactions up to this one, half of them in each partition.
const LAST_SAVED: u64 = 96;
const HIGHEST_TIMESTAMP: u64 = 106;

/// A transaction is its timestamp, and a log or a snapshot is a list of them.
fn parse(text: &str) -> impl Iterator<Item = u64> + '_ {
    text.split_ascii_whitespace().map(|word| word.parse().unwrap())
}

#[derive(Clone, Debug, PartialEq)]
struct Delivery {
    slot: u64,
    text: String,
    timestamp: Option<u64>,
    cut: Option<u64>,
}

impl Delivery {
    fn transactions(&self) -> impl Iterator<Item = u64> + '_ {
        parse(&self.text).filter(|&timestamp| self.cut.is_none_or(|cut| timestamp <= cut))
    }
}

/// By partition. `last_cut` is the cut of the log that was held at the end.
fn logs_after_the_snapshot(last_cut: Option<u64>) -> [Vec<Delivery>; 2] {
    let log =
        |slot, text: &str, timestamp, cut| Delivery { slot, text: text.into(), timestamp, cut };
    [
        vec![
            log(49, "", None, None),
            // It was sent in fragments.
            log(50, &format!("{:17000}", 97), Some(97), None),
            log(51, "101 104", Some(104), Some(102)),
            log(52, "105", Some(105), None),
        ],
        vec![
            log(49, "98", Some(98), None),
            log(50, "102", Some(102), None),
            log(51, "106", Some(106), last_cut),
        ],
    ]
}

#[derive(Default)]
struct Journal {
    transactions: Mutex<[Vec<u64>; 2]>,
    deliveries: Mutex<[Vec<Delivery>; 2]>,
    executing: Mutex<Option<ExecutionStart>>,
    started: Condvar,
}

impl Journal {
    /// The host cannot be stopped while the result is held.
    fn wait_for_start(&self) -> MutexGuard<'_, Option<ExecutionStart>> {
        let executing = self.executing.lock().unwrap();
        let waited = self.started.wait_timeout_while(executing, TIMEOUT, |start| start.is_none());
        let (executing, _) = waited.unwrap();
        assert!(executing.is_some(), "the host was not started");
        executing
    }
}

impl Host for Journal {
    fn execution(&self) -> Execution {
        Execution::WithWatermark
    }

    fn timestamp(&self, _: u32, log: &[u8]) -> Option<u64> {
        parse(std::str::from_utf8(log).unwrap()).last()
    }

    fn apply(&self, Log { partition, slot, bytes, timestamp, cut, .. }: Log<'_>) -> Vec<u8> {
        let text = String::from_utf8(bytes.to_vec()).unwrap();
        let delivery = Delivery { slot, text, timestamp, cut };
        self.transactions.lock().unwrap()[partition as usize].extend(delivery.transactions());
        self.deliveries.lock().unwrap()[partition as usize].push(delivery);
        Vec::new()
    }

    fn save(&self, partition: u32, output: &mut dyn Write) -> io::Result<()> {
        for timestamp in &self.transactions.lock().unwrap()[partition as usize] {
            write!(output, "{timestamp} ")?;
        }
        Ok(())
    }

    fn load(&self, partition: u32, input: &mut dyn Read) -> io::Result<()> {
        let saved = parse(&io::read_to_string(input)?).collect();
        self.transactions.lock().unwrap()[partition as usize] = saved;
        Ok(())
    }

    fn start_executing(&self, start: ExecutionStart) {
        *self.executing.lock().unwrap() = Some(start);
        self.started.notify_all();
    }

    fn stop_executing(&self) {
        *self.executing.lock().unwrap() = None;
    }
}

/// The configuration of a shard with one voter, `a`.
pub fn builder(address: &str, data_dir: &Path) -> Builder {
    Builder::new("a").member("a", address).partitions(2).data_dir(data_dir)
}

/// Starts the replica twice. Each time it must have the whole history, pass `inspect` and commit
/// another log in each partition.
pub fn check_and_continue(builder: &Builder, last_cut: Option<u64>, inspect: impl Fn(&Shard)) {
    let logs = logs_after_the_snapshot(last_cut);
    let mut transactions = [0, 1].map(|partition| {
        let saved = (1 + partition as u64..=LAST_SAVED).step_by(2);
        saved.chain(logs[partition].iter().flat_map(Delivery::transactions)).collect::<Vec<_>>()
    });
    for added in 0..2 {
        let host = Arc::new(Journal::default());
        let shard = Shard::start(builder.build().unwrap(), host.clone()).unwrap();
        let executing = host.wait_for_start();
        let after = executing.unwrap().after;
        assert_eq!(after, HIGHEST_TIMESTAMP + added);
        assert_eq!(*host.transactions.lock().unwrap(), transactions);
        // The second start may find a newer snapshot, and then replays less.
        if added == 0 {
            assert_eq!(*host.deliveries.lock().unwrap(), logs);
        }

        let next = after + 1;
        let receipts = [0, 1].map(|partition| shard.submit(partition, next.to_string().as_bytes()));
        drop(executing);
        for (partition, receipt) in receipts.into_iter().enumerate() {
            let slot = receipt.unwrap().wait_timeout(TIMEOUT).unwrap().slot;
            assert_eq!(slot, logs[partition].last().unwrap().slot + added + 1);
            transactions[partition].push(next);
        }
        inspect(&shard);
        shard.shutdown().unwrap();
    }
}
