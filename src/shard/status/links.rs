//! The link to each peer and the flow over it, as metrics, and the links that are refused.

use crate::shard::report::{FlowLimit, Link, LinkError, Peer, Report};

use super::compose::link_error;
use super::metrics::{label, Metrics};
use super::sample::Sample;

/// The errors of the transport, and the messages that the replica has refused.
pub(super) fn errors(sample: &Sample<'_>) -> Vec<LinkError> {
    let messages = sample.peers.iter().filter_map(|peer| {
        Some(LinkError {
            to: sample.name(peer.process).to_owned(),
            shard: None,
            error: format!("it sent an invalid message: {}", peer.refusal.as_ref()?),
            has_old_connection: peer.is_connected,
            refused: true,
        })
    });
    sample.link_errors.iter().map(|error| link_error(sample, error)).chain(messages).collect()
}

/// A sentence for each peer that this replica refuses, or that refuses it.
pub(super) fn refusals(sample: &Sample<'_>) -> Vec<String> {
    let me = sample.name(sample.topology.me);
    errors(sample).iter().filter(|error| error.refused).map(|error| error.sentence(me)).collect()
}

pub(super) fn write(metrics: &mut Metrics, report: &Report) {
    let labelled = |peer: &Peer| format!("to=\"{}\"", label(&peer.process));
    let links = report.processes.iter().filter_map(|it| Some((labelled(it), it.link.as_ref()?)));
    metrics.labelled(
        "peer_connected",
        "1 while there is a link to the peer.",
        report.processes.iter().map(|peer| (labelled(peer), u8::from(peer.connected))),
    );
    let mut each = |name: &str, help: &str, value: fn(&Link) -> Option<f64>| {
        let rows = links.clone().filter_map(|(to, link)| Some((to, value(link)?)));
        metrics.labelled(name, help, rows);
    };
    each("peer_round_trip_seconds", "The round trip without occasional delays.", |link| {
        Some(link.round_trip_seconds)
    });
    each("peer_connections", "The TCP connections of the link.", |link| {
        Some(link.connections as f64)
    });
    each("peer_encrypted", "1 if the link uses TLS.", |link| Some(f64::from(link.encrypted)));
    each("peer_sent_bytes_total", "Bytes sent on the present link, after compression.", |link| {
        Some(link.sent_bytes as f64)
    });
    each("peer_window_bytes", "The bytes of entries that may be unacknowledged.", |link| {
        Some(link.window_bytes as f64)
    });
    each("peer_in_flight_bytes", "The bytes of entries that are unacknowledged.", |link| {
        Some(link.in_flight_bytes as f64)
    });
    each(
        "peer_bytes_per_second",
        "Bytes acknowledged in the last second, before compression.",
        |link| Some(link.bytes_per_second as f64),
    );
    each("peer_rate_limited", "1 while entries wait because of raft.link_bytes_per_s.", |link| {
        Some(f64::from(link.rate_limited))
    });
    each("peer_lag_entries", "Entries that the follower has not acknowledged.", |link| {
        link.lag_entries.map(|entries| entries as f64)
    });
    let limits = links.filter_map(|(to, link)| Some((to, link.limited_by.known()?)));
    let rows = limits.flat_map(|(to, present)| {
        FlowLimit::ALL.map(|limit| (format!("{to},limit=\"{limit}\""), u8::from(limit == present)))
    });
    metrics.labelled(
        "peer_limited_by",
        "1 for the factor that limits the follower's throughput.",
        rows,
    );
    metrics.one(
        "election_timeout_seconds",
        "The election timeout in effect.",
        report.replica.as_ref().map(|replica| replica.election_timeout_seconds),
    );
}
