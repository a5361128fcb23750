//! A shard with a group for each partition is converted and goes on with all its logs.
//!
//! `grouped` has what the last version with such groups wrote, in two lives of three replicas. The
//! first life ended amid a long log, which nobody could complete. In the second another process led
//! for a while. In the end localhost alone had one more log of partition 0, and the beginning of a
//! long one of partition 1.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Output, Stdio};
use std::sync::mpsc::{self, Receiver};

use harness::library::with_library;
use harness::process::{self, Process};
use harness::SOON;
use mako_raft::helper::{self, CallbackRole, HelperError};

use crate::replicas::{said, tool, Shard};

/// Complete logs of each partition.
const LOGS: [u64; 3] = [17, 12, 6];

/// As it was submitted then.
fn log(partition: u32, slot: u64) -> Vec<u8> {
    let bytes = match slot {
        3 => 0,
        5 if partition == 1 => 16_385,
        _ => 20 + slot as usize,
    };
    let text = format!("log {slot} of partition {partition}, ").into_bytes();
    text.into_iter().cycle().take(bytes).collect()
}

/// Copies of the directories, and the shard's file with a host of this test alone.
fn grouped_shard() -> Shard {
    let shard = Shard::new();
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/grouped"), shard.place.path());
    let text = std::fs::read_to_string(shard.file()).unwrap().replace("127.41.3.1", &shard.host);
    std::fs::write(shard.file(), text).unwrap();
    // The directories still name the original hosts.
    shard.set("durability: os, moved_from: 332c0ba05aec010b");
    shard
}

/// As the operator starts the process.
fn arguments(shard: &Shard, process: &str, data: &str) -> Vec<String> {
    ["-f", &shard.file(), "-P", process, "-r", &shard.argument(data)].map(String::from).into()
}

fn convert(shard: &Shard, process: &str, options: &[&str]) -> Output {
    let command =
        tool().arg("convert").args(arguments(shard, process, process)).args(options).output();
    command.unwrap()
}

/// What the operator carries from replica to replica.
fn words(shard: &Shard) -> [String; 3] {
    ["localhost", "p1", "p2"].map(|process| {
        let output = convert(shard, process, &[]);
        assert_eq!(output.status.code(), Some(3), "{output:?}");
        format!("--ends={}", String::from_utf8(output.stdout).unwrap().trim_end())
    })
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &to);
        } else {
            std::fs::copy(entry.path(), to).unwrap();
        }
    }
}

/// What it said, with single blanks.
fn text(output: &Output) -> String {
    said(output).split_whitespace().collect::<Vec<_>>().join(" ")
}

/// A replica in a process of its own.
struct Replica {
    _process: Process,
    /// Partition and slot of each log that a callback got, in the order of the calls.
    delivered: Receiver<(usize, u64)>,
}

impl Replica {
    fn start(arguments: &[String]) -> Self {
        let mut child = Process::spawn(process::replica(arguments).stdout(Stdio::piped()));
        let (tell, delivered) = mpsc::channel();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        std::thread::spawn(move || {
            for line in lines.map_while(Result::ok) {
                // The test harness prints as well.
                let Some(log) = line.strip_prefix("log ") else { continue };
                let (partition, slot) = log.split_once(' ').unwrap();
                if tell.send((partition.parse().unwrap(), slot.parse().unwrap())).is_err() {
                    break;
                }
            }
        });
        Self { _process: child, delivered }
    }

    /// Each partition's callbacks get its logs in order, through one that was submitted after the
    /// conversion.
    fn expect_all(&self, name: &str) {
        let mut last = [0; 3];
        while last != LOGS.map(|logs| logs + 1) {
            let (partition, slot) = self.delivered.recv_timeout(SOON).expect(name);
            last[partition] += 1;
            assert_eq!(slot, last[partition], "{name}, partition {partition}");
        }
    }
}

/// Says which logs its callbacks get, and submits one to each partition when it leads.
fn be_a_replica(arguments: &[String]) -> ! {
    helper::setup(arguments).unwrap();
    for (partition, logs) in (0..).zip(LOGS) {
        for role in [CallbackRole::Leader, CallbackRole::Follower] {
            let say = move |call: helper::LogCall<'_>| {
                assert_eq!(call.log.bytes(), log(partition, call.slot));
                let is_new = call.slot > logs;
                assert!(is_new || role == CallbackRole::Follower, "nobody here has executed it");
                // On a single core, the test runner leaves its own line unfinished.
                println!("\nlog {partition} {}", call.slot);
                0
            };
            helper::register_log(role, partition, Box::new(say)).unwrap();
        }
    }
    let submit = |_| {
        for (partition, logs) in (0..).zip(LOGS) {
            helper::submit(&log(partition, logs + 1), partition).unwrap();
        }
    };
    helper::register_election(Some(Box::new(submit))).unwrap();
    helper::setup2(0, 0).unwrap();
    loop {
        std::thread::park();
    }
}

#[test]
fn a_converted_replica_has_all_logs_and_the_others_get_them_from_it() {
    if let Some(arguments) = process::replica_arguments() {
        be_a_replica(&arguments);
    }
    let shard = grouped_shard();
    let words = words(&shard);
    let converted = convert(&shard, "localhost", &words.each_ref().map(String::as_str));
    assert!(converted.status.success(), "{converted:?}");
    let said = text(&converted);
    let kept = shard.path("localhost.before-conversion").canonicalize().unwrap();
    for part in [" 1 12 16655 ", kept.to_str().unwrap(), "Start p1, p2"] {
        assert!(said.contains(part), "{said}");
    }
    // A start looks through what is reserved behind the logs, for which a debug build takes
    // seconds.
    let segment = shard.path("localhost/group-0/segment-0000000001.log");
    std::fs::File::options().write(true).open(segment).unwrap().set_len(64 << 10).unwrap();
    std::fs::remove_file(shard.path("localhost/group-0/SYNCED")).unwrap();
    let first = Replica::start(&arguments(&shard, "localhost", "localhost"));
    first.expect_all("localhost");
    let others = ["p1", "p2"]
        .map(|name| (name, Replica::start(&arguments(&shard, name, &format!("{name}.empty")))));
    others.iter().for_each(|(name, replica)| replica.expect_all(name));
}

#[test]
fn only_the_replica_with_the_longest_logs_is_converted() {
    let shard = grouped_shard();
    let words = words(&shard);
    let words = words.each_ref().map(String::as_str);
    let refused = |process: &str, options: &[&str], status: i32, part: &str| {
        let output = convert(&shard, process, options);
        assert_eq!(output.status.code(), Some(status), "{output:?}");
        assert!(text(&output).contains(part), "{output:?}");
        assert!(shard.path(process).join("group-2/META").exists(), "it is as it was");
    };
    refused("p1", &words, 3, "localhost is the replica to convert");
    refused("localhost", &words[..2], 3, "Tokens are still needed from p2");
    refused(
        "localhost",
        &["--lost", "p1", "--lost", "p3"],
        2,
        "--lost p3: the shard has no voter of this name",
    );
    refused("localhost", &["--ends=0:4.15:e13dc77a94d6a197@p1"], 2, "p1 has different Raft groups");
    // The others are gone: what this one has is all that is left.
    let alone = convert(&shard, "p2", &["--lost", "p1", "--lost=localhost"]);
    assert!(alone.status.success(), "{alone:?}");
    assert!(text(&alone).contains(" 0 16 "), "{alone:?}");
}

#[test]
fn an_interrupted_conversion_is_begun_anew_or_finished() {
    let shard = grouped_shard();
    let alone = ["--lost", "p1", "--lost", "p2"];
    // The first run was killed while it wrote.
    copy(&shard.path("p1/group-0"), &shard.path("localhost.converting/group-0"));
    let output = convert(&shard, "localhost", &alone);
    assert!(output.status.success(), "{output:?}");
    // This one was killed after the directories had changed places.
    let [making, kept] =
        ["localhost.converting", "localhost.before-conversion"].map(|name| shard.path(name));
    std::fs::rename(&kept, &making).unwrap();
    for said in ["The former directory is", "Nothing to convert"] {
        let output = convert(&shard, "localhost", &[]);
        assert!(output.status.success() && text(&output).contains(said), "{output:?}");
    }
    assert!(kept.join("group-2/META").exists() && !making.exists());
}

#[test]
fn the_new_directory_may_be_made_elsewhere_and_the_former_one_stays() {
    let shard = grouped_shard();
    let into = shard.path("new").display().to_string();
    let options = ["--lost", "p1", "--lost", "p2", "--into", &into];
    let output = convert(&shard, "localhost", &options);
    assert!(output.status.success(), "{output:?}");
    assert!(shard.path("new/group-0/META").exists());
    assert!(shard.path("localhost/group-2/META").exists());
    let again = convert(&shard, "localhost", &options);
    assert_eq!(again.status.code(), Some(1));
    assert!(text(&again).contains("the directory is not empty"), "{again:?}");
}

#[test]
fn a_replica_that_meets_such_a_directory_names_the_command() {
    with_library(|| {
        let shard = grouped_shard();
        let arguments = [vec![String::new()], arguments(&shard, "p1", "p1")].concat();
        let Err(HelperError::Io(line)) = helper::setup(&arguments) else {
            panic!("it has several groups")
        };
        let names_both = line.contains("`mako-raft convert`") && line.contains("docs/upgrading.md");
        assert!(names_both, "{line}");
    });
}
