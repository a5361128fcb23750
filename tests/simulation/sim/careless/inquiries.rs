//! Inquiries: the short connections on which any two processes exchange introductions.

use mako_raft::ids::{ProcessId, RunId};
use mako_raft::types::lineage::introduction::{Introduction, Presence};

use super::machine::{Machine, MachineId};
use super::network::CONNECT_TIMEOUT_MS;
use super::templates::{compare, presence_of_refuser, Match, ANYONE};

enum Stage {
    Dialling,
    /// The result is on its way to the asker.
    Answered(Presence, Option<(ProcessId, RunId, Introduction)>),
    /// The asker's introduction is on its way to this incarnation.
    Returning(RunId, ProcessId, Introduction),
}

struct Inquiry {
    asker: MachineId,
    run: RunId,
    peer: ProcessId,
    target: MachineId,
    due: u64,
    stage: Stage,
}

pub struct Inquiries {
    one_way_ms: u64,
    open: Vec<Inquiry>,
}

impl Inquiries {
    pub fn new(one_way_ms: u64) -> Self {
        Self { one_way_ms, open: Vec::new() }
    }

    pub fn begin(&mut self, asker: MachineId, peer: ProcessId, machines: &[Machine], now: u64) {
        let Some(process) = &machines[asker].process else { return };
        if let Some(target) = process.peer_machine(peer) {
            let (run, due) = (process.run, now + 3 * self.one_way_ms);
            self.open.push(Inquiry { asker, run, peer, target, due, stage: Stage::Dialling });
        }
    }

    /// The process on `asker` has taken another id.
    pub fn cancel(&mut self, asker: MachineId) {
        self.open.retain(|inquiry| inquiry.asker != asker);
    }

    /// Returns the machines that may have received something.
    pub fn tick(&mut self, machines: &mut [Machine], now: u64) -> Vec<MachineId> {
        let due = self.open.iter().filter(|inquiry| inquiry.due <= now);
        let mut receivers: Vec<_> = due.flat_map(|it| [it.asker, it.target]).collect();
        receivers.retain(|&machine| machines[machine].awake().is_some());
        self.open.retain_mut(|inquiry| {
            if inquiry.due > now {
                return true;
            }
            let Some((stage, wait_ms)) = inquiry.advance(machines) else { return false };
            (inquiry.stage, inquiry.due) = (stage, now + wait_ms + self.one_way_ms);
            true
        });
        receivers
    }
}

impl Inquiry {
    /// The next stage, and its delay beyond the latency.
    fn advance(&self, machines: &mut [Machine]) -> Option<(Stage, u64)> {
        match &self.stage {
            Stage::Dialling => self.answer(machines),
            Stage::Answered(presence, answer) => {
                // The transport drops an inquiry if the peer's address changes.
                let asker = machines[self.asker].awake_mut().filter(|it| {
                    it.run == self.run && it.peer_machine(self.peer) == Some(self.target)
                })?;
                let has_other_files = *presence == Presence::OtherFiles;
                let (own, id) =
                    (asker.replica.introduction(), if has_other_files { ANYONE } else { asker.id });
                if let Some((from, _, introduction)) = answer {
                    asker.replica.introduced(*from, introduction.clone());
                }
                asker.replica.inquiry_ended(self.peer, *presence);
                answer.as_ref().map(|(_, run, _)| (Stage::Returning(*run, id, own), 0))
            }
            Stage::Returning(run, from, introduction) => {
                let answerer = machines[self.target].awake_mut().filter(|it| it.run == *run)?;
                answerer.replica.introduced(*from, introduction.clone());
                None
            }
        }
    }

    fn answer(&self, machines: &[Machine]) -> Option<(Stage, u64)> {
        let (asker, there) = (machines[self.asker].process.as_ref()?, &machines[self.target]);
        let (presence, wait_ms) = match &there.process {
            _ if there.zone != machines[self.asker].zone => (Presence::Absent, CONNECT_TIMEOUT_MS),
            None if there.drops_packets => (Presence::Absent, CONNECT_TIMEOUT_MS),
            None => (Presence::Absent, 0),
            Some(it) if it.is_frozen => (Presence::Silent, CONNECT_TIMEOUT_MS),
            Some(it) => {
                let (presence, from) = match compare(asker, it) {
                    Match::SameFiles if it.is_earlier_release() => (Presence::EarlierRelease, None),
                    Match::SameFiles => (Presence::Introduced, Some(it.id)),
                    Match::SameName => (Presence::OtherFiles, Some(self.peer)),
                    Match::OtherFiles | Match::OtherName => (presence_of_refuser(it), None),
                };
                let answer = from.map(|from| (from, it.run, it.replica.introduction()));
                return Some((Stage::Answered(presence, answer), 0));
            }
        };
        Some((Stage::Answered(presence, None), wait_ms))
    }
}
