//! A host written against release ccefb104 (0.7.0). It follows that release's production checklist:
//! it has snapshots, and its three replicas have data directories, a shard name and a manual
//! bootstrap.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::Arc;
use std::thread;

use mako_raft::config::members::parse_address;
use mako_raft::config::settings::BootstrapMode;
use mako_raft::config::Builder;
use mako_raft::shard::{MemberChange, Report, Role};
use mako_raft::{Applied, Batch, Cancellation, Declarations, Digest, Error, Execution, Host};
use mako_raft::{HostError, Log, Pending, SaveMode, Shard, State};

use super::address::own_address;
use super::support::TIMEOUT;

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Each log is a number, which is added to the sum of its partition.
#[derive(Default)]
struct Sums([AtomicU64; 2]);

impl Sums {
    fn of(&self, partition: u32) -> &AtomicU64 {
        &self.0[partition as usize]
    }
}

impl Host for Sums {
    fn apply(&self, Log { partition, bytes, .. }: Log<'_>) -> Vec<u8> {
        let number = u64::from_le_bytes(bytes.try_into().unwrap());
        (self.of(partition).fetch_add(number, SeqCst) + number).to_string().into_bytes()
    }

    fn has_batches(&self) -> bool {
        true
    }

    fn end_batch(&self, Batch { slot, .. }: Batch<'_>) -> Result<(), HostError> {
        if slot == 0 {
            Err("a batch has no logs".into())
        } else {
            Ok(())
        }
    }

    fn save(&self, partition: u32, output: &mut dyn Write) -> io::Result<()> {
        output.write_all(&self.of(partition).load(SeqCst).to_le_bytes())
    }

    fn load(&self, partition: u32, input: &mut dyn Read) -> io::Result<()> {
        let mut bytes = [0; 8];
        input.read_exact(&mut bytes)?;
        self.of(partition).store(u64::from_le_bytes(bytes), SeqCst);
        Ok(())
    }

    fn save_mode(&self) -> SaveMode {
        SaveMode::Blocking
    }

    fn has_digest(&self) -> bool {
        true
    }

    fn digest(&self, partition: u32, _: &Cancellation) -> Result<Digest, HostError> {
        Ok(Digest { value: self.of(partition).load(SeqCst), version: 1 })
    }

    fn execution(&self) -> Execution {
        Execution::AfterCommit
    }

    fn declarations(&self) -> Declarations {
        Declarations::default().with_format(2)
    }
}

struct Replica {
    shard: Shard,
    host: Arc<Sums>,
}

impl Replica {
    fn launch(builder: Builder, data_dir: &Path) -> Self {
        let builder = builder.data_dir(data_dir).bootstrap(BootstrapMode::Manual);
        let host = Arc::new(Sums::default());
        Self { shard: Shard::launch(builder.build().unwrap(), host.clone()).unwrap(), host }
    }

    fn wait_until(&self, condition: impl Fn(&State) -> bool) -> State {
        self.shard.wait_until(TIMEOUT, condition).unwrap()
    }

    fn add(&self, partition: u32, number: u64) -> Applied {
        self.wait_until(|state| state.is_leader);
        let receipt: Pending<Applied> =
            self.shard.submit(partition, &number.to_le_bytes()).unwrap();
        receipt.wait_timeout(TIMEOUT).unwrap()
    }

    fn read(&self) -> [u64; 2] {
        self.wait_until(|state| state.leader.is_some() && state.role != Role::Unformed);
        self.shard.read_barrier(TIMEOUT).wait().unwrap();
        [0, 1].map(|partition| self.host.of(partition).load(SeqCst))
    }
}

fn launch_all(address: &str, root: &Path) -> [Replica; 3] {
    NAMES.map(|me| {
        let mut builder = Builder::new(me).partitions(2).shard_name("production.sums");
        for (name, port) in NAMES.into_iter().zip(7001..) {
            builder = builder.member(name, &format!("{address}:{port}"));
        }
        Replica::launch(builder, &root.join(me))
    })
}

fn create(address: &str, root: &Path) -> [Replica; 3] {
    let replicas = launch_all(address, root);
    replicas[0].shard.init(TIMEOUT).unwrap();
    for replica in &replicas {
        replica.wait_until(|state| state.host_format == 2);
    }
    replicas
}

fn shut_down(replicas: [Replica; 3]) {
    thread::scope(|scope| {
        for replica in &replicas {
            scope.spawn(|| replica.shard.shutdown().unwrap());
        }
    });
    assert!(matches!(replicas[0].shard.state(), Err(Error::ShutDown)));
}

#[test]
fn the_shard_is_created_once_and_keeps_its_logs_through_a_restart() {
    let (address, root) = (own_address(), tempfile::tempdir().unwrap());
    let replicas = create(&address, root.path());
    let [a, b, c] = &replicas;
    assert!(matches!(b.shard.init(TIMEOUT), Err(Error::Refused(_))));

    let Applied { slot, response, .. } = a.add(1, 5);
    assert_eq!((slot, response.as_slice()), (1, &b"5"[..]));
    assert_eq!(c.read(), [0, 5]);
    assert!(matches!(b.shard.try_submit(0, &[0; 8]), Err(Error::NotLeader { .. })));
    let saved = c.shard.snapshot(TIMEOUT).unwrap();
    a.add(0, 7);
    assert!(a.shard.backup(root.path().join("backup"), TIMEOUT).unwrap() > saved);
    assert!(a.shard.check(TIMEOUT).unwrap().is_equal());
    shut_down(replicas);

    let replicas = launch_all(&address, root.path());
    assert_eq!(replicas[0].add(1, 1).slot, 2);
    assert_eq!(replicas[2].read(), [7, 6]);
    shut_down(replicas);
}

#[test]
fn the_shard_is_observed_and_operated_through_its_handle() {
    let (address, root) = (own_address(), tempfile::tempdir().unwrap());
    let replicas = create(&address, root.path());
    let [a, b, _] = &replicas;
    a.add(0, 3);

    a.shard.publish("a:6379").unwrap();
    let State { members, published, .. } = b.wait_until(|state| !state.published.is_empty());
    assert_eq!(members, NAMES);
    assert_eq!(published, BTreeMap::from([("a".into(), "a:6379".into())]));
    let report: Report = serde_json::from_str(&a.shard.status_json()).unwrap();
    assert_eq!(report.shard_name.as_deref(), Some("production.sums"));
    a.shard.set_snapshot_bytes(16);
    a.shard.watch_queue(0, 8).wait_timeout(TIMEOUT).unwrap();

    a.shard.transfer_leadership("b", TIMEOUT).unwrap();
    assert_eq!(b.add(0, 4).response, b"7");

    let change = MemberChange::Add("d".into(), parse_address(&format!("{address}:7004")).unwrap());
    b.shard.change_members(change, TIMEOUT).unwrap();
    let builder = Builder::new("d").members_yaml(&b.shard.members_yaml());
    let newcomer = Replica::launch(builder, &root.path().join("d"));
    assert_eq!(newcomer.read(), [7, 0]);
    assert_eq!(b.shard.members().members.len(), 4);
    newcomer.shard.shutdown().unwrap();
    shut_down(replicas);
}
