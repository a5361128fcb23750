//! A host that closes its standard descriptors, as daemons do.

use std::io::Read;
use std::net::{SocketAddr, TcpStream};
use std::os::fd::{FromRawFd, OwnedFd};
use std::path::{Path, PathBuf};

use harness::address::own_address;
use harness::cluster::{Node, Shard};
use harness::library::STATUS_PORT;
use harness::shard::IgnoresLogs;
use harness::SOON;
use mako_raft::config::members::{parse_address, verify_directory};
use mako_raft::config::Builder;
use mako_raft::helper::status::endpoint::StatusEndpoint;
use mako_raft::ids::GroupId;
use mako_raft::shard::MemberChange;
use mako_raft::storage::disk::{group_directory, RealFiles};

use super::alone;

const SEGMENT_BYTES: u64 = 256 << 10;
const LOG_BYTES: usize = 32 << 10;
/// Some segments.
const LOGS: usize = 40;

/// With short segments.
fn start(shard: &Shard, me: u16) -> Node {
    Node::start_on(RealFiles, SEGMENT_BYTES, shard.config(me))
}

fn submit_much(replica: &Node) {
    for _ in 0..LOGS {
        replica.submit(0, &[7; LOG_BYTES]);
    }
}

#[test]
fn nothing_that_the_library_opens_takes_the_numbers_of_the_standard_descriptors() {
    alone(|data| {
        let shard = Shard { disk: Some(data.into()), ..Shard::new(2, 1) };
        let mut replicas: Vec<Node> = (0..2).map(|me| start(&shard, me)).collect();
        for number in 0..3 {
            // SAFETY: nothing of this process uses them afterwards.
            drop(unsafe { OwnedFd::from_raw_fd(number) });
        }
        replicas[0].wait_gained();
        let (leader, follower) = (replicas.remove(0), replicas.remove(0));
        submit_much(&leader);
        follower.witness.wait_delivered(0, LOGS);
        assert_free("after changes of segments");
        let segments =
            std::fs::read_dir(group_directory(&data.join("1"), GroupId(0))).unwrap().count();
        assert!(segments > 4, "{segments} files");

        follower.kill();
        drop(follower);
        let follower = start(&shard, 1);
        follower.witness.wait_delivered(0, LOGS);
        submit_much(&leader);
        follower.witness.wait_delivered(0, 2 * LOGS);
        assert_free("after a restart and a new connection");

        let address = SocketAddr::new(shard.peers[0].host.parse().unwrap(), STATUS_PORT);
        let endpoint = StatusEndpoint::open(&[address], None, |_| b"status".to_vec()).unwrap();
        let (mut answer, mut client) = (String::new(), connect_above_standard(address));
        assert_free("while the status is asked for");
        client.shutdown(std::net::Shutdown::Write).unwrap();
        client.read_to_string(&mut answer).unwrap();
        assert_eq!(answer, "status");
        drop((client, endpoint));

        for replica in [follower, leader] {
            replica.kill();
        }
        for number in 0..3 {
            assert_eq!(descriptor(number), None, "they are the host's again");
        }
    });
}

#[test]
fn what_a_host_prints_to_a_closed_standard_error_reaches_no_file() {
    alone(|data| {
        let address = |port: u16| format!("{}:{port}", own_address());
        let builder = Builder::new("a").member("a", &address(7001)).data_dir(data);
        let builder = builder.set("bootstrap", "auto");
        let host = std::sync::Arc::new(IgnoresLogs);
        // SAFETY: nothing of this process uses it afterwards.
        drop(unsafe { OwnedFd::from_raw_fd(2) });
        std::thread::spawn(|| loop {
            // SAFETY: the text outlives the call.
            unsafe { libc::write(2, b"[printed".as_ptr().cast(), 8) };
        });
        let shard = mako_raft::Shard::start(builder.build().unwrap(), host).unwrap();
        shard.wait_until(SOON, |state| state.is_leader).unwrap();
        for number in 0..5 {
            let learner = parse_address(&address(7002 + number)).unwrap();
            let change = MemberChange::Add(format!("learner{number}"), learner);
            shard.change_members(change, SOON).unwrap();
        }
        shard.shutdown().unwrap();
        verify_directory(data).unwrap();
    });
}

/// The client of this test is none of the library's.
fn connect_above_standard(address: SocketAddr) -> TcpStream {
    let mut below = Vec::new();
    loop {
        let client = TcpStream::connect(address).unwrap();
        if std::os::fd::AsRawFd::as_raw_fd(&client) > 2 {
            return client;
        }
        below.push(client);
    }
}

/// What has this number.
fn descriptor(number: u32) -> Option<PathBuf> {
    std::fs::read_link(format!("/proc/self/fd/{number}")).ok()
}

/// While something is opened, a placeholder may be there for a moment.
fn assert_free(when: &str) {
    for number in 0..3 {
        let found = descriptor(number);
        assert!(
            found.as_ref().is_none_or(|path| path == Path::new("/")),
            "{when}: {number} is {found:?}"
        );
    }
}
