//! The one list of the `raft` section's keys. Parsing, the environment variables, the suggestions for a
//! mistyped key, the defaults and the configuration page's table all come from it.

use std::path::PathBuf;

use super::{Settings, LOG_MEMORY_BYTES, QUEUE_BYTES};

/// One key of the `raft` section.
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
    Grouping,
    ElectionCodes,
    OnStepDown,
    Directory { field: fn(&mut Settings) -> &mut Option<PathBuf> },
    Durability,
    Compression,
    File { field: fn(&mut Settings) -> &mut Option<PathBuf> },
    TlsMode,
    StatusTls,
    Switch { field: fn(&mut Settings) -> &mut bool },
    Listen,
    StatusListen,
    ControlPort,
    ControlSocket,
    Restore,
    MovedFrom,
    LevelMax,
}

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const TIB: u64 = 1 << 40;
const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;

/// Every key, in the order of that table.
pub const KEYS: &[Key] = &[
    Key {
        name: "tick_ms",
        default: "10",
        about: "How often a replica's clock ticks; up to `heartbeat_ms` apart while nothing happens. The other times of \
                elections are rounded to it.",
        kind: Kind::Time { min: 1, max: 1_000, field: |settings| &mut settings.tick_ms },
    },
    Key {
        name: "heartbeat_ms",
        default: "50",
        about: "How often a leader says that it is alive. At least `tick_ms`.",
        kind: Kind::Time { min: 1, max: MINUTE_MS, field: |settings| &mut settings.heartbeat_ms },
    },
    Key {
        name: "election_ms",
        default: "300",
        about: "How long a replica hears no leader before it campaigns; randomised up to twice that. At least \
                `heartbeat_ms` and two ticks; three heartbeats or more, or one lost heartbeat ends a leadership. Unless it is set, \
                it grows to ten times the measured round trip.",
        kind: Kind::Time { min: 3, max: 10 * MINUTE_MS, field: |settings| &mut settings.election_ms },
    },
    Key {
        name: "fast_failover",
        default: "true",
        about: "Whether a refused connection to the leader's port starts an election at once. Turn it off if a firewall or a load \
                balancer may refuse connections to a live replica: see [networking](networking.md#failure-detection). Versions \
                without this key or the next one refuse a file that has them, and ignore their variables.",
        kind: Kind::Switch { field: |settings| &mut settings.fast_failover },
    },
    Key {
        name: "compression",
        default: "off",
        about: "How this process compresses the entries and snapshots that it sends. Replicas may differ in it. A peer of an \
                earlier release gets uncompressed data.",
        kind: Kind::Compression,
    },
    Key {
        name: "form_wait_ms",
        default: "5000",
        about: "How long after their start the other processes leave the designated one the first move.",
        kind: Kind::Time { min: 0, max: HOUR_MS, field: |settings| &mut settings.form_wait_ms },
    },
    Key {
        name: "absent_ms",
        default: "30000",
        about: "A member that was silent for so long is said to be missing, and the log in memory is no longer kept for it. At \
                least twice `election_ms`.",
        kind: Kind::Time { min: 6, max: 24 * HOUR_MS, field: |settings| &mut settings.absent_ms },
    },
    Key {
        name: "slow_member_ms",
        default: "5000",
        about: "How long submitters wait for a silent or slow member while the log in memory is at its bound. Then the log is cut \
                without it, and it may become a witness. Versions without this key refuse a file that has it, and ignore its \
                variable.",
        kind: Kind::Time { min: 100, max: 24 * HOUR_MS, field: |settings| &mut settings.slow_member_ms },
    },
    Key {
        name: "drain_ms",
        default: "5000",
        about: "How long `pre_shutdown_step` waits for accepted logs before it reports the rest as lost.",
        kind: Kind::Time { min: 0, max: HOUR_MS, field: |settings| &mut settings.drain_ms },
    },
    Key {
        name: "submit_wait_ms",
        default: "30000",
        about: "How long a submission waits at a full queue before its log is refused.",
        kind: Kind::Time { min: 0, max: HOUR_MS, field: |settings| &mut settings.submit_wait_ms },
    },
    Key {
        name: "busy_poll_us",
        default: "60",
        about: "How long the replica's event loop looks for work before it sleeps, while the waits of a busy shard are no \
                longer than this. Other threads may run meanwhile. 0: it always sleeps at once.",
        kind: Kind::ShortTime { min: 0, max: 10_000, field: |settings| &mut settings.busy_poll_us },
    },
    Key {
        name: "preferred_leader",
        default: "designated",
        about: "Who should lead: the process that Mako submits on (`designated`), nobody in particular (`none`), or \
                the process that runs the named site.",
        kind: Kind::PreferredLeader,
    },
    Key {
        name: "grouping",
        default: "shard",
        about: "Accepted for older files, without effect, as `--raft-groups` is: all partitions of a shard share one Raft group. \
                Take it out.",
        kind: Kind::Grouping,
    },
    Key {
        name: "election_codes",
        default: "{first: 1, gained: 1, lost: 0}",
        about: "What the election callback is called with at the first leadership of a fresh shard, at any later \
                one, and when leadership is lost; `null` silences one. 2, 3 and 4 start fail-over actions in Mako \
                and are refused.",
        kind: Kind::ElectionCodes,
    },
    Key {
        name: "queue_bytes",
        default: "",
        about: "Accepted and not yet committed, for each partition. A full queue makes submitters wait. By default the queues of \
                all partitions take at most an eighth of what the process may use.",
        kind: Kind::MemorySize { min: 64 * KIB, max: TIB, usual: QUEUE_BYTES, field: |settings| &mut settings.queue_bytes },
    },
    Key {
        name: "log_memory_bytes",
        default: "",
        about: "The Raft log in memory. While it holds all logs, a replica that lost its memory gets them again; later it comes \
                back as a witness. By default at most an eighth of what the process may use: of the least limit of its cgroups, \
                `ulimit -v` and `-d`, and the machine's memory.",
        kind: Kind::MemorySize { min: MIB, max: TIB, usual: LOG_MEMORY_BYTES, field: |settings| &mut settings.log_memory_bytes },
    },
    Key {
        name: "max_log_bytes",
        default: "1 GiB",
        about: "The longest log that is accepted.",
        kind: Kind::Size { min: KIB, max: GIB, field: |settings| &mut settings.max_log_bytes },
    },
    Key {
        name: "fragment_bytes",
        default: "512 KiB",
        about: "A longer log travels in pieces of this size, between which logs of other partitions find room. At \
                most `log_memory_bytes`.",
        kind: Kind::Size { min: 4 * KIB, max: 4 * MIB, field: |settings| &mut settings.fragment_bytes },
    },
    Key {
        name: "state_bytes_per_s",
        default: "256 MiB",
        about: "How much of the host's database travels in a second to a process that needs it, at most. Less leaves more for the \
                shard's logs. Versions without this key refuse a file that has it, and ignore its variable.",
        kind: Kind::Size { min: MIB, max: TIB, field: |settings| &mut settings.state_bytes_per_s },
    },
    Key {
        name: "log_disk_bytes",
        default: "4 GiB",
        about: "Once the log on disk has grown by so much, and by as much as the host's database has, the database is saved there and \
                the log is cut: it takes up to three times as much. Only for hosts that register what saves and loads it. Versions \
                without this key refuse a file that has it, and ignore its variable.",
        kind: Kind::Size { min: MIB, max: TIB, field: |settings| &mut settings.log_disk_bytes },
    },
    Key {
        name: "on_step_down",
        default: "unknown",
        about: "What the host does with executed transactions when it stops leading: see [snapshots](snapshots.md). \
                `mako_raft_set_on_step_down` overrides it. Versions without this key or the next three refuse a file that has \
                them, and ignore their variables.",
        kind: Kind::OnStepDown,
    },
    Key {
        name: "pause_timeout_ms",
        default: "5000",
        about: "How long the host's pause callback may take before the leadership transfer or the save is cancelled.",
        kind: Kind::Time { min: 1, max: HOUR_MS, field: |settings| &mut settings.pause_timeout_ms },
    },
    Key {
        name: "state_dir",
        default: "",
        about: "Without `data_dir`, the directory in which a process keeps the member table after a membership change. It must \
                survive a reboot. The default is `$STATE_DIRECTORY`, `$XDG_STATE_HOME/mako-raft` or `~/.local/state/mako-raft`.",
        kind: Kind::Directory { field: |settings| &mut settings.state_dir },
    },
    Key {
        name: "spill_dir",
        default: "",
        about: "Without `data_dir`, the directory for the unlinked files that hold snapshots, the entries that arrive during a \
                save or a load, and those that a leader keeps for a follower whose port refuses connections. It must be writable and not on tmpfs. The default is the first such directory among `$TMPDIR`, \
                `/var/tmp` and `/tmp`.",
        kind: Kind::Directory { field: |settings| &mut settings.spill_dir },
    },
    Key {
        name: "spill_bytes",
        default: "16 GiB",
        about: "The limit for the entries in `spill_dir`. 0 turns spilling off: snapshots are then kept in memory, and the entries \
                that arrive during a save or a load must fit in `log_memory_bytes`.",
        kind: Kind::Size { min: 0, max: TIB, field: |settings| &mut settings.spill_bytes },
    },
    Key {
        name: "data_dir",
        default: "",
        about: "The directory for durable logs; without it the log lives in memory only. `-r` wins over it.",
        kind: Kind::Directory { field: |settings| &mut settings.data_dir },
    },
    Key {
        name: "durability",
        default: "fsync",
        about: "What a durable log waits for before it is acknowledged: the disk (`fsync`, survives a power cut), \
                or the operating system (`os`, survives the death of the process only).",
        kind: Kind::Durability,
    },
    Key {
        name: "listen",
        default: "",
        about: "Where the process listens, for its peers and for the status endpoint. Without it: at every address of this machine \
                that its own entry in `host` names, and on all interfaces where that is none, as in a container or behind NAT.",
        kind: Kind::Listen,
    },
    Key {
        name: "status_listen",
        default: "",
        about: "Where the status endpoint listens; without it, where the process does. `off` turns it off. An address without a \
                port has that of `control_port`.",
        kind: Kind::StatusListen,
    },
    Key {
        name: "status_text",
        default: "true",
        about: "Whether a client of the status port that sends no HTTP request, such as `nc`, gets plain text after 900 ms or at the \
                end of its input. Turn it off if HTTP requests can arrive later than that. Versions without this key refuse a file \
                that has it, and ignore its variable.",
        kind: Kind::Switch { field: |settings| &mut settings.status_text },
    },
    Key {
        name: "control_port",
        default: "",
        about: "The status endpoint's port; without it, and with `-b`, the process's port + 10000.",
        kind: Kind::ControlPort,
    },
    Key {
        name: "control_socket",
        default: "",
        about: "The Unix socket over which `mako-raft` sends commands. Each process on a machine needs its own. By default it is \
                [in a run directory](#the-control-socket). `off`: none.",
        kind: Kind::ControlSocket,
    },
    Key {
        name: "tls.ca",
        default: "",
        about: "The PEM file with the CAs that issue the replicas' certificates: see [security](security.md). The keys that begin \
                with `tls.` are written in a map `tls`. Versions without them refuse a file that has them, and ignore their variables.",
        kind: Kind::File { field: |settings| &mut settings.tls.ca },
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
                running shard can migrate.",
        kind: Kind::TlsMode,
    },
    Key {
        name: "tls.status",
        default: "off",
        about: "Whether the status port speaks HTTPS. `mutual` also requires a client certificate from one of the CAs.",
        kind: Kind::StatusTls,
    },
    Key {
        name: "restore",
        default: "",
        about: "The operator's act after more replicas were lost than the shard tolerates: given to a process that is started \
                again, it lets the named survivor begin the next generation from its log, alone. The survivor's own line \
                says the value; it is good for once, since the next generation is another lineage.",
        kind: Kind::Restore,
    },
    Key {
        name: "moved_from",
        default: "",
        about: "The operator's order after hosts, ports or processes of the shard have changed. With the former files, which are \
                named as seen from this one, processes that have them and processes that have the new ones are one shard: see \
                [membership](membership.md). With 16 digits only a data directory that bears this fingerprint is taken; the line that \
                refuses it says them. Either way the directory bears the present fingerprint from then on, and needs no order.",
        kind: Kind::MovedFrom,
    },
    Key {
        name: "level_max",
        default: "",
        about: "The highest level that this process offers to speak; more than it knows means all that it knows. With a lower one \
                the shard does nothing that needs a newer version, so the earlier version can come back. 2 is offered as 3, \
                which changes nothing that is stored; both forbid adopting a database, and levels below 5 forbid `mako-raft member`. Versions without this \
                key refuse a file that has it, and ignore its variable, `MAKO_RAFT_LEVEL_MAX`.",
        kind: Kind::LevelMax,
    },
];

impl Key {
    /// Its environment variable, which wins over the files: `MAKO_RAFT_TICK_MS`.
    pub fn variable(&self) -> String {
        format!("MAKO_RAFT_{}", self.name.to_ascii_uppercase().replace('.', "_"))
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
            Kind::Grouping => "shard or partition".to_owned(),
            Kind::ElectionCodes => "a map of first, gained and lost to a number other than 2, 3, 4, or null".to_owned(),
            Kind::OnStepDown => "unknown, undo, reload or saves_as_leader".to_owned(),
            Kind::Directory { .. } => "the path of a directory".to_owned(),
            Kind::Durability => "fsync or os".to_owned(),
            Kind::Compression => "off, lz4 or zstd".to_owned(),
            Kind::File { .. } => "the path of a file, in which {process} stands for the process name".to_owned(),
            Kind::TlsMode => "required, optional or off".to_owned(),
            Kind::StatusTls => "off, on or mutual".to_owned(),
            Kind::Switch { .. } => "true or false".to_owned(),
            Kind::Listen => "addresses or names of this machine, or \"*\" for all interfaces, with or without a port (several \
                             with commas or as a list)"
                .to_owned(),
            Kind::StatusListen => "off, or addresses and names as in listen".to_owned(),
            Kind::ControlPort => "a port from 1 to 65535".to_owned(),
            Kind::ControlSocket => "off, or a path of at most 107 bytes".to_owned(),
            Kind::Restore => {
                "the name of a voting process, a colon, and the lineage's 16 hexadecimal digits (several with commas)".to_owned()
            }
            Kind::MovedFrom => "16 hexadecimal digits, or the shard's former files (several with commas or as a list)".to_owned(),
            Kind::LevelMax => "a whole number".to_owned(),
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
pub fn markdown_table() -> String {
    let mut table = String::from("| key | value | default | what it is for |\n|---|---|---|---|\n");
    for key in KEYS {
        let default = match key.kind {
            Kind::MemorySize { usual, .. } => format!("`{}`, or less", size(usual)),
            Kind::LevelMax => "the newest that this version speaks".to_owned(),
            _ if key.default.is_empty() => "none".to_owned(),
            _ => format!("`{}`", key.default),
        };
        table.push_str(&format!("| `{}` | {} | {default} | {} |\n", key.name, key.allowed(), key.about));
    }
    table
}
