//! What a new process is given, and what the operator is told if it lacks something.

use std::assert_matches;
use std::io::Write;
use std::net::TcpStream;
use std::sync::Arc;

use harness::lines::{assert_shows, with_lines, LINES};
use harness::shard::{shut_down, wait_for_voters, Layout, NAMES};
use harness::wait::eventually;
use harness::SOON;
use log::Level::Warn;
use mako_raft::config::settings::BootstrapMode;
use mako_raft::config::{self, Builder};
use mako_raft::shard::report::Health;
use mako_raft::{Error, Shard};

use super::{append, member, start, until, Text};

/// A named, durable shard with one voter, to which `b` has been added.
fn found(layout: &Layout) -> Shard {
    let a = member(layout, "a", &["a"]).shard_name(&layout.host).data_dir(layout.path("a"));
    let a = start(a.status_port(8001).set("log_disk_bytes", "1MiB"));
    a.init(SOON).unwrap();
    a.wait_until(SOON, |it| it.is_leader).unwrap();
    append(&a, "kept");
    until(layout, 0, "member add -f a b HOST:7002 -o b.yml", "a data directory of its own");
    a
}

/// A process that is given only the member table.
fn with_table(layout: &Layout, name: &str, member: &Shard) -> Builder {
    let state_dir = layout.path("state").display().to_string();
    Builder::new(name).members(&member.members()).set("state_dir", &state_dir)
}

#[test]
fn a_new_process_inherits_the_name_and_needs_a_data_directory() {
    let layout = Layout::new();
    let a = found(&layout);
    let read = || config::from_files(&[layout.path("b.yml").display().to_string()], "b").unwrap();
    let refused = Shard::start(read(), Arc::new(Text::default())).err();
    assert_matches!(&refused, Some(Error::Invalid(why)) if why.contains("raft.data_dir"));
    assert_eq!(read().settings.bootstrap, Some(BootstrapMode::Manual));
    until(&layout, 0, "config check b.yml", "which this process lacks");
    let mut file = std::fs::File::options().append(true).open(layout.path("b.yml")).unwrap();
    writeln!(file, "raft: {{data_dir: {}}}", layout.path("b").display()).unwrap();
    let b = Shard::start(read(), Arc::new(Text::default())).unwrap();
    wait_for_voters(&b, &["a", "b"]);

    until(&layout, 0, "member add -f b.yml c HOST:7003 -o b.yml", "Updated b.yml");
    assert!(read().settings.shard_name.is_some());
    eventually(|| b.members().named("c").map(drop).ok_or("no c"));
    let c = Builder::new("c").members_yaml(&b.members_yaml());
    assert_shows(&c.build().unwrap_err().to_string(), &["raft.data_dir"]);
    let c = start(c.data_dir(layout.path("c")));
    until(&layout, 0, "status -f a", "Failure tolerance: 1");
    assert_eq!(a.report().mixed_durability, None);
    shut_down([&a, &b, &c]);
}

#[test]
fn a_process_without_the_name_is_told_so_and_the_status_knows_that_it_runs() {
    let layout = Layout::new();
    let a = found(&layout);
    let socket = layout.socket("b").display().to_string();
    let b = with_table(&layout, "b", &a).set("control_socket", &socket);
    let _b = start(b.status_port(8002));
    let status = "status -f a --address b=HOST:8002";
    until(&layout, 3, status, "it has a shard name, and this process has neither");
    until(&layout, 3, status, "b is running, but has no link to the leader");
}

#[test]
fn voters_without_a_data_directory_are_named_and_the_exit_status_stays() {
    let layout = Layout::new();
    let a = found(&layout);
    let b = start(with_table(&layout, "b", &a).shard_name(&layout.host));
    until(&layout, 0, "member add -f a c HOST:7003", "");
    let c = start(with_table(&layout, "c", &a).shard_name(&layout.host));
    let warning = "b, c vote without a data directory, unlike a. A power cut can lose";
    until(&layout, 0, "status -f a", warning);
    until(&layout, 0, "status -f a --json", r#""in_memory":["b","c"],"on_disk":["a"]"#);
    eventually(|| (c.report().health == Health::Degraded).then_some(()).ok_or("not degraded"));
    for (page, part) in
        [("metrics", "mako_raft_voter_in_memory{process=\"c\"} 1"), ("status", warning)]
    {
        eventually(|| {
            let mut stream = TcpStream::connect((layout.host.as_str(), 8001)).unwrap();
            stream
                .write_all(format!("GET /{page} HTTP/1.1\r\nHost: a\r\n\r\n").as_bytes())
                .unwrap();
            let text = std::io::read_to_string(stream).unwrap_or_default();
            text.contains(part).then_some(()).ok_or(text)
        });
    }
    shut_down([&a, &b, &c]);
}

#[test]
fn processes_that_each_list_themselves_first_name_the_difference() {
    with_lines(|| {
        let kinds = [(false, "auto"), (true, "auto"), (true, "manual")];
        let shards = kinds.map(|(is_named, bootstrap)| {
            let layout = Layout::new();
            let replicas = [0, 1, 2].map(|own| {
                let mut builder = Builder::new(NAMES[own]).data_dir(layout.path(NAMES[own]));
                for at in (own..own + 3).map(|it| it % 3) {
                    builder = builder.member(NAMES[at], &layout.address(at));
                }
                if is_named {
                    builder = builder.shard_name(&layout.host);
                }
                builder = builder.set("log_disk_bytes", "1MiB");
                start(builder.set("bootstrap", bootstrap).set("form_wait_ms", "0"))
            });
            (replicas, layout)
        });
        for (_, layout) in &shards {
            let [a, b, c] = [0, 1, 2].map(|at| format!("{} at {}", NAMES[at], layout.address(at)));
            until(layout, 1, "status -f b", &format!("in this order: {b}, {c}, {a}"));
            LINES.wait(Warn, &format!("in this order: {c}, {a}, {b}"), 1);
        }
        until(&shards[0].1, 1, "status -f a", "it lists itself as member 1, but is member 2 here");
    });
}
