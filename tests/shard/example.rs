//! The commands of `examples/kv.rs`.

#[allow(dead_code, reason = "the test replaces its main function")]
#[path = "../../examples/kv.rs"]
mod kv;

use mako_raft::{Host, Log};

use crate::fixture::{eventually, Layout, NAMES};

#[test]
fn the_store_survives_a_restart_of_all_replicas() {
    let layout = Layout::new();
    let start = |name: &str| {
        let directory = layout.directory.path().join(name).display().to_string();
        let members =
            NAMES.iter().enumerate().map(|(at, name)| format!("{name}={}", layout.address(at)));
        kv::Server::start(
            &[name.to_owned(), directory].into_iter().chain(members).collect::<Vec<_>>(),
        )
        .unwrap()
    };
    let stop = |servers: [kv::Server; 3]| {
        std::thread::scope(|scope| {
            servers.into_iter().for_each(|it| drop(scope.spawn(|| drop(it))))
        });
    };
    let servers = NAMES.map(start);
    let set = |command| {
        eventually(|| servers.iter().find_map(|it| it.execute(command).ok()).ok_or(command))
    };
    set("set colour dark blue");
    eventually(|| servers[1].execute("snapshot"));
    set("set size 7");
    let is_refused = |it: &kv::Server| {
        it.execute("set size 7").is_err_and(|error| error.to_string().starts_with("not written"))
    };
    eventually(|| servers.iter().any(is_refused).then_some(()).ok_or("no follower refuses"));
    assert!(servers[2]
        .execute("set size")
        .is_err_and(|it| it.to_string().contains("set KEY VALUE")));
    stop(servers);

    let servers = NAMES.map(start);
    for (command, answer) in
        [("get colour", "dark blue"), ("get size", "7"), ("get x", "not found")]
    {
        servers
            .iter()
            .for_each(|server| assert_eq!(eventually(|| server.execute(command)), answer));
    }
    stop(servers);
}

#[test]
fn a_loaded_snapshot_replaces_the_whole_store() {
    let (source, target, mut snapshot) = (kv::Store::default(), kv::Store::default(), Vec::new());
    source.apply(Log::new(0, 1, b"colour dark blue"));
    target.apply(Log::new(0, 1, b"size 7"));
    source.save(0, &mut snapshot).unwrap();
    target.load(0, &mut &snapshot[..]).unwrap();
    assert_eq!(target.apply(Log::new(0, 2, b"colour red")), b"dark blue");
    assert_eq!(target.apply(Log::new(0, 3, b"size 8")), b"");
}
