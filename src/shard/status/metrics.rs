//! The page for Prometheus, in its text format. Names and units are as etcd's where it has the same figure.

use std::fmt::{Display, Write as _};

use crate::shard::report::{Completeness, Report, Role};
use crate::types::disk::DiskState;
use crate::types::histogram::Durations;

use super::page::Page;
use super::sample::{PartitionSample, Sample};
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

/// `sample` adds the histograms, and the few counters that the report lacks.
pub(super) fn page(report: &Report, sample: &Sample<'_>) -> Page {
    let mut metrics = Metrics::default();
    identity(&mut metrics, report);
    of_replica(&mut metrics, report, sample);
    disk(&mut metrics, sample);
    let in_memory = report.mixed_durability.iter().flat_map(|it| &it.in_memory);
    metrics.labelled(
        "voter_in_memory",
        "1 for each voter without a data directory, if another voter has one.",
        in_memory.map(|name| (format!("process=\"{}\"", label(name)), 1)),
    );
    let traffic = report.network.as_ref();
    metrics.one(
        "network_received_bytes_total",
        "Bytes received from peers.",
        traffic.map(|traffic| traffic.received_bytes),
    );
    metrics.one(
        "network_sent_bytes_total",
        "Bytes sent to peers.",
        traffic.map(|traffic| traffic.sent_bytes),
    );
    metrics.one(
        "network_dropped_frames_total",
        "Frames dropped at a full queue or lost with a connection; they are sent again.",
        traffic.map(|traffic| traffic.dropped_frames),
    );
    metrics.one(
        "refused_handshakes_total",
        "Connections that were refused, by either side.",
        traffic.map(|traffic| traffic.refused_handshakes),
    );
    of_partitions(&mut metrics, sample);
    durations(&mut metrics, sample);
    super::links::write(&mut metrics, report);
    if let Some(tls) = &report.tls {
        super::tls::write(&mut metrics, tls);
    }
    if let Some(cluster) = &report.cluster {
        super::watermark::cluster::write(&mut metrics, cluster);
    }
    if let Some(watermark) = &report.watermark {
        super::watermark::write(&mut metrics, watermark);
    }
    snapshot::metrics::write(&mut metrics, report);
    Page { status: 200, kind: KIND, body: metrics.into_text() }
}

fn identity(metrics: &mut Metrics, report: &Report) {
    let version = format!("version=\"{}\"", report.version);
    metrics.labelled("build_info", "The version of the library.", [(version, 1)]);
    // The label `shard` is left to the scrape configuration: the fingerprint changes with the
    // addresses, and a replica that is down needs the label too.
    let (process, fingerprint) = (&report.process, &report.shard);
    metrics.labelled(
        "process_info",
        "The name of this process, and the fingerprint of its shard's topology.",
        [(format!("process=\"{}\",fingerprint=\"{fingerprint}\"", label(process)), 1)],
    );
    metrics.labelled(
        "shard_name_info",
        "The name of the shard, if it has one.",
        report.shard_name.as_ref().map(|name| (format!("shard_name=\"{name}\""), 1)),
    );
    let lineage = report.lineage();
    metrics.labelled(
        "lineage_info",
        "The lineage that this replica belongs to.",
        lineage.map(|it| (format!("lineage=\"{}\"", it.id), 1)),
    );
    metrics.one(
        "lineage_generation",
        "1 after the bootstrap, and one more after each force-new-cluster.",
        lineage.map(|it| it.generation),
    );
}

fn disk(metrics: &mut Metrics, sample: &Sample<'_>) {
    let Some(disk) = &sample.disk else { return };
    metrics.one("disk_left_bytes", "The free space for the data directory.", disk.left.bytes);
    metrics.one(
        "disk_left_seconds",
        "How long the free space lasts at the shard's write rate, if the log is never compacted.",
        disk.left.seconds,
    );
    metrics.one("log_disk_bytes", "The size of the Raft log on disk.", Some(disk.log_bytes));
    let Some(judged) = sample.replica().ok().and_then(|status| status.disk) else { return };
    metrics.one(
        "checkpoint_distance_bytes",
        "The growth of the log between two checkpoints, if the log is compacted.",
        disk.is_compacted.then_some(judged.checkpoint_bytes),
    );
    metrics.one(
        "disk_reserve_bytes",
        "The free space below which the replica takes no logs.",
        Some(judged.reserve_bytes),
    );
    metrics.one(
        "disk_probe_seconds",
        "The duration of a small write with its sync, which is repeated every one or two seconds.",
        judged.report.sync_us.map(|us| us as f64 / 1e6),
    );
    let value = |state| (format!("state=\"{state}\""), u8::from(state == judged.report.state));
    metrics.labelled("disk_state", "1 for the judgement of the disk.", DiskState::ALL.map(value));
}

fn of_replica(metrics: &mut Metrics, report: &Report, sample: &Sample<'_>) {
    let (lives, accepts) = (report.live, report.shard_accepts_logs);
    let database = report.database.known().filter(|&it| it != Completeness::Unknown);
    metrics.one(
        "live",
        "1 while the process can continue without intervention.",
        Some(u8::from(lives)),
    );
    metrics.one(
        "ready",
        "1 while this replica counts towards the failure tolerance, by its own judgement.",
        report.ready.map(u8::from),
    );
    metrics.one(
        "last_backup_age_seconds",
        "The time since a backup was last taken from this replica.",
        report.last_backup_age_seconds,
    );
    metrics.one("shard_accepts_logs", "1 while the shard accepts logs.", Some(u8::from(accepts)));
    metrics.one(
        "database_complete",
        "1 while the host's database has all logs.",
        database.map(|it| u8::from(it == Completeness::Complete)),
    );
    let Some(status) = &report.replica else { return };
    metrics.one("level", "The level of the shard.", status.level);
    metrics.labelled(
        "preferred_leader_info",
        "The process that should lead, if there is one.",
        status.preferred_leader.as_ref().map(|it| (format!("process=\"{}\"", label(it)), 1)),
    );
    metrics.one(
        "drained",
        "1 while mako-raft drain keeps leadership away from this replica.",
        Some(u8::from(status.drained)),
    );
    let survives = status.survives.as_ref();
    let mut one = |name: &str, help: &str, value: u64| metrics.one(name, help, Some(value));
    one("has_leader", "1 while a leader is known.", u64::from(status.leader.is_some()));
    one("is_leader", "1 while this process leads.", u64::from(report.is_leader()));
    one(
        "leader_changes_total",
        "Leader changes seen by this process, excluding the first leader.",
        status.leader_changes,
    );
    one("term", "The Raft term.", status.term);
    one("commit_index", "The last committed entry.", status.commit_index);
    one(
        "delivered_index",
        "The last entry whose log callbacks have returned.",
        status.delivered_index,
    );
    one("log_memory_bytes", "The size of the Raft log in memory.", status.log_memory_bytes as u64);
    one("voters", "Voting members.", status.voters.len() as u64);
    one("connected_peers", "Connected processes.", status.connected.len() as u64);
    one("foreign_peers", "Connected processes of another lineage.", status.foreign_peers as u64);
    one(
        "rival_lineage",
        "1 if another live lineage can be reached.",
        status.rival.is_some().into(),
    );
    one(
        "halted",
        "1 if this replica's lineage has been halted.",
        (status.role == Role::Halted).into(),
    );
    one(
        "refused_messages_total",
        "Peer messages that were rejected as invalid.",
        sample.replica().map_or(0, |it| it.refused_messages),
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
        status.recoverable.map(u8::from),
    );
    if let Some(assessment) = &report.assessment {
        super::assessment::write_metrics(metrics, assessment);
    }
}

fn durations(metrics: &mut Metrics, sample: &Sample<'_>) {
    let times = sample.partitions.iter().map(|partition| &partition.delivery_times);
    let delivery = times.fold(Durations::default(), Durations::with);
    metrics.histogram(
        "delivery_duration_seconds",
        "The time from the acceptance of a log until its callback begins; one log in sixteen is \
         timed.",
        &[(String::new(), delivery)],
    );
    let syncs = sample.disk.as_ref().map(|disk| (String::new(), disk.sync_times));
    metrics.histogram(
        "disk_fsync_duration_seconds",
        "The duration of a write to the Raft log on disk, including fdatasync.",
        &syncs.into_iter().collect::<Vec<_>>(),
    );
    let answers = sample
        .peers
        .iter()
        .map(|peer| (format!("to=\"{}\"", label(sample.name(peer.process))), peer.round_trips));
    metrics.histogram(
        "peer_round_trip_duration_seconds",
        "The round-trip time of the heartbeats that this process sends as leader.",
        &answers.collect::<Vec<_>>(),
    );
}

/// Text of the configuration, as the format wants it.
pub(super) fn label(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

fn of_partitions(metrics: &mut Metrics, sample: &Sample<'_>) {
    let mut each = |name: &str, help: &str, value: fn(&PartitionSample) -> u64| {
        let labels = |row: &PartitionSample| format!("partition=\"{}\"", row.counters.partition);
        metrics.labelled(name, help, sample.partitions.iter().map(|row| (labels(row), value(row))));
    };
    each("submitted_logs_total", "Logs that the host submitted.", |row| row.counters.submitted);
    each("refused_logs_total", "Logs that were not accepted.", |row| row.counters.refused);
    each("lost_logs_total", "Accepted logs that will never be delivered.", |row| row.counters.lost);
    each("delivered_logs_total", "Logs whose callback has returned.", |row| row.delivered_logs);
    each("delivered_bytes_total", "The bytes of logs whose callback has returned.", |row| {
        row.counters.delivered_bytes
    });
    each("committed_slot", "The last committed slot.", |row| row.counters.committed_slot);
    each("delivered_slot", "The last slot whose callback has returned.", |row| {
        row.counters.delivered_slot
    });
    each("outstanding_logs", "Accepted logs that are neither delivered nor lost.", |row| {
        row.counters.outstanding
    });
    each("queued_bytes", "Queued bytes that count against raft.queue_bytes.", |row| {
        row.counters.queued_bytes
    });
    each("waiting_submitters", "Threads that are blocked in a submission.", |row| {
        row.counters.waiting_submitters as u64
    });
}
