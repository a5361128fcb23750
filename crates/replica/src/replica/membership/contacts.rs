//! What inquiries have revealed about processes to which there is no link, and when to ask again.

use std::collections::BTreeMap;

use crate::ids::{ProcessId, Time};
use crate::types::introduction::{Introduction, Presence};

/// A link normally comes up sooner than this, and an inquiry is then unnecessary.
const LINK_MS: u64 = 1_000;
/// Between the end of an inquiry and the next one.
const REPEAT_MS: u64 = 500;
/// An introduction that has not been repeated for this long is forgotten.
const INTRODUCTION_MS: u64 = 3_000;
/// Longer than the slowest inquiry. An older result is void, and an older inquiry was lost.
const RESULT_MS: u64 = 7_000;
/// Anyone who passes the handshake can introduce itself under many ids.
const CONTACTS_MAX: usize = 64;

#[derive(Debug)]
struct Target {
    since: Time,
    pending_since: Option<Time>,
    result: Option<(Presence, Time)>,
    /// Belongs to `result`: how its configuration differs, for the operator.
    mismatch: Option<String>,
}

#[derive(Debug, Default)]
pub struct Contacts {
    /// By process and address, because an old machine may run beside its replacement.
    introductions: BTreeMap<(ProcessId, Option<u64>), (Introduction, Time)>,
    targets: BTreeMap<ProcessId, Target>,
}

impl Contacts {
    /// Returns those of `wanted` that should be asked now.
    pub fn tick(&mut self, wanted: &[ProcessId], is_urgent: bool, now: Time) -> Vec<ProcessId> {
        self.introductions.retain(|_, (_, at)| now.millis_since(*at) < INTRODUCTION_MS);
        self.targets.retain(|process, _| wanted.contains(process));
        let mut due = Vec::new();
        for &process in wanted {
            let new = Target { since: now, pending_since: None, result: None, mismatch: None };
            let target = self.targets.entry(process).or_insert(new);
            target.result.take_if(|(_, at)| now.millis_since(*at) >= RESULT_MS);
            let is_due = match (target.pending_since, target.result) {
                (Some(at), _) => now.millis_since(at) >= RESULT_MS,
                (None, Some((_, at))) => now.millis_since(at) >= REPEAT_MS,
                (None, None) => is_urgent || now.millis_since(target.since) >= LINK_MS,
            };
            if is_due {
                target.pending_since = Some(now);
                due.push(process);
            }
        }
        due
    }

    pub fn inquiry_ended(&mut self, process: ProcessId, presence: Presence, now: Time) {
        if let Some(target) = self.targets.get_mut(&process) {
            (target.pending_since, target.result) = (None, Some((presence, now)));
            target.mismatch = None;
        }
    }

    pub fn set_mismatch(&mut self, process: ProcessId, cause: &str) {
        if let Some(target) = self.targets.get_mut(&process) {
            target.mismatch = Some(cause.to_owned());
        }
    }

    /// The processes that recent inquiries have found with another configuration.
    pub fn mismatches(&self) -> impl Iterator<Item = (ProcessId, Presence, &str)> {
        self.targets
            .iter()
            .filter_map(|(&id, it)| Some((id, it.result?.0, it.mismatch.as_deref()?)))
    }

    /// The result of the last inquiry at `process`, if there is a recent one.
    pub fn presence(&self, process: ProcessId) -> Option<Presence> {
        self.targets.get(&process)?.result.map(|(presence, _)| presence)
    }

    /// The link ends an unfinished inquiry, and shows that an earlier result is out of date.
    pub fn link_up(&mut self, process: ProcessId) {
        if let Some(target) = self.targets.get_mut(&process) {
            (target.pending_since, target.result) = (None, None);
        }
    }

    /// The addresses may have changed, so the results so far are void.
    pub fn members_changed(&mut self) {
        self.targets.clear();
    }

    pub fn record(&mut self, from: ProcessId, introduction: Introduction, now: Time) {
        let key = (from, introduction.standing.address());
        if self.introductions.len() < CONTACTS_MAX || self.introductions.contains_key(&key) {
            self.introductions.insert(key, (introduction, now));
        }
    }

    /// Drops the introduction from this address, or from all if the address is not known.
    pub fn forget(&mut self, process: ProcessId, address: Option<u64>) {
        self.introductions
            .retain(|key, _| key.0 != process || address.is_some() && key.1 != address);
    }

    pub fn introductions(&self) -> impl Iterator<Item = (ProcessId, &Introduction)> {
        self.introductions.iter().map(|(key, (introduction, _))| (key.0, introduction))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_inquiry_runs_at_a_time_and_its_result_ends_with_a_link_or_with_age() {
        let (mut contacts, peer, at) =
            (Contacts::default(), ProcessId(1), |ms| Time(0).plus_millis(ms));
        let asked = [0, LINK_MS, 3_000].map(|ms| contacts.tick(&[peer], false, at(ms)).len());
        assert_eq!(asked, [0, 1, 0]);
        contacts.inquiry_ended(peer, Presence::Absent, at(3_000));
        assert_eq!(contacts.tick(&[peer], false, at(3_000 + REPEAT_MS)), [peer]);
        assert_eq!(contacts.presence(peer), Some(Presence::Absent));
        contacts.tick(&[peer], false, at(3_000 + RESULT_MS));
        assert_eq!(contacts.presence(peer), None);
        contacts.inquiry_ended(peer, Presence::Absent, at(20_000));
        contacts.tick(&[], false, at(20_000));
        assert_eq!(contacts.presence(peer), None);
        assert_eq!(contacts.tick(&[peer], true, at(20_000)), [peer]);
    }
}
