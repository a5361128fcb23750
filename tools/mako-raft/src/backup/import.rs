//! `mako-raft import`: creates a new shard from the files of a host.
//!
//! The Raft log begins after the host's slots, so every other replica has to load a snapshot. An
//! adoption entry would have the same effect, but a backup erases those.

use mako_raft::ids::{PartitionId, Slot};

use super::first_replica::FirstReplica;
use super::seed::Seed;
use crate::arguments::Import;
use crate::Unfinished;

/// A shard must be able to count on from its slots.
const SLOT_MAX: u64 = 1 << 62;

pub fn run(arguments: &Import) -> Result<String, Unfinished> {
    let first = FirstReplica::new(&arguments.shard)?;
    let options = first.options();
    let slots = pair(&options.partitions, &arguments.slots).map_err(Unfinished::Arguments)?;
    if first.place().is_some() {
        let text = "a shard of a cluster cannot be imported; restore a backup of the cluster";
        return Err(Unfinished::Arguments(text.to_owned()));
    }
    let staging = first.stage()?;
    let mut seed = Seed::create(&staging.path(), options)?;
    seed.begin_after_files(&slots)?;
    seed.finish(None)?;
    staging.commit()?;
    Ok(format!(
        "Created a shard that continues the host's files on {}.\n{}",
        arguments.shard.process,
        first.next_steps(", and without the host's files")
    ))
}

fn pair(partitions: &[PartitionId], slots: &[u64]) -> Result<Vec<(PartitionId, Slot)>, String> {
    if slots.len() != partitions.len() {
        return Err(format!(
            "--slots has {} numbers, but the shard needs one for each of its {} partitions",
            slots.len(),
            partitions.len()
        ));
    }
    let check = |(&partition, &slot): (&PartitionId, &u64)| match slot {
        0 => Err(format!(
            "--slots: partition {partition} is at slot 0, so an empty replica would look complete. \
             Write the slot 1 into the host's files for that partition, and give 1 here"
        )),
        SLOT_MAX.. => Err(format!("--slots: {slot} is too large; it must be below {SLOT_MAX}")),
        _ => Ok((partition, Slot(slot))),
    };
    partitions.iter().zip(slots).map(check).collect()
}
