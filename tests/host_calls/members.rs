//! What a host learns about the members: who leads, what they publish, and which format all can read.

use std::ffi::CStr;
use std::mem::MaybeUninit;
use std::sync::Arc;

use harness::library::{listen_to_all, with_library, Shard, PORT, SHOWS_STATUS};
use harness::wait::wait_for;
use harness::SOON;
use mako_raft::ffi::failover::cluster::mako_raft_get_leader;
use mako_raft::ffi::failover::host_format::{mako_raft_host_format, mako_raft_set_host_format};
use mako_raft::ffi::mako_raft_status::{MAKO_RAFT_INVALID, MAKO_RAFT_OK};
use mako_raft::ffi::published::{
    mako_raft_get_published, mako_raft_publish, mako_raft_published_free,
};
use mako_raft::shard::{Address, MemberChange};
use mako_raft::{config, helper, Host, Log};

use super::status_pages::get;

struct Idle;

impl Host for Idle {
    fn apply(&self, _: Log<'_>) -> Vec<u8> {
        Vec::new()
    }

    fn has_snapshots(&self) -> bool {
        false
    }

    fn save(&self, _: u32, _: &mut dyn std::io::Write) -> std::io::Result<()> {
        unreachable!()
    }

    fn load(&self, _: u32, _: &mut dyn std::io::Read) -> std::io::Result<()> {
        unreachable!()
    }
}

fn leader() -> Option<(String, String, u16)> {
    let mut leader = MaybeUninit::uninit();
    // SAFETY: the function fills the structure if it returns true, and ends both texts with a NUL.
    unsafe {
        let leader = mako_raft_get_leader(leader.as_mut_ptr()).then(|| leader.assume_init())?;
        let text = |it: &[_; 256]| CStr::from_ptr(it.as_ptr()).to_str().unwrap().to_owned();
        Some((text(&leader.name), text(&leader.host), leader.port))
    }
}

/// Each as NAME=TEXT.
fn published() -> Vec<String> {
    let list = mako_raft_get_published();
    // SAFETY: both arrays have `count` C strings until the list is freed.
    unsafe {
        let pair = |at| {
            [(*list).members, (*list).texts].map(|it| CStr::from_ptr(*it.add(at)).to_str().unwrap())
        };
        let pairs = (0..(*list).count).map(|at| pair(at).join("=")).collect();
        mako_raft_published_free(list);
        pairs
    }
}

fn status(shard: &Shard) -> mako_raft::shard::Report {
    serde_json::from_str(&get(shard, "/status").1).unwrap()
}

fn note(shard: &Shard) -> String {
    status(shard).host_format.and_then(|it| it.note).unwrap_or_default()
}

fn add_p1(shard: &Shard) {
    shard.replace("21001\"]", "21001\", \"s102:21002\"]");
    shard.replace("process:\n", "process:\n  s102: p1\n");
    shard.replace("host:\n", &format!("host:\n  p1: {}\n", shard.host));
}

fn start(configuration: config::Configuration) -> mako_raft::Shard {
    mako_raft::Shard::start(configuration, Arc::new(Idle)).unwrap()
}

fn start_p1(shard: &Shard) -> mako_raft::Shard {
    let mut configuration = config::from_files(&[shard.file.to_str().unwrap()], "p1").unwrap();
    configuration.settings.control_port = None;
    configuration.settings.durability = config::settings::Durability::Memory;
    start(configuration)
}

#[test]
fn a_declared_format_holds_until_the_shutdown() {
    with_library(|| {
        let shard = Shard::new(1, SHOWS_STATUS);
        let _calls = shard.lead();
        assert_eq!(mako_raft_host_format(), 0);
        assert_eq!(status(&shard).host_format, None);
        mako_raft_set_host_format(3);
        wait_for("the format is 3", || mako_raft_host_format() == 3);
        assert_eq!(note(&shard), "");
        helper::shutdown().unwrap();
        assert_eq!(mako_raft_host_format(), 0);
    });
}

#[test]
fn the_leader_and_the_format_follow_the_member_table() {
    with_library(|| {
        let state = tempfile::tempdir().unwrap();
        let shard = Shard::new(1, &format!("{SHOWS_STATUS}, state_dir: {:?}", state.path()));
        add_p1(&shard);
        shard.set_up();
        mako_raft_set_host_format(1);
        assert_eq!(leader(), None);
        let _calls = listen_to_all(1);
        helper::setup2(0, 0).unwrap();
        wait_for("p1 is named", || note(&shard).contains("p1 has not reported"));
        assert_eq!(leader(), None, "one voter of two is no majority");

        let p1 = start_p1(&shard);
        let at = |name: &str, port| Some((name.to_owned(), shard.host.clone(), port));
        wait_for("it leads", || leader() == at("localhost", PORT));
        wait_for("p1 is named", || note(&shard).contains("p1 reads only format 0"));
        assert_eq!(mako_raft_host_format(), 0);

        // No file of this process lists p2.
        let address = Address { host: shard.host.clone(), port: PORT + 2 };
        let change = MemberChange::Add("p2".into(), address);
        let p2 = std::thread::scope(|scope| {
            scope
                .spawn(|| wait_for("p2 votes", || p1.change_members(change.clone(), SOON).is_ok()));
            wait_for("p2 is listed", || p1.members().named("p2").is_some());
            start(config::Builder::new("p2").members(&p1.members()).in_memory().build().unwrap())
        });
        wait_for("p2 is elected", || p1.transfer_leadership("p2", SOON).is_ok());
        wait_for("p2 is known", || leader() == at("p2", PORT + 2));
        helper::shutdown().unwrap();
        assert_eq!(leader(), None);
        drop((p1, p2));
    });
}

#[test]
fn both_kinds_of_host_read_each_other_s_texts() {
    with_library(|| {
        let shard = Shard::new(1, SHOWS_STATUS);
        add_p1(&shard);
        shard.set_up();
        // SAFETY: C strings.
        let results = [c"here", c"\xff"].map(|it| unsafe { mako_raft_publish(it.as_ptr()) });
        assert_eq!(results, [MAKO_RAFT_OK, MAKO_RAFT_INVALID]);
        let _calls = listen_to_all(1);
        helper::setup2(0, 0).unwrap();
        let p1 = start_p1(&shard);
        p1.publish("<i>there").unwrap();
        wait_for("both are known", || published() == ["localhost=here", "p1=<i>there"]);
        p1.wait_until(SOON, |it| it.published.values().eq(["here", "<i>there"])).unwrap();
        assert!(!get(&shard, "/").1.contains("<i>there"));
        helper::shutdown().unwrap();
        assert!(published().is_empty());
    });
}
