//! The default host. It has several partitions, executes before it submits, holds executed
//! transactions in a batch, cannot undo, and takes time to save and load.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{mpsc, Arc, Mutex, OnceLock};
use std::time::Duration;

use harness::SOON;
use mako_raft::helper::host::{
    CallbackRole, Callbacks, HostDatabase, LogCall, PartitionCallbacks, PauseCallbacks,
};
use mako_raft::ids::{PartitionId, Slot};
use mako_raft::runtime::{Partition, StateReader, StateWriter};

pub const PARTITIONS: usize = 3;
pub const BATCH: usize = 4;
const TRANSACTION_BYTES: usize = 512;
/// Long enough for logs to be committed during a save or a load.
const CALLBACK_TIME: Duration = Duration::from_millis(20);

/// A partition's database: a hash of its transactions, in order.
pub type Table = u64;

fn apply(table: &mut Table, log: &[u8]) {
    for transaction in log.chunks(TRANSACTION_BYTES) {
        let id = u64::from_le_bytes(transaction[..8].try_into().unwrap());
        *table = (table.rotate_left(5) ^ id).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }
}

/// The replay of the committed log through every slot. All hosts of a shard share it.
#[derive(Default)]
pub struct Replay {
    tables: Mutex<[Vec<Table>; PARTITIONS]>,
    last_transaction: AtomicU64,
}

impl Replay {
    fn record(&self, partition: usize, slot: usize, log: &[u8]) {
        let mut table = self.at(partition, slot - 1);
        apply(&mut table, log);
        let tables = &mut self.tables.lock().unwrap()[partition];
        match tables.get(slot - 1) {
            Some(known) => assert_eq!(*known, table, "two logs in slot {slot}"),
            None => tables.push(table),
        }
    }

    fn at(&self, partition: usize, slot: usize) -> Table {
        slot.checked_sub(1).map_or(0, |index| self.tables.lock().unwrap()[partition][index])
    }

    pub fn latest(&self) -> [Table; PARTITIONS] {
        self.tables.lock().unwrap().each_ref().map(|tables| tables.last().copied().unwrap_or(0))
    }
}

/// A callback that the host has received. Saves and loads are those of partition 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Call {
    Gained,
    Lost,
    Pause,
    Resume,
    Save,
    Load,
}

type Hook = Box<dyn FnOnce() -> Result<(), String> + Send>;

#[derive(Default)]
struct Workers {
    leads: bool,
    is_paused: bool,
    batches: [Vec<u8>; PARTITIONS],
}

#[derive(Default)]
pub struct Host {
    replay: Arc<Replay>,
    /// Extra bytes in each part of a snapshot.
    ballast: usize,
    tables: Mutex<[Table; PARTITIONS]>,
    workers: Mutex<Workers>,
    ports: OnceLock<Vec<Arc<Partition>>>,
    calls: Mutex<Vec<Call>>,
    hooks: Mutex<BTreeMap<Call, Hook>>,
    wrong_saves: AtomicUsize,
}

impl Host {
    pub fn new(replay: Arc<Replay>, ballast: usize) -> Arc<Self> {
        Arc::new(Self { replay, ballast, ..Self::default() })
    }

    pub fn callbacks(self: &Arc<Self>) -> Callbacks {
        let mut callbacks = Callbacks::default();
        for partition in 0..PARTITIONS as u32 {
            let slot = PartitionCallbacks::default();
            for role in [CallbackRole::Leader, CallbackRole::Follower] {
                let host = self.clone();
                slot.register(role, Box::new(move |call| host.deliver(role, &call)));
            }
            slot.register_database(self.clone());
            callbacks.partitions.insert(PartitionId(partition), Arc::new(slot));
        }
        let host = self.clone();
        callbacks.election.register(Some(Box::new(move |code| host.set_leading(code == 1))));
        callbacks
    }

    pub fn connect(&self, ports: &[Arc<Partition>]) {
        self.ports.get_or_init(|| ports.to_vec());
    }

    fn deliver(&self, role: CallbackRole, call: &LogCall<'_>) -> u32 {
        let partition = call.partition as usize;
        self.replay.record(partition, call.slot as usize, call.log.bytes());
        if role == CallbackRole::Follower {
            apply(&mut self.tables.lock().unwrap()[partition], call.log.bytes());
        }
        0
    }

    fn set_leading(&self, leads: bool) {
        self.called(if leads { Call::Gained } else { Call::Lost }).unwrap();
        let mut workers = self.workers.lock().unwrap();
        workers.leads = leads;
        workers.batches = Default::default();
    }

    /// Executes this many transactions in every partition, unless the workers are stopped.
    pub fn execute(&self, transactions: usize) -> bool {
        let mut workers = self.workers.lock().unwrap();
        if !workers.leads || workers.is_paused {
            return false;
        }
        for (partition, batch) in workers.batches.iter_mut().enumerate() {
            for _ in 0..transactions {
                let id = self.replay.last_transaction.fetch_add(1, Ordering::Relaxed) + 1;
                let transaction = id.to_le_bytes().repeat(TRANSACTION_BYTES / 8);
                apply(&mut self.tables.lock().unwrap()[partition], &transaction);
                batch.extend(transaction);
                if batch.len() == BATCH * TRANSACTION_BYTES {
                    self.submit(partition, batch);
                }
            }
        }
        true
    }

    fn submit(&self, partition: usize, batch: &mut Vec<u8>) {
        // The transactions of a refused log stay in the database.
        let _ = self.ports.get().unwrap()[partition].submit(&std::mem::take(batch));
    }

    pub fn submit_batches(&self) {
        for (partition, batch) in self.workers.lock().unwrap().batches.iter_mut().enumerate() {
            if !batch.is_empty() {
                self.submit(partition, batch);
            }
        }
    }

    pub fn tables(&self) -> [Table; PARTITIONS] {
        *self.tables.lock().unwrap()
    }

    /// The number of saved parts that differed from a replay of the committed log.
    pub fn wrong_saves(&self) -> usize {
        self.wrong_saves.load(Ordering::Relaxed)
    }

    pub fn calls(&self) -> Vec<Call> {
        self.calls.lock().unwrap().clone()
    }

    pub fn count(&self, call: Call) -> usize {
        self.calls().into_iter().filter(|&seen| seen == call).count()
    }

    /// Runs `hook` at the start of the next such call. Its error fails a save or a load.
    pub fn on_next(&self, call: Call, hook: impl FnOnce() -> Result<(), String> + Send + 'static) {
        self.hooks.lock().unwrap().insert(call, Box::new(hook));
    }

    /// Blocks the next such call until the result is dropped.
    pub fn block_next(&self, call: Call) -> mpsc::Sender<()> {
        let (release, released) = mpsc::channel();
        self.on_next(call, move || {
            let _ = released.recv_timeout(2 * SOON);
            Ok(())
        });
        release
    }

    fn called(&self, call: Call) -> Result<(), String> {
        let hook = self.hooks.lock().unwrap().remove(&call);
        self.calls.lock().unwrap().push(call);
        hook.map_or(Ok(()), |hook| hook())
    }

    fn begin_part(&self, call: Call, partition: PartitionId) -> Result<(), String> {
        std::thread::sleep(CALLBACK_TIME);
        match partition {
            PartitionId(0) => self.called(call),
            _ => Ok(()),
        }
    }
}

impl PauseCallbacks for Host {
    fn pause(&self) {
        self.called(Call::Pause).unwrap();
        self.workers.lock().unwrap().is_paused = true;
        self.submit_batches();
    }

    fn resume(&self) {
        self.workers.lock().unwrap().is_paused = false;
        self.called(Call::Resume).unwrap();
    }
}

impl HostDatabase for Host {
    fn save(&self, partition: PartitionId, slot: Slot, mut writer: StateWriter) {
        let failure = self.begin_part(Call::Save, partition).err();
        let table = self.tables()[partition.0 as usize];
        let written = writer
            .write(&table.to_le_bytes())
            .and_then(|()| writer.give(vec![7; self.ballast].into()))
            .and_then(|()| writer.finish(failure));
        if written.is_ok() && table != self.replay.at(partition.0 as usize, slot.0 as usize) {
            self.wrong_saves.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn load(
        &self,
        partition: PartitionId,
        slot: Slot,
        reader: &mut StateReader,
    ) -> Result<(), String> {
        self.begin_part(Call::Load, partition)?;
        let (mut part, mut buffer) = (Vec::new(), vec![0; 10_000]);
        while let length @ 1.. = reader.read(&mut buffer)? {
            part.extend_from_slice(&buffer[..length]);
        }
        let table = self.replay.at(partition.0 as usize, slot.0 as usize);
        let expected = [&table.to_le_bytes()[..], &vec![7; self.ballast]].concat();
        assert!(part == expected, "the snapshot differs from the log through slot {slot}");
        self.tables.lock().unwrap()[partition.0 as usize] = table;
        Ok(())
    }

    fn saves_as_leader(&self) -> bool {
        false
    }
}
