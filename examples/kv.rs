//! A replicated key-value store with snapshots and linearizable reads.
//!
//! Start one process for each member, with the same list of members:
//!
//!     kv a data/a a=127.0.0.1:7001 b=127.0.0.1:7002 c=127.0.0.1:7003
//!
//! Members on other machines need `Builder::tls`, or `MAKO_RAFT_TLS_MODE=off` on a trusted network.
//!
//! After the very first start, type `init` on one of them, which creates the shard.
//!
//! Then type commands: `set KEY VALUE` or `append KEY TEXT` on the leader, and `get KEY`, `snapshot`,
//! `lead NAME` or `status` on any replica. A write that fails prints a `request` command, which can
//! be repeated safely on any later leader. The end of the input shuts the replica down.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::error::Error;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read, Write};
use std::process::ExitCode;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use mako_raft::config::Builder;
use mako_raft::{Host, Log, Shard};

const TIMEOUT: Duration = Duration::from_secs(10);
const USAGE: &str = "usage: kv NAME DATA_DIRECTORY NAME=HOST:PORT...";
const COMMANDS: &str =
    "the commands are: init, set KEY VALUE, append KEY TEXT, get KEY, snapshot, lead NAME, status";

#[derive(Default)]
struct State {
    values: BTreeMap<String, String>,
    /// The sequence number of each client's last request, and the response to it.
    clients: BTreeMap<String, (u64, String)>,
}

impl State {
    /// Stores `KEY VALUE`.
    fn insert(&mut self, pair: &str) {
        let (key, value) = split(pair);
        self.values.insert(key.to_owned(), value.to_owned());
    }

    /// Runs `CLIENT SEQUENCE COMMAND` unless it has been run before. `None` if it is malformed.
    fn run_once(&mut self, request: &str) -> Option<String> {
        let (client, sequence, command) = split_request(request)?;
        match self.clients.get(client) {
            Some((last, response)) if sequence == *last => return Some(response.clone()),
            Some((last, _)) if sequence < *last => return Some("outdated request".to_owned()),
            _ => {}
        }
        let (verb, pair) = split(command);
        let (key, text) = split(pair);
        let old = self.values.get(key).map_or("", String::as_str);
        let new = match verb {
            "set" => text.to_owned(),
            "append" => format!("{old}{text}"),
            _ => return None,
        };
        let response = format!("ok, was {old:?}");
        self.values.insert(key.to_owned(), new);
        self.clients.insert(client.to_owned(), (sequence, response.clone()));
        Some(response)
    }
}

fn split(text: &str) -> (&str, &str) {
    text.split_once(' ').unwrap_or((text, ""))
}

fn split_request(text: &str) -> Option<(&str, u64, &str)> {
    let (client, rest) = split(text);
    let (sequence, rest) = split(rest);
    Some((client, sequence.parse().ok()?, rest))
}

/// The state machine.
#[derive(Default)]
pub struct Store(Mutex<State>);

impl Store {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Host for Store {
    /// Every replica applies the same logs in the same order.
    fn apply(&self, log: Log<'_>) -> Vec<u8> {
        let text = String::from_utf8_lossy(log.bytes);
        // A request is one line. Version 0.2.0 wrote `KEY VALUE` without a newline.
        let Some(request) = text.strip_suffix('\n') else {
            self.state().insert(&text);
            return Vec::new();
        };
        let response = self.state().run_once(request);
        response.unwrap_or_else(|| "malformed request".to_owned()).into_bytes()
    }

    /// The library saves a snapshot from time to time, so that it can compact the log.
    fn save(&self, _partition: u32, output: &mut dyn Write) -> io::Result<()> {
        let state = self.state();
        for (key, value) in &state.values {
            writeln!(output, "{key} {value}")?;
        }
        writeln!(output)?;
        for (client, (sequence, response)) in &state.clients {
            writeln!(output, "{client} {sequence} {response}")?;
        }
        Ok(())
    }

    /// It loads one after a restart with a compacted log, and when this replica has fallen too far behind.
    fn load(&self, _partition: u32, input: &mut dyn Read) -> io::Result<()> {
        let (mut state, text) = (State::default(), io::read_to_string(input)?);
        let mut lines = text.split_terminator('\n');
        for line in lines.by_ref().take_while(|line| !line.is_empty()) {
            state.insert(line);
        }
        for line in lines {
            let (client, sequence, response) =
                split_request(line).ok_or(io::ErrorKind::InvalidData)?;
            state.clients.insert(client.to_owned(), (sequence, response.to_owned()));
        }
        *self.state() = state;
        Ok(())
    }

    fn leadership_changed(&self, is_leader: bool) {
        eprintln!("this replica {}", if is_leader { "leads" } else { "no longer leads" });
    }
}

/// A replica of the store. Its terminal is one client, which makes one request at a time.
pub struct Server {
    shard: Shard,
    store: Arc<Store>,
    client: u64,
    sequence: Cell<u64>,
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
        // The id is random because the sequence numbers begin again at each start.
        Ok(Self { shard, store, client: RandomState::new().hash_one(name), sequence: Cell::new(0) })
    }

    /// Runs one command, and returns its answer.
    ///
    /// # Errors
    /// The command is unknown, or the shard cannot run it now.
    pub fn execute(&self, line: &str) -> Result<String, Box<dyn Error>> {
        match split(line.trim()) {
            (verb @ ("set" | "append"), pair) if pair.contains(' ') => {
                self.sequence.set(self.sequence.get() + 1);
                self.write(&format!("{:x} {} {verb} {pair}", self.client, self.sequence.get()))
            }
            ("init", "") => {
                self.shard.init(TIMEOUT)?;
                Ok("created the shard".to_owned())
            }
            ("request", request) => self.write(request),
            ("get", key) => {
                // Without the barrier, a follower or a deposed leader could return an old value.
                self.shard.read_barrier(TIMEOUT).wait()?;
                let value = self.store.state().values.get(key).cloned();
                Ok(value.unwrap_or_else(|| "not found".to_owned()))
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

    /// After an unknown outcome or a timeout, the write may still take effect. A retry is safe
    /// because it has the same client id and sequence number.
    fn write(&self, request: &str) -> Result<String, Box<dyn Error>> {
        let failed = |what, error| format!("{what}: {error}; retry with: request {request}");
        let receipt = self.shard.submit(0, format!("{request}\n").as_bytes());
        match receipt.map_err(|error| failed("not written", error))?.wait_timeout(TIMEOUT) {
            Ok(applied) => Ok(String::from_utf8(applied.response)?),
            Err(error @ mako_raft::Error::Lost) => Err(failed("not written", error).into()),
            Err(error) => Err(failed("possibly written", error).into()),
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
