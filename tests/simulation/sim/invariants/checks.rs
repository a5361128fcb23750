//! The invariants: each a named check, looked at after every step.

use std::collections::{BTreeMap, HashMap};

use mako_raft::ids::{PartitionId, RunId};
use mako_raft::replica::message::PeerMessage;
use raft::eraftpb::{Entry, Message, MessageType};

use super::completeness::Milestones;
use crate::sim::load::{digest, LogName, LogPrint};
use crate::sim::snapshot::database::Effect;

/// A check that failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The check's name: a sentence that should hold.
    pub check: &'static str,
    /// What was seen instead.
    pub text: String,
}

/// `Err` names the invariant that does not hold.
pub type Checked = Result<(), Violation>;

impl Violation {
    /// An invariant that does not hold.
    pub fn new<T>(check: &'static str, text: String) -> Result<T, Violation> {
        Err(Violation { check, text })
    }
}

impl std::fmt::Display for Violation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "\"{}\" does not hold: {}", self.check, self.text)
    }
}

/// One log as it was first delivered anywhere.
#[derive(Clone, Copy, Debug)]
struct Delivered {
    print: LogPrint,
    executed_by: Option<RunId>,
    /// The result of replaying the stream up to and including this log.
    replay: Effect,
}

/// What all replicas together have shown so far.
#[derive(Default)]
pub struct Checks {
    /// Per lineage and partition: the stream as it was first delivered anywhere.
    streams: BTreeMap<(u64, usize), Vec<Delivered>>,
    last_ticket: HashMap<(u64, RunId, PartitionId), u64>,
    /// Logs that a life called lost, and its lineage then.
    lost: HashMap<LogName, Option<u64>>,
    leaders: HashMap<(u64, u64), u64>,
    votes: HashMap<(u64, u64, u64), u64>,
    entries: HashMap<(u64, u64, u64), u64>,
    /// The highest commit index in each lineage.
    committed: BTreeMap<u64, u64>,
    /// The lineage that each later generation continues.
    parents: BTreeMap<u64, u64>,
    /// The generation of each lineage.
    generations: BTreeMap<u64, u32>,
    /// The lineage of each generation that had a leader.
    begun: BTreeMap<u32, u64>,
    /// More is lost than the shard tolerates: it may form a second time.
    reckless: bool,
    /// A member forgot more than the shard can do without: replicas need not agree.
    may_differ: bool,
    /// The adoptions and log starts that were sent.
    pub milestones: Milestones,
}

impl Checks {
    /// Nothing seen yet. `reckless`: more is lost than the shard tolerates.
    pub fn new(reckless: bool) -> Self {
        Self { reckless, ..Self::default() }
    }

    /// From now on replicas need not agree: only what each says by itself is looked at.
    pub fn let_replicas_differ(&mut self) {
        self.may_differ = true;
    }

    /// Logs delivered in the stream so far.
    pub fn stream_len(&self, lineage: u64, partition: usize) -> u64 {
        self.streams.get(&(lineage, partition)).map_or(0, |stream| stream.len() as u64)
    }

    /// Logs delivered anywhere, counted once.
    pub fn delivered(&self) -> u64 {
        self.streams.values().map(|stream| stream.len() as u64).sum()
    }

    /// A life delivered `logs` from `first_slot` on. Its database already contains those of `run`.
    pub fn deliver(
        &mut self,
        lineage: u64,
        partition: usize,
        first_slot: u64,
        logs: &[LogPrint],
        run: Option<RunId>,
        executed_here: bool,
    ) -> Checked {
        for (offset, &print) in logs.iter().enumerate() {
            let slot = first_slot + offset as u64;
            if print.name.is_some_and(|name| (Some(name.run) == run) != executed_here) {
                return Violation::new(
                    "the callback is chosen by who executed the log",
                    format!("partition {partition} slot {slot}: {print} came with executed_here {executed_here}"),
                );
            }
            self.place(lineage, partition, slot, print, run.filter(|_| executed_here))?;
        }
        Ok(())
    }

    fn place(
        &mut self,
        lineage: u64,
        partition: usize,
        slot: u64,
        print: LogPrint,
        by: Option<RunId>,
    ) -> Checked {
        if self.may_differ {
            return Ok(());
        }
        let stream = self.streams.entry((lineage, partition)).or_default();
        if let Some(known) = stream.get_mut(slot as usize - 1) {
            if known.print != print {
                let text = format!("partition {partition} slot {slot}: {print}, and elsewhere {}", known.print);
                return Violation::new("the same log is in the same slot everywhere", text);
            }
            if by.is_some() && known.executed_by.is_some() && by != known.executed_by {
                let text = format!("partition {partition} slot {slot}: two runs say that they executed it");
                return Violation::new("one run executed a log", text);
            }
            known.executed_by = known.executed_by.or(by);
            return Ok(());
        }
        if slot != stream.len() as u64 + 1 {
            let text = format!("partition {partition}: slot {slot} is the first after {}", stream.len());
            return Violation::new("slots follow one another", text);
        }
        let replay = stream.last().map(|log| log.replay).unwrap_or_default().then(Effect::of(&[print]));
        stream.push(Delivered { print, executed_by: by, replay });
        self.place_named(lineage, partition, slot, print)
    }

    fn place_named(&mut self, lineage: u64, partition: usize, slot: u64, print: LogPrint) -> Checked {
        let Some(name) = print.name else { return Ok(()) };
        // What was lost in the parent may be in the survivor's log, and then goes on in the child.
        if self.lost.get(&name).is_some_and(|lost_in| lost_in.is_none_or(|id| id == lineage)) {
            let text = format!("partition {partition} slot {slot}: {print} was called lost");
            return Violation::new("a lost log is never delivered", text);
        }
        let last = self.last_ticket.entry((lineage, name.run, name.partition)).or_default();
        if name.ticket <= *last {
            let text = format!("partition {partition} slot {slot}: {print} after its log {last}");
            return Violation::new("a run's logs keep their order and come once", text);
        }
        *last = name.ticket;
        Ok(())
    }

    /// A life called these logs lost.
    pub fn lose(&mut self, lineage: Option<u64>, logs: &[LogPrint]) -> Checked {
        if self.may_differ {
            return Ok(());
        }
        for name in logs.iter().filter_map(|log| log.name) {
            self.lost.insert(name, lineage);
            let last = lineage.and_then(|id| self.last_ticket.get(&(id, name.run, name.partition)));
            // Logs come in order, so one at or below the last delivered one was delivered itself unless it
            // was called lost before that; this one is called lost only now.
            if last.is_some_and(|&last| name.ticket <= last) && self.was_delivered(lineage, name) {
                return Violation::new("a delivered log is never lost", format!("log {} of {}", name.ticket, name.run));
            }
        }
        Ok(())
    }

    fn was_delivered(&self, lineage: Option<u64>, name: LogName) -> bool {
        let streams = self.streams.iter().filter(|((id, _), _)| Some(*id) == lineage);
        streams.flat_map(|(_, stream)| stream).any(|log| log.print.name == Some(name))
    }

    /// A message that `sender`'s member puts on the wire.
    pub fn sent(&mut self, message: &PeerMessage) -> Checked {
        let PeerMessage::Raft(lineage, message) = message else { return Ok(()) };
        self.milestones.sent(*lineage, message);
        if self.may_differ {
            return Ok(());
        }
        match message.get_msg_type() {
            MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot => {
                self.leads(*lineage, message.term, message.from)?;
                self.carries(*lineage, &message.entries)
            }
            MessageType::MsgRequestVoteResponse if !message.reject => self.votes(*lineage, message),
            _ => Ok(()),
        }
    }

    /// A member behaves as the leader of a term.
    pub fn leads(&mut self, lineage: u64, term: u64, member: u64) -> Checked {
        let known = *self.leaders.entry((lineage, term)).or_insert(member);
        if known != member {
            let text = format!("term {term}: members {known} and {member}");
            return Violation::new("one leader per term", text);
        }
        self.begins(lineage)
    }

    fn votes(&mut self, lineage: u64, message: &Message) -> Checked {
        let key = (lineage, message.from, message.term);
        let known = *self.votes.entry(key).or_insert(message.to);
        if known != message.to {
            let text = format!("member {} in term {}: for {known} and {}", message.from, message.term, message.to);
            return Violation::new("a member votes once in a term", text);
        }
        Ok(())
    }

    fn carries(&mut self, lineage: u64, entries: &[Entry]) -> Checked {
        for entry in entries {
            // The context of an admission says which run it is.
            let context = digest(&entry.context).rotate_left(1);
            let print = (digest(&entry.data) ^ context).wrapping_add(entry.get_entry_type() as u64);
            let known = *self.entries.entry((lineage, entry.index, entry.term)).or_insert(print);
            if known != print {
                let text = format!("index {} term {}", entry.index, entry.term);
                return Violation::new("an index and a term name one entry", text);
            }
        }
        Ok(())
    }

    /// A survivor continues `parent` as `child`, with the slots of `partition` that it has delivered.
    pub fn continue_as(&mut self, parent: u64, child: u64, partition: usize, slots: u64) {
        self.parents.insert(child, parent);
        self.milestones.inherit(parent, child);
        let mut stream = self.streams.get(&(parent, partition)).cloned().unwrap_or_default();
        stream.truncate(slots as usize);
        for name in stream.iter().filter_map(|log| log.print.name) {
            let last = self.last_ticket.entry((child, name.run, name.partition)).or_default();
            *last = name.ticket.max(*last);
        }
        self.streams.entry((child, partition)).or_insert(stream);
    }

    /// Whether replicas still have to agree.
    pub fn must_agree(&self) -> bool {
        !self.may_differ
    }

    /// The committed logs up to `slot`, which a lineage may have inherited without delivering them.
    fn prefix(&self, lineage: u64, partition: usize, slot: u64) -> Option<&[Delivered]> {
        let own = self.streams.get(&(lineage, partition)).and_then(|stream| stream.get(..slot as usize));
        own.or_else(|| self.prefix(*self.parents.get(&lineage)?, partition, slot))
    }

    /// The result of replaying the committed logs up to `slot`, if there are that many.
    pub fn replay(&self, lineage: Option<u64>, partition: usize, slot: u64) -> Option<Effect> {
        if slot == 0 {
            return Some(Effect::default());
        }
        Some(self.prefix(lineage?, partition, slot)?.last()?.replay)
    }

    /// A host has loaded the logs up to `slot`, which may come from an earlier generation.
    pub fn loaded(&mut self, lineage: u64, partition: usize, slot: u64) {
        let is_ahead = slot > self.stream_len(lineage, partition);
        if let Some(inherited) = self.prefix(lineage, partition, slot).filter(|_| is_ahead) {
            self.streams.insert((lineage, partition), inherited.to_vec());
        }
    }

    /// A life joined a lineage.
    pub fn joined(&mut self, generation: u32, lineage: u64) {
        self.generations.insert(lineage, generation);
    }

    /// A member of a lineage knows that this is committed.
    pub fn commits(&mut self, lineage: Option<u64>, index: u64) {
        if let Some(lineage) = lineage {
            let highest = self.committed.entry(lineage).or_default();
            *highest = index.max(*highest);
        }
    }

    /// The highest commit index that any member of `lineage` has had.
    pub fn commit_index(&self, lineage: Option<u64>) -> u64 {
        lineage.and_then(|lineage| self.committed.get(&lineage)).map_or(0, |&index| index)
    }

    /// Whether a later generation than that of `lineage` has been created.
    pub fn has_later_generation(&self, lineage: Option<u64>) -> bool {
        let generation = lineage.and_then(|lineage| self.generations.get(&lineage));
        generation.is_some_and(|own| self.generations.values().any(|other| other > own))
    }

    /// The latest lineage in which anything was committed, and how much.
    pub fn committed(&self) -> Option<(u64, u64)> {
        let begun = self.committed.iter().filter(|(_, &index)| index > 0);
        begun.max_by_key(|(lineage, _)| self.generations.get(lineage)).map(|(&lineage, &index)| (lineage, index))
    }

    /// A lineage has a leader. One that never has may be given up for another.
    fn begins(&mut self, lineage: u64) -> Checked {
        let Some(&generation) = self.generations.get(&lineage) else { return Ok(()) };
        let known = *self.begun.entry(generation).or_insert(lineage);
        if known != lineage && !self.reckless {
            let text = format!("generation {generation}: lineages {known:016x} and {lineage:016x}");
            return Violation::new("a generation begins once", text);
        }
        Ok(())
    }
}
