//! Knows how old this member's lineage is, and halts it if it turns out to be an accident.
//!
//! Halting the real shard would be worse than a split, so no single clock is trusted. The other
//! lineage must be older by the wall clocks, and also by monotonic clocks. For the latter, a lower
//! bound of its age must exceed an upper bound of ours. Only a founder has such an upper bound: the
//! lineage names its incarnation, so it cannot be older than that.

use std::collections::BTreeMap;

use crate::ids::{ProcessId, Term, Time};
use crate::replica::lineage::{Kinship, Lineage};
use crate::replica::membership::{Acquaintance, View};
use crate::types::introduction::{Creation, LineageRecord, Mandate};

/// The first check may rest on responses from before the two lineages met, and the count is not in
/// phase with that of raft-rs.
pub(super) const QUORUM_CHECKS: u64 = 3;
/// The age is stored whenever it has doubled, from this value on.
const STORED_AGE_MS_MIN: u64 = 60_000;
/// Monotonic clocks may differ in rate by one part in this many.
const DRIFT: u64 = 100;

#[derive(Debug, Default)]
pub struct Seniority {
    /// With the time at which its age was right.
    creation: Option<(Creation, Time)>,
    stored: Option<LineageRecord>,
    /// The quorum checks that each leader of an older lineage had made when it was first met.
    rivals: BTreeMap<(u64, ProcessId, Term), u64>,
}

impl Seniority {
    pub fn resumed(stored: Option<LineageRecord>, now: Time) -> Self {
        Self { creation: stored.map(|it| (it.creation, now)), stored, ..Self::default() }
    }

    pub fn creation(&self, now: Time) -> Option<Creation> {
        let (creation, at) = self.creation?;
        Some(Creation { age_ms: creation.age_ms.saturating_add(now.millis_since(at)), ..creation })
    }

    pub fn is_halted(&self) -> bool {
        self.creation.is_some_and(|(creation, _)| creation.mandate == Mandate::Halted)
    }

    /// Takes what another member knows, or what this one has just created.
    pub fn merge(&mut self, theirs: Creation, now: Time) {
        let is_older = self.creation(now).is_none_or(|ours| theirs.age_ms > ours.age_ms);
        let (ours, at) = self.creation.get_or_insert((theirs, now));
        ours.unix_ms = ours.unix_ms.min(theirs.unix_ms);
        if is_older {
            (ours.age_ms, *at) = (theirs.age_ms, now);
        }
        self.raise(theirs.mandate);
    }

    pub fn raise(&mut self, mandate: Mandate) {
        if let Some((creation, _)) = &mut self.creation {
            creation.mandate = creation.mandate.max(mandate);
        }
    }

    /// Halts the lineage once the leader of an older one has confirmed its quorum.
    pub fn tick(&mut self, ours: &Lineage, view: &View) {
        let is_founder = ours.member_of(view.config.me, view.config.run).is_some();
        let own = self.creation(view.now).filter(|it| it.mandate == Mandate::Automatic);
        let Some(own) = own.filter(|_| is_founder && ours.generation == 1) else { return };
        let uptime_ms = view.ms_since(view.config.now);
        let older_leader = |it: Acquaintance| {
            let theirs = it.lineage().filter(|theirs| theirs.id != ours.id)?;
            let (creation, checks) = it.details().creation.zip(it.details().quorum_checks)?;
            let is_older =
                ours.kinship_of(theirs) == Kinship::Unrelated && creation.unix_ms < own.unix_ms;
            is_older.then_some(((theirs.id, it.process, it.standing.log_end.0), checks, creation))
        };
        let known = std::mem::take(&mut self.rivals);
        for (leader, checks, creation) in view.acquaintances().filter_map(older_leader) {
            let first = known.get(&leader).copied().unwrap_or(checks);
            self.rivals.insert(leader, first);
            let is_confirmed = checks.saturating_sub(first) >= QUORUM_CHECKS;
            if is_confirmed && creation.age_ms > uptime_ms + uptime_ms / DRIFT {
                self.raise(Mandate::Halted);
            }
        }
    }

    /// A record that should replace the stored one. `owner` is that of the current member table.
    pub fn due_record(
        &mut self,
        lineage: u64,
        owner: Option<u32>,
        now: Time,
    ) -> Option<LineageRecord> {
        let creation = self.creation(now)?;
        let table_owner = owner.filter(|&owner| owner != lineage as u32);
        let table_owner = table_owner.or(self.stored.and_then(|stored| stored.table_owner));
        let record = LineageRecord { lineage, creation, table_owner };
        let is_due = self.stored.is_none_or(|stored| {
            let age_ms = stored.creation.age_ms;
            stored != LineageRecord { creation: Creation { age_ms, ..creation }, ..record }
                || creation.age_ms >= STORED_AGE_MS_MIN && creation.age_ms / 2 >= age_ms
        });
        is_due.then(|| *self.stored.insert(record))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::membership::fixture::{lineage, member, standing, World};
    use crate::replica::message::Standing;
    use crate::types::introduction::Details;

    const OURS: Creation = Creation { mandate: Mandate::Automatic, unix_ms: 50_000, age_ms: 0 };
    const OLDER: Creation = Creation { unix_ms: 10_000, age_ms: 45_000, ..OURS };

    fn is_halted(ours: Creation, theirs: Option<Creation>, checks: [u64; 2]) -> bool {
        let (mut world, mut seniority) = (World::new(0), Seniority::default());
        seniority.merge(ours, Time(0));
        world.pass_ms(5_000);
        for quorum_checks in checks.map(Some) {
            let details = Some(Details { creation: theirs, quorum_checks, ..Details::default() });
            world.connect(2, Standing { details, ..standing(Some((lineage(8, 3), member(2)))) });
            seniority.tick(&lineage(7, 2), &world.view());
        }
        seniority.is_halted()
    }

    #[test]
    fn an_automatic_lineage_halts_once_an_older_leader_has_confirmed_its_quorum() {
        assert!(is_halted(OURS, Some(OLDER), [90, 93]));
        assert!(!is_halted(OURS, Some(OLDER), [90, 92]));
        assert!(!is_halted(Creation { mandate: Mandate::Commanded, ..OURS }, Some(OLDER), [0, 9]));
    }

    #[test]
    fn both_clocks_must_show_that_the_other_lineage_is_older() {
        assert!(!is_halted(OURS, None, [0, 9]));
        assert!(!is_halted(OURS, Some(Creation { age_ms: 4_000, ..OLDER }), [0, 9]));
        assert!(!is_halted(OURS, Some(Creation { unix_ms: 60_000, ..OLDER }), [0, 9]));
    }

    #[test]
    fn a_member_that_missed_the_resumption_does_not_halt_the_others_again() {
        let mut seniority = Seniority::default();
        for mandate in [Mandate::Halted, Mandate::Commanded, Mandate::Halted] {
            seniority.merge(Creation { mandate, ..OURS }, Time(0));
        }
        assert!(!seniority.is_halted());
    }
}
