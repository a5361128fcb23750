//! The receiver's side: who asks whom, where its log waits, and when its database counts as complete.
//!
//! What is received goes to the host, or to this member's disk.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::ids::{Level, LogIndex, PartitionId, ProcessId, Time};
use crate::replica::group::Replica;
use crate::replica::log_start::LogStart;
use crate::replica::membership::peers::Peer;
use crate::replica::message::StateMessage;
use crate::replica::node::Node;
use crate::replica::output::{Event, KeptState, Severity, StateOrder, WorkItem};

use super::giving::WINDOW_BYTES;
use super::StateTransfer;

/// Who was asked says within this time where it saves, or that it does not.
const ANSWER_MS: u64 = 10_000;
/// After a transfer that came to nothing the next one begins so much later, then ever later.
const RETRY_MS: u64 = 100;
const RETRY_MS_MAX: u64 = 10_000;
/// The same bound where the donor refused before it began. That has cost no host anything, and the log grows meanwhile.
const ASK_AGAIN_MS_MAX: u64 = 400;

/// The transfer that this member asked for.
pub(super) struct Receiving {
    from: ProcessId,
    number: u64,
    since: Time,
    purpose: Purpose,
    stage: Stage,
}

/// Where the state goes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// To the host, whose database misses logs.
    Host,
    /// To the disk.
    Disk,
}

enum Stage {
    /// For a database that was not saved before this entry.
    Asked(LogIndex),
    Loading(Loading),
}

/// The host has loaded a database, and gets logs that the others may have dropped: until they are delivered here as well, nobody
/// counts on this one.
pub(super) struct CatchingUp {
    from: ProcessId,
    since: Time,
    bytes: u64,
}

impl CatchingUp {
    pub(super) fn transfer(&self) -> StateTransfer {
        StateTransfer::Loading(self.from, self.bytes)
    }
}

struct Loading {
    /// Where the database was saved: what comes behind it is delivered.
    start: Box<LogStart>,
    flows: BTreeMap<PartitionId, Flow>,
    /// The host has all of it.
    is_loaded: bool,
}

/// One partition's state on its way.
#[derive(Default)]
struct Flow {
    received: u64,
    taken: u64,
}

impl Receiving {
    fn is(&self, from: ProcessId, number: u64) -> bool {
        (self.from, self.number) == (from, number)
    }

    pub(super) fn transfer(&self) -> StateTransfer {
        let received = match &self.stage {
            Stage::Asked(_) => 0,
            Stage::Loading(loading) => loading.received(),
        };
        match self.purpose {
            Purpose::Host => StateTransfer::Loading(self.from, received),
            Purpose::Disk => StateTransfer::Keeping(self.from, received),
        }
    }
}

impl Loading {
    fn received(&self) -> u64 {
        self.flows.values().map(|flow| flow.received).sum()
    }
}

impl super::HostState {
    pub(super) fn is_receiving_from(&self, process: ProcessId) -> bool {
        self.receiving.as_ref().is_some_and(|receiving| receiving.from == process)
    }

    fn loads_behind(&self) -> Option<LogIndex> {
        let receiving = self.receiving.as_ref();
        match &receiving.filter(|receiving| receiving.purpose == Purpose::Host)?.stage {
            Stage::Loading(loading) if loading.is_loaded => Some(loading.start.index),
            // Should nothing come of it, an earlier database can still be loaded: the one on this disk.
            Stage::Asked(_) | Stage::Loading(_) => Some(LogIndex(0)),
        }
    }

    fn loading_from(&mut self, process: ProcessId, number: u64) -> Option<&mut Loading> {
        match &mut self.receiving.as_mut().filter(|it| it.is(process, number))?.stage {
            Stage::Loading(loading) => Some(loading),
            Stage::Asked(_) => None,
        }
    }
}

impl Replica {
    /// The host's database has all logs, up to some that are on their way to it, which others have as well.
    pub(in crate::replica) fn has_database(&self) -> bool {
        self.streams.is_complete() && self.host_state.catching_up.is_none()
    }

    /// The log is applied no further than this, until the host has loaded what belongs there.
    pub(in crate::replica) fn applies_through(&self) -> Option<LogIndex> {
        self.host_state.loads_behind().or_else(|| Some(self.kept_to_load()?.index))
    }

    /// Called on each tick of a member.
    pub(in crate::replica) fn mind_database(&mut self) {
        self.complete_database();
        self.count_on_database();
        self.cut_log();
        let now = self.clock.now;
        match &self.host_state.receiving {
            Some(Receiving { purpose: Purpose::Host, from, .. }) if !self.may_load_from(*from) => {
                self.stop_loading("the shard has no leader, or this process leads");
            }
            Some(Receiving { stage: Stage::Asked(_), since, from, .. })
                if now.millis_since(*since) >= ANSWER_MS =>
            {
                let why = format!("{from} has not answered for {ANSWER_MS} ms");
                self.stop_loading(&why);
            }
            None if now >= self.host_state.next_at => match self.wants_state() {
                Some(purpose) => self.ask_for_state(purpose),
                None => {
                    self.take_reached_mark().into_iter().for_each(|start| self.keep_mark(start))
                }
            },
            _ => {}
        }
    }

    fn wants_state(&self) -> Option<Purpose> {
        if !self.streams.is_complete() && self.can_load() {
            let from_somewhere = self.is_led_by_another() || self.kept_to_load().is_some();
            return from_somewhere.then_some(Purpose::Host);
        }
        self.wants_to_keep().then_some(Purpose::Disk)
    }

    /// A host that has executed logs itself has more in its database than what is committed: that takes a new process.
    pub(super) fn can_load(&self) -> bool {
        let takes_part = !self.incarnation.leaving && !self.incarnation.superseded;
        let is_ready = self.streams.is_idle() && !self.outbox.has_taken_logs();
        takes_part && is_ready && !self.host_state.host.partitions.is_empty()
    }

    fn may_load_from(&self, process: ProcessId) -> bool {
        self.can_load() && (process == self.config.me || self.is_led_by_another())
    }

    fn is_led_by_another(&self) -> bool {
        self.node().is_some_and(|node: &Node| {
            let is_silent = node.election_elapsed_ticks() >= self.campaigns.longest_timeout_ticks();
            !node.is_leader() && (node.leader().is_some() || !is_silent)
        })
    }

    fn ask_for_state(&mut self, purpose: Purpose) {
        let Some(donor) = self.choose_donor(purpose) else {
            self.host_state.next_at = self.clock.now.plus_millis(RETRY_MS);
            let text = match purpose {
                Purpose::Host => {
                    "this process misses logs, and no process with a complete database is connected that could save it for this \
                     one's host"
                }
                Purpose::Disk => {
                    "the log on disk can't be cut yet: no process is connected that could save its host's database"
                }
            };
            return self.remind("host state", "no donor", Severity::Warning, text.to_owned());
        };
        self.host_state.asked += 1;
        let from = match purpose {
            Purpose::Host => self.streams.applied(),
            Purpose::Disk => self.host_state.keeping.due_from(),
        };
        let (number, since) = (self.host_state.asked, self.clock.now);
        self.host_state.receiving =
            Some(Receiving { from: donor, number, since, purpose, stage: Stage::Asked(from) });
        self.tell(donor, number, StateMessage::Ask(from));
    }

    /// Each time another one, beginning with this process itself, where it has what is needed. The leader comes last, since most
    /// hosts can't save while they lead.
    fn choose_donor(&self, purpose: Purpose) -> Option<ProcessId> {
        let lineage = self.node()?.lineage().id;
        let could_save = |peer: &Peer| {
            let standing =
                peer.standing.as_ref().filter(|its| !its.is_witness && !its.leaving && !its.blank);
            let knows_how = peer.levels.is_some_and(|levels| levels.know(Level::HOST_STATE));
            knows_how && standing.is_some() && peer.member_in(lineage).is_some()
        };
        let (has_it, asks_others) = match purpose {
            Purpose::Host => (self.kept_to_load().is_some(), self.is_led_by_another()),
            Purpose::Disk => (self.why_no_donor().is_none(), true),
        };
        let others = self.peers.connected().filter(|(_, peer)| asks_others && could_save(peer));
        let mut others: Vec<ProcessId> = others.map(|(process, _)| process).collect();
        let leader = self.leader_process();
        others.sort_by_key(|&donor| Some(donor) == leader);
        let donors: Vec<ProcessId> =
            has_it.then_some(self.config.me).into_iter().chain(others).collect();
        donors.get(self.host_state.failed as usize % donors.len().max(1)).copied()
    }

    pub(super) fn on_state_begins(
        &mut self,
        from: ProcessId,
        number: u64,
        start: Box<LogStart>,
        partitions: Vec<PartitionId>,
    ) {
        let Some(Receiving { purpose, stage: Stage::Asked(asked), .. }) =
            self.host_state.receiving.as_ref().filter(|it| it.is(from, number))
        else {
            return;
        };
        if start.index < *asked {
            return self.stop_loading("it was saved before what this process has applied");
        }
        let flows = partitions.iter().map(|&partition| (partition, Flow::default())).collect();
        let begun = match purpose {
            Purpose::Host => self.begin_to_load(from, number, &start, partitions),
            Purpose::Disk => self.begin_to_keep(number, &start, partitions),
        };
        if let Err(why) = begun {
            return self.stop_loading(&why);
        }
        if let Some(receiving) = &mut self.host_state.receiving {
            receiving.stage = Stage::Loading(Loading { start, flows, is_loaded: false });
        }
    }

    /// The log can be cut behind this entry later, so that has to be marked now.
    fn begin_to_keep(
        &mut self,
        number: u64,
        start: &LogStart,
        partitions: Vec<PartitionId>,
    ) -> Result<(), String> {
        if !self.set_checkpoint(start) {
            return Err("it is too far from the end of this log".to_owned());
        }
        self.host_state.keeping.tries += 1;
        self.order_to_keep(number, start, partitions)
    }

    fn order_to_keep(
        &mut self,
        number: u64,
        start: &LogStart,
        partitions: Vec<PartitionId>,
    ) -> Result<(), String> {
        let lineage = self.node().ok_or("this process is no member")?.lineage().id;
        let state =
            KeptState { lineage, index: start.index, bytes: 0, partitions, start: start.encode() };
        self.out.events.push(Event::State(StateOrder::Keep { number, state }));
        Ok(())
    }

    /// The host's own files have all before this checkpoint: that goes to the disk as a database of no partitions.
    fn keep_mark(&mut self, start: LogStart) {
        self.host_state.asked += 1;
        let number = self.host_state.asked;
        if self.order_to_keep(number, &start, Vec::new()).is_err() {
            return;
        }
        let loading = Loading { start: Box::new(start), flows: BTreeMap::new(), is_loaded: false };
        let (from, since, stage) = (self.config.me, self.clock.now, Stage::Loading(loading));
        self.host_state.receiving =
            Some(Receiving { from, number, since, purpose: Purpose::Disk, stage });
    }

    fn begin_to_load(
        &mut self,
        from: ProcessId,
        number: u64,
        start: &LogStart,
        partitions: Vec<PartitionId>,
    ) -> Result<(), String> {
        let knows = |partition: &&PartitionId| self.host_state.host.partitions.contains(partition);
        if let Some(unknown) = partitions.iter().find(|partition| !knows(partition)) {
            return Err(format!(
                "the host has no callbacks that load the database of partition {unknown}"
            ));
        }
        // Each apply worker goes on behind its slot, whoever loads.
        let items = start.streams.iter().map(|stream| WorkItem::Load {
            number,
            partition: stream.partition,
            slot: stream.last_slot,
        });
        self.out.deliveries.extend(items);
        self.out.events.push(Event::State(StateOrder::Load { number, partitions }));
        let whose = self.whose(from);
        self.say(Severity::Info, format!("the host loads {whose}, as of entry {}", start.index));
        Ok(())
    }

    fn whose(&self, from: ProcessId) -> String {
        if from == self.config.me {
            "its database from disk".to_owned()
        } else {
            format!("the database of {from}")
        }
    }

    pub(super) fn on_piece(
        &mut self,
        from: ProcessId,
        number: u64,
        partition: PartitionId,
        at: u64,
        bytes: Bytes,
    ) {
        let Some(loading) = self.host_state.loading_from(from, number) else { return };
        let Some(flow) = loading.flows.get_mut(&partition).filter(|flow| flow.received == at)
        else {
            return self.stop_loading("a part of it is missing");
        };
        flow.received += bytes.len() as u64;
        if flow.received - flow.taken > WINDOW_BYTES {
            return self.stop_loading("more of it came than there is room for");
        }
        self.out.events.push(Event::State(StateOrder::Piece(partition, bytes)));
    }

    pub(super) fn on_ends(
        &mut self,
        from: ProcessId,
        number: u64,
        partition: PartitionId,
        bytes: u64,
    ) {
        let Some(loading) = self.host_state.loading_from(from, number) else { return };
        if loading.flows.get(&partition).map(|flow| flow.received) != Some(bytes) {
            return self.stop_loading("its end is missing");
        }
        self.out.events.push(Event::State(StateOrder::Ends(partition)));
    }

    /// The host has taken so many bytes of a partition's state.
    pub fn took_state(&mut self, partition: PartitionId, bytes: u64) {
        let Some(Receiving { from, number, stage: Stage::Loading(loading), .. }) =
            &mut self.host_state.receiving
        else {
            return;
        };
        let (from, number) = (*from, *number);
        let flow = loading.flows.entry(partition).or_default();
        if std::mem::replace(&mut flow.taken, bytes) == bytes {
            return;
        }
        self.tell(from, number, StateMessage::Taken(partition, bytes));
    }

    /// The host has loaded everything, or the disk has it.
    pub fn loaded_state(&mut self) {
        if let Some(Receiving { stage: Stage::Loading(loading), .. }) =
            &mut self.host_state.receiving
        {
            loading.is_loaded = true;
        }
        self.complete_database();
    }

    /// The host could not load it, or its callbacks refused.
    pub fn could_not_load_state(&mut self, why: &str) {
        self.stop_loading(why);
    }

    /// From here on the host gets logs: it has loaded the database, and the log was applied up to there.
    fn complete_database(&mut self) {
        let Some(Receiving { from, number, since, purpose, stage: Stage::Loading(loading) }) =
            &self.host_state.receiving
        else {
            return;
        };
        let (from, number, since, purpose) = (*from, *number, *since, *purpose);
        if purpose == Purpose::Disk {
            return self.complete_kept();
        }
        if !loading.is_loaded || self.streams.applied() < loading.start.index {
            return;
        }
        if self.streams.starts() != loading.start.streams {
            return self.stop_loading("its slots are not those of this log");
        }
        let bytes = loading.received();
        let slots = loading
            .start
            .streams
            .iter()
            .map(|stream| (stream.partition, stream.last_slot))
            .collect();
        let index = loading.start.index;
        self.host_state.receiving = None;
        self.host_state.catching_up = Some(CatchingUp { from, since, bytes });
        self.streams.complete();
        self.out.events.push(Event::State(StateOrder::Complete(slots)));
        self.tell(from, number, StateMessage::Over(None));
        let whose = self.whose(from);
        self.say(Severity::Info, format!("the host has loaded {whose}, {bytes} bytes, and gets the logs behind entry {index}"));
        self.count_on_database();
    }

    fn complete_kept(&mut self) {
        let is_whole = |receiving: &mut Receiving| matches!(&receiving.stage, Stage::Loading(loading) if loading.is_loaded);
        let Some(Receiving { from, number, since, stage: Stage::Loading(loading), .. }) =
            self.host_state.receiving.take_if(is_whole)
        else {
            return;
        };
        let Some(lineage) = self.node().map(|node| node.lineage().id) else { return };
        self.host_state.failed = 0;
        self.tell(from, number, StateMessage::Over(None));
        let (bytes, start) = (loading.received(), loading.start);
        let partitions = loading.flows.into_keys().collect();
        let state =
            KeptState { lineage, index: start.index, bytes, partitions, start: start.encode() };
        self.keep(state, self.clock.now.millis_since(since));
    }

    fn count_on_database(&mut self) {
        if !self.streams.is_complete() {
            // The others' log begins behind it once more.
            self.host_state.catching_up = None;
        }
        let has_all = self.streams.delivered_index() >= self.retention.droppable();
        let caught_up = self.host_state.catching_up.take_if(|_| has_all);
        let Some(CatchingUp { since, .. }) = caught_up else { return };
        self.host_state.failed = 0;
        let lasted_ms = self.clock.now.millis_since(since);
        self.say(
            Severity::Info,
            format!("this host's database is complete again, after {lasted_ms} ms"),
        );
        self.announce_standing();
        self.observe();
    }

    /// Nothing comes of the transfer; another one begins later.
    pub(in crate::replica) fn stop_loading(&mut self, why: &str) {
        let Some(Receiving { from, number, .. }) = self.host_state.receiving else { return };
        self.tell(from, number, StateMessage::Over(Some(why.to_owned())));
        self.end_loading(why, RETRY_MS_MAX);
    }

    fn end_loading(&mut self, why: &str, retry_ms_max: u64) {
        let Some(Receiving { from, purpose, stage, .. }) = self.host_state.receiving.take() else {
            return;
        };
        if matches!(stage, Stage::Loading(_)) {
            self.out.events.push(Event::State(StateOrder::StopLoading(why.to_owned())));
        }
        let retry_ms = (RETRY_MS << self.host_state.failed.min(10)).min(retry_ms_max);
        self.host_state.failed += 1;
        self.host_state.next_at = self.clock.now.plus_millis(retry_ms);
        let text = match purpose {
            Purpose::Host => {
                let whose = self.whose(from);
                format!("this host's database still misses logs: it does not load {whose}, since {why}; trying again")
            }
            Purpose::Disk => format!("the log on disk is not cut yet: {from}'s database is not saved there, since {why}; trying again"),
        };
        self.remind("host state", why, Severity::Warning, text);
    }

    pub(super) fn on_refused(&mut self, from: ProcessId, number: u64, why: String) {
        let Some(receiving) = self.host_state.receiving.as_ref().filter(|it| it.is(from, number))
        else {
            return;
        };
        let retry_ms_max = match receiving.stage {
            Stage::Asked(_) => ASK_AGAIN_MS_MAX,
            Stage::Loading(_) => RETRY_MS_MAX,
        };
        self.end_loading(&why, retry_ms_max);
    }

    pub(super) fn donor_is_gone(&mut self, process: ProcessId) {
        if self.host_state.is_receiving_from(process) {
            self.end_loading("the connection to it is gone", RETRY_MS_MAX);
        }
    }
}
