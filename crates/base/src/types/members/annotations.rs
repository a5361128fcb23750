//! The lineage that owns a member table, and the progress of additions and moves.
//!
//! Version 0.2.0 refuses a table with further fields, but keeps the list of earlier layouts as it
//! is. An annotation is therefore an item of that list: its upper half is the hash of a key, and
//! its lower half is the value. Each key includes what the value depends on, so a change by a
//! leader of that release voids the annotation instead of making it wrong.

use super::table::{MemberRecord, MemberTable};
use crate::ids::{MemberId, ProcessId};
use crate::types::checksum::xxh3;
use crate::types::lineage::Lineage;

/// How a member came to its present address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    /// It was added there, and is refused elsewhere. The addition is complete once it votes.
    Added = 0,
    /// It was moved there, and has not joined from there yet.
    Moving = 1,
    /// It has joined from there, so a process of its name at any other address is refused.
    Arrived = 2,
}

fn placement_key(member: &MemberRecord) -> String {
    format!("placement {} {}", member.id.0, member.address)
}

fn source_key(member: &MemberRecord) -> String {
    format!("source {} {}", member.id.0, member.address)
}

fn fence_key(lineage: u64, process: ProcessId) -> String {
    format!("fence {} {}", lineage as u32, process.0)
}

impl MemberTable {
    /// The lower half of the id of the lineage that has committed this epoch. `None` for a seed,
    /// and for a table of version 0.2.0.
    pub fn owner(&self) -> Option<u32> {
        self.annotation(&self.owner_key())
    }

    /// A lineage other than `lineage` and its ancestors has committed this epoch.
    #[doc(hidden)]
    pub fn is_foreign_to(&self, lineage: &Lineage) -> bool {
        let mut history = lineage.ancestors.iter().chain([&lineage.id]);
        self.owner().is_some_and(|owner| history.all(|&id| id as u32 != owner))
    }

    /// The same table as one of `lineage`.
    pub fn owned_by(mut self, lineage: u64) -> Self {
        self.annotate(&self.owner_key(), Some(lineage as u32));
        self
    }

    /// `None` for a member that is where the original files put it.
    pub fn placement(&self, process: ProcessId) -> Option<Placement> {
        let value = self.annotation(&placement_key(self.get(process)?))?;
        [Placement::Added, Placement::Moving, Placement::Arrived].get(value as usize).copied()
    }

    /// `process` has been given a new address, and has not joined from there yet.
    pub fn unfinished_move(&self, process: ProcessId) -> bool {
        self.placement(process) == Some(Placement::Moving)
    }

    /// An update of the member `name` to `address` would take it back to where its move began.
    pub fn is_moving_from(&self, name: &str, address: &super::Address) -> bool {
        self.named(name).and_then(|it| self.move_source(it.id)) == Some(address.digest() as u32)
    }

    #[doc(hidden)]
    pub fn set_placement(&mut self, process: ProcessId, placement: Option<Placement>) {
        if let Some(key) = self.get(process).map(placement_key) {
            self.annotate(&key, placement.map(|placement| placement as u32));
        }
    }

    /// During a move: the lower half of the digest of the address that `process` is leaving.
    #[doc(hidden)]
    pub fn move_source(&self, process: ProcessId) -> Option<u32> {
        self.annotation(&source_key(self.get(process).filter(|_| self.unfinished_move(process))?))
    }

    /// Begins the move of `process` from `source`. A move back to the source is a cancellation,
    /// which needs no process to start.
    #[doc(hidden)]
    pub fn set_moving(&mut self, process: ProcessId, source: Option<u32>) {
        let Some(member) = self.get(process) else { return };
        let is_back = source == Some(member.address.digest() as u32);
        self.annotate(&source_key(member), source.filter(|_| !is_back));
        let placement = if is_back { Placement::Arrived } else { Placement::Moving };
        self.set_placement(process, Some(placement));
    }

    /// Completes the move of `process`, which has joined `lineage` as `member`.
    #[doc(hidden)]
    pub fn set_arrived(&mut self, process: ProcessId, lineage: u64, member: MemberId) {
        self.set_placement(process, Some(Placement::Arrived));
        self.annotate(&fence_key(lineage, process), u32::try_from(member.get()).ok());
    }

    /// Records that `process` has had a seat in `lineage`, with a fence that refuses no member.
    #[doc(hidden)]
    pub fn set_seated(&mut self, process: ProcessId, lineage: u64) {
        let key = fence_key(lineage, process);
        self.annotate(&key, self.annotation(&key).or(Some(0)));
    }

    /// The table records that `process` has had a seat in the lineage that owns it.
    #[doc(hidden)]
    pub fn was_seated(&self, process: ProcessId) -> bool {
        self.owner().and_then(|owner| self.annotation(&fence_key(owner.into(), process))).is_some()
    }

    /// Whether another machine has replaced the incarnation of `process` that was started at the
    /// address with this digest, and has this member id in this lineage.
    pub fn has_replaced(
        &self,
        process: ProcessId,
        address: Option<u64>,
        seat: Option<(u64, MemberId)>,
    ) -> bool {
        let has_earlier_seat = seat.is_some_and(|(lineage, member)| {
            self.annotation(&fence_key(lineage, process)).is_some_and(|it| member.get() < it.into())
        });
        let is_elsewhere = address.is_some() && address != self.address_digest(process);
        // During a move, only the machine that is being left may stand in for the new one.
        let is_refused = || match self.move_source(process) {
            Some(source) => address.map(|digest| digest as u32) != Some(source),
            None => matches!(self.placement(process), Some(Placement::Added | Placement::Arrived)),
        };
        has_earlier_seat || is_elsewhere && is_refused()
    }

    /// The [digest](super::Address::digest) of the address of `process`.
    pub fn address_digest(&self, process: ProcessId) -> Option<u64> {
        self.get(process).map(|member| member.address.digest())
    }

    pub(super) fn clear_owner(&mut self) {
        self.annotate(&self.owner_key(), None);
    }

    fn owner_key(&self) -> String {
        format!("owner {}", self.version.epoch)
    }

    fn annotation(&self, key: &str) -> Option<u32> {
        let hash = xxh3(key.as_bytes()) >> 32;
        self.earlier_layouts.iter().find(|&item| item >> 32 == hash).map(|&item| item as u32)
    }

    fn annotate(&mut self, key: &str, value: Option<u32>) {
        let hash = xxh3(key.as_bytes()) >> 32;
        self.earlier_layouts.retain(|item| item >> 32 != hash);
        self.earlier_layouts.extend(value.map(|value| hash << 32 | u64::from(value)));
    }

    /// Moves the annotations that still apply to the end of the list, whose oldest items are dropped.
    pub(super) fn renew_annotations(&mut self) {
        let fences =
            self.members.iter().filter_map(|it| Some(fence_key(self.owner()?.into(), it.id)));
        let sources = self.members.iter().filter(|it| self.unfinished_move(it.id)).map(source_key);
        let keys: Vec<String> =
            self.members.iter().map(placement_key).chain(sources).chain(fences).collect();
        for key in keys.into_iter().chain([self.owner_key()]) {
            self.annotate(&key, self.annotation(&key));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::members::MemberChange;
    use crate::types::samples::{at, seed};

    const LINEAGE: u64 = 0x1234_5678_9abc_def0;
    const P2: ProcessId = ProcessId(2);

    fn moved(table: &MemberTable, name: &str, port: u16) -> MemberTable {
        MemberChange::Update(name.into(), at(port)).apply(table).unwrap().owned_by(LINEAGE)
    }

    #[test]
    fn a_machine_is_replaced_from_the_arrival_on_however_many_changes_follow() {
        let (old, new) = (seed(3).address_digest(P2), Some(at(9).digest()));
        let seat = |lineage, id| Some((lineage, MemberId::new(id).unwrap()));
        let mut table = moved(&seed(3), "p2", 9);
        assert!(!table.has_replaced(P2, old, seat(LINEAGE, 3)));
        table.set_arrived(P2, LINEAGE, MemberId::new(4).unwrap());
        let table = (1_000..1_600).fold(table, |table, port| moved(&table, "p1", port));
        let table = MemberTable::decode(table.encode()).unwrap();
        assert!(table.has_replaced(P2, old, None) && table.has_replaced(P2, new, seat(LINEAGE, 3)));
        assert!(!table.has_replaced(P2, new, seat(LINEAGE, 4)));
        assert!(!table.has_replaced(P2, new, seat(7, 3)), "another lineage has its own ids");
        assert!(table.has_had(seed(3).layout()) && table.earlier_layouts.len() < 260);
    }

    #[test]
    fn a_new_epoch_has_no_owner_until_it_is_given_one() {
        let table = moved(&seed(3), "p2", 9);
        assert_eq!((table.owner(), table.next_epoch().owner()), (Some(LINEAGE as u32), None));
    }
}
