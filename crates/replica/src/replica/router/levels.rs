//! Finds out which levels a leader has a use for, and raises them as `../levels.rs` decides.

use super::Replica;
use crate::ids::Level;
use crate::replica::control::Control;
use crate::replica::levels::{self, Decision, Offer, Relation, Use};
use crate::replica::membership::admission::Admission;
use crate::replica::membership::{host_format, member_processes};
use crate::replica::output::{Event, Severity};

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

    pub(super) fn all_support(&self, level: Level) -> bool {
        self.node().is_some_and(|node| self.view().all_support(node, level))
    }

    fn has_use(&self, wanted: Use) -> bool {
        match wanted {
            Use::EarlyLogStarts | Use::Check => true,
            Use::LogStarts => self.as_leader().is_some_and(|(leader, _)| {
                Admission::needs_log_starts(&leader, self.will_compact())
            }),
            Use::SpeculativeSave => self.host.has_snapshots(),
            Use::LiveScans => self.host.saves_by_scan(),
            Use::Compression => {
                self.incarnation.wants_compression && self.config.levels.know(wanted.level())
            }
            Use::HostFormats => {
                host_format::lowest(&self.view(), self.node(), self.host.format()).0 > 0
            }
            Use::LightCheckpoints => {
                self.will_compact()
                    || self.compactor.has_early_checkpoints(self.policy(), self.entries_after())
            }
        }
    }

    /// `None` unless this replica leads below that level, and has a use for it.
    fn decide_level(&self, wanted: Use) -> Option<Decision> {
        let node = self.node().filter(|node| node.is_leader() && node.level() < wanted.level())?;
        if !self.has_use(wanted) {
            return None;
        }
        let members = member_processes(node);
        let offer = |(process, levels)| {
            let relation = match self.config.belongs(process) {
                _ if members.contains(&process) => Relation::Member,
                true => Relation::Configured,
                false => Relation::Former,
            };
            Offer { process, relation, levels }
        };
        let peers = self.peers.all().map(|(process, peer)| (process, peer.levels));
        let own = (self.config.me, Some(self.config.levels));
        let offers: Vec<Offer> = peers.chain([own]).map(offer).collect();
        Some(levels::decide(wanted, node.level(), &offers))
    }

    /// The entry that raises the level, if it is due.
    pub(super) fn level_entry(&self, wanted: Use) -> Option<Control> {
        let Decision::Raise(level) = self.decide_level(wanted)? else { return None };
        Some(Control::Level(level))
    }

    pub(super) fn raise_level(&mut self, wanted: Use) {
        if let Some(entry) = self.level_entry(wanted) {
            self.propose_once(entry);
        }
    }

    /// Called on each tick.
    pub(super) fn tick_levels(&mut self) {
        self.raise_level(Use::LiveScans);
        self.raise_level(Use::Compression);
        self.explain_missing_compression();
        self.raise_level(Use::LightCheckpoints);
        self.explain_missing_compaction();
        self.raise_level(Use::HostFormats);
    }

    /// An entry may name a lower level than the shard has, which must not let older releases in.
    pub(super) fn apply_level(&mut self, level: Level) {
        if let Some(node) = self.phase.node_mut() {
            node.raise_level(level);
            self.out.events.push(Event::Level(node.level()));
        }
    }

    /// The disk fills while a member keeps the shard below the level of checkpoints.
    fn is_compaction_held_back(&self) -> bool {
        let level = Level::LOG_STARTS;
        self.leads()
            && !self.has_level(level)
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

    /// Every process that is running has had the time to offer its levels.
    fn has_met_peers(&self) -> bool {
        let led_ms = self.leading.as_ref().map(|it| it.led_ms(self.now()));
        led_ms >= Some(self.config.timing.absent_ms)
    }

    fn explain_missing_compaction(&mut self) {
        if !self.is_compaction_held_back() || !self.has_met_peers() {
            return;
        }
        if let Some(Decision::Await(process)) = self.decide_level(Use::EarlyLogStarts) {
            let text = format!(
                "the log on disk is not compacted until {process} supports {}; start it, upgrade \
                 it, or remove its raft.level_max",
                Level::LOG_STARTS
            );
            self.remind("compaction level", "", Severity::Warning, text);
        }
    }

    fn explain_missing_compression(&mut self) {
        if !self.has_met_peers() {
            return;
        }
        if let Some(Decision::Await(process)) = self.decide_level(Use::Compression) {
            let text = format!(
                "only the links compress entries until {process} supports {}; start it, upgrade it, \
                 or remove its raft.level_max",
                Level::COMPRESSION
            );
            self.remind("compression", "", Severity::Info, text);
        }
    }
}
