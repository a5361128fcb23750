//! Makes a [`Report`] from a [`Sample`].

use std::collections::BTreeMap;

use crate::config::settings::Settings;
use crate::ids::ProcessId;
use crate::replica::output::{PeerView, Status};
use crate::shard::report::{
    Avoided, Contradiction, FlowLimit, HostFormat, LinkError, Peer, Replica, Report, Survives, Tls,
};
use crate::shard::report::{Checks, Completeness, Health, Lineage, Link, Membership, Network};
use crate::types::link::{self, LinkTarget};
use crate::types::members::MemberTable;

use super::sample::Sample;
use super::{assessment, health, snapshot, watermark};

pub(super) fn report(sample: &Sample<'_>, settings: &Settings, table: &MemberTable) -> Report {
    let (status, name) = (sample.replica().ok(), |process| sample.name(process));
    let (reason, problems) = (health::check_shard(sample).err(), health::problems(sample));
    let health = match reason {
        Some(_) => Health::Unavailable,
        None if problems.is_empty() => Health::Healthy,
        None => Health::Degraded,
    };
    let assessment = status
        .and_then(|it| Some(assessment::compose(it.assessment.as_ref()?, it, sample.topology)));
    let cluster = status.and_then(|status| status.cluster.as_ref());
    let is_named_member =
        settings.shard_name.is_some() && status.is_some_and(|it| it.lineage.is_some());
    Report {
        process: name(sample.topology.me).to_owned(),
        shard: format!("{:016x}", sample.topology.fingerprint),
        shard_name: settings.shard_name.as_ref().map(ToString::to_string),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        live: health::check_process(sample).is_ok(),
        shard_accepts_logs: reason.is_none(),
        stalled_seconds: health::stalled_seconds(sample),
        ready: Some(health::check_ready(sample).is_ok()),
        reason,
        health: health.into(),
        problems,
        assessment,
        database: Completeness::of(sample.has_complete_database()).into(),
        replica: status.map(|status| replica(sample, status)),
        processes: sample.peers.iter().map(|view| peer(sample, view)).collect(),
        partitions: sample.partitions.iter().map(|it| it.counters.clone()).collect(),
        network: sample.traffic.map(|traffic| Network {
            received_bytes: traffic.bytes_in,
            sent_bytes: traffic.bytes_out,
            dropped_frames: traffic.frames_dropped + traffic.frames_lost,
            refused_handshakes: traffic.handshakes_refused,
        }),
        link_errors: super::links::errors(sample),
        database_state: status.map(|status| status.snapshot.database).into(),
        snapshot: status.map(|status| snapshot::compose::snapshot(&status.snapshot, name)),
        watermark: status.and_then(watermark::of),
        host_format: status.and_then(|status| status.host_format).map(|it| HostFormat {
            declared: it.declared,
            writable: it.writable,
            note: it.note(),
        }),
        tls: sample.certificates.clone().map(|certificates| Tls {
            mode: settings.tls.peer_mode().into(),
            certificate_expires_at: certificates.expires_at,
            ca_expires_at: certificates.ca_expires_at,
            certificate_warns_from: Some(certificates.warns_from),
            ca_warns_from: Some(certificates.ca_warns_from),
            reloads: certificates.reloads,
            reload_error: certificates.reload_error,
            warnings: certificates.warnings,
        }),
        stalls: status.map(|status| snapshot::compose::stalls(status, name)),
        membership: (!table.is_seed() || is_named_member)
            .then(|| Membership { version: table.version.to_string(), table: table.to_text() }),
        bootstrap: settings.bootstrap_mode().into(),
        last_backup_age_seconds: None,
        published: BTreeMap::new(),
        control_socket_error: None,
        dropped_log_messages: None,
        mixed_durability: sample.mixed_durability(),
        checks: status.and_then(|status| status.check).map(Checks::of),
        cluster: cluster.map(|it| watermark::cluster::compose(it, &sample.refusals)),
    }
}

fn replica(sample: &Sample<'_>, status: &Status) -> Replica {
    let name = |process: &ProcessId| sample.name(*process).to_owned();
    let lineage = |(generation, id)| Lineage { id: format!("{id:016x}"), generation };
    Replica {
        role: status.role_kind.into(),
        term: status.term.0,
        leader: status.leader.as_ref().map(name),
        election_timeout_seconds: status.election_ms as f64 / 1e3,
        leader_changes: status.leader_changes,
        waits_for: status.waits_for.or_backlog(status.backlog_cause).into(),
        lineage: status.lineage.map(lineage),
        commit_index: status.commit.0,
        last_index: status.last.0,
        delivered_index: status.delivered.0,
        first_in_memory: status.first_in_memory.0,
        log_memory_bytes: status.log_bytes,
        voters: status.voters.iter().map(name).collect(),
        learners: status.learners.iter().map(name).collect(),
        connected: status.connected.iter().map(name).collect(),
        foreign_peers: status.foreign,
        host_state: status.transfer.to_string(),
        disk_left: sample.disk.as_ref().map(|disk| disk.left.clone()),
        disk: status.disk.map(|it| crate::shard::report::Disk {
            state: it.report.state.into(),
            sync_seconds: it.report.sync_us.map(|us| us as f64 / 1e6),
            reserve_bytes: it.reserve_bytes,
        }),
        survives: status.survives.map(|it| Survives { log: it.log, databases: it.databases }),
        recoverable: status.is_recoverable,
        shutting_down: status.leaving,
        advice: status.advice.clone(),
        rival: status.rival.map(|id| format!("{id:016x}")),
        contradiction: status.contradiction.as_ref().map(|it| Contradiction {
            index: it.index.0,
            processes: it.others.clone(),
            excluded: it.is_excluded,
        }),
        level: status.level.map(|level| level.0),
        preferred_leader: status.preferred.as_ref().map(name),
        drained: status.is_drained,
        avoided: status
            .avoided
            .iter()
            .map(|(process, ms)| Avoided { process: name(process), seconds: ms.div_ceil(1_000) })
            .collect(),
    }
}

pub(super) fn link_error(sample: &Sample<'_>, error: &link::LinkError) -> LinkError {
    let (to, shard) = match &error.to {
        LinkTarget::Peer(process) => (sample.name(*process).to_owned(), None),
        LinkTarget::OtherShard(shard, name) => (name.clone(), Some(*shard)),
    };
    LinkError {
        to,
        shard,
        error: error.cause.clone(),
        has_old_connection: error.has_old_connection,
        refused: error.is_refusal,
    }
}

fn peer(sample: &Sample<'_>, peer: &PeerView) -> Peer {
    // Only a leader sends heartbeats.
    let is_measured = peer.is_connected && sample.is_leader();
    let median = peer.round_trips.percentile(50).filter(|_| is_measured);
    let limit =
        peer.flow.limit.map(|it| if peer.link.is_rate_limited { FlowLimit::Network } else { it });
    Peer {
        process: sample.name(peer.process).to_owned(),
        connected: peer.is_connected,
        database: Completeness::of(peer.has_complete_database).into(),
        acknowledged_index: peer.acknowledged.map(|index| index.0),
        delivered_index: peer.delivered.map(|index| index.0),
        median_answer_seconds: median.map(|took| took.as_secs_f64()),
        link: peer.is_connected.then(|| Link {
            round_trip_seconds: peer.link.round_trip_us as f64 / 1e6,
            connections: peer.link.connections,
            encrypted: peer.link.is_encrypted,
            sent_bytes: peer.link.sent_bytes,
            window_bytes: peer.flow.window_bytes,
            in_flight_bytes: peer.flow.in_flight_bytes,
            bytes_per_second: peer.flow.bytes_per_s,
            lag_entries: peer.lag_entries,
            limited_by: limit.into(),
            rate_limited: peer.link.is_rate_limited,
        }),
    }
}
