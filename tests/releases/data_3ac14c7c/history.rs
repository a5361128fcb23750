//! The host that wrote the directories and the backups beside this file, and what they contain.
//!
//! They come from release 3ac14c7c (0.4.0) and must never be regenerated. `single` is a shard on
//! its own, and `shard0` and `shard1` form a cluster with `compression: lz4`. Each had a name, one
//! voter and two partitions, with `log_disk_bytes: 1MiB` and `fragment_bytes: 32KiB`. Transactions
//! alternated between the partitions, and their history was:
//!
//! 1. Transactions 1 to 400 were committed, of which `shard1` has only every 25th. The databases
//!    were checked and saved. Only `shard1` still has the start of its Raft log.
//! 2. In the cluster, 401 was committed in `shard0` alone, and a failed call dropped it.
//! 3. Transactions 402 to 404 were committed in every shard. The last was sent in fragments.
//! 4. The backups were taken.
//! 5. Transaction 405 was committed in every shard. Then 406 was committed and held in `single` and
//!    `shard0`, and the process was killed.

use std::fs;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use mako_raft::config::Builder;
use mako_raft::{Cancellation, Cluster, Digest, Execution, ExecutionStart, Host, HostError};
use mako_raft::{Log, Shard};

const TIMEOUT: Duration = Duration::from_secs(30);
const LAST_SAVED: u64 = 400;
const FRAGMENTED: u64 = 404;

/// One of the three shards.
pub struct Recorded {
    /// The name of the shard, its directory and its backup.
    pub name: &'static str,
    port: u16,
    /// It has every transaction up to `LAST_SAVED` that is a multiple of this.
    step: usize,
}

pub const SINGLE: Recorded = Recorded { name: "single", port: 7001, step: 1 };
pub const CLUSTER: [Recorded; 2] = [
    Recorded { name: "shard0", port: 7002, step: 1 },
    Recorded { name: "shard1", port: 7003, step: 25 },
];

impl Recorded {
    /// By partition.
    fn transactions(&self, last: u64) -> [Vec<u64>; 2] {
        let all = (self.step as u64..=LAST_SAVED).step_by(self.step).chain(402..=last);
        [0, 1].map(|partition| all.clone().filter(|it| it % 2 == partition).collect())
    }

    /// Writes the file of this shard into `root`, and returns its path.
    pub fn write_file(&self, root: &Path, host: &str) -> PathBuf {
        let Self { name, port, .. } = self;
        let text = format!(
            "site: {{server: [[\"a:{port}\"], [\"a:{port}\"]]}}\nprocess: {{a: a}}\n\
             host: {{a: {host}}}\nmode: {{ab: raft}}\nraft: {{shard_name: {name}}}\n"
        );
        let path = root.join(format!("{name}.yml"));
        fs::write(&path, text).unwrap();
        path
    }

    /// The configuration of the only voter, `a`, whose data directory is in `root`.
    pub fn builder(&self, root: &Path, host: &str) -> Builder {
        let builder = Builder::new("a").member("a", &format!("{host}:{}", self.port));
        let builder = builder.partitions(2).shard_name(self.name).set("control_socket", "off");
        builder.data_dir(root.join(self.name))
    }
}

/// Writes the files of the cluster into `root`, and returns the configuration of each shard.
pub fn cluster_builders(root: &Path, host: &str) -> [Builder; 2] {
    let file = root.join("cluster.yml");
    fs::write(&file, "cluster: {name: recorded, shards: [shard0.yml, shard1.yml]}").unwrap();
    CLUSTER.map(|shard| {
        shard.write_file(root, host);
        shard.builder(root, host).set("cluster", file.to_str().unwrap()).set("compression", "lz4")
    })
}

/// A transaction is its timestamp. Its log has noise and as many zeros, so that lz4 halves it.
fn log_of(timestamp: u64) -> Vec<u8> {
    let length = if timestamp == FRAGMENTED { 20_000 } else { 8000 };
    let step = |state: &u32| Some(state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223));
    let noise = std::iter::successors(Some(1), step).map(|state| (state >> 24) as u8);
    let mut log: Vec<u8> = timestamp.to_le_bytes().into_iter().chain(noise).take(length).collect();
    log.resize(2 * length, 0);
    log
}

/// It records a transaction only when the log is delivered, so it has nothing to undo.
#[derive(Default)]
struct Journal {
    transactions: Mutex<[Vec<u64>; 2]>,
    cluster: OnceLock<Cluster>,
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

    fn join_cluster(&self, cluster: Cluster) -> Result<(), HostError> {
        self.cluster.set(cluster).map_err(|_| "it has joined twice".into())
    }

    fn timestamp(&self, _: u32, log: &[u8]) -> Option<u64> {
        log.first_chunk().copied().map(u64::from_le_bytes)
    }

    fn apply(&self, Log { partition, bytes, timestamp, cut, .. }: Log<'_>) -> Vec<u8> {
        let timestamp = timestamp.unwrap();
        assert!(bytes == log_of(timestamp), "the log of transaction {timestamp} has changed");
        if cut.is_none_or(|cut| timestamp <= cut) {
            self.transactions.lock().unwrap()[partition as usize].push(timestamp);
        }
        Vec::new()
    }

    fn save(&self, partition: u32, output: &mut dyn Write) -> io::Result<()> {
        for timestamp in &self.transactions.lock().unwrap()[partition as usize] {
            write!(output, "{timestamp} ")?;
        }
        Ok(())
    }

    fn load(&self, partition: u32, input: &mut dyn Read) -> io::Result<()> {
        let text = io::read_to_string(input)?;
        let saved = text.split_ascii_whitespace().map(|word| word.parse().unwrap()).collect();
        self.transactions.lock().unwrap()[partition as usize] = saved;
        Ok(())
    }

    fn has_digest(&self) -> bool {
        true
    }

    fn digest(&self, partition: u32, _: &Cancellation) -> Result<Digest, HostError> {
        let value = self.transactions.lock().unwrap()[partition as usize].iter().sum();
        Ok(Digest { value, version: 1 })
    }

    fn start_executing(&self, start: ExecutionStart) {
        *self.executing.lock().unwrap() = Some(start);
        self.started.notify_all();
    }

    fn stop_executing(&self) {
        *self.executing.lock().unwrap() = None;
    }

    fn has_undo(&self) -> bool {
        true
    }

    fn undo(&self, _: u64) -> Result<(), HostError> {
        Ok(())
    }
}

/// Where a directory or a backup ends.
pub struct End<const SHARDS: usize> {
    /// The last transaction that survives.
    pub last: u64,
    /// The highest timestamp in any log.
    pub highest: u64,
    /// For each shard, the last slot of partition 0.
    pub slots: [u64; SHARDS],
    /// The cluster epoch that follows, or 0 without a cluster.
    pub next_epoch: u64,
}

/// Starts the shards twice. Each time they must have the whole history, commit another transaction
/// and pass `inspect`.
pub fn check_and_continue<const SHARDS: usize>(
    recorded: [Recorded; SHARDS],
    builders: [Builder; SHARDS],
    end: End<SHARDS>,
    inspect: impl Fn(&[Shard; SHARDS]),
) {
    let mut transactions = recorded.each_ref().map(|shard| shard.transactions(end.last));
    let mut next_epoch = end.next_epoch;
    for added in 0..2 {
        let hosts = [(); SHARDS].map(|()| Arc::new(Journal::default()));
        let start = |i: usize| Shard::start(builders[i].build().unwrap(), hosts[i].clone());
        let shards: [Shard; SHARDS] = std::array::from_fn(|i| start(i).unwrap());
        let executing = hosts.each_ref().map(|host| host.wait_for_start());
        let next = end.highest + added + 1;
        let receipts: [_; SHARDS] = std::array::from_fn(|i| {
            let ExecutionStart { after, epoch, .. } = executing[i].unwrap();
            assert_eq!(after, next - 1, "{}", recorded[i].name);
            assert!(epoch >= next_epoch, "epoch {epoch} is used again");
            assert_eq!(*hosts[i].transactions.lock().unwrap(), transactions[i]);
            let receipt = shards[i].submit(0, &log_of(next)).unwrap();
            for partition in 0..2 {
                shards[i].promise(partition, next).unwrap();
            }
            receipt
        });
        next_epoch = executing[0].unwrap().epoch + u64::from(SHARDS > 1);
        drop(executing);

        for (i, receipt) in receipts.into_iter().enumerate() {
            assert_eq!(receipt.wait_timeout(TIMEOUT).unwrap().slot, end.slots[i] + added + 1);
            transactions[i][0].push(next);
            assert_eq!(shards[i].report().shard_name.as_deref(), Some(recorded[i].name));
        }
        inspect(&shards);
        std::thread::scope(|scope| {
            for shard in &shards {
                scope.spawn(|| shard.shutdown().unwrap());
            }
        });
    }
}
