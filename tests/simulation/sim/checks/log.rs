//! What the replicas of a shard have shown together: Raft's safety, and one stream of logs for each
//! partition of each lineage.

use std::collections::{BTreeMap, HashMap};

use mako_raft::ids::RunId;
use raft::eraftpb::{Message, MessageType};

use super::completeness::Milestones;
use super::{ensure, Checked, Violation};
use crate::sim::host::logs::{digest, LogName, LogPrint};
use crate::sim::host::table::Effect;

/// A lineage and a partition.
type Stream = (u64, usize);

#[derive(Clone, Copy, Debug)]
struct Delivered {
    print: LogPrint,
    executed_by: Option<RunId>,
    /// The result of replaying the stream through this log.
    replay: Effect,
}

#[derive(Default)]
pub struct CommittedLog {
    /// Each log as it was first delivered anywhere.
    streams: BTreeMap<Stream, Vec<Delivered>>,
    last_tickets: BTreeMap<(Stream, RunId), u64>,
    /// The logs that were reported as lost, with the lineage at that time.
    lost: HashMap<LogName, Option<u64>>,
    /// By lineage and term, then also by voter or by index.
    leaders: BTreeMap<(u64, u64), u64>,
    votes: BTreeMap<(u64, u64, u64), u64>,
    entries: BTreeMap<(u64, u64, u64), u64>,
    /// By lineage.
    commit_indexes: BTreeMap<u64, u64>,
    parents: BTreeMap<u64, u64>,
    generations: BTreeMap<u64, u32>,
    /// The lineage of each generation that has had a leader.
    begun: BTreeMap<u32, u64>,
    allows_second_lineage: bool,
    may_differ: bool,
    pub milestones: Milestones,
}

impl CommittedLog {
    pub fn allow_second_lineage(&mut self) {
        self.allows_second_lineage = true;
    }

    /// A member has forgotten more than the shard can do without.
    pub fn let_replicas_differ(&mut self) {
        self.may_differ = true;
    }

    pub fn must_agree(&self) -> bool {
        !self.may_differ
    }

    /// The operator has wiped every machine, so the generations begin again.
    pub fn abandon_lineages(&mut self) {
        self.begun.clear();
    }

    /// The latest generation that has had a leader.
    pub fn newest(&self) -> Option<u64> {
        self.begun.values().next_back().copied()
    }

    pub fn stream_len(&self, lineage: u64, partition: usize) -> u64 {
        self.streams.get(&(lineage, partition)).map_or(0, |stream| stream.len() as u64)
    }

    /// The number of logs that any host of `lineage` has been given.
    pub fn logs(&self, lineage: Option<u64>) -> u64 {
        let streams =
            lineage.into_iter().flat_map(|it| self.streams.range((it, 0)..=(it, usize::MAX)));
        streams.map(|(_, stream)| stream.len() as u64).sum()
    }

    // Logs.

    /// A host whose database has the logs of `run` gets these. Returns how many of them are new.
    pub fn deliver(
        &mut self,
        stream: Stream,
        first_slot: u64,
        logs: &[LogPrint],
        run: Option<RunId>,
        is_own: bool,
    ) -> Result<u64, Violation> {
        let before = self.stream_len(stream.0, stream.1);
        for (slot, &print) in (first_slot..).zip(logs) {
            let is_right = print.name.is_none_or(|name| (Some(name.run) == run) == is_own);
            ensure(is_right, "the callback is chosen by who executed the log", || {
                format!("slot {slot}: {print}")
            })?;
            if self.must_agree() {
                self.place(stream, slot, print, run.filter(|_| is_own))?;
            }
        }
        Ok(self.stream_len(stream.0, stream.1) - before)
    }

    fn place(&mut self, stream: Stream, slot: u64, print: LogPrint, by: Option<RunId>) -> Checked {
        let logs = self.streams.entry(stream).or_default();
        let text = || format!("partition {}, slot {slot}: {print}", stream.1);
        if let Some(known) = logs.get_mut(slot as usize - 1) {
            ensure(known.print == print, "the same log is in the same slot everywhere", text)?;
            known.executed_by = known.executed_by.or(by);
            return ensure(by.is_none() || by == known.executed_by, "one run executed a log", text);
        }
        ensure(slot == logs.len() as u64 + 1, "slots follow one another", text)?;
        let replay =
            logs.last().map(|log| log.replay).unwrap_or_default().then(Effect::of(&[print]));
        logs.push(Delivered { print, executed_by: by, replay });
        let Some(name) = print.name else { return Ok(()) };
        // What was lost in the parent may be in the survivor's log, and so continue in the child.
        let is_lost = self.lost.get(&name).is_some_and(|it| it.is_none_or(|id| id == stream.0));
        ensure(!is_lost, "a lost log is never delivered", text)?;
        let last = self.last_tickets.insert((stream, name.run), name.ticket);
        ensure(last < Some(name.ticket), "a run's logs keep their order and come once", text)
    }

    pub fn lose(&mut self, lineage: Option<u64>, partition: usize, logs: &[LogPrint]) -> Checked {
        let stream =
            lineage.and_then(|it| self.streams.get(&(it, partition))).filter(|_| !self.may_differ);
        for log in logs {
            let Some(name) = log.name else { continue };
            self.lost.insert(name, lineage);
            let was_delivered =
                stream.is_some_and(|it| it.iter().any(|it| it.print.name == log.name));
            ensure(!was_delivered, "a delivered log is never lost", || log.to_string())?;
        }
        Ok(())
    }

    /// `child` begins with these slots of each partition of `parent`.
    pub fn inherit(&mut self, parent: u64, child: u64, slots: impl Iterator<Item = u64>) {
        self.parents.entry(child).or_insert(parent);
        for (partition, slot) in slots.enumerate() {
            let inherited = self.prefix(parent, partition, slot).unwrap_or_default().to_vec();
            for name in inherited.iter().filter_map(|log| log.print.name) {
                let last = self.last_tickets.entry(((child, partition), name.run)).or_default();
                *last = name.ticket.max(*last);
            }
            self.streams.entry((child, partition)).or_insert(inherited);
        }
    }

    /// The same for a member, which also keeps its Raft log.
    pub fn continue_as(&mut self, parent: u64, child: u64, slots: impl Iterator<Item = u64>) {
        self.milestones.inherit(parent, child);
        self.inherit(parent, child, slots);
    }

    /// The committed logs up to `slot`, which a lineage may have inherited without delivering them.
    fn prefix(&self, lineage: u64, partition: usize, slot: u64) -> Option<&[Delivered]> {
        let mut family = std::iter::successors(Some(lineage), |it| self.parents.get(it).copied());
        let mut family = family.by_ref().take(self.parents.len() + 1);
        family.find_map(|it| self.streams.get(&(it, partition))?.get(..slot as usize))
    }

    /// The result of replaying the committed logs up to `slot`, if there are that many.
    pub fn replay(&self, lineage: Option<u64>, partition: usize, slot: u64) -> Option<Effect> {
        if slot == 0 {
            return Some(Effect::NONE);
        }
        Some(self.prefix(lineage?, partition, slot)?.last()?.replay)
    }

    /// A host has loaded the logs up to `slot`, which may come from an earlier generation.
    pub fn loaded(&mut self, lineage: u64, partition: usize, slot: u64) {
        let is_ahead = slot > self.stream_len(lineage, partition);
        if let Some(inherited) = self.prefix(lineage, partition, slot)
            && is_ahead
        {
            self.streams.insert((lineage, partition), inherited.to_vec());
        }
    }

    // Raft.

    pub fn sent(&mut self, lineage: u64, message: &Message) -> Checked {
        use MessageType::*;
        self.milestones.sent(lineage, message);
        let &Message { from, to, term, .. } = message;
        match message.get_msg_type() {
            _ if self.may_differ => Ok(()),
            MsgAppend | MsgHeartbeat | MsgSnapshot => {
                for entry in message.entries.iter() {
                    // The context of an admission names the incarnation.
                    let context = digest(&entry.context).rotate_left(1);
                    let print =
                        (digest(&entry.data) ^ context).wrapping_add(entry.get_entry_type() as u64);
                    let known =
                        *self.entries.entry((lineage, entry.term, entry.index)).or_insert(print);
                    ensure(known == print, "an index and a term name one entry", || {
                        format!("index {} term {}", entry.index, entry.term)
                    })?;
                }
                self.leads(lineage, term, from)
            }
            MsgRequestVoteResponse if !message.reject => {
                let known = *self.votes.entry((lineage, term, from)).or_insert(to);
                ensure(known == to, "a member votes once in a term", || {
                    format!("member {from} in term {term}: for {known} and {to}")
                })
            }
            _ => Ok(()),
        }
    }

    /// A lineage that never has a leader may be given up for another.
    pub fn leads(&mut self, lineage: u64, term: u64, member: u64) -> Checked {
        let known = *self.leaders.entry((lineage, term)).or_insert(member);
        ensure(known == member || self.may_differ, "one leader per term", || {
            format!("term {term}: members {known} and {member}")
        })?;
        let Some(&generation) = self.generations.get(&lineage) else { return Ok(()) };
        let known = *self.begun.entry(generation).or_insert(lineage);
        ensure(known == lineage || self.allows_second_lineage, "a generation begins once", || {
            format!("generation {generation}: lineages {known:016x} and {lineage:016x}")
        })
    }

    pub fn joined(&mut self, generation: u32, lineage: u64) {
        self.generations.insert(lineage, generation);
    }

    pub fn commits(&mut self, lineage: Option<u64>, index: u64) {
        if let Some(lineage) = lineage {
            let highest = self.commit_indexes.entry(lineage).or_default();
            *highest = index.max(*highest);
        }
    }

    /// The highest commit index that any member of `lineage` has had.
    pub fn commit_index(&self, lineage: Option<u64>) -> u64 {
        lineage.and_then(|lineage| self.commit_indexes.get(&lineage)).map_or(0, |&index| index)
    }
}
