//! The one list of the `raft` section's keys. Parsing, the environment variables, the suggestions for a
//! mistyped key, the defaults and the configuration page's table all come from it.

use std::path::PathBuf;

use super::{Settings, LOG_MEMORY_BYTES, QUEUE_BYTES};

/// One key of the `raft` section.
#[doc(hidden)]
pub struct Key {
    /// Its name in the section.
    pub name: &'static str,
    /// Its default, written as in a file; empty where there is none.
    pub default: &'static str,
    /// What it is for, in one or two sentences of Markdown.
    pub about: &'static str,
    pub(super) kind: Kind,
}

/// What a key's value may be, and where it goes.
pub(super) enum Kind {
    /// Milliseconds.
    Time { min: u64, max: u64, field: fn(&mut Settings) -> &mut u64 },
    /// Microseconds.
    ShortTime { min: u64, max: u64, field: fn(&mut Settings) -> &mut u64 },
    /// Bytes, with KiB, MiB or GiB allowed.
    Size { min: u64, max: u64, field: fn(&mut Settings) -> &mut u64 },
    /// The same; the default is `usual`, or less where the process may use little memory.
    MemorySize { min: u64, max: u64, usual: u64, field: fn(&mut Settings) -> &mut Option<u64> },
    PreferredLeader,
    ElectionCodes,
    OnStepDown,
    Directory { field: fn(&mut Settings) -> &mut Option<PathBuf> },
    Durability,
    Bootstrap,
    ShardName,
    Compression,
    File { field: fn(&mut Settings) -> &mut Option<PathBuf> },
    TlsMode,
    StatusTls,
    Operators(fn(&mut Settings) -> &mut Vec<String>),
    Switch { field: fn(&mut Settings) -> &mut bool },
    Listen,
    StatusListen,
    ControlPort,
    ControlSocket,
    MovedFrom,
    LevelMax,
}

/// Begins the name of each setting's variable.
pub(in crate::config) const VARIABLE_PREFIX: &str = "MAKO_RAFT_";

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
pub(super) const TIB: u64 = 1 << 40;
const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;

/// Every key, in the order of that table.
#[doc(hidden)]
pub const KEYS: &[Key] = &[
    Key {
        name: "tick_ms",
        default: "10",
        about: "The interval of a replica's clock. Election timers are rounded to it.",
        kind: Kind::Time { min: 1, max: 1_000, field: |settings| &mut settings.tick_ms },
    },
    Key {
        name: "heartbeat_ms",
        default: "50",
        about: "The interval between the leader's heartbeats. It must be at least `tick_ms`.",
        kind: Kind::Time { min: 1, max: MINUTE_MS, field: |settings| &mut settings.heartbeat_ms },
    },
    Key {
        name: "election_ms",
        default: "300",
        about: "The shortest [election timeout](deployment.md#failure-detection). It must be at least `heartbeat_ms + 2 * \
                tick_ms`, and should allow three heartbeats.",
        kind: Kind::Time { min: 3, max: 10 * MINUTE_MS, field: |settings| &mut settings.election_ms },
    },
    Key {
        name: "fast_failover",
        default: "true",
        about: "Whether a refused connection to the leader's port [starts an election](deployment.md#failure-detection) at \
                once.",
        kind: Kind::Switch { field: |settings| &mut settings.fast_failover },
    },
    Key {
        name: "compression",
        default: "off",
        about: "How this process [compresses](deployment.md#compression) the logs that it accepts and the snapshots that it \
                sends. Replicas may use different values.",
        kind: Kind::Compression,
    },
    Key {
        name: "shard_name",
        default: "",
        about: "The [name of the shard](deployment.md#name-the-shard), which no other shard in the network may have.",
        kind: Kind::ShardName,
    },
    Key {
        name: "bootstrap",
        default: "",
        about: "Whether empty voters [create the shard](deployment.md#create-a-shard) by themselves, or wait for `mako-raft \
                init`. By default, a process waits if it has a data directory.",
        kind: Kind::Bootstrap,
    },
    Key {
        name: "form_wait_ms",
        default: "5000",
        about: "How long the other processes wait once all voters have started, so that the designated process can bootstrap the shard and \
                become its first leader.",
        kind: Kind::Time { min: 0, max: HOUR_MS, field: |settings| &mut settings.form_wait_ms },
    },
    Key {
        name: "absent_ms",
        default: "30000",
        about: "How long a member may be silent before it is reported as missing and the Raft log in memory is no longer \
                retained for it. It must be at least twice `election_ms`.",
        kind: Kind::Time { min: 6, max: 24 * HOUR_MS, field: |settings| &mut settings.absent_ms },
    },
    Key {
        name: "slow_member_ms",
        default: "5000",
        about: "How long submitters [wait for a silent or slow member](#the-log-in-memory). A callback that takes this long \
                counts as stuck.",
        kind: Kind::Time { min: 100, max: 24 * HOUR_MS, field: |settings| &mut settings.slow_member_ms },
    },
    Key {
        name: "drain_ms",
        default: "5000",
        about: "How long `pre_shutdown_step` waits for accepted logs before it reports the rest as lost. The time starts again while logs that back-pressure has held up are being committed.",
        kind: Kind::Time { min: 0, max: HOUR_MS, field: |settings| &mut settings.drain_ms },
    },
    Key {
        name: "submit_wait_ms",
        default: "30000",
        about: "How long a submission waits for space in a full queue before its log is refused. For a Mako-like host, \
                the time on [full disks](recovery.md#a-full-disk) does not count.",
        kind: Kind::Time { min: 0, max: HOUR_MS, field: |settings| &mut settings.submit_wait_ms },
    },
    Key {
        name: "apply_backlog_ms",
        default: "1000",
        about: "How much work a leader [proposes](shard-api.md#back-pressure) for a `Shard` host that executes \
                after the commit, as the time needed to apply it. 0 turns this limit off.",
        kind: Kind::Time { min: 0, max: HOUR_MS, field: |settings| &mut settings.apply_backlog_ms },
    },
    Key {
        name: "busy_poll_us",
        default: "60",
        about: "How long a busy event loop polls for work before it sleeps. 0 turns polling off.",
        kind: Kind::ShortTime { min: 0, max: 10_000, field: |settings| &mut settings.busy_poll_us },
    },
    Key {
        name: "preferred_leader",
        default: "designated",
        about: "Which process should lead: the one on which Mako submits (`designated`), any process (`none`), or the one that \
                runs the named site.",
        kind: Kind::PreferredLeader,
    },
    Key {
        name: "election_codes",
        default: "{first: 1, gained: 1, lost: 0}",
        about: "The values passed to the election callback: `first` for the first leadership of a new shard, `gained` for any \
                later one, and `lost` for a step-down. `null` suppresses the call. 2, 3 and 4 are refused because they start \
                failover actions in Mako.",
        kind: Kind::ElectionCodes,
    },
    Key {
        name: "queue_bytes",
        default: "",
        about: "The limit for each partition's logs that are accepted but not yet committed. The default depends on the \
                [available memory](#available-memory).",
        kind: Kind::MemorySize { min: 64 * KIB, max: TIB, usual: QUEUE_BYTES, field: |settings| &mut settings.queue_bytes },
    },
    Key {
        name: "log_memory_bytes",
        default: "",
        about: "The limit for the [Raft log in memory](#the-log-in-memory). The default depends on the available memory too.",
        kind: Kind::MemorySize { min: MIB, max: TIB, usual: LOG_MEMORY_BYTES, field: |settings| &mut settings.log_memory_bytes },
    },
    Key {
        name: "max_log_bytes",
        default: "1 GiB",
        about: "The size of the largest log that is accepted.",
        kind: Kind::Size { min: KIB, max: GIB, field: |settings| &mut settings.max_log_bytes },
    },
    Key {
        name: "fragment_bytes",
        default: "512 KiB",
        about: "A larger log is sent in fragments of this size, so that logs of other partitions can pass it. It must not \
                exceed `log_memory_bytes`.",
        kind: Kind::Size { min: 4 * KIB, max: 4 * MIB, field: |settings| &mut settings.fragment_bytes },
    },
    Key {
        name: "state_bytes_per_s",
        default: "256 MiB",
        about: "The highest average rate at which a snapshot is sent to another replica. A lower value leaves more bandwidth \
                for logs.",
        kind: Kind::Size { min: MIB, max: TIB, field: |settings| &mut settings.state_bytes_per_s },
    },
    Key {
        name: "link_bytes_per_s",
        default: "1024 GiB",
        about: "The highest rate at which this process sends entries and snapshots to each other replica, after compression. \
                The default is no limit. Heartbeats and votes are not counted.",
        kind: Kind::Size { min: MIB, max: TIB, field: |settings| &mut settings.link_bytes_per_s },
    },
    Key {
        name: "log_disk_bytes",
        default: "4 GiB",
        about: "How much the Raft log on disk grows between [checkpoints](snapshots.md#compaction). It can occupy three \
                times this much, or more with a larger snapshot. A small disk shortens the distance.",
        kind: Kind::Size { min: MIB, max: TIB, field: |settings| &mut settings.log_disk_bytes },
    },
    Key {
        name: "long_replay_ms",
        default: "10000",
        about: "The shortest [replay](snapshots.md#long-replays) that a snapshot is saved to avoid. A follower may load one \
                if it is behind by half of this. 0 turns both off.",
        kind: Kind::Time { min: 0, max: HOUR_MS, field: |settings| &mut settings.long_replay_ms },
    },
    Key {
        name: "on_step_down",
        default: "unknown",
        about: "What the host does with executed transactions when it stops leading: see [snapshots](snapshots.md). \
                `mako_raft_set_on_step_down` overrides it.",
        kind: Kind::OnStepDown,
    },
    Key {
        name: "pause_timeout_ms",
        default: "5000",
        about: "How long a pause of the host may take before the leadership transfer or the save is cancelled. With a watermark, this includes the commit of its last transactions. Queued logs or a slow member extend it by up to 20 s.",
        kind: Kind::Time { min: 1, max: HOUR_MS, field: |settings| &mut settings.pause_timeout_ms },
    },
    Key {
        name: "check_interval_ms",
        default: "0",
        about: "The time between two [comparisons of the followers' databases](monitoring.md#check-at-an-interval). 0 turns them off.",
        kind: Kind::Time { min: 0, max: 7 * 24 * HOUR_MS, field: |settings| &mut settings.check_interval_ms },
    },
    Key {
        name: "state_dir",
        default: "",
        about: "The directory in which a process without `data_dir` keeps the member table after a membership change. It must \
                survive a reboot. The default is `$STATE_DIRECTORY`, `$XDG_STATE_HOME/mako-raft` or \
                `~/.local/state/mako-raft`.",
        kind: Kind::Directory { field: |settings| &mut settings.state_dir },
    },
    Key {
        name: "spill_dir",
        default: "",
        about: "The directory for temporary snapshots, backlogs and backups. It must be writable and not on tmpfs. The \
                default is the first such directory among `$TMPDIR`, `/var/tmp` and `/tmp`.",
        kind: Kind::Directory { field: |settings| &mut settings.spill_dir },
    },
    Key {
        name: "spill_bytes",
        default: "16 GiB",
        about: "The limit for the entries and backups in `spill_dir`. 0 turns spilling off: snapshots are then kept in memory, and the entries \
                that arrive during a save or a load must fit in `log_memory_bytes`.",
        kind: Kind::Size { min: 0, max: TIB, field: |settings| &mut settings.spill_bytes },
    },
    Key {
        name: "data_dir",
        default: "",
        about: "The directory for the Raft log and the snapshots: see [disk or memory](#disk-or-memory). `-r` overrides it.",
        kind: Kind::Directory { field: |settings| &mut settings.data_dir },
    },
    Key {
        name: "durability",
        default: "fsync",
        about: "When an entry counts as written. `fsync` waits for the disk, and survives a power failure. `os` \
                waits only for the operating system, and survives only a crash of the process. `memory` uses no \
                directory, and loses all data when the shard stops.",
        kind: Kind::Durability,
    },
    Key {
        name: "listen",
        default: "",
        about: "The addresses on which the process [listens](deployment.md#where-a-process-listens) for peers and status \
                requests.",
        kind: Kind::Listen,
    },
    Key {
        name: "status_listen",
        default: "",
        about: "The addresses on which the status endpoint listens, or `off` to disable it. By default it uses the same \
                addresses as the process. An address without a port uses `control_port`.",
        kind: Kind::StatusListen,
    },
    Key {
        name: "control_port",
        default: "",
        about: "The port of the status endpoint. If it is not set, `-b` opens the endpoint on the process's port + 10000.",
        kind: Kind::ControlPort,
    },
    Key {
        name: "control_socket",
        default: "",
        about: "The Unix socket over which `mako-raft` sends commands, or `off` to disable it. Each process on a machine needs \
                its own; `{process}` stands for its name. By default it is [in a run directory](#the-control-socket).",
        kind: Kind::ControlSocket,
    },
    Key {
        name: "cluster",
        default: "",
        about: "The file of the [cluster](cluster.md) that this shard belongs to, relative to this file. The host needs a \
                watermark and undo.",
        kind: Kind::File { field: |settings| &mut settings.cluster },
    },
    Key {
        name: "tls.ca",
        default: "",
        about: "The PEM file with the CAs that issue the replicas' certificates: see [security](security.md). Keys that begin \
                with `tls.` are written inside a map named `tls`.",
        kind: Kind::File { field: |settings| &mut settings.tls.ca },
    },
    Key {
        name: "tls.cluster_ca",
        default: "",
        about: "A PEM file with the CAs of the [other shards](cluster.md#tls).",
        kind: Kind::File { field: |settings| &mut settings.cluster_ca },
    },
    Key {
        name: "tls.cert",
        default: "",
        about: "The PEM file with this process's certificate and any intermediate certificates.",
        kind: Kind::File { field: |settings| &mut settings.tls.cert },
    },
    Key {
        name: "tls.key",
        default: "",
        about: "The PEM file with this process's private key, which must not be encrypted.",
        kind: Kind::File { field: |settings| &mut settings.tls.key },
    },
    Key {
        name: "tls.mode",
        default: "required",
        about: "Whether links between replicas use TLS once the three files are given. `optional` also accepts plaintext, so that a \
                running shard can migrate. Without the files, a replica talks [only over loopback](security.md#without-certificates) \
                unless this is `off`.",
        kind: Kind::TlsMode,
    },
    Key {
        name: "tls.status",
        default: "off",
        about: "Whether the status port speaks HTTPS. `mutual` also requires a client certificate from one of the CAs.",
        kind: Kind::StatusTls,
    },
    Key {
        name: "tls.operators",
        default: "",
        about: "The operators who may give [commands from another machine](security.md#commands-from-another-machine), on the \
                status port.",
        kind: Kind::Operators(|settings| &mut settings.operators),
    },
    Key {
        name: "tls.backup_operators",
        default: "",
        about: "The operators who may only read the status and take backups, such as an [archiver](archive.md). This limit \
                also applies to a name that is in both lists.",
        kind: Kind::Operators(|settings| &mut settings.backup_operators),
    },
    Key {
        name: "tls.ca_overlap_ms",
        default: "0",
        about: "How long the previous CA and certificate stay in use after [both have changed together](security.md#if-the-ca-changes-in-one-step), \
                as with cert-manager.",
        kind: Kind::Time { min: 0, max: 90 * 24 * HOUR_MS, field: |settings| &mut settings.tls.ca_overlap_ms },
    },
    Key {
        name: "moved_from",
        default: "",
        about: "Declares that the hosts or ports of a stopped shard have [changed](membership.md#move-a-stopped-shard).",
        kind: Kind::MovedFrom,
    },
    Key {
        name: "level_max",
        default: "",
        about: "The highest [level](upgrading.md#levels) that this process offers. It has no effect until a later release \
                adds a level.",
        kind: Kind::LevelMax,
    },
];

impl Key {
    /// Its environment variable, which wins over the files: `MAKO_RAFT_TICK_MS`.
    pub fn variable(&self) -> String {
        format!("{VARIABLE_PREFIX}{}", self.name.to_ascii_uppercase().replace('.', "_"))
    }

    /// What its value may be: type, unit and range, as messages and the page say it.
    pub fn allowed(&self) -> String {
        match self.kind {
            Kind::Time { min, max, .. } => format!("milliseconds, a whole number from {min} to {max}"),
            Kind::ShortTime { min, max, .. } => format!("microseconds, a whole number from {min} to {max}"),
            Kind::Size { min, max, .. } | Kind::MemorySize { min, max, .. } => {
                format!("bytes, a whole number with or without KiB, MiB or GiB, from {} to {}", size(min), size(max))
            }
            Kind::PreferredLeader => "designated, none, or the name of a voting site".to_owned(),
            Kind::ElectionCodes => "a map of first, gained and lost to a number other than 2, 3, 4, or null".to_owned(),
            Kind::OnStepDown => "unknown, undo, reload or saves_as_leader".to_owned(),
            Kind::Directory { .. } => "the path of a directory".to_owned(),
            Kind::ShardName => crate::types::members::ShardName::RULE.to_owned(),
            Kind::Bootstrap => "auto or manual".to_owned(),
            Kind::Durability => "fsync, os or memory".to_owned(),
            Kind::Compression => "off, lz4 or zstd".to_owned(),
            Kind::File { .. } => "the path of a file, in which {process} stands for the process name".to_owned(),
            Kind::TlsMode => "required, optional or off".to_owned(),
            Kind::StatusTls => "off, on or mutual".to_owned(),
            Kind::Switch { .. } => "true or false".to_owned(),
            Kind::Listen => "addresses or names of this machine, or \"*\" for all interfaces, with or without a port \
                             (comma-separated or as a list)"
                .to_owned(),
            Kind::Operators(_) => format!("a list of names, each of {}", crate::types::tls::OPERATOR_RULE),
            Kind::StatusListen => "off, or addresses and names as in listen".to_owned(),
            Kind::ControlPort => "a port from 1 to 65535".to_owned(),
            Kind::ControlSocket => "off, or a path of at most 107 bytes".to_owned(),
            Kind::MovedFrom => "16 hexadecimal digits, or the shard's former files (comma-separated or as a list)".to_owned(),
            Kind::LevelMax => "a whole number from 11".to_owned(),
        }
    }
}

/// A size in its largest whole unit.
fn size(bytes: u64) -> String {
    for (unit, name) in [(GIB, "GiB"), (MIB, "MiB"), (KIB, "KiB")] {
        if bytes >= unit && bytes.is_multiple_of(unit) {
            return format!("{} {name}", bytes / unit);
        }
    }
    bytes.to_string()
}

/// The table of settings in `docs/configuration.md`, a row per key, ending in a newline.
#[doc(hidden)]
pub fn markdown_table() -> String {
    let mut table = String::from("| key | value | default | description |\n|---|---|---|---|\n");
    for key in KEYS {
        let default = match key.kind {
            Kind::MemorySize { usual, .. } => format!("`{}`, or less", size(usual)),
            Kind::LevelMax => "the newest that this version supports".to_owned(),
            _ if key.default.is_empty() => "none".to_owned(),
            _ => format!("`{}`", key.default),
        };
        // The page explains the units once.
        let value = match key.kind {
            Kind::Time { min, max, .. } | Kind::ShortTime { min, max, .. } => format!("{min} to {max}"),
            Kind::Size { min, max, .. } | Kind::MemorySize { min, max, .. } => format!("{} to {}", size(min), size(max)),
            Kind::File { .. } => "a file".to_owned(),
            Kind::Directory { .. } => "a directory".to_owned(),
            _ => key.allowed(),
        };
        table.push_str(&format!("| `{}` | {value} | {default} | {} |\n", key.name, key.about));
    }
    table
}
