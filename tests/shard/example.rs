//! The commands of `examples/kv.rs`.

#[allow(dead_code, reason = "the test replaces its main function")]
#[path = "../../examples/kv.rs"]
mod kv;

use harness::shard::{Layout, NAMES};
use harness::wait::eventually;
use mako_raft::{Host, Log};

fn write(servers: &[kv::Server], command: &str) -> String {
    eventually(|| servers.iter().find_map(|it| it.execute(command).ok()).ok_or(command))
}

fn apply(store: &kv::Store, request: &str) -> String {
    String::from_utf8(store.apply(Log::new(0, 1, format!("{request}\n").as_bytes()))).unwrap()
}

fn copy(source: &kv::Store, target: &kv::Store) {
    let mut snapshot = Vec::new();
    source.save(0, &mut snapshot).unwrap();
    target.load(0, &mut &snapshot[..]).unwrap();
}

#[test]
fn the_store_survives_a_restart_of_all_replicas() {
    let layout = Layout::new();
    let start = |name: &str| {
        let directory = layout.path(name).display().to_string();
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
    servers[0].execute("init").unwrap();
    write(&servers, "set colour dark blue");
    eventually(|| servers[1].execute("snapshot"));
    write(&servers, "set size 7");
    let is_refused = |it: &kv::Server| {
        it.execute("set size 7").is_err_and(|error| error.to_string().starts_with("not written"))
    };
    eventually(|| servers.iter().any(is_refused).then_some(()).ok_or("no follower refuses"));
    assert!(servers[2]
        .execute("set size")
        .is_err_and(|it| it.to_string().contains("set KEY VALUE")));
    // The client never sees the first response, and retries after the restart.
    let refusal = eventually(|| {
        let follower = servers.iter().find(|it| is_refused(it)).ok_or("no follower refuses")?;
        follower.execute("append word ab").err().ok_or("the follower has become the leader")
    });
    let refusal = refusal.to_string();
    let (_, retry) = refusal.split_once("retry with: ").unwrap();
    let response = write(&servers, retry);
    let word = eventually(|| servers[0].execute("get word"));
    assert!(word.ends_with("ab"), "{word}");
    stop(servers);

    let servers = NAMES.map(start);
    assert_eq!(write(&servers, retry), response);
    for (command, answer) in [
        ("get colour", "dark blue"),
        ("get size", "7"),
        ("get word", &word),
        ("get x", "not found"),
    ] {
        servers
            .iter()
            .for_each(|server| assert_eq!(eventually(|| server.execute(command)), answer));
    }
    stop(servers);
}

#[test]
fn a_loaded_snapshot_replaces_the_whole_store() {
    let (source, target) = (kv::Store::default(), kv::Store::default());
    apply(&source, "ann 1 set colour dark blue");
    apply(&target, "bob 9 set size 7");
    copy(&source, &target);
    assert_eq!(apply(&target, "ann 2 set colour red"), r#"ok, was "dark blue""#);
    assert_eq!(apply(&target, "bob 1 set size 8"), r#"ok, was """#);
}

#[test]
fn a_repeated_request_gets_its_first_response_even_after_a_load() {
    let (source, target) = (kv::Store::default(), kv::Store::default());
    for request in ["ann 1 append word a", "ann 2 append word b", "bob 1 append word c"] {
        apply(&source, request);
    }
    copy(&source, &target);
    for store in [&source, &target] {
        assert_eq!(apply(store, "ann 2 append word b"), r#"ok, was "a""#);
        assert_eq!(apply(store, "ann 1 append word a"), "outdated request");
        assert_eq!(apply(store, "ann three append word d"), "malformed request");
        assert_eq!(apply(store, "ann 3 append word d"), r#"ok, was "abc""#);
    }
}

#[test]
fn the_snapshots_and_logs_of_version_0_2_0_are_read() {
    let store = kv::Store::default();
    store.load(0, &mut &b"colour dark blue\n"[..]).unwrap();
    store.apply(Log::new(0, 1, b"tools 1 set of keys"));
    assert_eq!(apply(&store, "ann 1 set colour red"), r#"ok, was "dark blue""#);
    assert_eq!(apply(&store, "ann 2 set tools none"), r#"ok, was "1 set of keys""#);
}

#[test]
fn the_store_passes_the_tester() {
    let requests =
        ["a 1 set k v w", "b 1 append k x", "a 1 set k y", "a 2 append l z", "a 1 set k v", "?"];
    let logs = requests.map(|request| (0, format!("{request}\n")));
    mako_raft::test_host(|_| Ok(kv::Store::default()), &logs).unwrap();
}
