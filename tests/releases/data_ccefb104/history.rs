//! The host of the data that `README.md` describes, and the check that opens such data.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mako_raft::config::Builder;
use mako_raft::{Cancellation, Digest, Host, HostError, Log, Shard};

const TIMEOUT: Duration = Duration::from_secs(30);

/// A transaction is a number, and its log is that number after some spaces.
fn log_of(number: u64) -> Vec<u8> {
    let width = if number <= 96 { 40_000 } else { 200 };
    format!("{number:width$}").into_bytes()
}

fn partition_of(number: u64) -> u32 {
    (number % 2) as u32
}

/// The transactions of each partition.
#[derive(Default)]
struct Journal(Mutex<[Vec<u64>; 2]>);

impl Host for Journal {
    fn apply(&self, Log { partition, bytes, .. }: Log<'_>) -> Vec<u8> {
        let number = std::str::from_utf8(bytes).unwrap().trim_start().parse().unwrap();
        assert!(bytes == log_of(number), "the log of transaction {number} has changed");
        self.0.lock().unwrap()[partition as usize].push(number);
        Vec::new()
    }

    fn save(&self, partition: u32, output: &mut dyn Write) -> io::Result<()> {
        for number in &self.0.lock().unwrap()[partition as usize] {
            write!(output, "{number} ")?;
        }
        Ok(())
    }

    fn load(&self, partition: u32, input: &mut dyn Read) -> io::Result<()> {
        let text = io::read_to_string(input)?;
        let saved = text.split_ascii_whitespace().map(|word| word.parse().unwrap()).collect();
        self.0.lock().unwrap()[partition as usize] = saved;
        Ok(())
    }

    fn has_digest(&self) -> bool {
        true
    }

    fn digest(&self, partition: u32, _: &Cancellation) -> Result<Digest, HostError> {
        Ok(Digest { value: self.0.lock().unwrap()[partition as usize].iter().sum(), version: 1 })
    }
}

/// The configuration of the voter `me`, whose data directory is in `root`.
pub fn builder(me: &str, voters: &[&str], host: &str, root: &Path) -> Builder {
    let mut builder = Builder::new(me).partitions(2).set("control_socket", "off");
    for (name, port) in voters.iter().zip(7001..) {
        builder = builder.member(name, &format!("{host}:{port}"));
    }
    builder.data_dir(root.join(me))
}

/// Starts the replicas twice. Each time all must have the transactions up to `last` except those that
/// are `missing`, pass `inspect`, and commit another.
pub fn check_and_continue(
    builders: &[Builder],
    last: u64,
    missing: &[u64],
    inspect: impl Fn(&[Shard]),
) {
    for last in [last, last + 1] {
        let hosts: Vec<Arc<Journal>> = builders.iter().map(|_| Arc::default()).collect();
        let mut shards = Vec::new();
        for (builder, host) in builders.iter().zip(&hosts) {
            shards.push(Shard::launch(builder.build().unwrap(), host.clone()).unwrap());
        }
        shards[0].wait_until(TIMEOUT, |state| state.is_leader).unwrap();
        let expected = [0, 1].map(|partition| {
            let numbers = (1..=last).filter(|number| !missing.contains(number));
            numbers.filter(|&number| partition_of(number) == partition).collect::<Vec<_>>()
        });
        for (shard, host) in shards.iter().zip(&hosts) {
            shard.read_barrier(TIMEOUT).wait().unwrap();
            assert_eq!(*host.0.lock().unwrap(), expected);
        }
        inspect(&shards);

        let next = last + 1;
        let receipt = shards[0].submit(partition_of(next), &log_of(next)).unwrap();
        assert_eq!(receipt.wait_timeout(TIMEOUT).unwrap().slot, next.div_ceil(2));
        std::thread::scope(|scope| {
            for shard in &shards {
                scope.spawn(|| shard.shutdown().unwrap());
            }
        });
    }
}
