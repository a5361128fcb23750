//! The one path of control entries: how they are proposed, and what they do when they are applied.

use super::Replica;
use crate::ids::{Level, LogIndex};
use crate::replica::control::Control;
use crate::replica::logs::dispatcher::Pass;
use crate::replica::output::Event;
use crate::replica::payload::encode_control;

impl Replica {
    /// Proposes `controls`. Returns the index of the last entry, or `None` if raft-rs drops them.
    pub(super) fn propose_controls(&mut self, controls: &[Control]) -> Option<LogIndex> {
        let (origin, node) = (self.config.origin(), self.phase.node_mut()?);
        node.propose(controls.iter().map(|it| encode_control(origin, &it.encode())))?;
        Some(node.last_index())
    }

    /// A shard that is new, restored or upgraded may be at a lower level. The entry that raises it
    /// directly follows the first of the term, so that every later one is read by today's rules.
    pub(super) fn raise_level(&mut self) {
        if self.level() < Some(Level::CURRENT) {
            self.propose_once(Control::Level(Level::CURRENT));
        }
    }

    /// A stored entry may name a lower level than the shard has.
    pub(super) fn apply_level(&mut self, level: Level) {
        if let Some(node) = self.phase.node_mut() {
            node.raise_level(level);
            self.out.events.push(Event::Level(node.level()));
        }
    }

    /// The same for an entry that is asked for on every tick until it has been applied.
    pub(super) fn propose_once(&mut self, control: Control) {
        let is_new = self.leading.as_ref().is_some_and(|it| !it.has_proposed(&control));
        if is_new
            && self.propose_controls(std::slice::from_ref(&control)).is_some()
            && let Some(leading) = &mut self.leading
        {
            leading.proposed(control);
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
            (Control::Level(level), Pass::Commit) => self.apply_level(*level),
            (Prefer(_) | Check(_) | Members(_) | Control::Level(_), Pass::Replay) | (Void, _) => {}
        }
    }
}
