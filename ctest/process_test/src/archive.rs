//! The archive of a cluster of the bank, its archiver, and what a restore from it must contain.

use std::path::Path;

use jiff::Timestamp;

use crate::backup::Bank;
use crate::bank::Acknowledged;
use crate::harness::launcher::Launcher;
use crate::shard::MIB;

/// In the directory of the first shard.
pub const ARCHIVE: &str = "archive";

pub struct Archive {
    archiver: Launcher,
    /// What the clients had been told by each of these times.
    record: Vec<(Vec<Acknowledged>, Timestamp)>,
}

impl Archive {
    pub fn new(bank: &Bank) -> Self {
        Self { archiver: Launcher::new("archiver", &bank.shards[0].path("")), record: Vec::new() }
    }

    /// Starts an archiver with this `mako-raft`.
    pub fn start(&mut self, bank: &Bank, program: &Path) {
        let mut command = bank.shards[0][0].command(program);
        command.args(["archive", "run", "-f", "cluster.yml", "--operator", "ops", ARCHIVE]);
        self.archiver.start(command.current_dir(bank.shards[0].path("")));
    }

    /// Kills the archiver, which must still be running.
    pub fn kill(&mut self) {
        assert!(self.archiver.try_reap().is_none(), "{}", self.archiver.log());
        self.archiver.kill();
    }

    /// Waits until the archive has later transfers than the present ones. Returns its newest time.
    pub fn catch_up(&mut self, bank: &Bank) -> Timestamp {
        bank.await_health();
        bank.shards[0].await_commits(MIB / 4);
        let now = Timestamp::now();
        bank.shards.wait_for("the archive to catch up", || {
            self.record.push((bank.acknowledged(), Timestamp::now()));
            let status = bank.shards.try_tool(&format!("archive status {ARCHIVE}")).stdout;
            times_in(&String::from_utf8_lossy(&status)).into_iter().find(|&newest| newest > now)
        })
    }

    /// Restores the cluster to `time` at other addresses, and checks its transfers.
    #[track_caller]
    pub fn audit(&self, bank: &Bank, time: Timestamp) {
        let path = bank.shards[0].path(ARCHIVE);
        bank.audit_restore(&format!("{} --time {time}", path.display()), |output| {
            let began = times_in(output)[0];
            &self.record.iter().rfind(|(_, at)| *at < began).unwrap().0
        });
    }
}

pub fn times_in(text: &str) -> Vec<Timestamp> {
    text.split([' ', ',', '\n']).filter_map(|word| word.parse().ok()).collect()
}
