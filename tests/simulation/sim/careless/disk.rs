//! A Raft log on a disk that takes no time, and backups of it.

use mako_raft::ids::{MemberId, ProcessId, RunId};
use mako_raft::replica::lineage::{Lineage, Member};
use mako_raft::replica::output::Write;
use mako_raft::replica::payload::Payload;
use mako_raft::replica::Recovered;
use raft::eraftpb::{Entry, EntryType, HardState};

use crate::sim::random::Random;

#[derive(Default)]
pub struct Disk {
    membership: Option<(Lineage, MemberId)>,
    hard_state: HardState,
    entries: Vec<Entry>,
}

/// The committed entries of a replica. All but the host's logs are blanked.
pub struct Backup(Vec<Entry>);

impl Backup {
    pub fn logs(&self) -> Vec<Vec<u8>> {
        self.0.iter().flat_map(logs_in).collect()
    }
}

fn logs_in(entry: &Entry) -> Vec<Vec<u8>> {
    match Payload::parse(&entry.data) {
        Ok(Payload::Logs { logs, .. }) if entry.entry_type == EntryType::EntryNormal => {
            logs.iter().map(|log| log.expect("a valid log").bytes().to_vec()).collect()
        }
        _ => Vec::new(),
    }
}

impl Disk {
    /// What `mako-raft restore` writes.
    pub fn restored(backup: &Backup, process: ProcessId, random: &mut Random) -> Self {
        let id = MemberId::new(1).expect("1 is a member id");
        let last = backup.0.last().expect("a backup is not empty");
        let lineage = Lineage {
            generation: 2,
            id: random.next(),
            ancestors: vec![random.next()],
            inherited: last.index,
            members: vec![Member { process, run: RunId(random.next()), id }],
        };
        let hard_state =
            HardState { term: last.term + 1, commit: last.index, ..Default::default() };
        Self { membership: Some((lineage, id)), hard_state, entries: backup.0.clone() }
    }

    pub fn backup(&self) -> Option<Backup> {
        let copy = |entry: &Entry| match logs_in(entry).is_empty() {
            true => Entry { index: entry.index, term: entry.term, ..Entry::default() },
            false => entry.clone(),
        };
        let committed = &self.entries[..self.hard_state.commit as usize];
        (!committed.is_empty()).then(|| Backup(committed.iter().map(copy).collect()))
    }

    pub fn lineage(&self) -> Option<u64> {
        self.membership.as_ref().map(|(lineage, _)| lineage.id)
    }

    pub fn write(&mut self, write: Write) {
        assert!(write.start.is_none(), "no Raft log is compacted in this profile");
        self.membership = write.membership.or(self.membership.take());
        if let Some(hard_state) = write.hard_state {
            self.hard_state = hard_state;
        }
        for entry in write.entries {
            self.entries.truncate(entry.index as usize - 1);
            self.entries.push(entry);
        }
    }

    pub fn recovered(&self) -> Option<Recovered> {
        let (lineage, member) = self.membership.clone()?;
        Some(Recovered {
            lineage,
            member,
            hard_state: self.hard_state.clone(),
            start: None,
            last_index: self.entries.len() as u64,
            tail: self.entries.clone(),
            older: None,
            state: None,
            checkpoints: Vec::new(),
            host_has: Vec::new(),
        })
    }
}
