//! The command with a shard that was made by the `Builder`.

mod histories;
mod joining;
mod takeovers;

use std::io::{self, Read, Write};
use std::sync::{Arc, Mutex};

use harness::shard::{start_shard, Layout};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::config::{self, Builder};
use mako_raft::{Host, Log, Shard};

use crate::replicas::{outcome, tool};

/// Its response is everything that it has applied.
#[derive(Default)]
struct Text(Mutex<Vec<u8>>);

impl Host for Text {
    fn apply(&self, log: Log<'_>) -> Vec<u8> {
        let mut text = self.0.lock().unwrap();
        text.extend(log.bytes);
        text.clone()
    }

    fn save(&self, _: u32, output: &mut dyn Write) -> io::Result<()> {
        output.write_all(&self.0.lock().unwrap())
    }

    fn load(&self, _: u32, input: &mut dyn Read) -> io::Result<()> {
        *self.0.lock().unwrap() = io::read_to_string(input)?.into();
        Ok(())
    }
}

/// A member of a shard that waits for `mako-raft init`.
fn member(layout: &Layout, me: &str, members: &[&str]) -> Builder {
    layout.one_of(me, members).set("bootstrap", "manual")
}

fn start(builder: Builder) -> Shard {
    start_shard(&builder, Arc::new(Text::default()))
}

fn start_on_disk(layout: &Layout, me: &str, members: &[&str], status_port: u16) -> Shard {
    start(member(layout, me, members).data_dir(layout.path(me)).status_port(status_port))
}

/// Repeats the command in the shard's directory until it ends with `status` and says `part`.
#[track_caller]
fn until(layout: &Layout, status: i32, line: &str, part: &str) {
    let mut command = tool();
    command.args(line.replace("HOST", &layout.host).split(' ')).current_dir(&layout.directory);
    eventually(|| outcome(&mut command, status, &[part]));
}

fn append(shard: &Shard, log: &str) -> Vec<u8> {
    shard.submit(0, log.as_bytes()).unwrap().wait_timeout(SOON).unwrap().response
}

#[test]
fn a_data_directory_stands_in_for_the_files() {
    let layout = Layout::new();
    let a = start_on_disk(&layout, "a", &["a", "b"], 8001);
    let b = start_on_disk(&layout, "b", &["a", "b"], 8002);
    until(&layout, 0, "init -f a", "Created the shard");
    until(&layout, 0, "status -f b", "The shard accepts logs");
    until(&layout, 1, "resume -f a", "Cannot resume a");
    until(&layout, 0, "transfer -f a --to b", "b is now the leader");
    until(&layout, 0, "snapshot -f b", "b has stored a snapshot");
    until(&layout, 0, "backup -f b -o backup", "Wrote a backup");

    until(&layout, 0, "member add -f a c HOST:7003 -o table.yml", "Wrote table.yml.");
    let table = config::from_files(&[layout.path("table.yml").display().to_string()], "c")
        .unwrap()
        .topology
        .member_table();
    let c = start(Builder::new("c").members(&table).data_dir(layout.path("c")));
    until(&layout, 0, "status -f c", "Failure tolerance: 1");
    until(&layout, 0, "snapshot -f a -P c", "c has stored a snapshot");

    drop((a, b));
    until(&layout, 0, "force-new-cluster -f c -P c --yes", "c continues as the only voter");
    until(&layout, 3, "status -f a", "not found on this machine");
    drop(c);
    until(&layout, 2, "status -f .", "give its files or its control socket");
    until(&layout, 2, "status -f missing", "cannot find");
}

#[test]
fn a_replica_creates_its_socket_and_its_optional_files_again() {
    let layout = Layout::new();
    let builder = Builder::new("a").member("a", &format!("{}:7001", layout.host));
    let socket = layout.path("socket").display().to_string();
    let _a = start(builder.data_dir(layout.path("a")).set("control_socket", &socket));
    until(&layout, 0, "init -f a", "Created the shard");
    until(&layout, 0, "status -f a", "Last backup: none");
    until(&layout, 0, "backup -f a -o backup", "Wrote a backup");
    let files = ["socket", "a/DESCRIPTION", "a/LAST_BACKUP"].map(|name| layout.path(name));
    for file in &files {
        std::fs::remove_file(file).unwrap();
    }
    harness::wait::wait_until(|| files.iter().all(|file| file.exists()));
    until(&layout, 0, "snapshot -f a", "a has stored a snapshot");
}

#[test]
fn a_replica_in_memory_is_reached_by_its_socket_and_its_own_backup_is_restored() {
    let layout = Layout::new();
    let old = start(
        member(&layout, "a", &["a"]).set("control_socket", layout.path("socket").to_str().unwrap()),
    );
    until(&layout, 0, "init -f socket", "Created the shard");
    until(&layout, 0, "status -f socket", "The shard accepts logs");
    append(&old, "saved");
    until(&layout, 0, "snapshot -f socket", "a has stored a snapshot");
    append(&old, " later");
    let last = old.backup(layout.path("backup"), SOON).unwrap();
    until(&layout, 0, "log verify backup", &format!("through entry {last},"));
    until(&layout, 2, "restore -f socket -P a -r a backup", "with --member");
    drop(old);

    let restore = "restore --member x=HOST:7001 --member y=HOST:7002 -P y -r y backup";
    until(&layout, 1, &format!("{restore} --partitions 2"), "it has 1 partitions");
    until(&layout, 0, restore, "Start x with empty data directories");
    let restored = start_on_disk(&layout, "y", &["x", "y"], 8002);
    restored.transfer_leadership("y", SOON).unwrap();
    assert_eq!(append(&restored, " again"), b"saved later again");
    let _empty = start_on_disk(&layout, "x", &["x", "y"], 8001);
    until(&layout, 0, "status -f x", "The shard accepts logs");
}
