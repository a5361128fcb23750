//! `restore` and `force-new-cluster` for a host with a watermark.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Read, Write};
use std::sync::{mpsc, Arc, Mutex};

use harness::shard::{start_shard, Layout};
use harness::SOON;
use mako_raft::{Execution, ExecutionStart, Host, Log, Shard};

use super::{member, until};

/// A log is one transaction, and its only byte is its timestamp.
struct Transactions {
    kept: Mutex<BTreeSet<u8>>,
    starts: mpsc::Sender<u64>,
}

impl Host for Transactions {
    fn apply(&self, log: Log<'_>) -> Vec<u8> {
        if log.cut.is_none_or(|cut| u64::from(log.bytes[0]) <= cut) {
            self.kept.lock().unwrap().insert(log.bytes[0]);
        }
        Vec::new()
    }

    fn save(&self, _: u32, output: &mut dyn Write) -> io::Result<()> {
        output.write_all(&Vec::from_iter(self.kept.lock().unwrap().clone()))
    }

    fn load(&self, _: u32, input: &mut dyn Read) -> io::Result<()> {
        *self.kept.lock().unwrap() = io::read_to_string(input)?.bytes().collect();
        Ok(())
    }

    fn execution(&self) -> Execution {
        Execution::WithWatermark
    }

    fn timestamp(&self, _: u32, log: &[u8]) -> Option<u64> {
        Some(log[0].into())
    }

    fn start_executing(&self, start: ExecutionStart) {
        let _ = self.starts.send(start.after);
    }
}

struct Replica {
    shard: Shard,
    host: Arc<Transactions>,
    starts: mpsc::Receiver<u64>,
}

impl Replica {
    fn start(layout: &Layout, me: &str, members: &[&str]) -> Self {
        let (sender, starts) = mpsc::channel();
        let host = Arc::new(Transactions { kept: Mutex::default(), starts: sender });
        let builder = member(layout, me, members).partitions(2).data_dir(layout.path(me));
        let builder = builder.set("drain_ms", if members.len() > 1 { "0" } else { "30000" });
        Self { shard: start_shard(&builder, host.clone()), host, starts }
    }

    /// Restores the backup with this name as a shard of one.
    fn restore(layout: &Layout, name: &str) -> Self {
        let backup = fs::read(layout.path(&format!("{name}.backup"))).unwrap();
        assert!(backup.starts_with(b"mako-raft backup 2\n"));
        let shard = format!("--member {name}=HOST:7001 --partitions 2 -P {name}");
        until(layout, 0, &format!("restore {shard} -r {name} {name}.backup"), "Restored");
        let meta = fs::read_to_string(layout.path(&format!("{name}/group-0/META"))).unwrap();
        assert!(meta.contains("format 7"), "{meta}");
        Self::start(layout, name, &[name])
    }

    /// The timestamp above which the host may execute, and what it has by then.
    fn next_start(&self) -> (u64, Vec<u8>) {
        let after = self.starts.recv_timeout(SOON).unwrap();
        (after, Vec::from_iter(self.host.kept.lock().unwrap().clone()))
    }

    /// Commits two transactions, of which only the first is below the watermark.
    fn commit(&self, [below, above]: [u8; 2]) {
        let receipt = self.shard.submit(0, &[below]).unwrap();
        // A log that came first in the Raft log would hold this one back.
        self.shard.promise(1, below.into()).unwrap();
        receipt.wait_timeout(SOON).unwrap();
        drop(self.shard.submit(1, &[above]).unwrap());
    }
}

/// Waits until the directory `name` has committed `timestamp` as its last entry.
fn wait_for_commit(layout: &Layout, name: &str, timestamp: u8) {
    until(layout, 0, &format!("log show {name}"), &format!("up to timestamp {timestamp}\n"));
}

#[test]
fn a_restore_applies_the_takeovers_and_clean_stops_in_its_backup() {
    let layout = Layout::new();
    let mut replica = Replica::start(&layout, "a", &["a"]);
    until(&layout, 0, "init -f a", "Created the shard");
    assert_eq!(replica.next_start(), (0, vec![]));
    // Without the takeover that has dropped 2, the second backup would bring it back.
    for (old, new, timestamps, kept) in
        [("a", "b", [1, 2], vec![1]), ("b", "c", [3, 4], vec![1, 3])]
    {
        replica.commit(timestamps);
        wait_for_commit(&layout, old, timestamps[1]);
        until(&layout, 0, &format!("backup -f {old} -o {new}.backup"), "no snapshot");
        drop(replica);
        replica = Replica::restore(&layout, new);
        assert_eq!(replica.next_start(), (timestamps[1].into(), kept));
    }

    replica.commit([5, 6]);
    replica.shard.shutdown().unwrap();
    until(&layout, 0, "backup -r c -o d.backup", "no snapshot");
    let replica = Replica::restore(&layout, "d");
    assert_eq!(replica.next_start(), (6, vec![1, 3, 5, 6]));

    replica.shard.snapshot(SOON).unwrap();
    until(&layout, 0, "backup -f d -o e.backup", "a snapshot of");
    drop(replica);
    assert_eq!(Replica::restore(&layout, "e").next_start(), (6, vec![1, 3, 5, 6]));
}

#[test]
fn a_survivor_drops_what_is_above_the_watermark_of_its_log() {
    let (layout, members) = (Layout::new(), ["a", "b"]);
    let [a, b] = members.map(|name| Replica::start(&layout, name, &members));
    until(&layout, 0, "init -f a", "Created the shard");
    a.next_start();
    a.commit([1, 2]);
    wait_for_commit(&layout, "b", 2);
    // In this order, b does not get the clean stop.
    drop((b, a));
    let survivor = Replica::start(&layout, "b", &members);
    until(&layout, 0, "force-new-cluster -f b -P b --yes", "b continues as the only voter");
    assert_eq!(survivor.next_start(), (2, vec![1]));
}

#[test]
fn a_backup_names_its_version_even_if_its_first_batches_predate_the_watermark() {
    struct Plain;
    impl Host for Plain {
        fn apply(&self, _: Log<'_>) -> Vec<u8> {
            Vec::new()
        }

        fn save(&self, _: u32, _: &mut dyn Write) -> io::Result<()> {
            Ok(())
        }

        fn load(&self, _: u32, _: &mut dyn Read) -> io::Result<()> {
            Ok(())
        }
    }
    let layout = Layout::new();
    let builder = member(&layout, "a", &["a"]).partitions(2).data_dir(layout.path("a"));
    let plain = Shard::start(builder.build().unwrap(), Arc::new(Plain)).unwrap();
    until(&layout, 0, "init -f a", "Created the shard");
    plain.wait_until(SOON, |state| state.is_leader).unwrap();
    for _ in 0..8 {
        plain.submit(0, &vec![0; 300_000]).unwrap().wait_timeout(SOON).unwrap();
    }
    plain.shutdown().unwrap();
    until(&layout, 0, "backup -r a -o plain.backup", "no snapshot");
    assert!(fs::read(layout.path("plain.backup")).unwrap().starts_with(b"mako-raft backup 1\n"));

    let replica = Replica::start(&layout, "a", &["a"]);
    replica.next_start();
    until(&layout, 0, "backup -f a -o b.backup", "no snapshot");
    drop(replica);
    assert_eq!(Replica::restore(&layout, "b").next_start(), (0, vec![0]));
}
