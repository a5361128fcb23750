//! The founder of a shard loses its data, and starts with a configuration that names only itself.

use std::assert_matches;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::{io, thread};

use harness::shard::{shut_down, wait_for_voters, Layout, NAMES};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::config::members::parse_address;
use mako_raft::config::settings::BootstrapMode;
use mako_raft::config::Builder;
use mako_raft::shard::{MemberChange, Role};
use mako_raft::{Error, Execution, Shard};

use super::fixture::Replica;

const HIDDEN: usize = 100;

/// The configuration of the shard when it had one member.
fn founder(layout: &Layout) -> Builder {
    builder(layout, "a").member("a", &layout.address(0))
}

fn start(builder: &Builder) -> Replica {
    Replica::start(builder, Execution::AfterCommit)
}

fn builder(layout: &Layout, name: &str) -> Builder {
    Builder::new(name)
        .data_dir(layout.path(name))
        .bootstrap(BootstrapMode::Auto)
        .set("log_disk_bytes", "1MiB")
        .set("preferred_leader", "none")
}

/// Grows the shard to three, wipes the founder, and returns the others.
fn grow_and_wipe(layout: &Layout, a: Replica) -> [Replica; 2] {
    eventually(|| a.write(0, "real"));
    let others = [1, 2].map(|at| {
        let address = parse_address(&layout.address(at)).unwrap();
        let change = MemberChange::Add(NAMES[at].into(), address);
        eventually(|| a.shard.change_members(change.clone(), SOON));
        let replica = start(&builder(layout, NAMES[at]).members(&a.shard.members()));
        wait_for_voters(&replica.shard, &NAMES[..=at]);
        replica
    });
    wait_for_voters(&others[0].shard, &NAMES);
    drop(a);
    std::fs::remove_dir_all(layout.path("a")).unwrap();
    others
}

/// Until this is called, no peer can reach a founder that listens at the address `HIDDEN`.
fn expose_founder(layout: &Layout) {
    let (listener, hidden) =
        (TcpListener::bind(layout.address(0)).unwrap(), layout.address(HIDDEN));
    let copy = |from: &TcpStream, to: &TcpStream| {
        let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
        thread::spawn(move || (io::copy(&mut from, &mut to), to.shutdown(Shutdown::Write)));
    };
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            if let Ok(server) = TcpStream::connect(&hidden) {
                copy(&client, &server);
                copy(&server, &client);
            }
        }
    });
}

fn wait_for_role(shard: &Shard, role: Role) {
    eventually(|| {
        let status = shard.status().unwrap();
        (status.role_kind == role).then_some(()).ok_or(status)
    });
}

#[test]
fn a_wiped_founder_halts_when_the_real_leader_reaches_it() {
    let layout = Layout::new();
    let [b, c] = grow_and_wipe(&layout, start(&founder(&layout)));
    let hidden = founder(&layout).set("listen", &layout.address(HIDDEN));
    let a = start(&hidden);
    eventually(|| a.write(0, "accidental"));

    expose_founder(&layout);
    wait_for_role(&a.shard, Role::Halted);
    assert!(a.write(0, "refused").is_err());
    assert_matches!(a.shard.read_barrier(SOON / 100).wait(), Err(Error::Unavailable(_)));
    assert_eq!(b.read(0), ["real"]);

    shut_down([&b.shard, &c.shard]);
    drop(a);
    let a = start(&hidden);
    wait_for_role(&a.shard, Role::Halted);
    eventually(|| a.shard.resume());
    eventually(|| a.write(0, "resumed"));
    assert_eq!(a.read(0), ["accidental", "resumed"]);
    assert_matches!(a.shard.resume(), Err(Error::Refused(_)));
}

#[test]
fn a_wiped_founder_with_manual_bootstrap_waits_and_joins() {
    let layout = Layout::new();
    let manual = founder(&layout).bootstrap(BootstrapMode::Manual);
    let a = start(&manual);
    a.shard.init(SOON).unwrap();
    let [b, c] = grow_and_wipe(&layout, a);
    let a = start(&manual.set("listen", &layout.address(HIDDEN)));
    assert_eq!(a.shard.status().unwrap().role, "unformed");
    eventually(|| {
        a.shard.status_json().contains("mako-raft init").then_some(()).ok_or("no advice")
    });

    expose_founder(&layout);
    assert_eq!(a.read(0), ["real"]);
    assert_matches!(a.shard.init(SOON), Err(Error::Refused(_)));
    shut_down([&a.shard, &b.shard, &c.shard]);
}

#[test]
fn empty_founders_do_not_bootstrap_while_a_later_member_dials_them() {
    let layout = Layout::new();
    let original = |name| {
        builder(&layout, name).member("a", &layout.address(0)).member("b", &layout.address(1))
    };
    let founders = ["a", "b"].map(|name| start(&original(name)));
    let change = MemberChange::Add("c".into(), parse_address(&layout.address(2)).unwrap());
    eventually(|| founders[0].write(0, "real"));
    eventually(|| founders[0].shard.change_members(change.clone(), SOON));
    let added = builder(&layout, "c").members(&founders[0].shard.members());
    let c = start(&added);
    wait_for_voters(&c.shard, &NAMES);
    assert_eq!(c.read(0), ["real"]);
    shut_down(founders.iter().map(|it| &it.shard));
    eventually(|| c.shard.force_new_cluster(SOON));
    let empty = ["a", "b"].map(|name| {
        std::fs::remove_dir_all(layout.path(name)).unwrap();
        let replica = start(&original(name));
        // The survivor dials again within a second, and may introduce itself only after that.
        eventually(|| {
            (replica.shard.report().network.unwrap().refused_handshakes > 0
                || replica.shard.status().unwrap().leader.is_some())
            .then_some(())
            .ok_or("not dialled")
        });
        replica
    });
    for replica in &empty {
        assert_eq!(replica.read(0), ["real"]);
    }
    shut_down(empty.iter().chain([&c]).map(|it| &it.shard));
}
