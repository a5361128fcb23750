//! One process of the service. It submits as an event loop would: a full queue makes it watch.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::Arc;
use std::time::Duration;
use std::{process, thread};

use clap::Args;
use mako_raft::{config, Error, Host, Log, Shard};

use crate::clock::{now_ns, sleep_until};

const PROGRESS_NS: u64 = 100_000_000;

#[derive(Args, Debug)]
pub struct ReplicaOptions {
    file: String,
    name: String,
    /// The time that apply takes for each log
    #[arg(long, default_value_t = 0)]
    apply_us: u64,
    /// The logs offered in each second; 0 for no limit
    #[arg(long, default_value_t = 0)]
    rate: u64,
    /// The length of each log
    #[arg(long, default_value_t = 100)]
    log_bytes: usize,
    /// The most logs without an outcome
    #[arg(long)]
    outstanding: Option<usize>,
}

struct Service {
    apply_time: Duration,
    next_progress_ns: AtomicU64,
}

impl Host for Service {
    fn apply(&self, log: Log<'_>) -> Vec<u8> {
        // It sleeps, so that three slow replicas do not compete for the cores of one machine.
        if !self.apply_time.is_zero() {
            thread::sleep(self.apply_time);
        }
        let now = log.is_own.then(now_ns);
        if let Some(at_ns) = now.filter(|&now| now >= self.next_progress_ns.load(Relaxed)) {
            self.next_progress_ns.store(at_ns + PROGRESS_NS, Relaxed);
            say!("progress at_ns={at_ns} slot={}", log.slot);
        }
        Vec::new()
    }

    fn save(&self, _: u32, _: &mut dyn Write) -> io::Result<()> {
        Ok(())
    }

    fn load(&self, _: u32, _: &mut dyn Read) -> io::Result<()> {
        Ok(())
    }
}

/// Runs until the standard input ends.
pub fn run(options: &ReplicaOptions) -> Result<(), String> {
    thread::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        process::exit(0);
    });
    let configuration = config::from_files(&[options.file.as_str()], &options.name)
        .map_err(|error| error.to_string())?;
    let apply_time = Duration::from_micros(options.apply_us);
    let host = Arc::new(Service { apply_time, next_progress_ns: 0.into() });
    let shard = Shard::start(configuration, host).map_err(|error| error.to_string())?;
    loop {
        match lead(&shard, options) {
            Err(Error::NotLeader { .. } | Error::Lost | Error::OutcomeUnknown) => {}
            result => return result.map_err(|error| error.to_string()),
        }
    }
}

fn lead(shard: &Shard, options: &ReplicaOptions) -> Result<(), Error> {
    shard.wait_until(Duration::MAX, |state| state.is_leader)?;
    let (mut due_ns, mut receipts) = (now_ns(), VecDeque::new());
    let log = vec![b'x'; options.log_bytes];
    loop {
        let receipt = match shard.try_submit(0, &log) {
            Err(Error::QueueFull(_)) => {
                shard.watch_queue(0, log.len()).wait()?;
                continue;
            }
            result => result?,
        };
        if let Some(outstanding) = options.outstanding {
            receipts.push_back(receipt);
            if receipts.len() >= outstanding {
                receipts[0].wait()?;
                receipts.pop_front();
            }
        }
        if let Some(interval_ns) = 1_000_000_000_u64.checked_div(options.rate) {
            due_ns += interval_ns;
            sleep_until(due_ns);
        }
    }
}
