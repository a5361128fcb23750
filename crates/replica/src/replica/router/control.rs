//! The one path of control entries: how they are proposed, and what they do when they are applied.

use super::Replica;
use crate::ids::{Level, LogIndex};
use crate::replica::control::Control;
use crate::replica::logs::dispatcher::Pass;
use crate::replica::membership::host_format;
use crate::replica::output::{Event, Severity};
use crate::replica::payload::encode_control;

impl Replica {
    /// Makes this replica, when it leads, raise the level for compressed entries as soon as all
    /// processes support it. They may be submitted after an [`Event::Level`] with that level.
    pub fn request_compression(&mut self) {
        self.incarnation.wants_compression = true;
    }

    /// Whether the shard is at `level` or above.
    pub(super) fn has_level(&self, level: Level) -> bool {
        self.level() >= Some(level)
    }

    pub(super) fn leads_below(&self, level: Level) -> bool {
        self.leads() && !self.has_level(level)
    }

    /// Called on each tick. A level prevents a rollback, so it is raised only once it has a use.
    pub(super) fn raise_levels(&mut self) {
        self.raise_level_for_scans();
        self.raise_level_for_compression();
        self.raise_level_for_checkpoints();
        self.explain_missing_compaction();
        let (level, declared) = (Level::HOST_FORMATS, self.host.format());
        if self.leads_below(level) && host_format::lowest(&self.view(), self.node(), declared).0 > 0
        {
            self.propose_once(Control::Level(level));
        }
    }

    /// Trimming and compaction need this level, and a member may be down by the time that they begin.
    pub(super) fn raise_first_level(&mut self) {
        let level = Level::LOG_STARTS;
        if self.leads_below(level) && self.peers.all().all(|(_, peer)| peer.knows(level)) {
            self.propose_once(Control::Level(level));
        }
    }

    /// Below that level a snapshot cannot record `complete_at`, so a scan has to hold delivery.
    pub(super) fn raise_level_for_scans(&mut self) {
        if self.host.saves_by_scan() && self.leads_below(Level::WATERMARK) {
            self.propose_once(Control::Level(Level::WATERMARK));
        }
    }

    /// Checkpoints also work below that level, so it must not lock out a process of an earlier release
    /// that is configured but not a member yet.
    fn raise_level_for_checkpoints(&mut self) {
        let level = Level::LIGHT_CHECKPOINTS;
        if self.leads_below(level)
            && (self.will_compact()
                || self.compactor.has_early_checkpoints(self.policy(), self.entries_after()))
            && self.peers.all().all(|(id, peer)| peer.knows(level) || !self.config.belongs(id))
        {
            self.propose_once(Control::Level(level));
        }
    }

    /// The disk fills while a member keeps the shard below the level of checkpoints.
    fn is_compaction_held_back(&self) -> bool {
        let level = Level::LOG_STARTS;
        self.leads_below(level)
            && self.config.levels.know(level)
            && self.will_compact()
            && !self.all_support(level)
    }

    /// A member that has been down since this process started may run the first release.
    pub(super) fn compaction_advice(&self) -> Option<&'static str> {
        self.is_compaction_held_back().then_some(
            "the Raft log cannot be compacted until every member has offered level 1, so the disk \
             will fill up: start or remove any member that is down, upgrade the others, and remove \
             raft.level_max",
        )
    }

    fn explain_missing_compaction(&mut self) {
        let (level, is_due) = (Level::LOG_STARTS, self.is_compaction_held_back());
        let led_ms = self.leading.as_ref().filter(|_| is_due).map(|it| it.led_ms(self.now()));
        if led_ms < Some(self.config.timing.absent_ms) {
            return;
        }
        let lacking = self.peers.all().find(|(_, peer)| !peer.knows(level));
        if let Some(process) = lacking.map(|(process, _)| process) {
            let text = format!(
                "the log on disk is not compacted until {process} supports {level}; start it, \
                 upgrade it, or remove its raft.level_max"
            );
            self.remind("compaction level", "", Severity::Warning, text);
        }
    }

    /// Compression is optional, so it must not lock out a process of an earlier release that is
    /// configured but not a member yet.
    fn raise_level_for_compression(&mut self) {
        let level = Level::COMPRESSION;
        let is_wanted = self.incarnation.wants_compression && self.config.levels.know(level);
        if !is_wanted || !self.leads_below(level) {
            return;
        }
        let lacking = self.peers.all().find(|(_, peer)| !peer.knows(level));
        let Some((process, _)) = lacking else { return self.propose_once(Control::Level(level)) };
        let led_ms = self.leading.as_ref().map(|it| it.led_ms(self.now()));
        if led_ms >= Some(self.config.timing.absent_ms) {
            let text = format!(
                "only the links compress entries until {process} supports {level}; start it, upgrade \
                 it, or remove its raft.level_max"
            );
            self.remind("compression", "", Severity::Info, text);
        }
    }

    /// Proposes `controls`, after an entry that raises the level if they need one. Returns the index
    /// of the last entry, or `None` if a member lacks that level or raft-rs drops the proposal.
    pub(super) fn propose_controls(&mut self, controls: &[Control]) -> Option<LogIndex> {
        let level = controls.iter().map(Control::level).max()?;
        // A change of members has its own rule, because it may remove a member that is never heard.
        let is_checked = matches!(controls, [Control::Members(_)]);
        if !is_checked && !self.view().can_use(self.node()?, level) {
            return None;
        }
        let (origin, node) = (self.config.origin(), self.phase.node_mut()?);
        let raise =
            Some(Control::Level(level)).filter(|it| node.level() < level && !controls.contains(it));
        node.propose(raise.iter().chain(controls).map(|it| encode_control(origin, &it.encode())))?;
        Some(node.last_index())
    }

    /// The same for an entry that is asked for on every tick until it has been applied.
    pub(super) fn propose_once(&mut self, control: Control) {
        let is_new = self.leading.as_ref().is_some_and(|it| !it.has_proposed(&control));
        if is_new && self.propose_controls(std::slice::from_ref(&control)).is_some() {
            if let Some(leading) = &mut self.leading {
                leading.proposed(control);
            }
        }
    }

    /// A replay sees an entry again, or for the first time if it came from a peer together with a
    /// snapshot. It repeats only what concerns the database.
    pub(super) fn apply_control(&mut self, control: Control, index: LogIndex, pass: Pass) {
        use Control::*;
        match (&control, pass) {
            (Takeover | CleanStop | Cluster(_), _) => {
                self.apply_to_watermark(&control, index, pass)
            }
            (Adopt(_) | AdoptSnapshot(_), _) => self.apply_adoption(&control, index),
            (Finding(finding), _) => self.apply_finding(*finding, index, pass),
            (Prefer(request), Pass::Commit) => self.apply_transfer_request(*request),
            (Check(number), Pass::Commit) => self.apply_check(*number),
            (Members(table), Pass::Commit) => self.apply_member_table(table, index),
            (Level(level), Pass::Commit) => self.apply_level(*level),
            (Prefer(_) | Check(_) | Members(_) | Level(_), Pass::Replay) | (Void, _) => {}
        }
    }

    pub(super) fn all_support(&self, level: Level) -> bool {
        self.node().is_some_and(|node| self.view().all_support(node, level))
    }

    /// An entry may name a lower level than the shard has, which must not let older releases in.
    pub(super) fn apply_level(&mut self, level: Level) {
        if let Some(node) = self.phase.node_mut() {
            node.raise_level(level);
            self.out.events.push(Event::Level(node.level()));
        }
    }
}
