//! Tests the scripts: their usage errors, how results are counted, and the fuzz corpus format.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use harness::repository;

#[test]
fn a_wrong_line_is_answered_before_anything_is_built() {
    for (line, answer) in [
        ("demo.sh now", "takes no arguments, not \"now\""),
        ("test.sh --fast", "no such option: \"--fast\""),
        ("test.sh --quick header", "unexpected argument: \"header\""),
        ("try.sh 9999", "there is no scenario 9999"),
        ("try.sh --all", "no such option: \"--all\""),
        ("run_mako_raft_tests.sh smoke", "takes no arguments"),
        ("run_mako_mako_raft_smoke.sh all", "takes no arguments"),
        ("bench.sh", "choose a benchmark"),
        ("bench.sh --long", "scripts/soak.sh --volume"),
        ("bench.sh --small --runs", "--runs needs a value"),
        ("bench.sh --against", "--against needs a commit"),
        ("bench.sh --against no-such-commit", "there is no commit \"no-such-commit\""),
        ("soak.sh ten", "MINUTES takes a whole number, not \"ten\""),
        ("soak.sh --proceses", "takes a whole number, not \"--proceses\""),
        ("soak.sh 5 6", "nothing is done with \"6\""),
        ("soak.sh --returns often", "COUNT takes a whole number, not \"often\""),
        ("soak.sh --processes --rounds", "--rounds needs a value"),
        ("soak.sh --processes --seed x", "--seed takes a whole number, not \"x\""),
        ("soak.sh --processes --fault kill", "no such option: \"--fault\""),
        ("soak.sh --recovery pause", "no such option: \"pause\""),
        ("soak.sh --faults disk --seed", "--seed needs a value"),
        ("soak.sh --upgrade --from nowhere", "there is no commit or directory \"nowhere\""),
        ("fuzz.sh --minutes", "--minutes needs a value"),
        ("fuzz.sh --minutes long", "--minutes takes a number, not \"long\""),
        ("fuzz.sh --minutes 0", "more than a second"),
        ("fuzz.sh nothing", "no such target: \"nothing\""),
        ("fuzz.sh --add wire", "--add needs a target and at least one file"),
        ("fuzz.sh --add wire no-such-file", "cannot read the file \"no-such-file\""),
        ("fuzz.sh --fast", "no such option: \"--fast\""),
        ("fuzz_kv.sh 0", "MINUTES must be at least 1"),
        ("bench_etcd.sh --runs", "--runs needs a value"),
    ] {
        let mut words = line.split(' ');
        let script = repository().join("scripts").join(words.next().expect("a script"));
        let output = Command::new(script).args(words).output().expect("it starts");
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(
            output.status.code() == Some(2) && said.contains(answer),
            "{line}: {:?} {said}",
            output.status
        );
    }
}

#[test]
fn help_that_is_asked_for_is_no_error() {
    let output = Command::new(repository().join("scripts/bench.sh"))
        .arg("--help")
        .output()
        .expect("it starts");
    assert!(
        output.status.success()
            && String::from_utf8_lossy(&output.stdout)
                .contains("scripts/bench.sh --against COMMIT")
    );
}

/// A temporary source tree with copies of some scripts, in which fakes replace the build tools.
struct Sandbox(tempfile::TempDir);

impl Sandbox {
    fn new() -> Self {
        let sandbox = Self(tempfile::tempdir().unwrap());
        for name in ["fuzz", "steps", "test", "tiers", "tools", "try"] {
            let script = format!("scripts/{name}.sh");
            sandbox.write(&script, fs::read(repository().join(&script)).unwrap());
        }
        // Nothing is installed, whichever tools this machine lacks.
        let needs = "tools kv_tools node_clients etcd_tools promtool alertmanager".split(' ');
        let stubs: Vec<_> = needs.map(|name| format!("need_{name}() {{ :; }}\n")).collect();
        sandbox.write("scripts/kv_tools.sh", stubs.concat());
        sandbox.fake("bin/cmake", "exit 0");
        sandbox
    }

    fn path(&self, file: &str) -> PathBuf {
        self.0.path().join(file)
    }

    fn write(&self, file: &str, contents: impl AsRef<[u8]>) {
        let path = self.path(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, contents).unwrap();
    }

    /// Another process writes the program. A descriptor opened here could be inherited by another
    /// test's child, and executing the file would then fail with ETXTBSY.
    fn fake(&self, file: &str, script: &str) {
        self.write("source", format!("#!/bin/sh\n{script}\n"));
        let mut install = Command::new("install");
        install.args(["-D", "source", file]).current_dir(self.0.path());
        assert!(install.status().unwrap().success());
    }

    /// Returns the exit status and the standard output.
    fn run(&self, line: &str) -> (Option<i32>, String) {
        let path = format!("{}:{}", self.path("bin").display(), std::env::var("PATH").unwrap());
        let mut bash = Command::new("bash");
        bash.args(line.split(' ')).current_dir(self.0.path()).env("PATH", path);
        let output = bash.output().expect("bash starts");
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// Every step passes: cargo reports 3 tests per call, and ctest 5 and a skipped one.
fn passing_suite() -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.fake("bin/id", "echo 1000");
    sandbox.fake("bin/cargo", "echo 'test result: ok. 3 passed; 0 failed; 0 ignored'");
    sandbox.fake(
        "bin/ctest",
        "echo '100% tests passed, 0 tests failed out of 6'; echo '1 - a (Skipped)'",
    );
    sandbox.fake("scripts/plant.sh", "exit 0");
    sandbox.fake("scripts/demo.sh", "exit 0");
    sandbox.write("build/debug/CMakeCache.txt", "");
    sandbox.write("build/library/CMakeCache.txt", "");
    sandbox
}

#[test]
fn the_last_lines_add_up_the_results_of_all_steps() {
    for tier in ["", " --full", " --quick"] {
        let (status, output) = passing_suite().run(&format!("scripts/test.sh{tier}"));
        let [cargo, ctest] =
            ["test result:", "% tests passed"].map(|it| output.matches(it).count());
        let skipped = if ctest == 0 { String::new() } else { format!("\n{ctest} skipped") };
        let ending = format!("{skipped}\n{} passed, 0 failed\n", 3 * cargo + 5 * ctest);
        assert!(status == Some(0) && output.ends_with(&ending), "{tier}: {output}");
        assert!(output.contains("  unit tests\n") && output.contains("  total\n"), "{output}");
        assert_eq!(output.contains("Left to scripts/test.sh --full"), tier.is_empty(), "{output}");
    }
}

#[test]
fn a_failure_of_any_step_shows_in_the_last_line_and_the_exit_status() {
    let failing = |arguments: &str| {
        format!(
            "case $* in
            {arguments}) echo 'test result: FAILED. 1 passed; 2 failed; 0 ignored'; exit 101 ;;
            *) echo 'test result: ok. 3 passed; 0 failed; 0 ignored' ;;
            esac"
        )
    };
    let all = ["", " --full", " --quick"];
    let (both, full) = (&all[..2], &all[1..2]);
    for (tiers, file, script) in [
        (&all[..], "bin/cargo", "exit 101"),
        (&all, "bin/cargo", "exit 0"),
        (&all, "bin/cargo", &failing("*--lib*--test-threads*")),
        (&all, "bin/cargo", &failing("*fast?--test?simulation*")),
        (both, "bin/cargo", &failing("*runner*")),
        (full, "bin/cargo", &failing("*mends")),
        (both, "bin/cmake", "exit 1"),
        (both, "bin/ctest", "exit 0"),
        (both, "bin/ctest", "echo '50% tests passed, 1 tests failed out of 2'; exit 8"),
        (both, "scripts/plant.sh", "exit 1"),
        (full, "scripts/demo.sh", "exit 1"),
    ] {
        let sandbox = passing_suite();
        sandbox.fake(file, script);
        for tier in tiers {
            let (status, output) = sandbox.run(&format!("scripts/test.sh{tier}"));
            let is_shown = output.ends_with(" failed\n") && !output.ends_with(" 0 failed\n");
            assert!(status == Some(1) && is_shown, "{tier}, {file}: {script}\n{output}");
        }
    }
}

#[test]
fn a_test_that_needs_root_runs_for_root_and_is_reported_as_skipped_for_others() {
    // ctest always skips one test here.
    for (user, skipped) in [(0, "\n1 skipped\n"), (1000, "\n2 skipped\n")] {
        let sandbox = passing_suite();
        sandbox.fake("bin/id", &format!("echo {user}"));
        let cargo = "case $* in
            *--include-ignored*) ignored=0 ;;
            *runner*) ignored=1 ;;
            esac
            echo \"test result: ok. 3 passed; 0 failed; ${ignored:-0} ignored\"";
        sandbox.fake("bin/cargo", cargo);
        let (_, output) = sandbox.run("scripts/test.sh");
        assert!(output.contains(skipped), "user {user}: {output}");
    }
}

#[test]
fn the_edit_loop_succeeds_only_if_tests_ran_and_passed() {
    let sandbox = Sandbox::new();
    sandbox.write("tests/simulation/transcripts/08-example.txt", "");
    for (passed, exit, expected) in [(1, 0, 0), (1, 101, 101), (0, 0, 2)] {
        let cargo = format!("echo $*; echo 'test result: ok. {passed} passed'; exit {exit}");
        sandbox.fake("bin/cargo", &cargo);
        let (status, output) = sandbox.run("scripts/try.sh 08");
        assert!(status == Some(expected) && output.contains(" ::s08_\n"), "{output}");
    }
}

#[test]
fn inputs_added_to_a_corpus_reach_the_fuzzer_unchanged() {
    let sandbox = Sandbox::new();
    sandbox.fake("bin/cargo", "exit 0");
    sandbox.write("fuzz/fuzz_targets/wire.rs", "");
    sandbox.write("fuzz/corpus/wire.txt", "old 5c6e00\n");
    let all_bytes: Vec<u8> = (0..=255).collect();
    sandbox.write("all", &all_bytes);
    sandbox.write("empty", "");
    assert_eq!(sandbox.run("scripts/fuzz.sh --add wire all empty all").0, Some(0));
    assert_eq!(sandbox.run("scripts/fuzz.sh wire").0, Some(0));
    let unpacked = |name| fs::read(sandbox.path("fuzz/work/wire.corpus").join(name)).unwrap();
    assert_eq!(unpacked("1-all"), all_bytes);
    assert_eq!(unpacked("2-empty"), b"");
    assert_eq!(unpacked("3-old"), b"\\n\0");
}
