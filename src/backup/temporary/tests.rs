#[path = "../../../tests/harness/process.rs"]
mod process;

use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;

use rustix::process::{kill_process, Pid, Signal};

use super::*;
use crate::backup::BackupFile;

const DESTINATION: &str = "MAKO_RAFT_TEST_DESTINATION";

/// As the command does on a file system without unnamed files.
fn create_partial(path: PathBuf) -> io::Result<(File, Destination)> {
    Destination::create_partial(path, crate::sys::termination::remove_on_termination)
}

/// Runs `create` in a child process, and ends that with `signal`.
fn interrupt<T>(create: fn(PathBuf) -> T, signal: Signal) -> tempfile::TempDir {
    if let Some(path) = std::env::var_os(DESTINATION) {
        let _unfinished = create(path.into());
        eprintln!("ready");
        loop {
            std::thread::park();
        }
    }
    let directory = tempfile::tempdir().unwrap();
    let mut command = process::this_test();
    command.env(DESTINATION, directory.path().join("backup"));
    let mut child = process::Process::spawn(command.stdout(Stdio::null()).stderr(Stdio::piped()));
    let mut line = [0; 6];
    child.stderr.as_mut().unwrap().read_exact(&mut line).unwrap();
    assert_eq!(&line, b"ready\n");
    kill_process(Pid::from_child(&child), signal).unwrap();
    assert_eq!(child.wait().unwrap().signal(), Some(signal.as_raw()));
    directory
}

fn file_count(directory: &tempfile::TempDir) -> usize {
    fs::read_dir(directory).unwrap().count()
}

#[test]
fn a_killed_backup_leaves_a_file_only_if_the_file_system_requires_names() {
    let directory = interrupt(|path| BackupFile::create(&path, |_| ()).unwrap(), Signal::KILL);
    assert_eq!(file_count(&directory), usize::from(create_unnamed(directory.path()).is_err()));
}

#[test]
fn a_terminated_backup_removes_its_partial_file() {
    let directory = interrupt(|path| create_partial(path).unwrap(), Signal::TERM);
    assert_eq!(file_count(&directory), 0);
}

#[test]
fn the_next_backup_removes_an_abandoned_partial_file_and_no_other() {
    let directory = interrupt(|path| create_partial(path).unwrap(), Signal::KILL);
    assert_eq!(file_count(&directory), 1);
    let unrelated = directory.path().join("backup.old.partial");
    fs::write(&unrelated, "").unwrap();
    drop(create_partial(directory.path().join("backup")).unwrap());
    assert!(file_count(&directory) == 1 && unrelated.exists());
}

#[test]
fn two_backups_with_one_process_id_both_start_and_neither_replaces_the_other() {
    for create in [|path: PathBuf| Destination::create(&path, |_| ()), create_partial] {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("backup");
        let (mut first_file, first) = create(path.clone()).unwrap();
        let (second_file, second) = create(path.clone()).unwrap();
        first_file.write_all(b"first").unwrap();
        first.link(&first_file).unwrap();
        assert_eq!(second.link(&second_file).unwrap_err().kind(), ErrorKind::AlreadyExists);
        drop((first, second));
        assert_eq!((file_count(&directory), fs::read(&path).unwrap()), (1, b"first".to_vec()));
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
}

#[test]
fn an_impossible_name_is_refused_before_anything_is_written() {
    let directory = tempfile::tempdir().unwrap();
    for name in ["missing/", "missing/backup", &"x".repeat(300)] {
        assert!(Destination::create(&directory.path().join(name), |_| ()).is_err(), "{name}");
    }
}

/// The closure stands in for a file system such as rclone's.
#[test]
fn a_backup_gets_its_name_without_hard_links_or_an_exclusive_rename() {
    let directory = tempfile::tempdir().unwrap();
    let [partial, complete] = ["partial", "complete"].map(|name| directory.path().join(name));
    let rename =
        || rename_without_replacing(&partial, &complete, |_, _| Err(rustix::io::Errno::IO.into()));
    fs::write(&partial, "first").unwrap();
    rename().unwrap();
    fs::write(&partial, "second").unwrap();
    assert_eq!(rename().unwrap_err().kind(), ErrorKind::AlreadyExists);
    assert_eq!(fs::read_to_string(&complete).unwrap(), "first");
}
