//! The one path of control entries: how they are proposed, and what they do when they are applied.

use super::Replica;
use crate::ids::LogIndex;
use crate::replica::control::Control;
use crate::replica::levels;
use crate::replica::logs::dispatcher::Pass;
use crate::replica::payload::encode_control;

impl Replica {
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
        let raise = levels::entry_before(controls, node.level());
        node.propose(raise.iter().chain(controls).map(|it| encode_control(origin, &it.encode())))?;
        Some(node.last_index())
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
            (Level(level), Pass::Commit) => self.apply_level(*level),
            (Prefer(_) | Check(_) | Members(_) | Level(_), Pass::Replay) | (Void, _) => {}
        }
    }
}
