//! mako-raft-bench as people call it: real replicas, short runs. The figures don't matter here; that there is
//! a report, that it can be written anew, and that a wrong line is answered does.

use std::path::Path;
use std::process::{Command, Output};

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

fn read(folder: &Path, name: &str) -> String {
    std::fs::read_to_string(folder.join(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

#[test]
fn a_cell_is_a_line_for_people_and_a_line_of_json() {
    let text = printed(&[
        "run",
        "--size",
        "mix",
        "--outstanding",
        "8",
        "--partitions",
        "2",
        "--seconds",
        // Each submitter first fills a buffer of 25 MB, which is slow on a busy machine.
        "2",
        "--warmup",
        "0",
    ]);
    let lines: Vec<&str> = text.lines().collect();
    assert!(lines[0].contains("logs in order on every replica"), "{text}");
    assert!(
        lines[1].starts_with("{\"cell\":\"mixed sizes, 8 outstanding")
            && lines[1].contains("\"p99_us\":"),
        "{text}"
    );
}

#[test]
fn the_service_is_measured_with_small_logs_and_through_a_failover() {
    let text = printed(&["service", "--runs", "1", "--seconds", "1"]);
    assert!(text.contains("small-logs: median ") && text.contains("failover: median "), "{text}");
}

#[test]
fn a_floor_is_one_line() {
    for floor in ["latency 100", "hops 100", "bandwidth", "fresh", "threads 2"] {
        let words: Vec<&str> = ["floor"].into_iter().chain(floor.split(' ')).collect();
        let (text, name) = (printed(&words), words[1].replace("fresh", "bandwidth"));
        assert!(
            text.starts_with(&format!("floor {name}: p50 ")) && text.lines().count() == 1,
            "{text}"
        );
    }
}

#[test]
fn the_report_shows_the_results_and_is_regenerated_with_notes_and_other_systems() {
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().to_str().unwrap();
    printed(&[
        "suite",
        "--only",
        "latency/100",
        "--repeats",
        "1",
        "--seconds",
        "0.2",
        "--warmup",
        "0.1",
        "--failovers",
        "1",
        "--out",
        out,
    ]);
    // Too short to be flat on a busy machine: how it ends is not looked at, what it wrote is.
    bench(&["endure", "--minutes", "0.02", "--interval", "0.3", "--warmup", "0.2", "--out", out]);
    let first = read(folder.path(), "performance.md");
    for picture in ["latency.svg", "failover.svg", "endurance-latency.svg", "endurance-memory.svg"]
    {
        assert!(read(folder.path(), &format!("performance/{picture}")).ends_with("</svg>\n"));
        let is_shown = first.contains(&format!("(performance/{picture})"));
        assert_eq!(is_shown, !picture.starts_with("endurance"), "{picture}");
    }

    let peers = r#"{"peers": [{"name": "Another", "version": "1", "setting": "three servers", "date": "2026-11-25",
        "same_run": false, "figures": [{"cell": "latency/100", "p50_us": 400}]}]}"#;
    std::fs::write(folder.path().join("performance/peers.json"), peers).unwrap();
    std::fs::write(folder.path().join("performance.md"), format!("{first}It is the kernel.\n"))
        .unwrap();
    let goals = printed(&["report", out]);
    for part in ["| Peak memory of a replica", "| Failover time: median", "of full load"] {
        assert!(goals.contains(part), "no \"{part}\" in\n{goals}");
    }
    let second = read(folder.path(), "performance.md");
    assert!(
        second.contains("| Another | 2026-11-25, separate run | 400 µs | - | - |")
            && second.contains("It is the kernel.")
    );
    let kept = |text: &str| {
        text.lines()
            .filter(|line| line.starts_with("| latency/100 |"))
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    assert_eq!(
        (kept(&first).len(), kept(&first)),
        (1, kept(&second)),
        "figures survive the way through the file"
    );
}

#[test]
fn a_wrong_line_is_answered_with_what_is_wrong() {
    for (line, answer) in [
        ("", "Usage: mako-raft-bench <COMMAND>"),
        ("measure", "unrecognized subcommand 'measure'"),
        ("run --size 3", "at least 16 bytes, not \"3\""),
        ("run --outstanding 0", "invalid value '0' for '--outstanding <N>'"),
        ("run --node Cargo.toml", "'--node <PROGRAM>': it is not executable"),
        ("run --beside 100", "--beside needs a second partition"),
        ("suite --repeat 3", "a similar argument exists: '--repeats'"),
        ("suite --cxx x", "invalid value 'x' for '--cxx <PROGRAM>': there is no such file"),
        ("suite --only latncy", "\"latncy\" matches no cell; the cells are:\n  "),
        ("suite --only c++", "matches no cell"),
        ("suite --only", "a value is required for '--only <TEXT>'"),
        ("suite --repeats many", "invalid value 'many' for '--repeats <N>'"),
        ("suite --repeats 0", "1 to 1000"),
        ("suite --seconds NaN", "more than 0"),
        ("suite --seconds -1", "more than 0"),
        ("compare --before /bin/sh", "--after <PROGRAM>"),
        ("compare --before x", "invalid value 'x' for '--before <PROGRAM>': there is no such file"),
        ("compare --before /bin/sh --after /bin/sh --only nothing", "matches no cell"),
        ("compare --before /bin/sh --after /bin/sh --repeats -3", "invalid value '-3'"),
        ("endure --minutes 0.1", "three intervals"),
        ("endure --minutes inf", "at most 1440"),
        ("floor depth", "unrecognized subcommand 'depth'"),
        ("floor latency", "not provided:\n  <BYTES>"),
        ("floor latency 0", "invalid value '0' for '<BYTES>'"),
        ("floor bandwidth 5", "unexpected argument '5'"),
        ("failover twice", "invalid value 'twice' for '[COUNT]'"),
        ("failover 0 1", "unexpected argument '1'"),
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
    for command in [
        "run", "floor", "suite", "endure", "report", "compare", "failover", "comeback", "soak",
        "wan",
    ] {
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
