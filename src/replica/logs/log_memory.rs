//! The log in memory and its bound, `raft.log_memory_bytes`: what counts, what may be dropped, and when. `retention.rs` has the rule
//! by which a leader decides for all members.

use raft::Storage as _;

use crate::ids::{Level, LogIndex};

use super::retention::Rule;
use crate::replica::group::{Phase, Replica};
use crate::replica::node::Node;
use crate::replica::output::Severity;
use crate::replica::snapshot::Retained;
use crate::types::snapshot::SpillError;

impl Replica {
    /// Appends are refused until callbacks have freed memory. Only callbacks that lag are a reason: what fills the log otherwise
    /// is a tail that was never committed, and only the leader's entries can replace it.
    pub(in crate::replica) fn refuses_payload(&self) -> bool {
        let is_over = self.memory_bytes() >= self.config.limits.log_memory_bytes;
        if self.backlog.is_outpaced() && !self.leads() {
            return true;
        }
        let lags = || {
            self.backlog.is_blocked()
                || self.node().is_some_and(|n| self.held_index() < n.commit_index())
        };
        is_over && !self.leads() && lags()
    }

    /// The entries up to here are delivered, or are in the backlog and need not stay in memory.
    pub(in crate::replica) fn held_index(&self) -> LogIndex {
        self.head().delivered_index()
    }

    /// What `raft.log_memory_bytes` bounds: the log in memory, and what the apply workers hold beside it.
    pub(in crate::replica) fn memory_bytes(&self) -> usize {
        self.node().map_or(0, |node| node.log().bytes()) + self.unshared_bytes()
    }

    /// What was read from disk to be applied stops at half the bound, up to a pass ([`Replica::applying`]). The other half is
    /// the log's, however long a pass is.
    fn unshared_bytes(&self) -> usize {
        self.streams.unshared_bytes().min(self.config.limits.log_memory_bytes / 2)
    }

    /// The log in memory is not needed through here.
    fn droppable_through(&self) -> LogIndex {
        let Some(node) = self.node() else { return LogIndex(0) };
        let own = self.held_index();
        match node.log().has_older() {
            // They are read when their turn has come.
            true if node.applies_from_disk() => node.persisted_and_committed(),
            true => own,
            false => self.retention.droppable().min(own),
        }
    }

    /// At the bound itself a leader proposes nothing more. Room is made from a sixteenth below, so that a shard that keeps up
    /// never waits.
    pub(in crate::replica) fn room_ends_at(&self) -> usize {
        let limit = self.config.limits.log_memory_bytes;
        limit - limit / 16
    }

    /// Drops from the log in memory what came in since the last time, oldest first, once it is nearly full.
    pub(in crate::replica) fn make_room(&mut self) {
        let mut retained = self.retained();
        self.backlog.keep_after(retained.desired);
        if self.memory_bytes() < self.room_ends_at() {
            return;
        }
        let (through, target) =
            (self.droppable_through(), self.room_ends_at().saturating_sub(self.unshared_bytes()));
        let elapsed_s = self.clock.now.millis_since(self.config.now) / 1_000;
        let others_load = self.snapshots.database().has_snapshots();
        let is_whole = |node: &Node| node.log().reaches_back_to_the_start();
        let was_whole = self.node().is_some_and(is_whole);
        while let Err(SpillError::Full(limit)) =
            self.drop_entries(through, target, retained.desired)
        {
            if retained.desired == retained.required {
                self.with_snapshots(|snapshots, view| snapshots.backlog_overflowed(&limit, view));
                break;
            }
            let text = format!("dropping entries that were kept for use with a snapshot: {limit}");
            self.remind("spill", "", Severity::Warning, text);
            retained.desired = retained.required;
            self.backlog.keep_after(retained.desired);
        }
        if was_whole && !self.node().is_some_and(is_whole) {
            let (severity, then) = if others_load {
                (Severity::Info, "has to load the database of another one")
            } else {
                (
                    Severity::Warning,
                    "comes back as a witness, which votes and keeps the log but has no database",
                )
            };
            let text = format!(
                "the log no longer reaches back to its start ({elapsed_s} s of history filled raft.log_memory_bytes): a replica \
                 that loses its memory {then}"
            );
            self.say(severity, text);
        }
    }

    /// The entries that must be spilled when they leave memory.
    fn retained(&self) -> Retained {
        let is_at_stake = self.memory_bytes() >= self.room_ends_at() || self.backlog.has_spilled();
        if !is_at_stake || self.config.durable || !self.snapshots.database().has_snapshots() {
            return Retained::default();
        }
        self.snapshots.policy().retained(&self.snapshot_view())
    }

    /// Drops entries up to `through` until the log is smaller than `target` bytes.
    fn drop_entries(
        &mut self,
        through: LogIndex,
        target: usize,
        spill_after: Option<LogIndex>,
    ) -> Result<(), SpillError> {
        let Phase::Member(node) = &mut self.phase else { return Ok(()) };
        while let Some(entry) = node.log().oldest() {
            let index = LogIndex(entry.index);
            if node.log().bytes() < target || index > through {
                break;
            }
            if spill_after.is_some_and(|after| index > after) {
                self.backlog.spill(entry)?;
            }
            node.drop_through(index);
        }
        Ok(())
    }

    /// Of a leader: spills what leaves memory and is needed by members whose port has refused
    /// connections (`storage/overflow.rs`), until they catch up or are silent for `slow_member_ms`.
    pub(in crate::replica) fn keep_entries_for_refused(&mut self) {
        let Phase::Member(node) = &mut self.phase else { return };
        let (now, grace_ms) = (self.clock.now, self.config.timing.slow_member_ms);
        let mut needs = Vec::new();
        if let Some(leading) = &mut self.leading {
            let conf = node.log().conf_state();
            let members = conf.voters.iter().chain(&conf.learners);
            for member in members.filter_map(|&id| node.members().get(id)) {
                let Some(peer) = self.peers.get(member.process) else { continue };
                let matched = LogIndex(node.progress(member.id).map_or(0, |it| it.matched));
                let has = peer.report.map_or(LogIndex(0), |report| report.delivered);
                let is_behind = has < self.retention.droppable();
                let is_refused =
                    peer.has_ended || is_behind && leading.refused.contains(&member.id);
                if is_refused
                    && !peer.is_leaving()
                    && peer.was_heard_before_refusing(member, now, grace_ms)
                    && node.log().term(matched.0).is_ok()
                {
                    needs.push((member.id, matched));
                }
            }
            leading.refused = needs.iter().map(|&(member, _)| member).collect();
        }
        let after = needs.iter().map(|&(_, matched)| matched).min();
        node.keep_after(after, || self.backlog.another_spill());
    }

    /// Of a leader: how far the log may be cut, by what the other databases have.
    pub(in crate::replica) fn decide_droppable(&mut self) {
        self.note_backlogs();
        // A witness takes no logs while it leads, and the last database may need all that is left.
        let decides = |node: &&Node| node.is_leader() && self.has_database();
        let Some(node) = self.node().filter(decides) else { return };
        let log = node.log();
        let (dropped, droppable) =
            (LogIndex(log.first_in_memory() - 1), self.retention.droppable());
        // A leader with its log on disk keeps nothing for others. But others may have theirs in memory, which hold what it
        // has let go of until it says that they need not.
        let (gone, is_full) = match log.has_older() {
            true => (droppable, dropped > droppable),
            // A log that is full and can be cut is as it should be.
            false => (dropped, dropped >= droppable && self.memory_bytes() >= self.room_ends_at()),
        };
        let timing = &self.config.timing;
        let voters = log.conf_state().voters.len();
        let mut others = self.standpoints(node);
        let rule = if node.level() >= Level::LOG_STARTS {
            Rule { companions: 1, patience_ms: timing.slow_member_ms }
        } else if !log.has_older() && self.can_raise_the_level(node) {
            // A moment later everybody can be given a log start: nobody is cut off before.
            others.iter_mut().for_each(|other| other.is_awaited = true);
            Rule { companions: 1, patience_ms: u64::MAX }
        } else {
            // Who can't be given a log start would be lost to the majority.
            Rule { companions: voters / 2, patience_ms: timing.absent_ms }
        };
        let own = self.held_index();
        let Some(member) = self.retention.decide(own, &others, gone, is_full, rule, self.clock.now)
        else {
            return;
        };
        // On disk it loses nothing by that.
        if self.node().is_some_and(|node| !node.log().has_older()) {
            let text = format!(
                "{member} has held the log at its memory bound for {} ms: not waiting for it any more; once it needs what is \
                 dropped now it becomes a witness, without a database",
                rule.patience_ms
            );
            self.say(Severity::Warning, text);
        }
    }
}
