//! What the simulator's disk check accepts after a crash in the middle of a write.

use mako_raft::ids::{MemberId, ProcessId, RunId};
use mako_raft::replica::output::Write;
use mako_raft::types::lineage::{Lineage, Member};
use raft::eraftpb::{Entry, HardState};

use crate::sim::checks::Checked;
use crate::sim::random::Random;
use crate::sim::world::disk::Disk;

fn write(id: u64, indexes: std::ops::RangeInclusive<u64>, term: u64) -> Write {
    let entries = indexes.map(|index| Entry { index, term, ..Entry::default() }).collect();
    Write { id, entries, must_sync: true, ..Write::default() }
}

/// A disk with ten synced entries of term 1, and a synced vote in term 2.
fn voted(random: &mut Random) -> Disk {
    let id = MemberId::new(1).unwrap();
    let members = vec![Member { process: ProcessId(0), run: RunId(1), id }];
    let lineage = Lineage { generation: 1, id: 5, ancestors: Vec::new(), inherited: 0, members };
    let hard_state = Some(HardState { term: 2, vote: 2, ..HardState::default() });
    let mut disk = Disk::default();
    assert!(disk.open(0, false, 0, random).is_ok());
    disk.write(Write { membership: Some((lineage, id)), hard_state, ..write(1, 1..=10, 1) });
    disk.append(1, false, random).unwrap();
    disk
}

#[test]
fn an_interrupted_write_may_shorten_the_log_in_the_term_of_a_synced_vote() -> Checked {
    for tail_bytes in [0, 1 << 20] {
        let mut shortened = 0;
        for seed in 0..200 {
            let mut random = Random::new(seed);
            let mut disk = voted(&mut random);
            disk.write(write(2, 5..=6, 2));
            disk.crash(&mut random);
            disk.open(0, false, tail_bytes, &mut random)?;
            shortened += u32::from(disk.synced_last() < 10);
        }
        assert!(shortened > 0);
    }
    Ok(())
}
