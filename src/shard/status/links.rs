//! The link to each peer and the flow over it, as JSON and as metrics.

use serde_json::{json, Value};

use super::metrics::{label, Metrics};
use super::moment::Moment;
use crate::replica::output::{FlowLimit, PeerView};

fn round_trip_seconds(peer: &PeerView) -> f64 {
    peer.link.round_trip_us as f64 / 1e6
}

/// `None` while the peer is not connected.
pub(super) fn json(peer: &PeerView) -> Option<Value> {
    peer.is_connected.then(|| {
        json!({
            "round_trip_seconds": round_trip_seconds(peer),
            "connections": peer.link.connections,
            "encrypted": peer.link.is_encrypted,
            "sent_bytes": peer.link.sent_bytes,
            "window_bytes": peer.flow.window_bytes,
            "in_flight_bytes": peer.flow.in_flight_bytes,
            "bytes_per_second": peer.flow.bytes_per_s,
            "lag_entries": peer.lag_entries,
            "limited_by": peer.flow.limit.map(|limit| limit.to_string()),
        })
    })
}

pub(super) fn write(metrics: &mut Metrics, moment: &Moment<'_>) {
    let connected = moment.peers.iter().filter(|peer| peer.is_connected);
    let labelled = |peer: &PeerView| format!("to=\"{}\"", label(moment.name(peer.process)));
    metrics.labelled(
        "peer_connected",
        "1 while there is a link to the peer.",
        moment.peers.iter().map(|peer| (labelled(peer), u8::from(peer.is_connected))),
    );
    let mut each = |name: &str, help: &str, value: fn(&PeerView) -> Option<f64>| {
        let rows = connected.clone().filter_map(|peer| Some((labelled(peer), value(peer)?)));
        metrics.labelled(name, help, rows);
    };
    each("peer_round_trip_seconds", "The round trip without occasional delays.", |peer| {
        Some(round_trip_seconds(peer))
    });
    each("peer_connections", "The TCP connections of the link.", |peer| {
        Some(peer.link.connections as f64)
    });
    each("peer_encrypted", "1 if the link uses TLS.", |peer| {
        Some(f64::from(peer.link.is_encrypted))
    });
    each("peer_sent_bytes_total", "Bytes sent on the present link, after compression.", |peer| {
        Some(peer.link.sent_bytes as f64)
    });
    each("peer_window_bytes", "The bytes of entries that may be unacknowledged.", |peer| {
        Some(peer.flow.window_bytes as f64)
    });
    each("peer_in_flight_bytes", "The bytes of entries that are unacknowledged.", |peer| {
        Some(peer.flow.in_flight_bytes as f64)
    });
    each("peer_bytes_per_second", "Acknowledged in the last second, before compression.", |peer| {
        Some(peer.flow.bytes_per_s as f64)
    });
    each("peer_lag_entries", "The leader's entries that it has not acknowledged.", |peer| {
        peer.lag_entries.map(|entries| entries as f64)
    });
    let limits = connected.filter_map(|peer| Some((labelled(peer), peer.flow.limit?)));
    let rows = limits.flat_map(|(to, present)| {
        FlowLimit::ALL.map(|limit| (format!("{to},limit=\"{limit}\""), u8::from(limit == present)))
    });
    metrics.labelled("peer_limited_by", "1 for what limits the follower's throughput.", rows);
    metrics.one(
        "election_timeout_seconds",
        "The election timeout in effect.",
        moment.replica.as_ref().ok().map(|status| status.election_ms as f64 / 1e3),
    );
}
