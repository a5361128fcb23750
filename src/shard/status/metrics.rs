//! The page for Prometheus, in its text format. Names and units are as etcd's where it has the same figure.

use std::fmt::{Display, Write as _};

use crate::runtime::{PartitionCounters, Port};
use crate::types::histogram::Durations;
use crate::types::status::Role;

use super::moment::Moment;
use super::page::Page;
use super::snapshot;

/// The format of what is written here.
const KIND: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Metrics, one after the other.
#[derive(Default)]
pub(super) struct Metrics(String);

impl Metrics {
    /// A metric with one value; what isn't known now is left out. A name in `_total` is a counter.
    pub fn one(&mut self, name: &str, help: &str, value: Option<impl Display>) {
        if let Some(value) = value {
            self.begin(name, help);
            let _ = writeln!(self.0, "mako_raft_{name} {value}");
        }
    }

    /// A metric with a value for each partition.
    fn each(&mut self, name: &str, help: &str, ports: &[Row], value: impl Fn(&Row) -> u64) {
        let sample = |row: &Row| (format!("partition=\"{}\"", row.partition), value(row));
        self.labelled(name, help, ports.iter().map(sample));
    }

    /// A metric with a value for each set of labels. It is omitted if there are no samples.
    pub fn labelled(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (String, impl Display)>,
    ) {
        for (position, (labels, value)) in samples.into_iter().enumerate() {
            if position == 0 {
                self.begin(name, help);
            }
            let _ = writeln!(self.0, "mako_raft_{name}{{{labels}}} {value}");
        }
    }

    /// How long something took, for each set of labels; nothing where there is none.
    fn histogram(&mut self, name: &str, help: &str, rows: &[(String, Durations)]) {
        if rows.is_empty() {
            return;
        }
        self.header(name, help, "histogram");
        for (labels, durations) in rows {
            let (first, only) = match labels.as_str() {
                "" => (String::new(), String::new()),
                labels => (format!("{labels},"), format!("{{{labels}}}")),
            };
            let (sum, count) = (durations.sum().as_secs_f64(), durations.count());
            for (bound, below) in durations.cumulative() {
                let bound = bound.as_secs_f64();
                let _ =
                    writeln!(self.0, "mako_raft_{name}_bucket{{{first}le=\"{bound}\"}} {below}");
            }
            let _ = writeln!(
                self.0,
                "mako_raft_{name}_bucket{{{first}le=\"+Inf\"}} {count}\n\
                 mako_raft_{name}_sum{only} {sum}\nmako_raft_{name}_count{only} {count}"
            );
        }
    }

    pub fn into_text(self) -> String {
        self.0
    }

    /// Begins a counter if the name ends in `_total`, and otherwise a gauge.
    fn begin(&mut self, name: &str, help: &str) {
        self.header(name, help, if name.ends_with("_total") { "counter" } else { "gauge" });
    }

    fn header(&mut self, name: &str, help: &str, kind: &str) {
        let _ = writeln!(self.0, "# HELP mako_raft_{name} {help}\n# TYPE mako_raft_{name} {kind}");
    }
}

/// A partition's figures.
struct Row {
    partition: u32,
    counters: PartitionCounters,
    committed_slot: u64,
    delivered_slot: u64,
    delivered_bytes: u64,
    waiting: u64,
}

impl Row {
    fn of(port: &Port) -> Self {
        Self {
            partition: port.partition().0,
            counters: port.counters(),
            committed_slot: port.committed().0,
            delivered_slot: port.delivered().0,
            delivered_bytes: port.delivered_bytes(),
            waiting: port.waiting_submitters() as u64,
        }
    }
}

pub(super) fn page(moment: &Moment<'_>) -> Page {
    let mut metrics = Metrics::default();
    identity(&mut metrics, moment);
    of_replica(&mut metrics, moment);
    disk(&mut metrics, moment);
    let traffic = moment.traffic.as_ref();
    metrics.one(
        "network_received_bytes_total",
        "Bytes received from peers.",
        traffic.map(|traffic| traffic.bytes_in),
    );
    metrics.one(
        "network_sent_bytes_total",
        "Bytes sent to peers.",
        traffic.map(|traffic| traffic.bytes_out),
    );
    metrics.one(
        "network_dropped_frames_total",
        "Frames dropped at a full queue or lost with a connection; they are sent again.",
        traffic.map(|traffic| traffic.frames_dropped + traffic.frames_lost),
    );
    metrics.one(
        "refused_handshakes_total",
        "Connections that were refused, by either side.",
        traffic.map(|traffic| traffic.handshakes_refused),
    );
    of_partitions(&mut metrics, moment);
    durations(&mut metrics, moment);
    super::links::write(&mut metrics, moment);
    super::tls::write(&mut metrics, moment);
    if let Some(report) = moment.snapshot_report() {
        snapshot::metrics::write(&mut metrics, &report);
    }
    Page { status: 200, kind: KIND, body: metrics.into_text() }
}

fn identity(metrics: &mut Metrics, moment: &Moment<'_>) {
    let version = format!("version=\"{}\"", env!("CARGO_PKG_VERSION"));
    metrics.labelled("build_info", "The version of the library.", [(version, 1)]);
    // The label `shard` is left to the scrape configuration: the fingerprint changes with the
    // addresses, and a replica that is down needs the label too.
    let (process, fingerprint) = (moment.name(moment.topology.me), moment.topology.fingerprint);
    metrics.labelled(
        "process_info",
        "The name of this process, and the fingerprint of its shard's topology.",
        [(format!("process=\"{}\",fingerprint=\"{fingerprint:016x}\"", label(process)), 1)],
    );
    let lineage = moment.replica.as_ref().ok().and_then(|status| status.lineage);
    metrics.labelled(
        "lineage_info",
        "The lineage that this replica belongs to.",
        lineage.map(|(_, id)| (format!("lineage=\"{id:016x}\""), 1)),
    );
    metrics.one(
        "lineage_generation",
        "1 after the bootstrap, and one more after each force-new-cluster.",
        lineage.map(|(generation, _)| generation),
    );
}

fn disk(metrics: &mut Metrics, moment: &Moment<'_>) {
    let Some(disk) = moment.runtime.room_left() else { return };
    metrics.one("disk_left_bytes", "The free space for the data directory.", disk.bytes());
    metrics.one(
        "disk_left_seconds",
        "How long the free space lasts at the shard's write rate, if the log is never compacted.",
        disk.seconds(),
    );
    metrics.one("log_disk_bytes", "The size of the Raft log on disk.", Some(disk.log_bytes()));
    let stored = moment.replica.as_ref().ok().and_then(|status| status.snapshot.stored);
    let snapshot_bytes = stored.map_or(0, |stored| stored.bytes);
    metrics.one(
        "checkpoint_distance_bytes",
        "The growth of the log between two checkpoints, if the log is compacted.",
        disk.is_cut().then(|| moment.configuration.settings.log_disk_bytes.max(snapshot_bytes)),
    );
}

fn of_replica(metrics: &mut Metrics, moment: &Moment<'_>) {
    let (lives, accepts) = (moment.lives().is_ok(), moment.shard_accepts().is_ok());
    metrics.one("live", "1 while the process can go on by itself.", Some(u8::from(lives)));
    metrics.one("shard_accepts_logs", "1 while the shard accepts logs.", Some(u8::from(accepts)));
    metrics.one(
        "database_complete",
        "1 while the host's database has all logs.",
        moment.has_complete_database().map(u8::from),
    );
    let Ok(status) = &moment.replica else { return };
    let survives = status.survives;
    let mut one = |name: &str, help: &str, value: u64| metrics.one(name, help, Some(value));
    one("has_leader", "1 while a leader is known.", u64::from(status.leader.is_some()));
    one("is_leader", "1 while this process leads.", u64::from(moment.is_leader()));
    one("leader_changes_total", "Leaders that were seen, but the first.", status.leader_changes);
    one("term", "The Raft term.", status.term.0);
    one("commit_index", "The last committed entry.", status.commit.0);
    one(
        "delivered_index",
        "The last entry whose logs came back from callbacks.",
        status.delivered.0,
    );
    one("log_memory_bytes", "The log in memory.", status.log_bytes as u64);
    one("voters", "Voting members.", status.voters.len() as u64);
    one("connected_peers", "Connected processes.", status.connected.len() as u64);
    one("foreign_peers", "Connected processes of another lineage.", status.foreign as u64);
    one(
        "rival_lineage",
        "1 if another live lineage can be reached.",
        status.rival.is_some().into(),
    );
    one(
        "halted",
        "1 if this replica's lineage has been halted.",
        (status.role_kind == Role::Halted).into(),
    );
    one(
        "refused_messages_total",
        "Messages that no peer of this library sends.",
        status.refused_messages,
    );
    metrics.one(
        "log_survives_failures",
        "Further failures of voters after which the shard still commits; only the leader knows.",
        survives.map(|survives| survives.log),
    );
    metrics.one(
        "databases_survive_failures",
        "Further failures after which a complete database is left; only the leader knows.",
        survives.map(|survives| survives.databases),
    );
    metrics.one(
        "recoverable",
        "1 while the data directory alone can rebuild the host's database.",
        status.is_recoverable.map(u8::from),
    );
    if let Some(assessment) = &status.assessment {
        super::assessment::write_metrics(metrics, assessment, moment.topology);
    }
}

fn durations(metrics: &mut Metrics, moment: &Moment<'_>) {
    let ports = moment.runtime.ports().iter();
    let delivery = ports.fold(Durations::default(), |sum, port| sum.with(&port.delivery_times()));
    metrics.histogram(
        "delivery_duration_seconds",
        "From the acceptance of a log here until its callback begins; one log in sixteen is timed.",
        &[(String::new(), delivery)],
    );
    let syncs = moment.runtime.sync_times().map(|syncs| (String::new(), syncs));
    metrics.histogram(
        "disk_fsync_duration_seconds",
        "Writing to the log on disk, until fdatasync has returned.",
        &syncs.into_iter().collect::<Vec<_>>(),
    );
    let answers = moment
        .peers
        .iter()
        .map(|peer| (format!("to=\"{}\"", label(moment.name(peer.process))), peer.round_trips));
    metrics.histogram(
        "peer_round_trip_duration_seconds",
        "From a heartbeat of this process, while it leads, to its answer.",
        &answers.collect::<Vec<_>>(),
    );
}

/// Text of the configuration, as the format wants it.
pub(super) fn label(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

fn of_partitions(metrics: &mut Metrics, moment: &Moment<'_>) {
    let rows: Vec<Row> = moment.runtime.ports().iter().map(|port| Row::of(port)).collect();
    let mut each =
        |name: &str, help: &str, value: fn(&Row) -> u64| metrics.each(name, help, &rows, value);
    each("submitted_logs_total", "Logs that the host handed over.", |row| row.counters.submitted);
    each("refused_logs_total", "Logs that were not accepted.", |row| row.counters.refused);
    each("lost_logs_total", "Accepted logs that will never be delivered.", |row| row.counters.lost);
    each("delivered_logs_total", "Logs whose callback has returned.", |row| {
        row.counters.delivered_own + row.counters.delivered_replayed
    });
    each("delivered_bytes_total", "The bytes of those logs.", |row| row.delivered_bytes);
    each("committed_slot", "The last committed slot.", |row| row.committed_slot);
    each("delivered_slot", "The last slot whose callback has returned.", |row| row.delivered_slot);
    each("outstanding_logs", "Accepted, and neither delivered nor lost.", |row| {
        row.counters.outstanding
    });
    each("queued_bytes", "What counts against raft.queue_bytes.", |row| row.counters.queued_bytes);
    each("waiting_submitters", "Threads that wait in a submission.", |row| row.waiting);
}
