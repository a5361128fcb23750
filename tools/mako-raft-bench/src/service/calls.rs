//! Times single calls on a sole voter, as the baseline for the other languages in `tools/bench_waits/`.

use std::error::Error;
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use mako_raft::{config, Host, Log, Shard};

const TIMEOUT: Duration = Duration::from_mins(1);

#[derive(Args, Debug)]
pub struct CallsOptions {
    file: String,
    name: String,
    calls: u32,
}

struct Empty;

impl Host for Empty {
    fn apply(&self, _: Log<'_>) -> Vec<u8> {
        Vec::new()
    }

    fn save(&self, _: u32, _: &mut dyn Write) -> io::Result<()> {
        Ok(())
    }

    fn load(&self, _: u32, _: &mut dyn Read) -> io::Result<()> {
        Ok(())
    }
}

/// Prints the microseconds for a log, and those for a read barrier.
pub fn run(options: &CallsOptions) -> Result<(), Box<dyn Error>> {
    let configuration = config::from_files(&[options.file.as_str()], &options.name)?;
    let shard = Shard::start(configuration, Arc::new(Empty))?;
    shard.wait_until(TIMEOUT, |state| state.is_leader)?;
    let submit = || shard.submit(0, &[b'x'; 100])?.wait().map(drop);
    for call in [&submit as &dyn Fn() -> _, &|| shard.read_barrier(TIMEOUT).wait()] {
        let start = Instant::now();
        for _ in 0..options.calls {
            call()?;
        }
        say!("{}", start.elapsed().as_secs_f64() * 1e6 / f64::from(options.calls));
    }
    Ok(())
}
