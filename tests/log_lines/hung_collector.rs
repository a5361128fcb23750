//! A log collector that hangs: the pipe behind standard error is full from the start, and nobody
//! reads. The replica is a process of its own, this very program.

use std::ffi::{c_char, c_void, CString};
use std::io::{BufRead, BufReader, PipeReader, Write};
use std::process::{ChildStdout, Stdio};
use std::ptr::null_mut;
use std::time::Duration;

use harness::address::own_address;
use harness::library::{status_at, Shard, SHOWS_STATUS};
use harness::process::{this_test, Process};
use mako_raft::ffi::logging::mako_raft_log;
use mako_raft::ffi::mako_raft_status::MAKO_RAFT_OK;
use mako_raft::ffi::registration::mako_raft_register_for_leader;
use mako_raft::ffi::setup::{mako_raft_setup, mako_raft_setup2};
use mako_raft::ffi::submission::{mako_raft_submit, mako_raft_wait_for_submit};

/// Set in the replica, to the address that it listens on.
const ROLE: &str = "HUNG_STDERR_REPLICA";
/// Far above the waits for a reader that stands still, and below what a person takes for a hang.
const SOON: Duration = Duration::from_secs(40);

unsafe extern "C" fn ignore(_: *mut c_void, _: *const c_char, _: usize, _: u32, _: u64) -> u32 {
    0
}

fn say(line: &str) {
    let line = CString::new(line).unwrap();
    // SAFETY: a C string.
    unsafe { mako_raft_log(3, line.as_ptr()) };
}

/// Ends without a shutdown, right behind its last line.
fn be_the_replica(host: &str) -> ! {
    let shard = Shard::at(host.into(), 1, SHOWS_STATUS);
    let arguments: Vec<CString> =
        shard.arguments().into_iter().map(|argument| CString::new(argument).unwrap()).collect();
    let pointers: Vec<*const c_char> = arguments.iter().map(|argument| argument.as_ptr()).collect();
    // SAFETY: no conditions; C strings, callbacks without a context, and a log of three bytes.
    unsafe {
        // Whoever waits for a line that does not come then sees the end.
        libc::alarm(SOON.as_secs() as u32);
        assert_eq!(
            mako_raft_setup(pointers.len() as i32, pointers.as_ptr(), null_mut()),
            MAKO_RAFT_OK
        );
        assert_eq!(mako_raft_register_for_leader(Some(ignore), null_mut(), None, 0), MAKO_RAFT_OK);
        assert_eq!(mako_raft_setup2(0, 0), MAKO_RAFT_OK);
        // The thread of a defect has to end as well.
        let defect = std::thread::Builder::new()
            .name("mako-raft-test".into())
            .spawn(|| panic!("as a defect would"));
        defect.unwrap().join().unwrap_err();
        let long = "x".repeat(256 << 10);
        (0..20).for_each(|_| say(&long));
        assert_eq!(mako_raft_submit(c"log".as_ptr(), 3, 0, null_mut(), null_mut()), MAKO_RAFT_OK);
    }
    assert_eq!(mako_raft_wait_for_submit(0), MAKO_RAFT_OK);
    drop(shard);
    println!("\ndelivered");
    std::io::stdin().read_line(&mut String::new()).unwrap();
    say("the last line");
    std::process::exit(7);
}

/// A replica that has delivered a log, the end of its standard error that nobody has read yet, and
/// the rest of its output. It is this program with the calling test alone, which gets here as well.
fn replica() -> (Process, PipeReader, BufReader<ChildStdout>, String) {
    if let Ok(host) = std::env::var(ROLE) {
        be_the_replica(&host);
    }
    let host = own_address();
    let (stderr, full) = std::io::pipe().unwrap();
    rustix::io::ioctl_fionbio(&full, true).unwrap();
    while (&full).write(&[b'\n'; 4096]).is_ok() {}
    while (&full).write(b"\n").is_ok() {}
    rustix::io::ioctl_fionbio(&full, false).unwrap();
    let mut child = Process::spawn(
        this_test()
            .env(ROLE, &host)
            .env_remove("RUST_LOG")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(full),
    );
    let mut output = BufReader::new(child.stdout.take().unwrap());
    let mut line = String::new();
    while line != "delivered\n" {
        line.clear();
        assert_ne!(output.read_line(&mut line).unwrap(), 0, "it has ended");
    }
    (child, stderr, output, host)
}

#[test]
fn a_replica_whose_log_collector_hangs_delivers_and_says_later_what_was_dropped() {
    let (mut child, stderr, _output, host) = replica();
    assert!(status_at(&host).dropped_log_messages > Some(0));
    let mut lines = BufReader::new(stderr).lines().map(Result::unwrap);
    let mut await_line = |what: &str| {
        let is_there = lines.any(|line| line.contains(what));
        assert!(is_there, "{what}: not there, or not in this order");
    };
    let first = [
        "the shard's processes",
        "starting: action 0",
        "thread mako-raft-test panicked at",
        "as a defect would",
        "xxx",
    ];
    first.into_iter().for_each(&mut await_line);
    await_line("messages were dropped here");
    child.stdin.take().unwrap().write_all(b"go on\n").unwrap();
    await_line("the last line");
    assert_eq!(child.wait().unwrap().code(), Some(7));
}

#[test]
fn a_process_whose_log_collector_hangs_for_good_ends_all_the_same() {
    let (mut child, _stderr, _output, _) = replica();
    child.stdin.take().unwrap().write_all(b"go on\n").unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(7));
}
