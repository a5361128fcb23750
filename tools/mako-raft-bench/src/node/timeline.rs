//! The number of delivered logs over time.

use std::sync::Arc;
use std::thread;

use crate::clock;
use crate::words::Words;

use super::{say, stream::Stream};

/// `timeline`: how many logs had been delivered, every `every_us` from `begin` to `end`. A sample is taken
/// when the thread runs, so each has its own time.
///
/// # Errors
/// The order can't be understood.
pub fn start(words: &Words, stream: &Arc<Stream>) -> Result<(), String> {
    let (begin, end): (u64, u64) = (words.get("begin")?, words.get("end")?);
    let every_ns = words.get::<u64>("every_us")?.max(1) * 1_000;
    let stream = stream.clone();
    let sample = move || {
        let (mut times, mut logs) = (Vec::new(), Vec::new());
        let mut due = begin;
        while due <= end {
            clock::sleep_until(due);
            times.push((clock::now_ns().saturating_sub(begin) / 1_000).to_string());
            logs.push(stream.delivered().to_string());
            due += every_ns;
        }
        say(&format!("timeline at_us={} delivered={}", times.join(","), logs.join(",")));
    };
    thread::Builder::new()
        .name("timeline".into())
        .spawn(sample)
        .map_err(|error| format!("a thread: {error}"))?;
    Ok(())
}
