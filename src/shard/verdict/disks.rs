//! What the replicas say about their own disks.

use super::{reached, Answer, Answers};
use crate::shard::report::{Disk, DiskState};
use crate::shard::status::assessment::{disk_explanation, sync_time};

fn disks<'a>(answers: &'a Answers<'_, impl Answer>) -> impl Iterator<Item = (String, &'a Disk)> {
    reached(answers)
        .filter_map(|(name, answer)| Some((name, answer.replica.as_ref()?.disk.as_ref()?)))
}

fn explain(answers: &Answers<'_, impl Answer>, is_wanted: fn(DiskState) -> bool) -> Option<String> {
    let explain = |(name, disk): (String, &Disk)| {
        disk_explanation(&name, disk.state.known().filter(|&it| is_wanted(it))?, disk.sync_seconds)
    };
    let texts: Vec<String> = disks(answers).filter_map(explain).collect();
    (!texts.is_empty()).then(|| texts.join(" "))
}

/// The disks that are damaged, hung or short of space. They cause other problems, so they come first.
pub fn faulty_disks(answers: &Answers<'_, impl Answer>) -> Option<String> {
    explain(answers, |state| state != DiskState::Slow)
}

/// The warning about slow disks, with the sync times of all. It does not change the exit status.
pub fn slow_disks(answers: &Answers<'_, impl Answer>) -> Option<String> {
    let slow = explain(answers, |state| state == DiskState::Slow)?;
    let time =
        |(name, disk): (String, &Disk)| Some(format!("{name} {}", sync_time(disk.sync_seconds?)));
    Some(format!(
        "{slow} Sync times: {}.",
        Vec::from_iter(disks(answers).filter_map(time)).join(", ")
    ))
}
