//! Histories of a replicated register under partitions and failover, checked by `todc-utils`.

use std::assert_matches;
use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{bounded, Sender};
use harness::shard::{shut_down, start_shard, wait_for_voters, Layout, NAMES};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::{Applied, Error, Host, Log, Pending, Shard};
use parking_lot::Mutex;
use todc_utils::specifications::register::{RegisterOperation, RegisterSpecification};
use todc_utils::{Action, History, WGLChecker};

use super::network::{private_address, Network};

const WRITERS: usize = 2;
const WRITES_PER_PHASE: usize = 12;
/// After this, a client gives up on a replica. Its write may still take effect.
const CLIENT_TIMEOUT: Duration = Duration::from_millis(250);

#[derive(Default)]
struct Register {
    value: AtomicU64,
    /// Every value that was applied, even if nobody has read it.
    applied: Mutex<Vec<u64>>,
}

impl Host for Register {
    fn apply(&self, log: Log<'_>) -> Vec<u8> {
        let value = u64::from_le_bytes(log.bytes.try_into().unwrap());
        self.value.store(value, Ordering::SeqCst);
        self.applied.lock().push(value);
        Vec::new()
    }

    fn save(&self, _: u32, output: &mut dyn Write) -> io::Result<()> {
        output.write_all(&self.value.load(Ordering::SeqCst).to_le_bytes())
    }

    fn load(&self, _: u32, input: &mut dyn Read) -> io::Result<()> {
        let mut bytes = [0; 8];
        input.read_exact(&mut bytes)?;
        self.value.store(u64::from_le_bytes(bytes), Ordering::SeqCst);
        Ok(())
    }
}

/// Its start and end on the logical clock. A write with an unknown outcome never ends.
struct Operation(u64, u64, RegisterOperation<u64>);

struct Experiment {
    layout: Layout,
    network: Arc<Network>,
    replicas: Vec<(Shard, Arc<Register>)>,
    uses_barrier: bool,
    clock: AtomicU64,
    history: Mutex<Vec<Operation>>,
    /// The writes that a client did not see applied, by value.
    unconfirmed: Mutex<Vec<(u64, Pending<Applied>)>>,
}

impl Experiment {
    fn start(uses_barrier: bool) -> Self {
        let layout = Layout::new();
        let network = Network::in_front_of(&layout);
        let (replicas, clock, history, unconfirmed) = Default::default();
        let mut it = Self { layout, network, replicas, uses_barrier, clock, history, unconfirmed };
        it.replicas = (0..3).map(|at| it.replica(at)).collect();
        it.replicas.iter().for_each(|(shard, _)| wait_for_voters(shard, &NAMES));
        it
    }

    fn replica(&self, at: usize) -> (Shard, Arc<Register>) {
        let builder = self.layout.builder(NAMES[at]).election_timeout(Duration::from_millis(400));
        let builder =
            builder.set("listen", &private_address(&self.layout, NAMES[at])).set("drain_ms", "0");
        let register = Arc::new(Register::default());
        (start_shard(&builder, register.clone()), register)
    }

    fn now(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::SeqCst) + 1
    }

    fn leader(&self) -> usize {
        eventually(|| {
            self.replicas.iter().position(|(shard, _)| shard.is_leader()).ok_or("no leader")
        })
    }

    /// Writes a value that no other write has.
    fn write(&self, at: usize) -> Result<(), Error> {
        let start = self.now();
        let receipt = self.replicas[at].0.submit(0, &start.to_le_bytes())?;
        let outcome = receipt.wait_timeout(CLIENT_TIMEOUT);
        if outcome.is_ok() {
            let write = Operation(start, self.now(), RegisterOperation::Write(start));
            self.history.lock().push(write);
        } else {
            self.unconfirmed.lock().push((start, receipt));
        }
        outcome.map(drop)
    }

    fn read(&self, at: usize, timeout: Duration) -> Result<(), Error> {
        let (start, (shard, register)) = (self.now(), &self.replicas[at]);
        if self.uses_barrier {
            shard.read_barrier(timeout).wait()?;
        }
        let value = RegisterOperation::Read(Some(register.value.load(Ordering::SeqCst)));
        self.history.lock().push(Operation(start, self.now(), value));
        Ok(())
    }

    /// Writes, and has every replica read after each write. `fault` strikes while the others go on.
    fn phase(&self, fault: impl Fn() + Sync) {
        let write_all = |writer: usize, readers: Vec<Sender<()>>| {
            for number in 0..WRITES_PER_PHASE {
                if (writer, number) == (0, WRITES_PER_PHASE / 3) {
                    fault();
                }
                eventually(|| (0..3).find(|&at| self.write(at).is_ok()).ok_or("no write succeeds"));
                readers.iter().for_each(|reader| _ = reader.try_send(()));
            }
        };
        std::thread::scope(|scope| {
            let start_reader = |at| {
                let (sender, written) = bounded(1);
                scope
                    .spawn(move || written.iter().for_each(|()| _ = self.read(at, CLIENT_TIMEOUT)));
                sender
            };
            let readers: Vec<Sender<()>> = (0..3).map(start_reader).collect();
            for (writer, readers) in std::iter::repeat_n(readers, WRITERS).enumerate() {
                scope.spawn(move || write_all(writer, readers));
            }
        });
    }

    fn heal(&self) {
        self.phase(|| self.network.isolate(None));
        (0..3).for_each(|at| eventually(|| self.read(at, SOON)));
    }

    /// Returns whether the history is linearizable.
    fn stop_and_check(self) -> bool {
        shut_down(self.replicas.iter().map(|(shard, _)| shard));
        let mut history = self.history.into_inner();
        for (value, receipt) in self.unconfirmed.into_inner() {
            match receipt.wait_timeout(Duration::ZERO) {
                // It is left out of the history, so the checker rejects any read of its value.
                Err(Error::Lost) => {
                    let has_applied = |(_, register): &(Shard, Arc<Register>)| {
                        register.applied.lock().contains(&value)
                    };
                    assert!(!self.replicas.iter().any(has_applied), "a lost write was applied");
                }
                Ok(_) | Err(Error::OutcomeUnknown) => {
                    history.push(Operation(value, u64::MAX, RegisterOperation::Write(value)));
                }
                Err(other) => panic!("a receipt after the shutdown: {other:?}"),
            }
        }
        let was_read = |value| {
            history
                .iter()
                .any(|it| matches!(it.2, RegisterOperation::Read(Some(read)) if read == value))
        };
        // A write that never ended, and that nobody has read, can be ordered last. Leaving it out
        // changes no verdict and keeps the search small.
        let operations =
            history.iter().filter(|Operation(start, end, _)| *end != u64::MAX || was_read(*start));
        let mut actions = Vec::new();
        for (client, &Operation(start, end, operation)) in operations.enumerate() {
            actions.extend([
                (start, client, Action::Call(operation)),
                (end, client, Action::Response(operation)),
            ]);
        }
        actions.sort_by_key(|&(time, ..)| time);
        let history = History::from_actions(
            actions.into_iter().map(|(_, client, action)| (client, action)).collect(),
        );
        WGLChecker::<RegisterSpecification<u64>>::is_linearizable(history)
    }
}

#[test]
fn reads_after_a_barrier_are_linearizable_under_partitions_and_failover() {
    let mut experiment = Experiment::start(true);
    for distance_from_leader in [0, 1, 0] {
        let victim = (experiment.leader() + distance_from_leader) % 3;
        experiment.phase(|| experiment.network.isolate(Some(victim)));
        let read = experiment.read(victim, CLIENT_TIMEOUT);
        assert_matches!(read, Err(Error::Unavailable(_)), "an isolated replica: {read:?}");
        experiment.heal();
    }
    let leader = experiment.leader();
    experiment.phase(|| experiment.replicas[leader].0.shutdown().unwrap());
    experiment.replicas[leader] = experiment.replica(leader);
    experiment.heal();
    assert!(experiment.stop_and_check());
}

#[test]
fn the_checker_rejects_the_same_history_without_the_barrier() {
    let experiment = Experiment::start(false);
    let leader = experiment.leader();
    experiment.phase(|| experiment.network.isolate(Some(leader)));
    experiment.heal();
    assert!(!experiment.stop_and_check());
}
