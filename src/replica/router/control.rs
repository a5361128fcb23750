//! The one path of control entries: how they are proposed, and what they do when they are applied.

use super::Replica;
use crate::ids::{Level, LogIndex};
use crate::replica::control::Control;
use crate::replica::logs::dispatcher::Pass;
use crate::replica::membership::host_format;
use crate::replica::node::Node;
use crate::replica::output::{Event, Severity};
use crate::replica::payload::encode_control;

impl Replica {
    /// Makes this replica, when it leads, raise the level for compressed entries as soon as all
    /// processes support it. They may be submitted after an [`Event::Level`] with that level.
    pub fn request_compression(&mut self) {
        self.incarnation.wants_compression = true;
    }

    /// Called on each tick. Compression is optional, so it must not lock out a process of an earlier
    /// release that is configured but not a member yet.
    pub(super) fn raise_level_for_compression(&mut self) {
        let level = Level::COMPRESSION;
        let is_below = |node: &Node| node.is_leader() && node.level() < level;
        let is_wanted = self.incarnation.wants_compression && self.config.levels.know(level);
        if !is_wanted || !self.node().is_some_and(is_below) {
            return;
        }
        let lacking = self.peers.all().find(|(_, peer)| !peer.knows(level));
        let Some((process, _)) = lacking else { return self.propose_once(Control::Level(level)) };
        if self
            .leading
            .as_ref()
            .is_some_and(|it| it.led_ms(self.now()) >= self.config.timing.absent_ms)
        {
            let text = format!(
                "only the links compress entries until {process} supports {level}; start it, upgrade \
                 it, or remove its raft.level_max"
            );
            self.remind("compression", "", Severity::Info, text);
        }
    }

    /// Called on each tick. The level prevents a rollback, so it waits until every host has a use for it.
    pub(super) fn raise_level_for_host_formats(&mut self) {
        let (level, declared) = (Level::HOST_FORMATS, self.host.database().format());
        let is_below = |node: &Node| node.is_leader() && node.level() < level;
        if declared > 0
            && self.node().is_some_and(is_below)
            && host_format::lowest(&self.view(), declared).0 > 0
        {
            self.propose_once(Control::Level(level));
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
            (Takeover, _) => self.apply_takeover(index, pass),
            (CleanStop, _) => self.dispatcher.stop_cleanly(pass),
            (Cluster(entry), _) => self.apply_cluster_entry(entry, index, pass),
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
