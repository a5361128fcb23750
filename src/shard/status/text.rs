//! The status as plain text, which programs of the first release parse.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::config::Topology;
use crate::ids::ProcessId;
use crate::replica::output::{Status, Survives};
use crate::runtime::{NoAnswer, Runtime};
use crate::shard::report::{Completeness, Partition, Role};
use crate::transport::TransportCounters;

use super::sample::{GroupSample, PartitionSample, Sample};
use super::snapshot;

/// The log messages that standard error or the host's sink had no room for. All shards of a program
/// share one logger.
static MESSAGES_DROPPED: AtomicU64 = AtomicU64::new(0);

pub(crate) fn count_dropped_message() {
    MESSAGES_DROPPED.fetch_add(1, Ordering::Relaxed);
}

pub(crate) fn dropped_messages() -> u64 {
    MESSAGES_DROPPED.load(Ordering::Relaxed)
}

/// Everything that the status endpoint says: one line per group, one per partition, then those about snapshots.
pub fn report(runtime: &Runtime, topology: &Topology) -> String {
    let sample = Sample::take(runtime, topology);
    let mut lines = vec![format!("process {}", sample.name(topology.me))];
    lines.extend(sample.running().err());
    let groups = sample.groups.as_deref().unwrap_or_default();
    lines.extend(groups.iter().map(|group| group_line(group, &sample)));
    lines.extend(sample.traffic.as_ref().map(traffic_line));
    for partition in &sample.partitions {
        lines.push(format!("{}, {}", partition_line(partition, &sample), waits_line(partition)));
    }
    for group in groups {
        lines.extend(snapshot::text::lines(&group.status, |process| sample.name(process)));
    }
    lines.extend(sample.mixed_durability().map(|it| format!("durability: {}", it.explanation)));
    lines.push(format!("messages: dropped {}", dropped_messages()));
    lines.push(String::new());
    lines.join("\n")
}

/// Programs read this line: a new field comes last.
fn group_line(group: &GroupSample, sample: &Sample<'_>) -> String {
    let GroupSample { id: group, status, unwritten } = group;
    let unwritten = unwritten.map_or("none".into(), |writes| writes.to_string());
    let partition = sample.partitions.iter().find(|partition| partition.group == *group);
    let database = Completeness::of(partition.and_then(|it| it.has_complete_database));
    let name = |process: &ProcessId| sample.name(*process);
    let names = |processes: &[ProcessId]| processes.iter().map(name).collect::<Vec<_>>().join(" ");
    let (generation, lineage) = status.lineage.unwrap_or_default();
    format!(
        "{group}: role {}, term {}, leader {}, formation {lineage:016x}, generation {generation}, commit {}, last {}, \
         delivered {}, first in memory {}, log {} B, voters [{}], learners [{}], lost accepted {}, \
         waits for {}, turned away 0, given up 0, held up 0, leaving {}, restored {}, connected [{}], absent {}, foreign {}, refused messages {}, \
         unwritten {unwritten}, {}, database {database}, host state {}, disk left {}",
        status.role_kind,
        status.term,
        status.leader.as_ref().map_or("unknown", name),
        status.commit,
        status.last,
        status.delivered,
        status.first_in_memory,
        status.log_bytes,
        names(&status.voters),
        names(&status.learners),
        status.lost_accepted,
        status.waits_for.or_backlog(status.backlog_cause),
        status.leaving,
        status.restored,
        names(&status.connected),
        status.absent.len(),
        status.foreign,
        status.refused_messages,
        survives(status),
        status.transfer,
        free_space(sample),
    )
}

fn free_space(sample: &Sample<'_>) -> String {
    let Some(disk) = &sample.disk else { return "none".to_owned() };
    match (disk.left.bytes, disk.left.seconds) {
        (None, _) => "unknown".to_owned(),
        (Some(bytes), None) => format!("{bytes} B"),
        (Some(bytes), Some(seconds)) => format!("{bytes} B for {seconds} s"),
    }
}

/// Only the leader knows.
fn survives(status: &Status) -> String {
    match status.survives {
        Some(Survives { log, databases }) => {
            format!("log survives {log}, databases survive {databases}")
        }
        None => "log survives unknown, databases survive unknown".to_owned(),
    }
}

fn traffic_line(traffic: &TransportCounters) -> String {
    let TransportCounters {
        bytes_in,
        bytes_out,
        frames_dropped,
        frames_lost,
        handshakes_refused,
        ..
    } = traffic;
    format!(
        "transport: received {bytes_in} B, sent {bytes_out} B, frames dropped {frames_dropped}, frames lost {frames_lost}, \
         handshakes refused {handshakes_refused}"
    )
}

/// What holds up a partition, behind its counters.
fn waits_line(partition: &PartitionSample) -> String {
    let callback = match partition.counters.callback_in_slot {
        _ if partition.lacks_callback => "not registered".to_owned(),
        Some(slot) => format!("in slot {slot}"),
        None => "idle".to_owned(),
    };
    format!("submitters waiting {}, callback {callback}", partition.counters.waiting_submitters)
}

pub(crate) fn partition_line(partition: &PartitionSample, sample: &Sample<'_>) -> String {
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
