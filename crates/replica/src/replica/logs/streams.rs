//! The partition streams inside one Raft log: slots, and long logs joined from their fragments.
//!
//! A pure function of the committed log: every replica that applies the same entries gives the same
//! slots to the same bytes. Where the log began behind logs that this process lacks, slots are counted and
//! nothing is delivered: the host's database would have a hole.

use std::collections::{BTreeMap, VecDeque};

use crate::ids::{LogIndex, PartitionId, Slot, Term, Time};

use crate::replica::log_start::{LogStart, OpenLogStart, StreamStart, Timestamps};
use crate::replica::output::{Delivery, DeliveryBody};
use crate::replica::payload::{Body, Fragment, Origin, Payload};

/// What a delivery costs in memory beside its payload, about.
const DELIVERY_OVERHEAD_BYTES: usize = 160;
/// An apply worker whose callback has not returned for so long stands still.
const STILL_MS: u64 = 100;

/// A long log whose last fragment has not been applied yet.
#[derive(Debug)]
struct OpenLog {
    origin: Origin,
    total: u64,
    length: u64,
    /// Empty where the log is only counted.
    fragments: Vec<Body>,
    /// False if the first fragments came before the log start.
    has_beginning: bool,
}

impl OpenLog {
    fn start(&self) -> OpenLogStart {
        OpenLogStart { origin: self.origin, total: self.total, length: self.length }
    }
}

#[derive(Debug, Default)]
struct Stream {
    /// The host has a site for this partition.
    is_own: bool,
    last_slot: Slot,
    /// Files of the host's own have what came through here.
    host_has: Slot,
    delivered: Slot,
    open: Option<OpenLog>,
    /// What the apply worker holds.
    held: VecDeque<Held>,
    held_bytes: usize,
    /// What was delivered when this was last looked at, and since when it is that.
    seen: Option<(Slot, Time)>,
    stands_still: bool,
}

/// A delivery that has not returned from its callbacks.
#[derive(Debug)]
struct Held {
    /// The entry that gave it.
    index: LogIndex,
    /// The first entry that waits for this callback. It is later than `index` if the logs have waited for the watermark.
    blocks: LogIndex,
    last_slot: Slot,
    /// After decompression, so that a slow callback is given no more time by logs that compress well.
    bytes: usize,
    /// So many of them are accounted for by the log in memory.
    shared_bytes: usize,
    is_own: bool,
}

/// All streams of a group.
#[derive(Debug)]
pub struct Streams {
    streams: BTreeMap<PartitionId, Stream>,
    last_term: Term,
    applied: LogIndex,
    held_bytes: usize,
    unshared_bytes: usize,
    /// The log began behind logs that were not delivered here.
    has_gap: bool,
    /// The host has reported a slot of its own files at some time.
    has_host_files: bool,
    /// The host has been given a log of another incarnation, or a snapshot.
    has_foreign_data: bool,
    /// The highest entry that any apply worker has completed since the last load.
    completed: LogIndex,
    /// The deliveries with logs of this incarnation that the apply workers hold.
    own_deliveries: usize,
    timestamps: Timestamps,
}

/// Why a committed entry can't be applied: a bug, or bytes of another version. The replica must stop.
pub type ApplyError = String;

impl Streams {
    /// Streams before the first entry. The host gets the logs of its `own` partitions.
    pub fn new(partitions: &[PartitionId], own: &[PartitionId]) -> Self {
        let stream = |p| Stream { is_own: own.contains(&p), ..Stream::default() };
        Self {
            streams: partitions.iter().map(|&p| (p, stream(p))).collect(),
            last_term: Term(0),
            applied: LogIndex(0),
            held_bytes: 0,
            unshared_bytes: 0,
            has_gap: false,
            has_host_files: false,
            has_foreign_data: false,
            completed: LogIndex(0),
            own_deliveries: 0,
            timestamps: Timestamps::default(),
        }
    }

    /// The host's database can have every log from the first on: none is missing here.
    pub fn is_complete(&self) -> bool {
        !self.has_gap
    }

    /// The database has changed, or will, by something that this incarnation did not execute.
    pub fn has_foreign_data(&self) -> bool {
        self.has_foreign_data || self.has_gap
    }

    /// The host will be given a snapshot or logs of other incarnations, whichever is quicker.
    pub fn expect_foreign_data(&mut self) {
        self.has_foreign_data = true;
    }

    /// No log is on its way to the host.
    pub fn is_idle(&self) -> bool {
        self.held_bytes == 0
    }

    /// No long log has begun that is not whole yet.
    pub fn is_between_logs(&self) -> bool {
        self.streams.values().all(|stream| stream.open.is_none())
    }

    /// Returns a copy that counts slots and delivers nothing. The log may then drop what the apply workers hold.
    pub fn fork(&mut self) -> Streams {
        self.unshare();
        let mut copy = Streams::new(&self.streams.keys().copied().collect::<Vec<_>>(), &[]);
        copy.move_to(self.last_applied(), &self.starts(), &self.timestamps);
        copy
    }

    /// Stops delivering, and continues at the position of `head` if there is one.
    pub fn skip_to(&mut self, head: Option<&Streams>) {
        self.has_gap = true;
        if let Some(head) = head {
            self.move_to(head.last_applied(), &head.starts(), &head.timestamps);
        }
    }

    /// The host has loaded the snapshot with this log start, and gets the logs after it.
    pub fn rewind(&mut self, start: &LogStart) {
        debug_assert!(self.is_idle());
        self.restart(start);
        (self.has_gap, self.has_foreign_data) = (false, true);
        self.completed = start.index;
        self.streams.values_mut().for_each(|stream| (stream.delivered, stream.host_has) = (stream.last_slot, Slot(0)));
    }

    /// Files of the host's own have the logs of `partition` through `slot`.
    pub fn host_has(&mut self, partition: PartitionId, slot: Slot) {
        self.has_host_files |= slot > Slot(0);
        self.streams.get_mut(&partition).into_iter().for_each(|stream| stream.host_has = slot);
    }

    /// The host's own files hold logs after the last applied entry.
    pub fn is_host_ahead(&self) -> bool {
        self.has_host_files && self.host_is_ahead().any(|is_ahead| is_ahead)
    }

    /// For each of the host's partitions, whether its own files hold logs after the last applied entry.
    pub fn host_is_ahead(&self) -> impl Iterator<Item = bool> + '_ {
        self.streams.values().filter(|stream| stream.is_own).map(|stream| stream.host_has > stream.last_slot)
    }

    /// What a log start says of the streams.
    pub fn starts(&self) -> Vec<StreamStart> {
        let start = |(&partition, stream): (&PartitionId, &Stream)| {
            let open = stream.open.as_ref().map(OpenLog::start);
            StreamStart { partition, last_slot: stream.last_slot, open }
        };
        self.streams.iter().map(start).collect()
    }

    /// Goes on behind a log start. Apply workers finish what they have.
    pub fn restart(&mut self, start: &LogStart) {
        self.move_to((start.index, start.term), &start.streams, &start.timestamps);
        self.unshare();
    }

    fn move_to(&mut self, last_applied: (LogIndex, Term), places: &[StreamStart], timestamps: &Timestamps) {
        self.timestamps.clone_from(timestamps);
        (self.applied, self.last_term) = last_applied;
        for place in places {
            let Some(stream) = self.streams.get_mut(&place.partition) else { continue };
            let is_as_it_was = stream.last_slot == place.last_slot && stream.open.as_ref().map(OpenLog::start) == place.open;
            if !is_as_it_was {
                // A new term may merely have discarded the fragments of the open log.
                let skips_nothing = place.open.is_none() && place.last_slot == stream.last_slot;
                let host_has_it = skips_nothing || place.required_slot() <= stream.host_has;
                self.has_gap |= stream.is_own && !host_has_it;
                stream.last_slot = place.last_slot;
                stream.open = place.open.map(|OpenLogStart { origin, total, length }| {
                    OpenLog { origin, total, length, fragments: Vec::new(), has_beginning: false }
                });
            }
        }
    }

    /// The log in memory no longer accounts for what the apply workers hold.
    fn unshare(&mut self) {
        for stream in self.streams.values_mut() {
            for held in &mut stream.held {
                self.unshared_bytes += std::mem::take(&mut held.shared_bytes);
            }
        }
    }

    /// Every committed entry passes here, in order, whatever it is. The first entry of a higher term
    /// discards every incomplete log, on every replica alike (contract section 5): its remaining
    /// fragments can't come any more.
    pub fn begin_entry(&mut self, index: LogIndex, term: Term) {
        assert!(index > self.applied, "entry {index} applied after {}", self.applied);
        assert!(term >= self.last_term, "term {term} applied after {}", self.last_term);
        self.applied = index;
        if term > self.last_term {
            self.last_term = term;
            self.streams.values_mut().for_each(|s| s.open = None);
        }
    }

    /// Applies the entry that `begin_entry` announced. `here` is this process's run; a delivery must pass
    /// [`Streams::hand_over`] on its way to the apply worker.
    pub fn apply(&mut self, payload: Payload, here: Origin) -> Result<Option<Delivery>, ApplyError> {
        let (origin, partition, body) = match payload {
            Payload::Logs { origin, partition, logs } => {
                self.note_timestamp(partition, logs.timestamp(), Timestamps::add_log);
                (origin, partition, Some(DeliveryBody::Logs(logs)))
            }
            Payload::Fragment { origin, partition, fragment } => {
                (origin, partition, self.join(origin, partition, fragment)?)
            }
            Payload::Promise { partition, timestamp } => {
                self.note_timestamp(partition, timestamp, Timestamps::advance);
                return Ok(None);
            }
            Payload::Control(_) => return Ok(None),
        };
        let Some(body) = body else { return Ok(None) };
        let has_gap = self.has_gap;
        let stream = self.stream(partition)?;
        let first_slot = Slot(stream.last_slot.0 + 1);
        stream.last_slot = Slot(stream.last_slot.0 + u64::from(body.logs()));
        let last_slot = stream.last_slot;
        if has_gap || !stream.is_own {
            return Ok(None);
        }
        self.has_foreign_data |= last_slot > stream.host_has && origin != here;
        Ok(Some(Delivery { partition, first_slot, executed_here: origin == here, cut: None, body }))
    }

    /// The logs of the last applied entry go to their apply worker. `shared`: the log in memory holds that entry too.
    pub fn hand_over(&mut self, delivery: &Delivery, shared: bool) {
        self.add_held(delivery, (self.applied, self.applied), shared);
    }

    /// The same for logs of the entry `index` that have waited, and that hold up the entries after `processed`.
    pub fn hand_over_late(&mut self, delivery: &Delivery, index: LogIndex, processed: LogIndex) {
        self.add_held(delivery, (index, LogIndex(processed.0 + 1)), false);
    }

    fn add_held(&mut self, delivery: &Delivery, (index, blocks): (LogIndex, LogIndex), shared: bool) {
        let Some(stream) = self.streams.get_mut(&delivery.partition) else { return };
        let last_slot = Slot(delivery.first_slot.0 + u64::from(delivery.body.logs()) - 1);
        let bytes = delivery.body.byte_len() + DELIVERY_OVERHEAD_BYTES;
        let shared_bytes = if shared { bytes.min(delivery.body.stored_bytes() + DELIVERY_OVERHEAD_BYTES) } else { 0 };
        stream.held.push_back(Held { index, blocks, last_slot, bytes, shared_bytes, is_own: delivery.executed_here });
        self.own_deliveries += usize::from(delivery.executed_here);
        stream.held_bytes += bytes;
        self.held_bytes += bytes;
        self.unshared_bytes += bytes - shared_bytes;
    }

    /// Before a log start: the host never got these logs, so they are missing unless its own files have them.
    pub fn take_back(&mut self, delivery: &Delivery) {
        if let Some(stream) = self.streams.get_mut(&delivery.partition) {
            stream.last_slot = stream.last_slot.min(Slot(delivery.first_slot.0 - 1));
        }
    }

    pub fn timestamps(&self) -> &Timestamps {
        &self.timestamps
    }

    pub fn timestamps_mut(&mut self) -> &mut Timestamps {
        &mut self.timestamps
    }

    /// The same for an entry that turns the watermark on.
    pub fn used_timestamps(&mut self) -> &mut Timestamps {
        if self.timestamps.is_empty() {
            self.timestamps = Timestamps::new(self.streams.keys().map(|&it| (it, 0)), 0);
        }
        &mut self.timestamps
    }

    fn note_timestamp(&mut self, partition: PartitionId, timestamp: u64, note: impl FnOnce(&mut Timestamps, PartitionId, u64)) {
        if timestamp > 0 {
            note(self.used_timestamps(), partition, timestamp);
        }
    }

    fn stream(&mut self, partition: PartitionId) -> Result<&mut Stream, ApplyError> {
        let applied = self.applied;
        self.streams
            .get_mut(&partition)
            .ok_or_else(|| format!("entry {applied} is for partition {partition}, which is not in this group"))
    }

    fn join(
        &mut self,
        origin: Origin,
        partition: PartitionId,
        fragment: Fragment,
    ) -> Result<Option<DeliveryBody>, ApplyError> {
        let (applied, has_gap) = (self.applied, self.has_gap);
        let stream = self.stream(partition)?;
        let is_counted_only = has_gap || !stream.is_own;
        if fragment.first {
            // A run that lost and regained leadership proposes an unfinished log anew from its start.
            stream.open = Some(OpenLog { origin, total: fragment.total, length: 0, fragments: Vec::new(), has_beginning: true });
        }
        // Without its beginning a fragment belongs to a log that a term change discarded.
        let Some(open) = stream.open.as_mut() else { return Ok(None) };
        if open.origin != origin || open.total != fragment.total || open.length != fragment.offset {
            return Err(format!(
                "entry {applied}: fragment at {} of {} does not continue the log of partition {partition} at {} of {}",
                fragment.offset, fragment.total, open.length, open.total
            ));
        }
        open.length += fragment.bytes.len() as u64;
        if !is_counted_only {
            open.fragments.push(fragment.bytes);
        }
        if !fragment.last {
            return Ok(None);
        }
        let done = stream.open.take().expect("just used");
        if !done.has_beginning {
            // The host's own files have this log, or nothing is delivered.
            stream.last_slot.0 += 1;
        }
        let timestamp = fragment.timestamp;
        self.note_timestamp(partition, timestamp, Timestamps::add_log);
        Ok(done.has_beginning.then_some(DeliveryBody::Joined { fragments: done.fragments, length: done.length as usize, timestamp }))
    }

    /// The callbacks of `partition` returned for everything through `slot`.
    pub fn delivered(&mut self, partition: PartitionId, slot: Slot) {
        let Some(stream) = self.streams.get_mut(&partition) else { return };
        // An abandoned replay may have handed over more slots than the log has.
        let last = stream.held.back().map_or(stream.last_slot, |held| held.last_slot.max(stream.last_slot));
        debug_assert!(slot <= last, "delivered {slot} of {last}");
        stream.delivered = stream.delivered.max(slot.min(last));
        while let Some(held) = stream.held.front().filter(|held| held.last_slot <= stream.delivered) {
            stream.held_bytes -= held.bytes;
            self.held_bytes -= held.bytes;
            self.unshared_bytes -= held.bytes - held.shared_bytes;
            self.own_deliveries -= usize::from(held.is_own);
            self.completed = self.completed.max(held.index);
            stream.held.pop_front();
        }
    }

    pub fn last_slot(&self, partition: PartitionId) -> Slot {
        self.streams.get(&partition).map_or(Slot(0), |stream| stream.last_slot)
    }

    /// The last delivered slot of `partition`, and the number of logs that its apply worker still has.
    pub fn progress(&self, partition: PartitionId) -> (Slot, u64) {
        let Some(Stream { delivered, held, .. }) = self.streams.get(&partition) else { return (Slot(0), 0) };
        (*delivered, held.back().map_or(0, |last| last.last_slot.0.saturating_sub(delivered.0)))
    }

    /// The host has seen no log of a later entry, as far as the apply workers have reported.
    pub fn reached_index(&self) -> LogIndex {
        if self.is_idle() {
            return self.completed;
        }
        self.streams.values().filter_map(|stream| Some(stream.held.front()?.index)).fold(self.completed, Ord::max)
    }

    /// An apply worker holds logs whose submitter awaits their delivery.
    pub fn holds_own_logs(&self) -> bool {
        self.own_deliveries > 0
    }

    /// The apply workers have discarded their logs.
    pub fn forget_queued(&mut self) {
        debug_assert!(!self.holds_own_logs());
        for stream in self.streams.values_mut() {
            stream.held.clear();
            stream.held_bytes = 0;
        }
        (self.held_bytes, self.unshared_bytes) = (0, 0);
    }

    /// What all apply workers hold.
    pub fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    /// What apply workers hold beside the log in memory.
    pub fn unshared_bytes(&self) -> usize {
        self.unshared_bytes
    }

    /// What apply workers hold whose callbacks return. One that is blocked holds up its own partition only.
    pub fn moving_bytes(&self) -> usize {
        self.streams.values().filter(|stream| !stream.stands_still).map(|stream| stream.held_bytes).sum()
    }

    /// Looks which apply workers stand still. Called on each tick while that matters.
    pub fn look(&mut self, now: Time) {
        for stream in self.streams.values_mut() {
            let since = stream.seen.filter(|&(slot, _)| slot == stream.delivered && !stream.held.is_empty()).map_or(now, |(_, at)| at);
            stream.seen = Some((stream.delivered, since));
            stream.stands_still = now.millis_since(since) >= STILL_MS;
        }
    }

    /// Every apply worker has delivered everything through this index. Where logs are missing nobody waits for what apply workers have.
    pub fn delivered_index(&self) -> LogIndex {
        self.before_first(|held| held.index)
    }

    /// The same, except that the time which logs have spent waiting for the watermark does not count as lag.
    pub fn processed_index(&self) -> LogIndex {
        self.before_first(|held| held.blocks)
    }

    fn before_first(&self, index: impl Fn(&Held) -> LogIndex) -> LogIndex {
        if self.held_bytes == 0 || self.has_gap {
            return self.applied;
        }
        let first = self.streams.values().filter_map(|stream| stream.held.front()).map(index).min();
        first.map_or(self.applied, |first| LogIndex(first.0 - 1))
    }

    /// The oldest entry that an apply worker holds, and the last slot that this worker has delivered.
    pub fn oldest_held(&self) -> Option<(LogIndex, Slot)> {
        self.streams.values().filter_map(|stream| Some((stream.held.front()?.index, stream.delivered))).min()
    }

    /// Index and term of the last applied entry.
    pub fn last_applied(&self) -> (LogIndex, Term) {
        (self.applied, self.last_term)
    }

    /// The last applied index.
    pub fn applied(&self) -> LogIndex {
        self.applied
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{ProcessId, RunId};
    use crate::types::samples::sample;
    use crate::replica::payload::{fragments, Chunk, ChunkWriter};

    const P: PartitionId = PartitionId(0);
    const HERE: Origin = Origin { process: ProcessId(0), run: RunId(1) };
    const THERE: Origin = Origin { process: ProcessId(1), run: RunId(2) };

    struct Applier {
        streams: Streams,
        index: u64,
    }

    impl Applier {
        fn new() -> Self {
            Self { streams: Streams::new(&[P, PartitionId(1)], &[P, PartitionId(1)]), index: 0 }
        }

        fn apply(&mut self, term: u64, chunk: &Chunk) -> Option<Delivery> {
            self.index += 1;
            self.streams.begin_entry(LogIndex(self.index), Term(term));
            self.streams.apply(Payload::parse(&chunk.bytes).unwrap(), HERE).unwrap().inspect(|it| self.streams.hand_over(it, true))
        }
    }

    fn logs(origin: Origin, partition: PartitionId, logs: &[&[u8]]) -> Chunk {
        let mut writer = ChunkWriter::new(origin, partition, 64);
        logs.iter().for_each(|log| writer.push(log));
        writer.seal()
    }

    #[test]
    fn slots_count_per_partition_and_the_origin_decides_the_role() {
        let mut a = Applier::new();
        let one = a.apply(1, &logs(HERE, P, &[b"a", b"b"])).unwrap();
        let other = a.apply(1, &logs(HERE, PartitionId(1), &[b"x"])).unwrap();
        let two = a.apply(1, &logs(THERE, P, &[b"c"])).unwrap();
        assert_eq!((one.first_slot, other.first_slot, two.first_slot), (Slot(1), Slot(1), Slot(3)));
        assert!(one.executed_here && !two.executed_here);
    }

    #[test]
    fn a_fragmented_log_has_the_slot_of_its_last_fragment() {
        let mut a = Applier::new();
        let cut: Vec<Chunk> = fragments(HERE, P, &[5; 10], 4).collect();
        assert!(a.apply(1, &cut[0]).is_none());
        let other = a.apply(1, &logs(HERE, PartitionId(1), &[b"between"])).unwrap();
        assert_eq!(other.first_slot, Slot(1));
        assert!(a.apply(1, &cut[1]).is_none());
        let joined = a.apply(1, &cut[2]).unwrap();
        assert_eq!(joined.first_slot, Slot(1));
        assert!(matches!(joined.body, DeliveryBody::Joined { length: 10, .. }));
    }

    #[test]
    fn a_higher_term_discards_an_incomplete_log_which_may_then_start_anew() {
        let mut a = Applier::new();
        let cut: Vec<Chunk> = fragments(HERE, P, &[5; 10], 4).collect();
        assert!(a.apply(1, &cut[0]).is_none());
        assert!(a.apply(2, &cut[1]).is_none(), "its beginning was discarded");
        assert!(a.apply(2, &cut[2]).is_none());
        assert!(cut.iter().filter_map(|c| a.apply(2, c)).count() == 1);
    }

    #[test]
    fn a_log_start_leaves_a_gap_if_it_completes_an_open_log_but_not_if_it_discards_it() {
        let has_gap = [1, 0].map(|slot| {
            let mut a = Applier::new();
            a.apply(1, &fragments(HERE, P, &[5; 10], 4).next().unwrap());
            let streams = vec![StreamStart { partition: P, last_slot: Slot(slot), open: None }];
            a.streams.restart(&LogStart { streams, ..sample(5, 2) });
            a.streams.has_gap
        });
        assert_eq!(has_gap, [true, false]);
    }

    #[test]
    fn the_delivered_index_waits_for_the_slowest_worker() {
        let mut a = Applier::new();
        a.apply(1, &logs(HERE, P, &[b"a"]));
        a.apply(1, &logs(HERE, PartitionId(1), &[b"x"]));
        assert_eq!(a.streams.delivered_index(), LogIndex(0));
        a.streams.delivered(PartitionId(1), Slot(1));
        assert_eq!(a.streams.delivered_index(), LogIndex(0));
        a.streams.delivered(P, Slot(1));
        assert_eq!(a.streams.delivered_index(), LogIndex(2));
    }

    /// As a replay beside a blocked callback has it, for as long as the log is.
    #[test]
    fn nothing_is_kept_of_what_other_workers_delivered_behind_a_blocked_one() {
        let mut a = Applier::new();
        a.apply(1, &logs(HERE, P, &[b"a"]));
        for slot in 1..=1000 {
            a.apply(1, &logs(HERE, PartitionId(1), &[b"x"]));
            a.streams.delivered(PartitionId(1), Slot(slot));
        }
        assert_eq!(a.streams.streams.values().map(|stream| stream.held.len()).sum::<usize>(), 1);
        assert_eq!(a.streams.delivered_index(), LogIndex(0));
        a.apply(1, &logs(HERE, PartitionId(1), &[b"y"]));
        a.streams.delivered(P, Slot(1));
        assert_eq!(a.streams.delivered_index(), LogIndex(1001));
        a.streams.delivered(PartitionId(1), Slot(1001));
        assert_eq!((a.streams.delivered_index(), a.streams.held_bytes()), (LogIndex(1002), 0));
    }

    #[test]
    fn a_compressed_entry_counts_with_its_original_size_until_it_is_delivered() {
        use crate::replica::payload::{codec::Encoder, compress};
        let (mut a, mut encoder) = (Applier::new(), Encoder::new(crate::types::link::Compression::Lz4));
        let chunk = compress(&logs(HERE, P, &[&[0; 100_000]]), &mut encoder, bytes::BytesMut::with_capacity).unwrap();
        a.apply(1, &chunk);
        assert!(chunk.bytes.len() < 1_000 && a.streams.held_bytes() > 100_000);
        assert!((100_000..101_000).contains(&(chunk.bytes.len() + a.streams.unshared_bytes())));
        a.streams.delivered(P, Slot(1));
        assert_eq!((a.streams.held_bytes(), a.streams.unshared_bytes()), (0, 0));
    }

    #[test]
    fn an_entry_of_a_foreign_partition_is_an_error() {
        let mut streams = Streams::new(&[P], &[P]);
        streams.begin_entry(LogIndex(1), Term(1));
        let payload = Payload::parse(&logs(HERE, PartitionId(9), &[b"a"]).bytes).unwrap();
        assert!(streams.apply(payload, HERE).unwrap_err().contains("partition 9"));
    }

    /// The start of a log that goes on behind what `applier` has applied.
    fn start_behind(applier: &Applier, term: u64) -> LogStart {
        LogStart { streams: applier.streams.starts(), ..sample(applier.index, term) }
    }

    #[test]
    fn behind_a_log_start_that_skips_logs_slots_are_counted_and_nothing_is_delivered() {
        let (mut whole, mut newcomer) = (Applier::new(), Applier::new());
        let cut: Vec<Chunk> = fragments(HERE, P, &[5; 10], 4).collect();
        whole.apply(1, &logs(HERE, P, &[b"a", b"b"]));
        whole.apply(1, &cut[0]);
        newcomer.streams.restart(&start_behind(&whole, 1));
        newcomer.index = whole.index;
        assert!(!newcomer.streams.is_complete());
        for chunk in [&cut[1], &cut[2], &logs(HERE, P, &[b"c"]), &logs(HERE, PartitionId(1), &[b"x"])] {
            whole.apply(1, chunk);
            assert!(newcomer.apply(1, chunk).is_none());
        }
        assert_eq!(newcomer.streams.starts(), whole.streams.starts());
        assert_eq!(newcomer.streams.delivered_index(), LogIndex(whole.index));
    }

    #[test]
    fn a_log_start_that_skips_no_log_leaves_the_database_whole() {
        let (mut leader, mut follower) = (Applier::new(), Applier::new());
        let cut: Vec<Chunk> = fragments(HERE, P, &[5; 10], 4).collect();
        for applier in [&mut leader, &mut follower] {
            applier.apply(1, &logs(HERE, P, &[b"a"]));
            applier.apply(1, &cut[0]);
        }
        leader.index += 5;
        follower.streams.restart(&start_behind(&leader, 1));
        follower.index = leader.index;
        assert!(follower.streams.is_complete());
        follower.apply(1, &cut[1]);
        let joined = follower.apply(1, &cut[2]).expect("its beginning was there");
        assert!(matches!(joined.body, DeliveryBody::Joined { length: 10, .. }));
    }

    #[test]
    fn a_log_start_inside_a_long_log_leaves_no_gap_if_the_hosts_files_have_that_log() {
        let cut: Vec<Chunk> = fragments(THERE, P, &[5; 8], 4).collect();
        let mut leader = Applier::new();
        leader.apply(1, &logs(THERE, P, &[b"a"]));
        leader.apply(1, &cut[0]);
        for (files, next) in [(Slot(1), None), (Slot(2), Some(Slot(3)))] {
            let mut follower = Applier { index: leader.index, ..Applier::new() };
            follower.streams.host_has(P, files);
            follower.streams.restart(&start_behind(&leader, 1));
            assert!(follower.apply(1, &cut[1]).is_none());
            assert_eq!(follower.apply(1, &logs(THERE, P, &[b"b"])).map(|it| it.first_slot), next);
        }
    }

    #[test]
    fn a_log_that_is_open_at_a_log_start_leaves_its_slot_to_the_next_term() {
        let mut leader = Applier::new();
        leader.apply(1, &fragments(THERE, P, &[5; 8], 4).next().unwrap());
        let mut follower = Applier { index: leader.index, ..Applier::new() };
        follower.streams.host_has(P, Slot(1));
        follower.streams.restart(&start_behind(&leader, 1));
        let next = follower.apply(2, &logs(THERE, P, &[b"a"]));
        assert_eq!(next.map(|it| it.first_slot), Some(Slot(1)));
    }

    #[test]
    fn partitions_that_the_host_has_no_site_for_are_counted() {
        let mut a = Applier { streams: Streams::new(&[P, PartitionId(1)], &[P]), index: 0 };
        assert!(a.apply(1, &logs(HERE, PartitionId(1), &[b"x"])).is_none());
        assert_eq!(a.apply(1, &logs(HERE, P, &[b"a"])).unwrap().first_slot, Slot(1));
        assert_eq!(a.streams.starts()[1].last_slot, Slot(1));
        assert!(a.streams.is_complete());
    }
}
