//! What goes over from a former group: each log that was given to callbacks, or would have been.
//!
//! The rules are those of `replica/streams.rs`. A long log counts once its last fragment is there,
//! and the first entry of a later term discards what is incomplete. The successor has one term, so
//! nothing incomplete may get into it.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use mako_raft::ids::PartitionId;
use mako_raft::replica::control::Control;
use mako_raft::replica::payload::{Fragment, Origin, Payload};
use mako_raft::storage::OlderEntries;
use raft::eraftpb::{Entry, EntryType};

use super::former_logs::FormerLog;

/// Read at once from each group.
const READ_BYTES: u64 = 1 << 20;

/// Entries that belong together.
pub struct Piece {
    /// A batch of whole logs, all fragments of a long one, or a wish for a preferred leader.
    pub entries: Vec<Bytes>,
    /// What they hold; `None` for a wish.
    pub logs: Option<Logs>,
}

/// Logs of one partition.
pub struct Logs {
    pub partition: PartitionId,
    pub count: u64,
    /// Of the logs themselves.
    pub bytes: u64,
}

/// A long log whose end was not read yet.
struct OpenLog {
    origin: Origin,
    total: u64,
    length: u64,
    entries: Vec<Bytes>,
}

/// The complete logs of one group, in their order.
pub struct CompleteLogs<'a> {
    former: &'a FormerLog,
    reader: Box<dyn OlderEntries>,
    last: u64,
    /// The next entry.
    next: u64,
    /// Of the last one.
    term: u64,
    read: VecDeque<Entry>,
    open: BTreeMap<PartitionId, OpenLog>,
    keeps_wishes: bool,
}

impl<'a> CompleteLogs<'a> {
    /// From the first entry on.
    pub fn of(former: &'a FormerLog) -> Self {
        let (_, last, _) = former.end();
        Self {
            former,
            reader: former.log.reader(),
            last,
            next: 1,
            term: 0,
            read: VecDeque::new(),
            open: BTreeMap::new(),
            keeps_wishes: true,
        }
    }

    /// Wishes for a preferred leader stay behind.
    pub fn leave_out_wishes(&mut self) {
        self.keeps_wishes = false;
    }

    /// Every entry was read.
    pub fn is_over(&self) -> bool {
        self.next > self.last
    }

    /// How much was read, of `u32::MAX`.
    pub fn share_read(&self) -> u128 {
        u128::from(self.next - 1) * u128::from(u32::MAX) / u128::from(self.last.max(1))
    }

    /// Long logs whose ends are missing.
    pub fn unfinished(&self) -> usize {
        self.open.len()
    }

    /// Reads until a piece is complete; `None` at the end.
    pub fn next_piece(&mut self) -> Result<Option<Piece>, String> {
        while !self.is_over() {
            let Entry { index, term, entry_type, data, .. } = self.next_entry()?;
            if term > self.term {
                self.term = term;
                self.open.clear();
            }
            // The others are Raft's own.
            if entry_type == EntryType::EntryNormal && !data.is_empty() {
                let piece = self.take(data);
                let group = self.former.group;
                if let Some(piece) =
                    piece.map_err(|what| format!("{group}, entry {index}: {what}"))?
                {
                    return Ok(Some(piece));
                }
            }
        }
        Ok(None)
    }

    fn next_entry(&mut self) -> Result<Entry, String> {
        let index = self.next;
        if self.read.is_empty() {
            let read = self.reader.read(index, self.last + 1, READ_BYTES);
            self.read = read.map_err(|error| error.to_string())?.into();
        }
        self.next += 1;
        let group = self.former.group;
        self.read.pop_front().ok_or_else(|| format!("{group}: entry {index} is missing"))
    }

    /// What this entry completes.
    fn take(&mut self, data: Bytes) -> Result<Option<Piece>, String> {
        match Payload::parse(&data).map_err(|error| error.to_string())? {
            Payload::Logs { partition, logs, .. } => {
                let mut bytes = 0;
                for log in logs.iter() {
                    bytes += log.map_err(|error| error.to_string())?.bytes().len() as u64;
                }
                let logs = Logs { partition, count: logs.count().into(), bytes };
                Ok(Some(Piece { entries: vec![data], logs: Some(logs) }))
            }
            Payload::Fragment { origin, partition, fragment } => {
                self.join(origin, partition, &fragment, data)
            }
            Payload::Promise { .. } => Err("a log with a watermark cannot be converted".to_owned()),
            Payload::Control(control) => {
                let control = Control::decode(&control).map_err(|error| error.to_string())?;
                let is_kept = self.keeps_wishes && matches!(control, Control::Prefer(_));
                Ok(is_kept.then(|| Piece { entries: vec![data], logs: None }))
            }
        }
    }

    fn join(
        &mut self,
        origin: Origin,
        partition: PartitionId,
        fragment: &Fragment,
        data: Bytes,
    ) -> Result<Option<Piece>, String> {
        if fragment.first {
            let open = OpenLog { origin, total: fragment.total, length: 0, entries: Vec::new() };
            self.open.insert(partition, open);
        }
        // Without its beginning it belongs to a log that was discarded.
        let Some(open) = self.open.get_mut(&partition) else { return Ok(None) };
        if (open.origin, open.total, open.length) != (origin, fragment.total, fragment.offset) {
            let what = "a fragment does not continue the long log of partition";
            return Err(format!("{what} {partition}"));
        }
        open.length += fragment.bytes.len() as u64;
        open.entries.push(data);
        if !fragment.last {
            return Ok(None);
        }
        let done = self.open.remove(&partition).expect("it was just used");
        let logs = Logs { partition, count: 1, bytes: done.length };
        Ok(Some(Piece { entries: done.entries, logs: Some(logs) }))
    }
}
