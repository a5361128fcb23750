//! The status as plain text, which programs of the first release parse.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::config::Topology;
use crate::ids::{GroupId, ProcessId};
use crate::replica::output::{Status, Survives};
use crate::runtime::{NoAnswer, PartitionCounters, Port, Runtime};
use crate::transport::TransportCounters;

use super::snapshot::{self, SnapshotReport};

/// The log messages that standard error or the host's sink had no room for. All shards of a program
/// share one logger.
static MESSAGES_DROPPED: AtomicU64 = AtomicU64::new(0);

/// What the event loop said of its groups, if it said anything.
type Answered = Result<Vec<(GroupId, Status)>, NoAnswer>;

pub(crate) fn count_dropped_message() {
    MESSAGES_DROPPED.fetch_add(1, Ordering::Relaxed);
}

pub(crate) fn dropped_messages() -> u64 {
    MESSAGES_DROPPED.load(Ordering::Relaxed)
}

/// Everything that the status endpoint says: one line per group, one per partition, then those about snapshots.
pub fn report(runtime: &Runtime, topology: &Topology) -> String {
    let mut lines = vec![format!("process {}", topology.process(topology.me).name)];
    let status = runtime.status();
    match (runtime.failure(), &status) {
        (Some(reason), _) => lines.push(format!("stopped itself: {reason}")),
        (None, Err(NoAnswer::Ended)) => lines.push("shutting down".into()),
        (None, Err(late)) => lines.push(late.to_string()),
        (None, Ok(_)) => {}
    }
    // After one unanswered request, skip the others so that the client is not kept waiting.
    let traffic = status.as_ref().ok().and_then(|_| runtime.traffic().ok());
    let groups = status.as_deref().unwrap_or_default();
    lines
        .extend(groups.iter().map(|(group, status)| group_line(*group, status, runtime, topology)));
    lines.extend(traffic.map(|traffic| traffic_line(&traffic)));
    lines.extend(
        partition_lines(runtime, topology, &status)
            .map(|(port, line)| format!("{line}, {}", waits_line(port))),
    );
    lines.extend(
        groups
            .iter()
            .flat_map(|(_, status)| snapshot::text::lines(&SnapshotReport::new(status, topology))),
    );
    lines.push(format!("messages: dropped {}", dropped_messages()));
    lines.push(String::new());
    lines.join("\n")
}

/// Programs read this line: a new field comes last.
fn group_line(group: GroupId, status: &Status, runtime: &Runtime, topology: &Topology) -> String {
    let unwritten = runtime.unwritten(group).map_or("none".into(), |writes| writes.to_string());
    let port = runtime.ports().iter().find(|port| port.group() == group);
    let database = database_word(port.and_then(|port| port.has_complete_database()));
    let name = |process: &ProcessId| topology.name_of(*process);
    let names = |processes: &[ProcessId]| processes.iter().map(name).collect::<Vec<_>>().join(" ");
    let (generation, lineage) = status.lineage.unwrap_or_default();
    format!(
        "{group}: role {}, term {}, leader {}, formation {lineage:016x}, generation {generation}, commit {}, last {}, \
         delivered {}, first in memory {}, log {} B, voters [{}], learners [{}], lost accepted {}, \
         waits for {}, turned away 0, given up 0, held up 0, leaving {}, restored {}, connected [{}], absent {}, foreign {}, refused messages {}, \
         unwritten {unwritten}, {}, database {database}, host state {}, disk left {}",
        status.role,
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
        status.waits_for,
        status.leaving,
        status.restored,
        names(&status.connected),
        status.absent.len(),
        status.foreign,
        status.refused_messages,
        survives(status),
        status.transfer,
        room_left(runtime),
    )
}

fn room_left(runtime: &Runtime) -> String {
    let Some(room) = runtime.room_left() else { return "none".to_owned() };
    match (room.bytes(), room.seconds()) {
        (None, _) => "unknown".to_owned(),
        (Some(bytes), None) => format!("{bytes} B"),
        (Some(bytes), Some(seconds)) => format!("{bytes} B for {seconds} s"),
    }
}

/// Whether the host's database is complete; `None`: this process has met no shard yet.
pub(super) fn database_word(is_complete: Option<bool>) -> &'static str {
    match is_complete {
        None => "unknown",
        Some(false) => "missing",
        Some(true) => "complete",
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
fn waits_line(port: &Port) -> String {
    let callback = match port.calling() {
        _ if port.lacks_callback() => "not registered".to_owned(),
        Some(slot) => format!("in slot {slot}"),
        None => "idle".to_owned(),
    };
    format!("submitters waiting {}, callback {callback}", port.waiting_submitters())
}

pub(crate) fn partition_lines<'a>(
    runtime: &'a Runtime,
    topology: &'a Topology,
    status: &Answered,
) -> impl Iterator<Item = (&'a Port, String)> + use<'a> {
    let status: Result<BTreeMap<GroupId, Status>, NoAnswer> = match status {
        Ok(status) => Ok(status.iter().cloned().collect()),
        Err(why) => Err(*why),
    };
    runtime.ports().iter().map(move |port| {
        let status = status.as_ref().map(|groups| groups.get(&port.group())).map_err(|why| *why);
        (&**port, line(port, status, topology))
    })
}

fn line(port: &Port, status: Result<Option<&Status>, NoAnswer>, topology: &Topology) -> String {
    let PartitionCounters {
        submitted, refused, lost, outstanding, queued_bytes, unreplayed, ..
    } = port.counters();
    let (role, term) = match status {
        Ok(Some(status)) => (status.role, status.term.0.to_string()),
        Ok(None) | Err(NoAnswer::Ended) => ("stopped", "0".to_owned()),
        Err(_) => ("unknown", "unknown".to_owned()),
    };
    let leader = port.leader().map_or("unknown", |process| topology.name_of(process));
    format!(
        "partition {}: role {role}, term {term}, leader {leader}, submitted {submitted}, committed {}, delivered {}, \
         outstanding {outstanding}, queued {queued_bytes} B, refused {refused}, lost {lost}, un-replayed {unreplayed}",
        port.partition(),
        port.committed(),
        port.delivered(),
    )
}
