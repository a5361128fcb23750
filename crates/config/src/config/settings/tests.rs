//! The `raft` section, its variables and its options.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use super::{markdown_table, ControlPlace, Durability, ElectionCodes, MovedFrom, PreferredLeader, Settings, KEYS};
use crate::config::tests::{Files, SHARD};
use crate::ids::{Level, Levels, SiteId};
use crate::types::snapshot::OnStepDown;

/// [`SHARD`] with a `raft` section that begins on line 7; its first key is on line 8.
fn with(raft: &str) -> Files {
    Files::with(&format!("{SHARD}raft:\n{raft}"))
}

fn read(raft: &str) -> Settings {
    with(raft).load(&[]).unwrap_or_else(|message| panic!("{raft}: {message}")).settings
}

#[test]
fn the_defaults_are_those_of_the_contract() {
    let expected = Settings {
        shard_name: None,
        cluster: None,
        cluster_ca: None,
        operators: Vec::new(),
        backup_operators: Vec::new(),
        tick_ms: 10,
        heartbeat_ms: 50,
        election_ms: 300,
        adapts_election: true,
        fast_failover: true,
        compression: super::Compression::Off,
        form_wait_ms: 5_000,
        absent_ms: 30_000,
        slow_member_ms: 5_000,
        drain_ms: 5_000,
        submit_wait_ms: 30_000,
        apply_backlog_ms: 1_000,
        busy_poll_us: 60,
        preferred_leader: PreferredLeader::Designated,
        election_codes: ElectionCodes { first: Some(1), gained: Some(1), lost: Some(0) },
        has_election_codes: false,
        queue_bytes: None,
        log_memory_bytes: None,
        max_log_bytes: 1024 * 1024 * 1024,
        fragment_bytes: 512 * 1024,
        state_bytes_per_s: 256 << 20,
        link_bytes_per_s: 1 << 40,
        log_disk_bytes: 4 << 30,
        long_replay_ms: 10_000,
        on_step_down: OnStepDown::Unknown,
        pause_timeout_ms: 5_000,
        check_interval_ms: 0,
        spill_dir: None,
        state_dir: None,
        spill_bytes: 16 << 30,
        data_dir: None,
        bootstrap: None,
        durability: Durability::Fsync,
        asks_for_disk: false,
        tls: super::TlsSettings::default(),
        listen: Vec::new(),
        status_listen: None,
        control_port: None,
        control_socket: None,
        moved_from: None,
        level_max: Levels::OURS.max,
    };
    assert_eq!(Settings::default(), expected);
    assert_eq!(read(""), expected);
}

#[test]
fn every_key_of_the_table_can_be_given_in_the_file() {
    let text = "  tick_ms: 5\n  heartbeat_ms: 25\n  election_ms: 150\n  fast_failover: off\n  compression: ZSTD\n  shard_name: prod.orders\n  bootstrap: manual\n  form_wait_ms: 0\n  absent_ms: 10000\n  \
                slow_member_ms: 100\n  drain_ms: 1\n  submit_wait_ms: 2\n  apply_backlog_ms: 3\n  busy_poll_us: 0\n  preferred_leader: s202\n  \
                election_codes: {first: null, gained: 0, lost: ~}\n  queue_bytes: 1MiB\n  log_memory_bytes: 2 GiB\n  \
                max_log_bytes: 4096\n  fragment_bytes: \"64 KiB\"\n  state_bytes_per_s: 1 MiB\n  link_bytes_per_s: 3 MiB\n  log_disk_bytes: 2 GiB\n  data_dir: /var/lib/a shard\n  durability: os\n  \
                listen: 10.0.0.7, :7\n  status_listen: [localhost, \"127.0.0.9:80\"]\n  control_port: 9100\n  control_socket: /run/mine.sock\n  \
                long_replay_ms: 60\n  on_step_down: reload\n  pause_timeout_ms: 70\n  check_interval_ms: 80\n  spill_dir: /scratch\n  state_dir: /state\n  spill_bytes: 0\n  \
                cluster: /cluster.yml\n  tls:\n    cluster_ca: /others\n    operators: [ops, backup]\n    backup_operators: vault\n    ca: /ca\n    cert: /cert\n    key: /key\n    mode: optional\n    status: mutual\n    ca_overlap_ms: 90\n  \
                moved_from: 0000000000000123\n  level_max: 11\n";
    for key in KEYS {
        assert!(text.contains(&format!("  {}: ", key.name.trim_start_matches("tls."))), "{} is in the text", key.name);
    }
    let expected = Settings {
        shard_name: "prod.orders".parse().ok(),
        cluster: Some("/cluster.yml".into()),
        cluster_ca: Some("/others".into()),
        operators: vec!["ops".into(), "backup".into()],
        backup_operators: vec!["vault".into()],
        tick_ms: 5,
        heartbeat_ms: 25,
        election_ms: 150,
        adapts_election: false,
        fast_failover: false,
        compression: super::Compression::Zstd,
        form_wait_ms: 0,
        absent_ms: 10_000,
        slow_member_ms: 100,
        drain_ms: 1,
        submit_wait_ms: 2,
        apply_backlog_ms: 3,
        busy_poll_us: 0,
        preferred_leader: PreferredLeader::Site(SiteId(4)),
        election_codes: ElectionCodes { first: None, gained: Some(0), lost: None },
        has_election_codes: true,
        queue_bytes: Some(1 << 20),
        log_memory_bytes: Some(2 << 30),
        max_log_bytes: 4_096,
        fragment_bytes: 64 << 10,
        state_bytes_per_s: 1 << 20,
        link_bytes_per_s: 3 << 20,
        log_disk_bytes: 2 << 30,
        long_replay_ms: 60,
        on_step_down: OnStepDown::Reload,
        pause_timeout_ms: 70,
        check_interval_ms: 80,
        spill_dir: Some(PathBuf::from("/scratch")),
        state_dir: Some(PathBuf::from("/state")),
        spill_bytes: 0,
        data_dir: Some(PathBuf::from("/var/lib/a shard")),
        bootstrap: Some(super::BootstrapMode::Manual),
        durability: Durability::Os,
        asks_for_disk: true,
        tls: super::TlsSettings {
            ca: Some("/ca".into()),
            cert: Some("/cert".into()),
            key: Some("/key".into()),
            mode: super::TlsMode::Optional,
            status: super::StatusTls::Mutual,
            ca_overlap_ms: 90,
        },
        listen: vec![("10.0.0.7".into(), None), ("*".into(), Some(7))],
        status_listen: Some(vec![("localhost".into(), None), ("127.0.0.9".into(), Some(80))]),
        control_port: Some(9_100),
        control_socket: Some(ControlPlace::At("/run/mine.sock".into())),
        moved_from: Some(MovedFrom::Fingerprint(0x123)),
        level_max: Level::CURRENT,
    };
    assert_eq!(read(text), expected);
}

#[test]
fn a_data_directory_makes_the_bootstrap_manual_by_default() {
    use super::BootstrapMode::{Auto, Manual};
    assert_eq!(read("  tick_ms: 5\n").bootstrap_mode(), Auto);
    assert_eq!(read("  data_dir: /data\n").bootstrap_mode(), Manual);
    assert_eq!(read("  data_dir: /data\n  bootstrap: auto\n").bootstrap_mode(), Auto);
    assert_eq!(with("  tick_ms: 5\n").load(&["-r", "/data"]).unwrap().settings.bootstrap_mode(), Manual);
}

#[test]
fn the_snapshot_settings_are_checked() {
    assert_eq!(read("  on_step_down: Undo\n").on_step_down, OnStepDown::Undo);
    assert_eq!(read("  on_step_down: saves_as_leader\n").on_step_down, OnStepDown::SavesAsLeader);
    for (key, wrong, expected) in [
        ("on_step_down", "pause", "unknown, undo, reload or saves_as_leader"),
        ("pause_timeout_ms", "0", "from 1 to"),
        ("spill_dir", "~/spill", "the full path"),
        ("spill_bytes", "-1", "from 0 to"),
    ] {
        let message = with(&format!("  {key}: {wrong}\n")).load(&[]).expect_err(key);
        assert!(message.contains(&format!("raft.{key}")) && message.contains(expected), "{message}");
    }
}

#[test]
fn the_status_endpoint_can_be_turned_off() {
    assert_eq!(read("  status_listen: off\n").status_listen, Some(Vec::new()));
    assert_eq!(read("  status_listen: Off\n").status_listen, Some(Vec::new()), "as YAML has it");
    let message = with("  control_socket: ~/a.sock\n").load(&[]).unwrap_err();
    assert!(message.ends_with("expected the full path, or ./~ for a directory of that name"), "{message}");
    let message = with("  status_listen: {a: b}\n").load(&[]).unwrap_err();
    assert!(message.contains("expected off, or addresses and names as in listen"), "{message}");
}

#[test]
fn an_empty_variable_is_refused() {
    for (key, value) in KEYS.iter().flat_map(|key| [(key, ""), (key, " ")]) {
        let message = with("").variable(&key.variable(), value).load(&[]).unwrap_err();
        assert!(message.starts_with(&format!("environment: {}: empty; expected ", key.variable())), "{message}");
    }
}

#[test]
fn an_environment_variable_wins_over_the_file() {
    type Holds = fn(&Settings) -> bool;
    let cases: [(&str, &str, Holds); 8] = [
        ("MAKO_RAFT_TICK_MS", "7", |s| s.tick_ms == 7),
        ("MAKO_RAFT_QUEUE_BYTES", "2 MiB", |s| s.queue_bytes == Some(2 << 20)),
        ("MAKO_RAFT_PREFERRED_LEADER", "s301", |s| s.preferred_leader == PreferredLeader::Site(SiteId(2))),
        ("MAKO_RAFT_ELECTION_CODES", "{first: null, gained: 0}", |s| {
            s.election_codes == ElectionCodes { first: None, gained: Some(0), lost: Some(0) }
        }),
        ("MAKO_RAFT_DATA_DIR", "/b: c", |s| s.data_dir == Some(PathBuf::from("/b: c"))),
        ("MAKO_RAFT_DURABILITY", "memory", |s| s.data_dir.is_none()),
        ("MAKO_RAFT_CONTROL_PORT", "9200", |s| s.control_port == Some(9_200)),
        ("MAKO_RAFT_CONTROL_SOCKET", "Off", |s| s.control_socket == Some(ControlPlace::Off)),
    ];
    let raft = "  tick_ms: 20\n  queue_bytes: 1 MiB\n  data_dir: /a\n  control_port: 9100\n  preferred_leader: none\n";
    for (variable, value, holds) in cases {
        assert!(!holds(&read(raft)), "{variable} changes something");
        let settings = with(raft).variable(variable, value).load(&[]).unwrap().settings;
        assert!(holds(&settings), "{variable}={value}");
    }
}

#[test]
fn every_key_has_a_variable() {
    for key in KEYS {
        let message = with("").variable(&key.variable(), "[").load(&[]).err();
        let accepted_as_a_path = ["data_dir", "spill_dir", "state_dir", "control_socket", "cluster"].contains(&key.name);
        assert_eq!(message.is_none(), accepted_as_a_path, "{}: {message:?}", key.name);
    }
}

#[test]
fn where_to_listen_may_be_said_as_people_write_addresses() {
    let list = |places: &[(&str, Option<u16>)]| places.iter().map(|(host, port)| (host.to_string(), *port)).collect::<Vec<_>>();
    for (value, expected) in [
        ("\"*\"", list(&[("*", None)])),
        ("\"*:5000\"", list(&[("*", Some(5_000))])),
        (":5000", list(&[("*", Some(5_000))])),
        ("0.0.0.0", list(&[("0.0.0.0", None)])),
        ("\"::\"", list(&[("::", None)])),
        ("::1", list(&[("::1", None)])),
        ("\"[::1]\"", list(&[("[::1]", None)])),
        ("\"[::1]:5000\"", list(&[("[::1]", Some(5_000))])),
        ("node7", list(&[("node7", None)])),
        ("node7:5000", list(&[("node7", Some(5_000))])),
        ("10.0.0.7, 10.1.0.7:5000", list(&[("10.0.0.7", None), ("10.1.0.7", Some(5_000))])),
        ("[10.0.0.7, \"10.1.0.7:5000\"]", list(&[("10.0.0.7", None), ("10.1.0.7", Some(5_000))])),
        ("", Vec::new()),
    ] {
        assert_eq!(read(&format!("  listen: {value}\n")).listen, expected, "{value}");
    }
    let settings = with("  listen: 10.0.0.7\n").variable("MAKO_RAFT_LISTEN", "*").load(&[]).unwrap().settings;
    assert_eq!(settings.listen, list(&[("*", None)]));
    for value in ["5000", "node7:0", "node7:70000", "node7:http", "http://node7", "10.0.0.300", "{node7: 5000}", "node7,", "[[node7]]"] {
        let message = with(&format!("  listen: {value}\n")).load(&[]).unwrap_err();
        assert!(message.starts_with("a.yml:8: raft.listen: ") && message.contains("\"*\" for all interfaces"), "{value}: {message}");
    }
    for value in ["*", "*:5000", "[::1]:5000", "::", "\n    - *"] {
        let message = with(&format!("  listen: {value}\n")).load(&[]).unwrap_err();
        assert!(message.ends_with("in which an address that begins with *, [ or : is quoted"), "{value}: {message}");
    }
}

#[test]
fn the_command_line_wins_over_the_variable() {
    let files = with("  data_dir: /a\n")
        .variable("MAKO_RAFT_DATA_DIR", "/b");
    assert_eq!(files.load(&["-r", "/c"]).unwrap().settings.data_dir, Some(PathBuf::from("/c")));
}

#[test]
fn makos_option_for_a_group_per_partition_is_accepted_with_a_warning() {
    let warned = |arguments: &[&str]| {
        let loaded = with("").load(arguments).unwrap();
        assert_eq!(loaded.topology.groups().len(), 1, "{arguments:?}");
        loaded.warnings
    };
    let line = "command line: --raft-groups: Multi has no effect: partitions with the same voters share one Raft group";
    assert_eq!(warned(&["--raft-groups", "Multi"]), [line]);
    assert!(warned(&["--raft-groups=single"]).is_empty());
}

#[test]
fn a_later_file_wins_over_an_earlier_one_key_by_key() {
    let files = with("  tick_ms: 20\n  drain_ms: 1\n").and("b.yml", b"raft: {tick_ms: 30}\n");
    let settings = files.load(&[]).unwrap().settings;
    assert_eq!((settings.tick_ms, settings.drain_ms), (30, 1));
}

#[test]
fn the_ends_of_a_range_are_in_it_and_what_is_beyond_is_not() {
    for (good, bad, key) in [
        ("1 KiB", "1023", "max_log_bytes"),
        ("1 GiB", "1073741825", "max_log_bytes"),
        ("4096", "4095", "fragment_bytes"),
        ("4 MiB", "4194305", "fragment_bytes"),
        ("3600000", "3600001", "drain_ms"),
        ("65535", "65536", "control_port"),
        ("1", "0", "control_port"),
    ] {
        read(&format!("  {key}: {good}\n"));
        with(&format!("  {key}: {bad}\n")).load(&[]).expect_err(key);
    }
}

#[test]
fn a_level_that_a_newer_version_speaks_means_the_newest_of_this_one() {
    let newest = Levels::OURS.max;
    for (asked, level) in [(newest.0.into(), newest), (newest.0 as u64 + 1, newest), (u64::MAX, newest)] {
        assert_eq!(read(&format!("  level_max: {asked}\n")).level_max, level);
    }
    for wrong in ["10", "-1", "one", "[1]"] {
        with(&format!("  level_max: {wrong}\n")).load(&[]).expect_err(wrong);
    }
}

#[test]
fn mistakes_in_the_section_are_refused_with_line_key_and_what_would_be_right() {
    let tick = "milliseconds, a whole number from 1 to 1000";
    let poll = "microseconds, a whole number from 0 to 10000";
    let queue = "bytes, a whole number with or without KiB, MiB or GiB, from 64 KiB to 1024 GiB";
    let codes = "a map of first, gained and lost to a number other than 2, 3, 4, or null";
    let cases = [
        ("  tick: 5\n", "a.yml:8: raft.tick: unknown key; expected a key of the raft section; the closest match is tick_ms".into()),
        ("  tick_ms: 0\n", format!("a.yml:8: raft.tick_ms: \"0\"; expected {tick}")),
        ("  tick_ms: 10ms\n", format!("a.yml:8: raft.tick_ms: \"10ms\"; expected {tick}")),
        ("  tick_ms: 1.5\n", format!("a.yml:8: raft.tick_ms: \"1.5\"; expected {tick}")),
        ("  tick_ms: -1\n", format!("a.yml:8: raft.tick_ms: \"-1\"; expected {tick}")),
        ("  tick_ms: +1\n", format!("a.yml:8: raft.tick_ms: \"+1\"; expected {tick}")),
        ("  tick_ms:\n", format!("a.yml:8: raft.tick_ms: nothing; expected {tick}")),
        ("  drain_ms: 1\n  tick_ms: [1]\n", format!("a.yml:9: raft.tick_ms: a list; expected {tick}")),
        ("  busy_poll_us: 10001\n", format!("a.yml:8: raft.busy_poll_us: \"10001\"; expected {poll}")),
        ("  queue_bytes: 64MB\n", format!("a.yml:8: raft.queue_bytes: \"64MB\"; expected {queue}")),
        ("  queue_bytes: 1\n", format!("a.yml:8: raft.queue_bytes: \"1\"; expected {queue}")),
        ("  queue_bytes: MiB\n", format!("a.yml:8: raft.queue_bytes: \"MiB\"; expected {queue}")),
        (
            "  queue_bytes: 99999999999999999 GiB\n",
            format!("a.yml:8: raft.queue_bytes: \"99999999999999999 GiB\"; expected {queue}"),
        ),
        (
            "  preferred_leader: s999\n",
            "a.yml:8: raft.preferred_leader: no site \"s999\"; expected designated, none, or the name of a voting site, \
             such as \"s101\""
                .into(),
        ),
        (
            "  preferred_leader: ~\n",
            "a.yml:8: raft.preferred_leader: nothing; expected designated, none, or the name of a voting site".into(),
        ),
        ("  durability: yes\n", "a.yml:8: raft.durability: \"yes\"; expected fsync, os or memory".into()),
        (
            "  data_dir: ~/logs\n",
            "a.yml:8: raft.data_dir: \"~/logs\"; expected the full path, or ./~ for a directory of that name".into(),
        ),
        ("  data_dir: [a]\n", "a.yml:8: raft.data_dir: a list; expected the path of a directory".into()),
        ("  data_dir: \"\"\n", "a.yml:8: raft.data_dir: \"\"; expected the path of a directory".into()),
        ("  control_port: 70000\n", "a.yml:8: raft.control_port: \"70000\"; expected a port from 1 to 65535".into()),
        ("  election_codes: 1\n", format!("a.yml:8: raft.election_codes: \"1\"; expected {codes}")),
        (
            "  election_codes:\n    first: 1\n    gained: 3\n",
            "a.yml:10: raft.election_codes.gained: 3, which starts a failover action in Mako; expected a number other \
             than 2, 3 and 4, or null"
                .into(),
        ),
        (
            "  election_codes: {gain: 1}\n",
            "a.yml:8: raft.election_codes.gain: unknown key; expected first, gained or lost; the closest match is gained".into(),
        ),
        (
            "  election_codes: {lost: no}\n",
            "a.yml:8: raft.election_codes.lost: \"no\"; expected a 32-bit integer, or null".into(),
        ),
        (
            "  election_codes: {lost: [0]}\n",
            "a.yml:8: raft.election_codes.lost: a list; expected a 32-bit integer, or null".into(),
        ),
    ];
    for (raft, message) in cases {
        assert_eq!(with(raft).load(&[]).expect_err(raft), message);
    }
}

#[test]
fn election_codes_2_3_and_4_are_refused_and_their_neighbours_are_not() {
    for code in [2, 3, 4] {
        with(&format!("  election_codes: {{lost: {code}}}\n")).load(&[]).expect_err("a failover action");
    }
    for code in [-1, 0, 1, 5] {
        assert_eq!(read(&format!("  election_codes: {{lost: {code}}}\n")).election_codes.lost, Some(code));
    }
}

#[test]
fn values_that_do_not_go_together_are_refused_at_the_one_that_was_given() {
    let cases = [
        (
            "  heartbeat_ms: 5\n",
            "a.yml:8: raft.heartbeat_ms: heartbeat_ms 5 is less than tick_ms 10; expected heartbeat_ms of at least tick_ms",
        ),
        (
            "  tick_ms: 60\n",
            "a.yml:8: raft.tick_ms: heartbeat_ms 50 is less than tick_ms 60; expected heartbeat_ms of at least tick_ms",
        ),
        (
            "  drain_ms: 1\n  heartbeat_ms: 281\n",
            "a.yml:9: raft.heartbeat_ms: election_ms 300 is too short for heartbeat_ms 281 and tick_ms 10; expected \
             election_ms of at least heartbeat_ms + 2 * tick_ms = 301",
        ),
        (
            "  heartbeat_ms: 400\n  election_ms: 350\n",
            "a.yml:9: raft.election_ms: election_ms 350 is too short for heartbeat_ms 400 and tick_ms 10; expected \
             election_ms of at least heartbeat_ms + 2 * tick_ms = 420",
        ),
        (
            "  moved_from: 123\n",
            "a.yml:8: raft.moved_from: \"123\"; expected 16 hexadecimal digits, or the shard's former files \
             (comma-separated or as a list)",
        ),
        (
            "  absent_ms: 599\n",
            "a.yml:8: raft.absent_ms: absent_ms 599 is less than twice election_ms 300; expected absent_ms of at least 600",
        ),
        (
            "  fragment_bytes: 2 MiB\n  log_memory_bytes: 1 MiB\n",
            "a.yml:8: raft.fragment_bytes: fragment_bytes 2097152 is more than log_memory_bytes 1048576; expected \
             fragment_bytes of at most log_memory_bytes",
        ),
    ];
    for (raft, message) in cases {
        assert_eq!(with(raft).load(&[]).expect_err(raft), message);
    }
    assert_eq!(
        with("  tick_ms: 20\n").variable("MAKO_RAFT_HEARTBEAT_MS", "15").load(&[]).unwrap_err(),
        "environment: MAKO_RAFT_HEARTBEAT_MS: heartbeat_ms 15 is less than tick_ms 20; expected heartbeat_ms of at \
         least tick_ms"
    );
}

#[test]
fn an_election_time_under_three_heartbeats_is_a_warning() {
    assert_eq!(with("  heartbeat_ms: 100\n").load(&[]).unwrap().warnings, Vec::<String>::new());
    assert_eq!(
        with("  heartbeat_ms: 101\n").load(&[]).unwrap().warnings,
        ["raft.election_ms: 300 is less than three times heartbeat_ms 101: one late heartbeat can depose the leader"]
    );
}

#[test]
fn a_wrong_variable_is_named_as_such() {
    let message = |variable: &str, value: &str| with("").variable(variable, value).load(&[]).unwrap_err();
    assert_eq!(
        message("MAKO_RAFT_TICK_MS", "soon"),
        "environment: MAKO_RAFT_TICK_MS: \"soon\"; expected milliseconds, a whole number from 1 to 1000"
    );
    assert_eq!(
        message("MAKO_RAFT_ELECTION_CODES", "{first: 4}"),
        "environment: MAKO_RAFT_ELECTION_CODES.first: 4, which starts a failover action in Mako; expected a number \
         other than 2, 3 and 4, or null"
    );
}

#[test]
fn a_variable_that_is_not_utf8_is_refused_and_named() {
    let value = OsStr::from_bytes(b"/data/\xff");
    assert_eq!(
        with("").variable("MAKO_RAFT_DATA_DIR", value).load(&[]).unwrap_err(),
        "environment: MAKO_RAFT_DATA_DIR: \"/data/\u{fffd}\", which is not UTF-8; expected the path of a directory"
    );
}

#[test]
fn a_learners_site_can_not_be_preferred() {
    let text = "site: {server: [[a:1, l:2]]}\nprocess: {a: localhost, l: learner}\nraft: {preferred_leader: l}\n";
    assert_eq!(
        Files::with(text).load(&[]).unwrap_err(),
        "a.yml:3: raft.preferred_leader: site \"l\", which belongs to a learner; expected designated, none, or the name of a \
         voting site"
    );
}

#[test]
fn the_manuals_table_has_a_row_for_every_key_with_its_default() {
    let table = markdown_table();
    let rows: Vec<&str> = table.lines().collect();
    assert_eq!(rows.len(), 2 + KEYS.len());
    assert_eq!(
        rows[2],
        "| `tick_ms` | 1 to 1000 | `10` | The interval of a replica's clock. Election timers are rounded to it. |"
    );
    for (row, key) in rows[2..].iter().zip(KEYS) {
        assert!(row.starts_with(&format!("| `{}` |", key.name)), "{row}");
        assert_eq!(row.matches('|').count(), 5, "no cell holds a bar: {row}");
    }
}
