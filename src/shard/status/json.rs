//! The status as JSON. Programs read it: fields are added and never change their meaning.

use serde_json::{json, Value};

use super::text::database_word;
use crate::config::settings::BootstrapMode;
use crate::ids::ProcessId;
use crate::replica::output::PeerView;
use crate::runtime::Port;
use crate::types::members::MemberTable;

use super::assessment;
use super::health::Health;
use super::links;
use super::moment::Moment;
use super::snapshot;

pub(super) fn document(moment: &Moment<'_>, table: &MemberTable) -> Value {
    let (lives, accepts) = (moment.lives(), moment.shard_accepts());
    let report = moment.snapshot_report();
    let health = Health::of(moment);
    json!({
        "process": moment.name(moment.topology.me),
        "shard": format!("{:016x}", moment.topology.fingerprint),
        "version": env!("CARGO_PKG_VERSION"),
        "live": lives.is_ok(),
        "shard_accepts_logs": accepts.is_ok(),
        "reason": accepts.err(),
        "health": health.level.word(),
        "problems": health.problems,
        "assessment": moment.assessment().map(|it| assessment::json(it, moment.topology)),
        "database": database_word(moment.has_complete_database()),
        "replica": replica(moment),
        "processes": moment.peers.iter().map(|peer| process(moment, peer)).collect::<Vec<_>>(),
        "partitions": moment.runtime.ports().iter().map(|port| partition(port)).collect::<Vec<_>>(),
        "network": moment.traffic.map(|traffic| json!({
            "received_bytes": traffic.bytes_in,
            "sent_bytes": traffic.bytes_out,
            "dropped_frames": traffic.frames_dropped + traffic.frames_lost,
            "refused_handshakes": traffic.handshakes_refused,
        })),
        "database_state": report.as_ref().map(snapshot::json::database_state),
        "snapshot": report.as_ref().map(snapshot::json::snapshot),
        "tls": super::tls::json(moment),
        "stalls": report.as_ref().map(snapshot::json::stalls),
        "membership": (!table.is_seed()).then(|| json!({
            "version": table.version.to_string(),
            "table": table.to_text(),
        })),
        "bootstrap": match moment.configuration.settings.bootstrap {
            BootstrapMode::Auto => "auto",
            BootstrapMode::Manual => "manual",
        },
    })
}

/// `null` while the event loop does not answer.
fn replica(moment: &Moment<'_>) -> Option<Value> {
    let status = moment.replica.as_ref().ok()?;
    let names = |processes: &[ProcessId]| -> Vec<&str> {
        processes.iter().map(|&process| moment.name(process)).collect()
    };
    let lineage = status
        .lineage
        .map(|(generation, id)| json!({ "id": format!("{id:016x}"), "generation": generation }));
    Some(json!({
        "role": status.role,
        "term": status.term.0,
        "leader": status.leader.map(|leader| moment.name(leader)),
        "election_timeout_seconds": status.election_ms as f64 / 1e3,
        "leader_changes": status.leader_changes,
        "waits_for": status.waits_for.to_string(),
        "lineage": lineage,
        "commit_index": status.commit.0,
        "last_index": status.last.0,
        "delivered_index": status.delivered.0,
        "first_in_memory": status.first_in_memory.0,
        "log_memory_bytes": status.log_bytes,
        "voters": names(&status.voters),
        "learners": names(&status.learners),
        "connected": names(&status.connected),
        "foreign_peers": status.foreign,
        "host_state": status.transfer.to_string(),
        "disk_left": moment.runtime.room_left().map(|room| json!({ "bytes": room.bytes(), "seconds": room.seconds() })),
        "survives": status.survives.map(|survives| json!({ "log": survives.log, "databases": survives.databases })),
        "recoverable": status.is_recoverable,
        "shutting_down": status.leaving,
        "advice": status.advice,
        "rival": status.rival.map(|id| format!("{id:016x}")),
    }))
}

/// Another process, as far as this one knows.
fn process(moment: &Moment<'_>, peer: &PeerView) -> Value {
    // Only a leader sends heartbeats.
    let is_measured = peer.is_connected && moment.is_leader();
    let median = peer.round_trips.percentile(50).filter(|_| is_measured);
    json!({
        "process": moment.name(peer.process),
        "connected": peer.is_connected,
        "database": database_word(peer.has_complete_database),
        "acknowledged_index": peer.acknowledged.map(|index| index.0),
        "delivered_index": peer.delivered.map(|index| index.0),
        "median_answer_seconds": median.map(|took| took.as_secs_f64()),
        "link": links::json(peer),
    })
}

fn partition(port: &Port) -> Value {
    let counters = port.counters();
    json!({
        "partition": port.partition().0,
        "committed_slot": port.committed().0,
        "delivered_slot": port.delivered().0,
        "submitted": counters.submitted,
        "refused": counters.refused,
        "lost": counters.lost,
        "delivered_bytes": port.delivered_bytes(),
        "outstanding": counters.outstanding,
        "queued_bytes": counters.queued_bytes,
        "waiting_submitters": port.waiting_submitters(),
        "callback_in_slot": port.calling().map(|slot| slot.0),
    })
}
