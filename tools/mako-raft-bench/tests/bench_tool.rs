//! Runs mako-raft-bench briefly with real replicas. The tests check its output, but not its figures.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Output, Stdio};

fn bench(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_mako-raft-bench")).args(arguments).output().expect("it starts")
}

/// What it printed; it has to have ended well.
fn printed(arguments: &[&str]) -> String {
    let output = bench(arguments);
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(
        output.status.success(),
        "{arguments:?}: {}{}",
        text(&output.stdout),
        text(&output.stderr)
    );
    text(&output.stdout)
}

#[test]
fn two_builds_are_compared_on_loopback() {
    let files = tempfile::tempdir().unwrap();
    let program = env!("CARGO_BIN_EXE_mako-raft-bench");
    let mut child = Command::new(program)
        .args(["compare", "--before", program, "--after", program, "--only", "64 partitions"])
        .args(["--repeats", "1", "--seconds", "0.5"])
        .env("TMPDIR", files.path())
        .stdout(Stdio::piped())
        .spawn()
        .expect("it starts");
    // Noise can make the cell look slower, so the test does not wait for the repeats that would follow.
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    let row = lines.find(|line| line.contains("CPU per log"));
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(row.is_some(), "the cell was not measured");
}

#[test]
fn the_service_is_measured_with_small_logs_and_through_a_failover() {
    let text = printed(&["service", "--runs", "1", "--seconds", "1"]);
    assert!(text.contains("small-logs: median ") && text.contains("failover: median "), "{text}");
}

#[test]
fn the_report_is_regenerated_from_the_saved_results() {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
    let out = tempfile::tempdir().unwrap();
    let results = "performance/wan.json";
    fs::create_dir(out.path().join("performance")).unwrap();
    fs::copy(docs.join(results), out.path().join(results)).unwrap();
    let goals = printed(&["report", out.path().to_str().unwrap()]);
    assert!(goals.contains("| `production` | p99 |"), "{goals}");
    let read = |name| fs::read_to_string(out.path().join(name)).unwrap();
    assert!(read("performance.md").contains("| `production` |"));
    assert!(read("performance/wan-production.svg").ends_with("</svg>\n"));
}

#[test]
fn a_wrong_line_is_answered_with_what_is_wrong() {
    for (line, answer) in [
        ("", "Usage: mako-raft-bench <COMMAND>"),
        ("measure", "unrecognized subcommand 'measure'"),
        ("compare --repeat 3", "a similar argument exists: '--repeats'"),
        ("compare --seconds NaN", "more than 0"),
        ("compare --before Cargo.toml", "'--before <PROGRAM>': it is not executable"),
        ("compare --before /bin/sh", "--after <PROGRAM>"),
        ("compare --before x", "invalid value 'x' for '--before <PROGRAM>': there is no such file"),
        ("compare --before /bin/sh --after /bin/sh --only nothing", "matches no cell"),
        ("compare --before /bin/sh --after /bin/sh --repeats -3", "invalid value '-3'"),
        ("comeback often", "invalid value 'often' for '[COUNT]'"),
        ("soak long", "invalid value 'long' for '[MINUTES]'"),
        ("wan cold", "a similar value exists: 'cold-start'"),
        ("wan --runs 0", "1 to 1000"),
        ("wan --rate 0", "invalid value '0' for '--rate <MB_PER_S>'"),
        ("wan --programs src", "link_emulator: there is no such file"),
        ("report docs more", "unexpected argument 'more'"),
    ] {
        let output = bench(&line.split_whitespace().collect::<Vec<_>>());
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(
            output.status.code() == Some(2) && said.contains(answer),
            "{line:?}: {:?} {said}",
            output.status
        );
    }
}

#[test]
fn help_names_each_command_and_what_it_takes() {
    let all = printed(&["--help"]);
    for command in ["wan", "report", "stale", "compare", "service", "comeback", "soak"] {
        assert!(all.contains(&format!("\n  {command} ")), "no {command} in\n{all}");
        assert!(
            printed(&[command, "--help"]).contains(&format!("Usage: mako-raft-bench {command}"))
        );
    }
    assert!(!all.contains("watcher"), "what only the program itself calls is not shown");
    assert_eq!(printed(&["help"]), all);
}

#[test]
fn a_reader_that_is_gone_ends_it_quietly() {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut command = Command::new(env!("CARGO_BIN_EXE_mako-raft-bench"));
    let output = command.arg("--help").stdout(writer).output().expect("it starts");
    assert_eq!((output.status.code(), output.stderr), (Some(141), Vec::new()));
}
