//! The faults that only hosts with snapshots meet.

use crate::sim::life::{Ask, Pulse};
use crate::sim::random::Random;
use crate::sim::schedule::{Event, LifeId};
use crate::sim::world::World;

/// What happens to a snapshot file.
#[derive(Clone, Copy, Debug)]
pub enum Damage {
    FlippedBit,
    Truncated,
    Zeroed,
    Missing,
}

impl Damage {
    /// What is left of a file that is not empty.
    pub fn apply(self, mut bytes: Vec<u8>, random: &mut Random) -> Option<Vec<u8>> {
        let at = random.below(bytes.len());
        match self {
            Self::FlippedBit => bytes[at] ^= 1 << random.below(8),
            Self::Truncated => bytes.truncate(random.pick(&[0, at, at])),
            Self::Zeroed => {
                let length = random.pick(&[512, usize::MAX]).min(bytes.len());
                bytes[..length].fill(0);
            }
            Self::Missing => return None,
        }
        Some(bytes)
    }
}

impl World {
    /// Damages a file of the stored snapshot, and often restarts the process so that it needs it.
    pub(in crate::sim) fn damage_snapshot(&mut self, id: LifeId) -> bool {
        use Damage::*;
        if !self.may_lose(id) {
            return false;
        }
        let process = self.lives[id].process;
        let damage = self.host_random.pick(&[FlippedBit, Truncated, Zeroed, Missing]);
        let disk = &mut self.processes[process as usize].disk;
        let Some(path) = disk.damage_snapshot(damage, &mut self.host_random) else { return false };
        self.trace.story(self.schedule.now, process, || format!("{}: {damage:?}", path.display()));
        if self.host_random.chance(600) {
            self.kill(id, "crash");
            self.schedule.after(self.host_random.scale(1_000, 500_000), Event::Start(process));
        }
        true
    }

    /// The operator asks for a snapshot or an adoption, whether or not one is needed.
    pub(in crate::sim) fn request_snapshot(&mut self, id: LifeId) -> bool {
        let ask = self.host_random.pick(&[Ask::Snapshot, Ask::Snapshot, Ask::Adopt]);
        self.ask(id, ask);
        true
    }

    /// A host that does not lead executes a transaction, and its log is refused.
    pub(in crate::sim) fn submit_stray_log(&mut self, id: LifeId) -> bool {
        let life = &mut self.lives[id];
        let is_refused = life.pulse == Pulse::Running && life.refuses_logs();
        if !is_refused || !life.host.as_ref().is_some_and(|host| host.is_idle()) {
            return false;
        }
        let partition = self.host_random.below(life.workers.len());
        life.execute(partition, 40);
        life.host().refuse_batch(partition);
        self.trace
            .story(self.schedule.now, life.process, || "executes a log that is refused".into());
        self.plan_turn(id);
        true
    }
}
