//! A member that starts again with a long log on disk, and callbacks that take it at their own
//! pace.

use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::Arc;

use harness::replicas::{config, Host, P0, P1};
use mako_raft::ids::{MemberId, PartitionId, ProcessId, RunId, Slot, Time};
use mako_raft::replica::lineage::{Lineage, Member};
use mako_raft::replica::message::{PeerMessage, Standing};
use mako_raft::replica::output::DeliveryBody;
use mako_raft::replica::payload::{ChunkWriter, Origin};
use mako_raft::replica::{Limits, Recovered, ReplicaConfig};
use mako_raft::storage::OlderEntries;
use raft::eraftpb::{Entry, HardState, Message, MessageType};

pub const MIB: usize = 1 << 20;
pub const LOG_BYTES: usize = 256 << 10;
/// Entries that come after the restart, at most.
pub const LATER_MAX: u64 = 100;
pub const TERM: u64 = 3;
/// What the apply workers may hold of a replay, and what one turn may read: the code's own limits with room
/// for one pass.
pub const HELD_MAX: usize = 20 * MIB;
pub const READ_PER_TURN_MAX: usize = 4 * MIB;

pub fn origin(process: u16) -> Origin {
    Origin { process: ProcessId(process), run: RunId(1 + u64::from(process)) }
}

pub fn lineage() -> Lineage {
    let member = |n: u16| Member { process: ProcessId(n), run: origin(n).run, id: id(n) };
    Lineage {
        generation: 1,
        id: 7,
        ancestors: Vec::new(),
        inherited: 0,
        members: (0..3).map(member).collect(),
    }
}

pub fn id(process: u16) -> MemberId {
    MemberId::new(1 + u64::from(process)).unwrap()
}

/// A log of `last` entries, all on disk: the empty one of a term, then one log each, of the
/// `partitions` in turn.
pub struct Disk {
    pub last: u64,
    pub partitions: u64,
    pub read: Arc<AtomicU64>,
    /// The process has no file handle left to read with.
    pub out_of_handles: Arc<AtomicBool>,
    /// What is read at once is one [`Record`], of which this counts what is in memory, and the logs
    /// of P0 in it are short.
    pub records: Option<Arc<AtomicU64>>,
}

impl Disk {
    fn entry(&self, index: u64) -> Entry {
        let is_short = self.records.is_some() && index.is_multiple_of(self.partitions);
        entry_of(index, self.partitions, if is_short { 100 } else { LOG_BYTES })
    }
}

/// What the disk log reads at once: entries of several partitions in one buffer. Counts what is in
/// memory of them.
pub struct Record {
    bytes: Vec<u8>,
    live: Arc<AtomicU64>,
}

impl Record {
    fn of(bytes: Vec<u8>, live: &Arc<AtomicU64>) -> bytes::Bytes {
        live.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        bytes::Bytes::from_owner(Record { bytes, live: live.clone() })
    }
}

impl AsRef<[u8]> for Record {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        self.live.fetch_sub(self.bytes.len() as u64, Ordering::Relaxed);
    }
}

/// The entries of a read in one record.
pub fn in_one_record(entries: &mut [Entry], live: &Arc<AtomicU64>) {
    let record =
        Record::of(entries.iter().flat_map(|entry| entry.data.iter().copied()).collect(), live);
    let mut at = 0;
    for entry in entries {
        let end = at + entry.data.len();
        entry.data = record.slice(at..end);
        at = end;
    }
}

pub fn entry(index: u64, partitions: u64) -> Entry {
    entry_of(index, partitions, LOG_BYTES)
}

pub fn entry_of(index: u64, partitions: u64, log_bytes: usize) -> Entry {
    let mut entry = Entry { index, term: TERM, ..Entry::default() };
    if index > 1 {
        let partition = PartitionId((index % partitions) as u32);
        let mut writer = ChunkWriter::new(origin(0), partition, log_bytes);
        writer.push(&vec![index as u8; log_bytes]);
        entry.data = writer.seal().bytes;
    }
    entry
}

impl OlderEntries for Disk {
    fn read(&self, low: u64, high: u64, max_bytes: u64) -> std::io::Result<Vec<Entry>> {
        assert!(high <= self.last + 1, "{high}");
        if self.out_of_handles.load(Ordering::Relaxed) {
            return Err(rustix::io::Errno::MFILE.into());
        }
        let mut bytes = 0;
        let mut entries = Vec::new();
        for index in low..high {
            let entry = self.entry(index);
            bytes += entry.data.len() as u64;
            if bytes > max_bytes && !entries.is_empty() {
                break;
            }
            self.read.fetch_add(entry.data.len() as u64, Ordering::Relaxed);
            entries.push(entry);
        }
        if let Some(live) = &self.records {
            in_one_record(&mut entries, live);
        }
        Ok(entries)
    }

    fn term(&self, _index: u64) -> std::io::Result<u64> {
        Ok(TERM)
    }
}

/// A member that starts again. Its callbacks take a log when the test says so.
pub struct Replaying {
    pub host: Host,
    /// Bytes that were read from its disk.
    read: Arc<AtomicU64>,
    /// See [`Disk::out_of_handles`].
    pub out_of_handles: Arc<AtomicBool>,
    /// Calls that have returned.
    pub called: u64,
    /// In its last report.
    pub credit: Option<u64>,
}

impl Deref for Replaying {
    type Target = Host;

    fn deref(&self) -> &Host {
        &self.host
    }
}

impl DerefMut for Replaying {
    fn deref_mut(&mut self) -> &mut Host {
        &mut self.host
    }
}

impl Replaying {
    /// A member with `last` entries on disk.
    pub fn restarted(process: u16, last: u64, now: Time) -> Self {
        Self::restarted_with(process, last, now, 1, Limits::default(), 0)
    }

    /// Its logs are of `partitions` in turn, and the last `tail` entries are in memory.
    pub fn restarted_with(
        process: u16,
        last: u64,
        now: Time,
        partitions: u64,
        limits: Limits,
        tail: u64,
    ) -> Self {
        let (read, out_of_handles) = (Arc::default(), Arc::default());
        let last_on_disk = last + LATER_MAX;
        let disk = Disk { last: last_on_disk, partitions, read, out_of_handles, records: None };
        Self::restarted_from(disk, process, last, now, limits, tail)
    }

    pub fn restarted_from(
        disk: Disk,
        process: u16,
        last: u64,
        now: Time,
        limits: Limits,
        tail: u64,
    ) -> Self {
        let recovered = Recovered {
            lineage: lineage(),
            member: id(process),
            hard_state: HardState { term: TERM, commit: last, ..HardState::default() },
            start: None,
            last_index: last,
            tail: (last + 1 - tail..=last).map(|index| entry(index, disk.partitions)).collect(),
            older: None,
            state: None,
            checkpoints: Vec::new(),
            host_has: Vec::new(),
        };
        Self::resumed(disk, process, recovered, now, limits)
    }

    pub fn resumed(
        disk: Disk,
        process: u16,
        recovered: Recovered,
        now: Time,
        limits: Limits,
    ) -> Self {
        let (read, out_of_handles) = (disk.read.clone(), disk.out_of_handles.clone());
        let partitions = [P0, P1][..disk.partitions as usize].to_vec();
        let config = ReplicaConfig {
            learners: Vec::new(),
            own_partitions: partitions.clone(),
            partitions,
            preferred: None,
            durable: true,
            older: Some(Box::new(disk)),
            limits,
            now,
            ..config(process, origin(process).run)
        };
        Self {
            host: Host::new(config, Some(recovered)),
            read,
            out_of_handles,
            called: 0,
            credit: None,
        }
    }

    /// One turn, with a disk that takes no time; what it sends, and how much it read, in `receive`
    /// before it too.
    pub fn turn(&mut self) -> (Vec<(ProcessId, PeerMessage)>, usize) {
        let sent = self.host.turn();
        for (_, message) in &sent {
            if let PeerMessage::Report(report) = message {
                self.credit = report.credit.map(|credit| credit.bytes);
            }
        }
        assert_eq!(self.host.lost, 0);
        self.host.persist();
        (sent, self.read.swap(0, Ordering::Relaxed) as usize)
    }

    pub fn held(&self) -> usize {
        self.worker.iter().map(|delivery| delivery.body.byte_len()).sum()
    }

    /// All that there is to do while the callbacks of P0 don't return.
    pub fn work_with_p0_blocked(&mut self) {
        while self.replica.has_work() {
            self.turn();
            let (worker, replica) = (&mut self.host.process.worker, &mut self.host.replica);
            worker.retain(|delivery| {
                if delivery.partition == P1 {
                    replica.delivered(P1, delivery.first_slot);
                }
                delivery.partition != P1
            });
        }
    }

    /// The callback of one log returns.
    pub fn deliver_one(&mut self) -> bool {
        let Some(delivery) = self.worker.pop_front() else { return false };
        let DeliveryBody::Logs(run) = &delivery.body else { panic!("these logs are short") };
        self.called += 1;
        assert_eq!(delivery.first_slot, Slot(self.called));
        assert!(run
            .iter()
            .all(|log| log.unwrap().bytes() == vec![(self.called + 1) as u8; LOG_BYTES]));
        self.replica.delivered(P0, delivery.first_slot);
        true
    }
}

/// Process 2, which leads, is connected to `host` and has sent `message` in `term`.
pub fn leader_sends(host: &mut Replaying, term: u64, mut message: Message, kind: MessageType) {
    (message.from, message.to, message.term) = (id(2).get(), id(1).get(), term);
    message.set_msg_type(kind);
    host.replica.receive(ProcessId(2), PeerMessage::Raft(lineage().id, Box::new(message)));
}

/// The next entry, when all before it are committed.
pub fn leader_appends(host: &mut Replaying, entry: Entry) {
    let before = entry.index - 1;
    let append = Message {
        index: before,
        log_term: TERM,
        commit: before,
        entries: vec![entry].into(),
        ..Message::default()
    };
    leader_sends(host, TERM, append, MessageType::MsgAppend);
}

pub fn meet(host: &mut Replaying, process: u16, member: MemberId) {
    let peer = ProcessId(process);
    host.replica.peer_up(peer, origin(process).run);
    host.replica.receive(
        peer,
        PeerMessage::Standing(Standing {
            member: Some((lineage(), member)),
            ..Standing::default()
        }),
    );
}
