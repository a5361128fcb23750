//! `archive`, and restores that stop early. `ctest/kv_server/test_archive.py` has the faults.

use std::fs;
use std::os::unix::fs::chown;
use std::process::Stdio;
use std::time::SystemTime;

use harness::wait::eventually;
use rustix::process::{kill_process, Pid, Signal};

use crate::replicas::{self, outcome, said, Replica, Shard, PROCESSES};

pub fn start_archiver(shard: &Shard, options: &[&str]) -> Replica {
    let (file, archive) = (shard.file(), shard.argument("archive"));
    let mut command = shard.tool(&["archive", "run", "-f", &file, &archive]);
    let archiver = Replica::spawn(command.args(options).stderr(Stdio::null()));
    await_present(shard);
    archiver
}

/// Waits until the archive can restore the time of this call.
pub fn await_present(shard: &Shard) {
    let (start, archive) = (SystemTime::now(), shard.argument("archive"));
    eventually(|| {
        let age = format!("{}ms", start.elapsed().unwrap().as_millis() + 1);
        outcome(&mut shard.tool(&["archive", "status", &archive, "--max-age", &age]), 0, &[])
    });
}

/// As systemd does it.
fn stop(mut archiver: Replica) {
    kill_process(Pid::from_child(&archiver), Signal::TERM).unwrap();
    assert!(archiver.wait().unwrap().success());
}

#[test]
fn an_entry_is_found_and_restored_from_a_directory_a_backup_and_an_archive() {
    replicas::be_one_if_told();
    let shard = Shard::new();
    let running = shard.create();
    let archiver = start_archiver(&shard, &[]);
    let [archive, backup, directory] = ["archive", "backup", "p1"].map(|it| shard.argument(it));
    shard.once(1, &["archive", "run", &archive], &["another archiver"]);
    let found = eventually(|| {
        let text = said(&shard.command(&["log", "show", &archive, "--count", "1"]));
        let is_in_increment = text.contains("\nAfter --time ") && text.contains(" is \"a log\"");
        is_in_increment.then(|| text.lines().last().unwrap().to_owned()).ok_or(text)
    });
    shard.once(0, &["backup", "-P", "p1", "-o", &backup], &[]);
    drop((archiver, running));

    let entry = found.split_whitespace().next().unwrap();
    for (number, source) in [&archive, &backup, &directory].into_iter().enumerate() {
        shard.expect(0, &["log", "show", source, "--from", entry, "--find", "log"], &found);
        shard.expect(1, &["log", "show", source, "--find", "nothing"], "no log contains");
        let restored = shard.argument(&format!("restored{number}"));
        let restore = ["restore", "-P", "p1", "-r", &restored, source, "--entry"];
        shard.once(1, &[&restore[..], &["99999999"]].concat(), &["entr"]);
        assert!(!fs::exists(&restored).unwrap());
        shard.once(0, &[&restore[..], &[entry]].concat(), &[&format!("through entry {entry}")]);
        shard.expect(0, &["log", "show", &restored, "--count", "1"], &found);
    }
    shard.expect(0, &["log", "show", &archive, "--from", "1"], "Stopped after 20 entries");
    shard.expect(0, &["log", "verify", &archive], "files are intact");
    let restore = ["restore", "-P", "p1", "-r", &shard.argument("unused"), "--time", "1s ago"];
    shard.once(1, &[&restore[..], &[&backup]].concat(), &["is not an archive"]);

    // A search that could not read everything is not a success, whatever it has found.
    let mut chains = fs::read_dir(&archive).unwrap().map(|it| it.unwrap().path());
    let files = fs::read_dir(chains.find(|it| it.is_dir()).unwrap()).unwrap();
    for file in files.map(|it| it.unwrap().path()) {
        if file.extension().is_some_and(|it| it != "backup") {
            fs::write(file, "damaged").unwrap();
        }
    }
    let search = ["log", "show", &archive, "--find", "log", "--count", "1000000"];
    shard.expect(1, &search, "Entries may be missing");
}

#[test]
fn a_point_before_the_snapshot_is_refused() {
    replicas::be_one_if_told();
    let shard = Shard::with_snapshots();
    let _running = shard.create();
    eventually(|| {
        outcome(&mut shard.tool(&["log", "show", &shard.argument("p1"), "--from", "50"]), 0, &[])
    });
    shard.until(0, &["snapshot", "-P", "p1"], &[]);
    let (backup, restored) = (shard.argument("backup"), shard.argument("restored"));
    shard.once(0, &["backup", "-P", "p1", "-o", &backup], &["a snapshot of"]);
    let restore = |source| ["restore", "-P", "p1", "-r", &restored, "--entry", "5", source];
    shard.once(1, &restore(&backup), &["cannot stop at entry 5"]);
    // The directory still has the entries from the first on.
    shard.once(0, &restore(&shard.argument("p1")), &["through entry 5:", "no snapshot"]);
}

#[test]
fn the_archiver_refuses_a_wrong_directory_and_replicas_in_memory() {
    replicas::be_one_if_told();
    let shard = Shard::new();
    shard.set("shard_name: orders");
    let archive = shard.argument("archive");
    shard.once(1, &["archive", "run", &shard.argument("")], &["neither empty nor an archive"]);
    shard.expect(1, &["archive", "list", &shard.argument("")], "is not an archive");
    let _running = PROCESSES.map(|process| {
        let mut command = harness::process::replica(&["-b", "-f", &shard.file(), "-P", process]);
        command.env("XDG_STATE_HOME", shard.path("state")).env("XDG_RUNTIME_DIR", shard.path(""));
        Replica::spawn(command.stdout(Stdio::null()))
    });
    shard.once(1, &["archive", "run", &archive], &["needs raft.data_dir"]);

    let other = Shard::new();
    other.set("shard_name: users");
    other.once(1, &["archive", "run", &archive], &["is the archive of the shard \"orders\""]);
}

#[test]
fn the_retention_is_remembered_and_a_damaged_backup_is_replaced() {
    replicas::be_one_if_told();
    let shard = Shard::new();
    let (_running, archive) = (shard.create(), shard.argument("archive"));
    shard.once(2, &["archive", "run", &archive, "--keep", "1M"], &["in lower case"]);
    stop(start_archiver(&shard, &[]));
    shard.expect(0, &["archive", "status", &archive], "Nothing in the archive expires");
    stop(start_archiver(&shard, &["--keep", "30d"]));

    let mut chains = fs::read_dir(&archive).unwrap().map(|file| file.unwrap().path());
    let files = fs::read_dir(chains.find(|path| path.is_dir()).unwrap()).unwrap();
    let mut files = files.map(|file| file.unwrap().path());
    let backup = files.find(|path| path.extension().unwrap() == "backup").unwrap();
    let bytes = fs::read(&backup).unwrap();
    fs::write(&backup, &bytes[..bytes.len() - 1]).unwrap();
    shard.expect(3, &["archive", "status", &archive], backup.to_str().unwrap());
    stop(start_archiver(&shard, &[]));
    shard.expect(0, &["archive", "status", &archive], "The archive keeps the last 30d.");
}

#[test]
fn a_new_creation_needs_a_choice_and_a_restore_needs_none() {
    replicas::be_one_if_told();
    let shard = Shard::new();
    let (running, archive) = (shard.create(), shard.argument("archive"));
    let _archiver = start_archiver(&shard, &[]);
    let wipe = |running| {
        drop(running);
        for process in PROCESSES {
            fs::remove_dir_all(shard.path(process)).unwrap();
        }
    };
    wipe(running);
    let running = shard.create();
    await_present(&shard);
    wipe(running);

    let restore = ["restore", "-P", "p1", "-r", &shard.argument("p1"), &archive];
    shard.once(2, &restore, &["several histories", "chain 1, ", "chain 2, "]);
    shard.once(0, &[&restore[..], &["--chain", "1"]].concat(), &[]);
    let _running = PROCESSES.map(|process| shard.start(process));
    await_present(&shard);
    shard.once(0, &["restore", "-P", "p1", "-r", &shard.argument("trial"), &archive], &[]);
}

#[test]
fn the_archive_of_a_shard_without_a_name_refuses_another() {
    replicas::be_one_if_told();
    let (shard, other) = (Shard::new(), Shard::new());
    let _running = (shard.create(), other.create());
    stop(start_archiver(&shard, &[]));
    fs::rename(shard.path("archive"), other.path("archive")).unwrap();
    let refusal =
        other.command(&["archive", "run", "-f", &other.file(), &other.argument("archive")]);
    assert_eq!(refusal.status.code(), Some(1));
    let text = said(&refusal);
    let (_, fingerprint) = text.trim_end().split_once("add --moved-to ").unwrap();
    stop(start_archiver(&other, &["--moved-to", fingerprint]));
}

#[test]
#[ignore = "only root can give a directory to another user"]
fn root_does_not_write_into_the_archive_of_another_user() {
    let shard = Shard::new();
    let archive = shard.argument("archive");
    fs::create_dir(&archive).and_then(|()| chown(&archive, Some(65_534), None)).unwrap();
    shard.once(1, &["archive", "run", &archive], &["belongs to user 65534"]);
    assert_eq!(fs::read_dir(&archive).unwrap().count(), 0);

    let marker = shard.path("archive/archive.json");
    fs::write(&marker, r#"{"format": 1, "name": ""}"#).unwrap();
    chown(&archive, Some(0), None).and_then(|()| chown(&marker, Some(65_534), None)).unwrap();
    shard.once(1, &["archive", "run", &archive], &["archive.json belongs to user 65534"]);
}
