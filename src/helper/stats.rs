//! Counters, and the line that shows them.

use crate::runtime::{NoAnswer, PartitionCounters};
use crate::shard::report::{Partition, Role};
use crate::shard::status::sample::{dropped_messages, PartitionSample, Sample};

use super::{directory, lifecycle, HelperError};

/// Partitions of the shard; 0 before `setup` and after a shutdown.
pub fn partitions() -> u32 {
    directory::known_partitions().unwrap_or(0)
}

/// Whether the Raft log is on disk; false before `setup` and after a shutdown.
pub fn has_data_dir() -> bool {
    partitions() > 0 && directory::configuration().is_some_and(|it| it.settings.data_dir.is_some())
}

/// The counters of a partition. After a shutdown they are the last life's, until the next `setup`.
///
/// # Errors
/// `Invalid` where this process has no such partition, `Order` before `setup2`, `ShutDown` after a life without one.
pub fn counters(partition: u32) -> Result<PartitionCounters, HelperError> {
    let port = directory::port(partition).ok_or_else(|| directory::no_port("counters", partition))?;
    Ok(port.counters())
}

/// Accepted here and not yet delivered here (or lost); `None` for an unknown partition.
pub fn outstanding(partition: u32) -> Option<u64> {
    match directory::port(partition) {
        Some(port) => Some(port.outstanding()),
        None => (partition < partitions()).then_some(0),
    }
}

/// The callbacks of a partition get every log; `None`: not known yet, or no partition of this process. After a shutdown it is
/// the last life's, until the next `setup`.
pub fn has_complete_database(partition: u32) -> Option<bool> {
    directory::port(partition)?.has_complete_database()
}

/// The C++ part's un-replayed queue of a partition now holds so many logs.
pub fn set_unreplayed(partition: u32, logs: u64) {
    if let Some(port) = directory::port(partition) {
        port.set_unreplayed(logs);
    }
}

/// Logs one line for each of the first `partitions` partitions of this process.
pub fn worker_info_stats(partitions: usize) {
    let Some(instance) = lifecycle::instance() else {
        log::warn!("worker_info_stats: {}", directory::not_running("worker_info_stats"));
        say_refused_elsewhere();
        return;
    };
    let configuration = instance.live.get();
    let sample = Sample::take(&instance.runtime, &configuration.topology);
    if let Err(no_answer @ (NoAnswer::Late | NoAnswer::TakenUp | NoAnswer::Itself)) = &sample.groups {
        log::warn!("worker_info_stats: {no_answer}");
    }
    for partition in sample.partitions.iter().take(partitions) {
        log::info!("{}", partition_line(partition, &sample));
    }
    say_refused_elsewhere();
}

fn partition_line(partition: &PartitionSample, sample: &Sample<'_>) -> String {
    let (counters, unreplayed) = (&partition.counters, partition.unreplayed_logs);
    let Partition { submitted, refused, lost, outstanding, queued_bytes, .. } = counters;
    let group = sample.groups.as_ref().map(|all| all.iter().find(|it| it.id == partition.group));
    let (role, term) = match group {
        Ok(Some(group)) => (group.status.role_kind.as_str(), group.status.term.to_string()),
        Ok(None) | Err(NoAnswer::Ended) => (Role::Stopped.as_str(), "0".to_owned()),
        Err(_) => ("unknown", "unknown".to_owned()),
    };
    let leader = partition.leader.map_or("unknown", |process| sample.name(process));
    format!(
        "partition {}: role {role}, term {term}, leader {leader}, submitted {submitted}, committed {}, delivered {}, \
         outstanding {outstanding}, queued {queued_bytes} B, refused {refused}, lost {lost}, un-replayed {unreplayed}",
        counters.partition,
        counters.committed_slot,
        counters.delivered_slot,
    )
}

/// What is in no partition's counters.
fn say_refused_elsewhere() {
    let (elsewhere, early) = (directory::refused_elsewhere(), directory::refused_early());
    if elsewhere > 0 {
        log::info!("refused for partitions that this process does not have, or while the library was not set up: {elsewhere} logs");
    }
    if early > 0 {
        log::info!("refused between setup and setup2: {early} logs");
    }
    let dropped = dropped_messages();
    if dropped > 0 {
        log::info!("messages dropped since the start: {dropped}");
    }
}
