//! The command with a shard that was made by the `Builder`.

mod takeovers;

use std::io::{self, Read, Write};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use mako_raft::config::{self, Builder};
use mako_raft::{Host, Log, Shard};

use crate::replicas::{address, said, SOON};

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

struct Machine {
    place: tempfile::TempDir,
    host: String,
}

impl Machine {
    fn new() -> Self {
        Self { place: tempfile::tempdir().unwrap(), host: address::own_address() }
    }

    fn path(&self, name: &str) -> String {
        self.place.path().join(name).display().to_string()
    }

    fn builder(&self, me: &str, members: &[&str]) -> Builder {
        let mut builder = Builder::new(me).set("bootstrap", "manual");
        for (name, port) in members.iter().zip(7001..) {
            builder = builder.member(name, &format!("{}:{port}", self.host));
        }
        builder
    }

    fn start_on_disk(&self, me: &str, members: &[&str], status_port: u16) -> Shard {
        start(self.builder(me, members).data_dir(self.path(me)).status_port(status_port))
    }

    /// Repeats the command until it ends with `status` and says `part`.
    #[track_caller]
    fn until(&self, status: i32, line: &str, part: &str) {
        let deadline = Instant::now() + SOON;
        let mut command = Command::new(env!("CARGO_BIN_EXE_mako-raft"));
        command.args(line.replace("HOST", &self.host).split(' ')).current_dir(&self.place);
        loop {
            let output = command.output().unwrap();
            if output.status.code() == Some(status) && said(&output).contains(part) {
                return;
            }
            assert!(Instant::now() < deadline, "{line}: {output:?}");
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

fn start(builder: Builder) -> Shard {
    Shard::start(builder.build().unwrap(), Arc::new(Text::default())).unwrap()
}

fn append(shard: &Shard, log: &str) -> Vec<u8> {
    shard.submit(0, log.as_bytes()).unwrap().wait_timeout(SOON).unwrap().response
}

#[test]
fn a_data_directory_stands_in_for_the_files() {
    let machine = Machine::new();
    let a = machine.start_on_disk("a", &["a", "b"], 8001);
    let b = machine.start_on_disk("b", &["a", "b"], 8002);
    machine.until(0, "init -f a", "Created the shard");
    machine.until(0, "status -f b", "The shard accepts logs");
    machine.until(1, "resume -f a", "Cannot resume a");
    machine.until(0, "transfer -f a --to b", "b is now the leader");
    machine.until(0, "snapshot -f b", "b has stored a snapshot");
    machine.until(0, "backup -f b -o backup", "Wrote a backup");

    machine.until(0, "member add -f a c HOST:7003 -o table.yml", "Wrote table.yml.");
    let table =
        config::from_files(&[machine.path("table.yml")], "c").unwrap().topology.member_table();
    let c = start(Builder::new("c").members(&table).data_dir(machine.path("c")));
    machine.until(0, "status -f c", "Failure tolerance: 1");
    machine.until(0, "snapshot -f a -P c", "c has stored a snapshot");

    drop((a, b));
    machine.until(0, "force-new-cluster -f c -P c --yes", "c continues as the only voter");
    machine.until(3, "status -f a", "not found on this machine");
    drop(c);
    machine.until(2, "status -f .", "give its files or its control socket");
    machine.until(2, "status -f missing", "cannot find");
}

#[test]
fn a_replica_in_memory_is_reached_by_its_socket_and_its_own_backup_is_restored() {
    let machine = Machine::new();
    let old = start(machine.builder("a", &["a"]).set("control_socket", &machine.path("socket")));
    machine.until(0, "init -f socket", "Created the shard");
    machine.until(0, "status -f socket", "The shard accepts logs");
    append(&old, "saved");
    machine.until(0, "snapshot -f socket", "a has stored a snapshot");
    append(&old, " later");
    let last = old.backup(machine.path("backup"), SOON).unwrap();
    machine.until(0, "log verify backup", &format!("through entry {last},"));
    machine.until(2, "restore -f socket -P a -r a backup", "with --member");
    drop(old);

    let restore = "restore --member x=HOST:7001 --member y=HOST:7002 -P y -r y backup";
    machine.until(1, &format!("{restore} --partitions 2"), "it has 1 partitions");
    machine.until(0, restore, "Start x with empty data directories");
    let restored = machine.start_on_disk("y", &["x", "y"], 8002);
    restored.transfer_leadership("y", SOON).unwrap();
    assert_eq!(append(&restored, " again"), b"saved later again");
    let _empty = machine.start_on_disk("x", &["x", "y"], 8001);
    machine.until(0, "status -f x", "The shard accepts logs");
}
