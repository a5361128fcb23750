//! Committed logs that wait for the watermark, and everything that comes after them.
//!
//! There is one queue for all partitions, so the host always has a prefix of the Raft log. The
//! queue owns its bytes, so the Raft log does not have to stay in memory for it.

use std::collections::VecDeque;
use std::io;

use bytes::Bytes;
use raft::eraftpb::Entry;

use super::outbox::Decided;
use crate::ids::{LogIndex, Time};
use crate::replica::log_start::LogStart;
use crate::replica::output::Delivery;
use crate::replica::payload::Body;
use crate::types::snapshot::{Spill, SpillError};

/// The spill is read in pieces of this size.
const READ_BYTES: u64 = 256 << 10;
const RECOUNTED_ITEMS_MAX: usize = 16;

/// Something that happens once the host has been given exactly the logs before it.
#[derive(Debug)]
pub enum Marker {
    /// A save at this point, in this lineage.
    Save(u64, Box<LogStart>),
    /// The host hashes its database at this entry.
    Check(LogIndex),
}

#[derive(Debug)]
pub enum Item {
    Logs(Delivery),
    /// The host learns the outcomes of its logs in order.
    Outcome(Decided),
    Marker(Marker),
}

impl Item {
    fn logs(&self) -> u64 {
        match self {
            Self::Logs(delivery) => delivery.body.logs().into(),
            Self::Outcome(_) | Self::Marker(_) => 0,
        }
    }

    fn own_logs(&self) -> u64 {
        match self {
            Self::Logs(delivery) if delivery.executed_here => delivery.body.logs().into(),
            Self::Outcome(outcome) => outcome.logs.into(),
            Self::Logs(_) | Self::Marker(_) => 0,
        }
    }

    fn buffers(&mut self) -> &mut [Body] {
        match self {
            Self::Logs(delivery) => delivery.body.bodies_mut(),
            Self::Outcome(_) | Self::Marker(_) => &mut [],
        }
    }

    fn memory_bytes(&mut self) -> usize {
        size_of::<Waiting>() + self.buffers().iter().map(|it| it.stored().len()).sum::<usize>()
    }
}

struct Waiting {
    item: Item,
    /// The first entry that is not delivered while this item waits.
    index: LogIndex,
    /// The watermark that releases it.
    timestamp: u64,
    /// This many of its first buffers are in the spill.
    spilled: usize,
}

/// A queue of buffers on disk.
struct BufferSpill {
    spill: Box<dyn Spill>,
    pushed: u64,
    read_ahead: VecDeque<Entry>,
    /// The last push will succeed if it is repeated later.
    is_busy: bool,
}

impl BufferSpill {
    fn new(spill: Box<dyn Spill>) -> Self {
        Self { spill, pushed: 0, read_ahead: VecDeque::new(), is_busy: false }
    }

    fn push(&mut self, data: &Bytes) -> bool {
        let entry = Entry { index: self.pushed + 1, data: data.clone(), ..Entry::default() };
        let result = self.spill.push(&entry);
        self.is_busy = result == Err(SpillError::Busy);
        result.inspect(|()| self.pushed += 1).is_ok()
    }

    fn pop(&mut self) -> io::Result<Bytes> {
        if let Some(first) = self.spill.first()
            && self.read_ahead.is_empty()
        {
            self.read_ahead = self.spill.read(first, READ_BYTES)?.into();
        }
        let entry = self.read_ahead.pop_front().ok_or(io::ErrorKind::UnexpectedEof)?;
        self.spill.release_through(entry.index);
        Ok(entry.data)
    }
}

#[derive(Default)]
pub struct HeldLogs {
    queue: VecDeque<Waiting>,
    logs: u64,
    own_logs: u64,
    saves: usize,
    memory_bytes: usize,
    memory_limit: usize,
    /// The size of the largest item so far.
    largest_bytes: usize,
    spill: Option<BufferSpill>,
    /// The items before this position stay where they are, because the spill is read in order.
    next_to_spill: usize,
    /// Since when the first item has waited for the watermark.
    waits_since: Option<Time>,
}

impl HeldLogs {
    pub fn new(spill: Option<Box<dyn Spill>>, memory_limit: usize) -> Self {
        Self { spill: spill.map(BufferSpill::new), memory_limit, ..Self::default() }
    }

    pub fn set_memory_limit(&mut self, bytes: usize) {
        self.memory_limit = bytes;
    }

    pub fn push(&mut self, index: LogIndex, mut item: Item) {
        let mut timestamp = 0;
        if let Item::Logs(delivery) = &item {
            timestamp = delivery.body.timestamp();
            self.logs += u64::from(delivery.body.logs());
        }
        self.saves += usize::from(matches!(item, Item::Marker(Marker::Save(..))));
        self.own_logs += item.own_logs();
        let bytes = item.memory_bytes();
        self.memory_bytes += bytes;
        self.largest_bytes = self.largest_bytes.max(bytes);
        self.queue.push_back(Waiting { item, index, timestamp, spilled: 0 });
        self.spill_excess();
    }

    /// Spilling begins at half the limit, which leaves time for a busy disk.
    fn spill_excess(&mut self) {
        let Some(spill) = &mut self.spill else { return };
        spill.is_busy = false;
        while self.memory_bytes > self.memory_limit / 2 {
            let Some(waiting) = self.queue.get_mut(self.next_to_spill) else { return };
            for buffer in waiting.item.buffers()[waiting.spilled..].iter_mut().map(Body::stored_mut)
            {
                if !spill.push(buffer) {
                    return;
                }
                self.memory_bytes -= std::mem::take(buffer).len();
                waiting.spilled += 1;
            }
            self.next_to_spill += 1;
        }
        self.next_to_spill = self.queue.len();
    }

    pub fn tick(&mut self, watermark: u64, now: Time) {
        self.spill_excess();
        if self.awaited_timestamp() > watermark {
            self.waits_since.get_or_insert(now);
        } else {
            self.waits_since = None;
        }
    }

    /// A takeover decides all waiting logs. Returns whether it drops any that were executed here.
    #[must_use]
    pub fn cut(&mut self, cut: u64) -> bool {
        let mut drops_own = false;
        for waiting in self.queue.iter_mut().filter(|waiting| waiting.timestamp > cut) {
            waiting.timestamp = 0;
            if let Item::Logs(delivery) = &mut waiting.item {
                delivery.cut = Some(cut);
                drops_own |= delivery.executed_here;
            }
        }
        drops_own
    }

    /// The first item, if the watermark allows it, and whether it has to be read from disk.
    pub fn ready(&self, watermark: u64) -> Option<(&Item, bool)> {
        let first = self.queue.front().filter(|first| first.timestamp <= watermark)?;
        Some((&first.item, first.spilled > 0))
    }

    /// Takes the first item, with its entry.
    pub fn pop(&mut self) -> io::Result<Option<(LogIndex, Item)>> {
        let Some(Waiting { mut item, index, spilled, .. }) = self.remove_first() else {
            return Ok(None);
        };
        if let Some(spill) = &mut self.spill {
            for buffer in &mut item.buffers()[..spilled] {
                *buffer.stored_mut() = spill.pop()?;
            }
        }
        Ok(Some((index, item)))
    }

    /// Takes all items. The bytes of their logs must not be used.
    pub fn clear(&mut self) -> Vec<Item> {
        if let Some(spill) = self.spill.as_mut()
            && !self.queue.is_empty()
        {
            spill.spill.release_through(u64::MAX);
            spill.read_ahead.clear();
        }
        std::iter::from_fn(|| self.remove_first()).map(|waiting| waiting.item).collect()
    }

    fn remove_first(&mut self) -> Option<Waiting> {
        let mut first = self.queue.pop_front()?;
        if let Item::Logs(delivery) = &first.item {
            self.logs -= u64::from(delivery.body.logs());
        }
        self.saves -= usize::from(matches!(first.item, Item::Marker(Marker::Save(..))));
        self.own_logs -= first.item.own_logs();
        self.memory_bytes -= first.item.memory_bytes();
        self.next_to_spill = self.next_to_spill.saturating_sub(1);
        self.waits_since = None;
        Some(first)
    }

    /// Panics if the counters disagree with the queue. A long queue is checked only at its ends.
    pub fn validate(&self) {
        let (first, last) = (self.queue.front(), self.queue.back());
        assert!(first.map(|it| it.index) <= last.map(|it| it.index));
        assert!(self.next_to_spill <= self.queue.len() && self.saves <= 1);
        assert!(self.memory_bytes >= self.queue.len() * size_of::<Waiting>());
        assert!(self.memory_bytes <= self.queue.len() * self.largest_bytes);
        if self.queue.len() <= RECOUNTED_ITEMS_MAX {
            let sum = |count: fn(&Item) -> u64| self.queue.iter().map(|it| count(&it.item)).sum();
            assert_eq!((self.logs, self.own_logs), (sum(Item::logs), sum(Item::own_logs)));
        }
    }

    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// The spill is missing, full or too slow.
    pub fn is_full(&self) -> bool {
        self.memory_bytes > self.memory_limit
    }

    /// The logs of the slowest partitions have filled the memory a second time.
    pub fn is_overfull(&self) -> bool {
        self.memory_bytes > 2 * self.memory_limit
    }

    /// The memory is full, but only until the spill has written what it has.
    pub fn awaits_spill(&self) -> bool {
        self.is_full() && self.spill.as_ref().is_some_and(|it| it.is_busy)
    }

    /// The memory that stays in use after a busy spill has caught up. It takes only the buffers.
    pub fn lasting_bytes(&self) -> usize {
        if self.awaits_spill() {
            self.queue.len() * size_of::<Waiting>()
        } else {
            self.memory_bytes
        }
    }

    /// Overfull, and waiting for the spill would not change that.
    pub fn stays_overfull(&self) -> bool {
        self.lasting_bytes() > 2 * self.memory_limit
    }

    pub fn largest_bytes(&self) -> usize {
        self.largest_bytes
    }

    pub fn has_save(&self) -> bool {
        self.saves > 0
    }

    pub fn first_index(&self) -> Option<LogIndex> {
        self.queue.front().map(|first| first.index)
    }

    /// The watermark that the first item needs.
    pub fn awaited_timestamp(&self) -> u64 {
        self.queue.front().map_or(0, |first| first.timestamp)
    }

    pub fn waited_ms(&self, now: Time) -> u64 {
        self.waits_since.map_or(0, |since| now.millis_since(since))
    }

    pub fn logs(&self) -> u64 {
        self.logs
    }

    /// The logs that were accepted here, and whose outcome the host has not been told.
    pub fn own_logs(&self) -> u64 {
        self.own_logs
    }

    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    pub fn spilled_bytes(&self) -> u64 {
        self.spill.as_ref().map_or(0, |it| it.spill.bytes())
    }
}
