//! Read barriers, and the check that none ends before the earlier commits are delivered.

use std::collections::BTreeMap;

use mako_raft::types::read::ReadError;

use super::invariants::checks::{Checked, Violation};
use super::life::Pulse;
use super::schedule::LifeId;
use super::world::World;

const TIMEOUT_MS: u64 = 2_000;

#[derive(Default)]
pub struct Reads {
    /// For each open read, the last slot of each partition that any replica had seen committed.
    required: BTreeMap<(LifeId, u64), Vec<u64>>,
    pub succeeded: u64,
    pub errors: Vec<ReadError>,
}

impl World {
    /// Starts a read barrier on a running member.
    pub fn start_read(&mut self, id: LifeId) {
        let life = &mut self.lives[id];
        let Some(lineage) = life.lineage.filter(|_| life.pulse == Pulse::Running) else { return };
        let slots =
            (0..life.workers.len()).map(|partition| self.checks.stream_len(lineage, partition));
        self.reads.required.insert((id, life.replica.start_read(TIMEOUT_MS)), slots.collect());
        self.plan_turn(id);
    }

    pub(super) fn end_read(
        &mut self,
        id: LifeId,
        read: u64,
        result: Result<(), ReadError>,
    ) -> Checked {
        let Some(required) = self.reads.required.remove(&(id, read)) else {
            return Violation::new("a read barrier ends once", format!("read {read}"));
        };
        if let Err(error) = result {
            self.reads.errors.push(error);
            return Ok(());
        }
        self.reads.succeeded += 1;
        let delivered: Vec<u64> =
            self.lives[id].workers.iter().map(|worker| worker.done.0).collect();
        if delivered.iter().zip(&required).any(|(delivered, required)| delivered < required) {
            let text =
                format!("p{} has slots {delivered:?} of {required:?}", self.lives[id].process);
            return Violation::new("a read barrier waits for all earlier commits", text);
        }
        Ok(())
    }
}
