//! One replica process, driven by lines on its standard input.
//!
//! `node --file YAML --process NAME --partitions N [--data DIR]` prints `ready` once `setup2` has returned, and then
//! takes these commands. Times are nanoseconds on the clock of `clock.rs`.
//!
//! | command | what it does | what it prints |
//! |---|---|---|
//! | `state` | | `state leading=0/1 delivered=N failed=0/1 witness=0/1` |
//! | `window begin= end= [size=]` | measures the CPU time and the delivered logs between both times | `window took_ns= cpu_ns= done=` |
//! | `load size= outstanding=/rate= begin= end=` | submits on every partition until `end`, and waits for the delivery | `loaded submitted= p50= p99= max=` or `failed ...` |
//! | `timeline begin= end= every_us=` | counts what partition 0 delivers | `timeline at_us=.. delivered=..` |
//! | `quit` | shuts down and exits | `bye` |
//!
//! The first wrong log prints `failed` and a reason. The process exits at the end of its input, so it never outlives
//! its controller. `compare` also drives the `node` of earlier commits, so these commands must keep their meaning.

mod load;
mod stream;
mod timeline;

use std::io::{BufRead, Write};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use clap::Args;
use mako_raft::helper::{self, CallbackRole};

use crate::clock;
use crate::usage;
use crate::words::Words;

use stream::Stream;

/// What a replica process is told when it starts.
#[derive(Clone, Debug, Args)]
pub struct NodeOptions {
    /// The shard's configuration
    #[arg(long, value_name = "YAML")]
    file: String,
    /// The name of this process
    #[arg(long, value_name = "NAME")]
    process: String,
    /// The number of partitions in the configuration
    #[arg(long, value_name = "N", default_value_t = 1)]
    partitions: u32,
    /// The data directory
    #[arg(long, value_name = "DIR")]
    data: Option<String>,
}

/// Prints one line for the controlling process. A controller that is gone ends us through our input.
fn say(line: &str) {
    static OUT: Mutex<()> = Mutex::new(());
    let _one_at_a_time = OUT.lock().unwrap_or_else(PoisonError::into_inner);
    let mut out = std::io::stdout().lock();
    let _ = writeln!(out, "{line}").and_then(|()| out.flush());
}

/// The process's life.
///
/// # Errors
/// The library can't be started; the reason is in its log, too.
pub fn run(options: &NodeOptions) -> Result<(), String> {
    let mut words = vec!["", "-f", &options.file, "-P", &options.process];
    if let Some(directory) = &options.data {
        words.extend(["-r", directory]);
    }
    let words: Vec<String> = words.into_iter().map(str::to_owned).collect();
    helper::setup(&words).map_err(|error| error.to_string())?;
    let streams: Vec<Arc<Stream>> =
        (0..options.partitions).map(|p| Arc::new(Stream::new(p))).collect();
    for (stream, partition) in streams.iter().zip(0..) {
        for role in [CallbackRole::Leader, CallbackRole::Follower] {
            helper::register_log(role, partition, stream::callback(stream, role))
                .map_err(|error| error.to_string())?;
        }
    }
    helper::set_on_step_down(helper::OnStepDown::SavesAsLeader);
    helper::setup2(0, 0).map_err(|error| error.to_string())?;
    say("ready version=1");
    obey(&streams)
}

fn obey(streams: &[Arc<Stream>]) -> Result<(), String> {
    for line in std::io::stdin().lock().lines() {
        let line = line.map_err(|error| format!("reading orders: {error}"))?;
        let words = Words::parse(&line);
        expect_length(&words, streams)?;
        match words.kind.as_str() {
            "state" => say(&state(streams)),
            "window" => window(&words, streams.to_vec())?,
            "load" => load::start(&words, streams)?,
            "timeline" => timeline::start(&words, &streams[0])?,
            "quit" => {
                let _ = helper::pre_shutdown_step();
                let _ = helper::shutdown();
                say("bye");
                return Ok(());
            }
            other => return Err(format!("unknown command: \"{other}\"")),
        }
    }
    // The controlling process is gone: so are we, without ceremony.
    std::process::exit(1)
}

/// Every order may say how long the logs are, so that a replica that submits none can check it.
fn expect_length(words: &Words, streams: &[Arc<Stream>]) -> Result<(), String> {
    let Some(length) = words.find("size")? else { return Ok(()) };
    for stream in streams {
        stream.expect_length(length);
    }
    Ok(())
}

fn state(streams: &[Arc<Stream>]) -> String {
    let leading = (0..streams.len() as u32).all(helper::is_leader);
    let delivered = delivered(streams);
    let failed = streams.iter().any(|stream| stream.has_failed());
    let witness = helper::has_complete_database(0) == Some(false);
    let [leading, failed, witness] = [leading, failed, witness].map(u8::from);
    format!("state leading={leading} delivered={delivered} failed={failed} witness={witness}")
}

fn window(words: &Words, streams: Vec<Arc<Stream>>) -> Result<(), String> {
    let (begin, end): (u64, u64) = (words.get("begin")?, words.get("end")?);
    let sample = move || {
        clock::sleep_until(begin);
        // The walk through /proc takes a while: what is divided by the time is read right beside the clock.
        let cpu_before = usage::cpu_ns();
        let (before, start) = (delivered(&streams), clock::now_ns());
        clock::sleep_until(end);
        let (done, took_ns) = (delivered(&streams) - before, clock::now_ns() - start);
        let cpu_ns = usage::cpu_ns().saturating_sub(cpu_before);
        say(&format!("window took_ns={took_ns} cpu_ns={cpu_ns} done={done}"));
    };
    thread::Builder::new()
        .name("window".into())
        .spawn(sample)
        .map_err(|error| format!("a thread: {error}"))?;
    Ok(())
}

fn delivered(streams: &[Arc<Stream>]) -> u64 {
    streams.iter().map(|stream| stream.delivered()).sum()
}
