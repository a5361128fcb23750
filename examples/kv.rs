//! A replicated key-value store with snapshots and linearizable reads.
//!
//! Start one process for each member, with the same list of members:
//!
//!     kv a data/a a=127.0.0.1:7001 b=127.0.0.1:7002 c=127.0.0.1:7003
//!
//! Then type commands: `set KEY VALUE` on the leader, and `get KEY`, `snapshot`, `lead NAME` or
//! `status` on any replica. The end of the input shuts the replica down.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::process::ExitCode;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use mako_raft::config::Builder;
use mako_raft::{Host, Log, Shard};

const TIMEOUT: Duration = Duration::from_secs(10);
const USAGE: &str = "usage: kv NAME DATA_DIRECTORY NAME=HOST:PORT...";
const COMMANDS: &str = "the commands are: set KEY VALUE, get KEY, snapshot, lead NAME, status";

/// The state machine. A log, and each line of a snapshot, is `KEY VALUE`.
#[derive(Default)]
pub struct Store(Mutex<BTreeMap<String, String>>);

impl Store {
    fn table(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn split(text: &str) -> (&str, &str) {
    text.split_once(' ').unwrap_or((text, ""))
}

impl Host for Store {
    /// Every replica applies the same logs in the same order. The response is the previous value.
    fn apply(&self, log: Log<'_>) -> Vec<u8> {
        let text = String::from_utf8_lossy(log.bytes);
        let (key, value) = split(&text);
        self.table().insert(key.to_owned(), value.to_owned()).unwrap_or_default().into_bytes()
    }

    /// The library saves a snapshot from time to time, so that it can compact the log.
    fn save(&self, _partition: u32, output: &mut dyn Write) -> io::Result<()> {
        self.table().iter().try_for_each(|(key, value)| writeln!(output, "{key} {value}"))
    }

    /// It loads one after a restart with a compacted log, and when this replica has fallen too far behind.
    fn load(&self, _partition: u32, input: &mut dyn Read) -> io::Result<()> {
        let mut table = BTreeMap::new();
        for line in BufReader::new(input).split(b'\n') {
            let line = String::from_utf8(line?).map_err(io::Error::other)?;
            let (key, value) = split(&line);
            table.insert(key.to_owned(), value.to_owned());
        }
        *self.table() = table;
        Ok(())
    }

    fn leadership_changed(&self, is_leader: bool) {
        eprintln!("this replica {}", if is_leader { "leads" } else { "no longer leads" });
    }
}

/// A replica of the store.
pub struct Server {
    shard: Shard,
    store: Arc<Store>,
}

impl Server {
    /// Starts the replica that the command line describes.
    ///
    /// # Errors
    /// An argument is wrong, or the port or the directory cannot be used.
    pub fn start(arguments: &[String]) -> Result<Self, Box<dyn Error>> {
        let [name, directory, members @ ..] = arguments else { return Err(USAGE.into()) };
        let mut builder = Builder::new(name).data_dir(directory);
        for member in members {
            let (name, address) = member.split_once('=').ok_or(USAGE)?;
            builder = builder.member(name, address);
        }
        let store = Arc::new(Store::default());
        let shard = Shard::start(builder.build()?, store.clone())?;
        Ok(Self { shard, store })
    }

    /// Runs one command, and returns its answer.
    ///
    /// # Errors
    /// The command is unknown, or the shard cannot run it now.
    pub fn execute(&self, line: &str) -> Result<String, Box<dyn Error>> {
        match split(line.trim()) {
            ("set", pair) if pair.contains(' ') => self.set(pair),
            ("get", key) => {
                // Without the barrier, a follower or a deposed leader could return an old value.
                self.shard.read_barrier(TIMEOUT).wait()?;
                Ok(self.store.table().get(key).cloned().unwrap_or_else(|| "not found".to_owned()))
            }
            ("snapshot", "") => Ok(format!("saved up to entry {}", self.shard.snapshot(TIMEOUT)?)),
            ("lead", name) => {
                self.shard.transfer_leadership(name, TIMEOUT)?;
                Ok(format!("{name} leads"))
            }
            ("status", "") => Ok(format!("{:?}", self.shard.status()?)),
            _ => Err(COMMANDS.into()),
        }
    }

    /// A client must learn whether it may repeat a write that has failed.
    fn set(&self, pair: &str) -> Result<String, Box<dyn Error>> {
        let not_written = |error| format!("not written: {error}");
        let receipt = self.shard.submit(0, pair.as_bytes()).map_err(not_written)?;
        match receipt.wait_timeout(TIMEOUT) {
            Ok(applied) => Ok(format!("ok, was {:?}", String::from_utf8_lossy(&applied.response))),
            Err(error @ mako_raft::Error::Lost) => Err(not_written(error).into()),
            // After an unknown outcome or a timeout, the write may still take effect. Repeating it
            // could then overwrite a newer value from another client.
            Err(error) => Err(format!("possibly written: {error}").into()),
        }
    }
}

fn run() -> Result<(), Box<dyn Error>> {
    let server = Server::start(&std::env::args().skip(1).collect::<Vec<_>>())?;
    for line in io::stdin().lines() {
        match server.execute(&line?) {
            Ok(answer) => println!("{answer}"),
            Err(error) => println!("error: {error}"),
        }
    }
    Ok(server.shard.shutdown()?)
}

fn main() -> ExitCode {
    run().map_or_else(
        |error| {
            eprintln!("kv: {error}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}
