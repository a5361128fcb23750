//! Replays the committed corpus of every fuzz target, and limits the memory that one input may
//! need. There is only one test, because the allocation counters are global.

#[path = "../fuzz/src/lib.rs"]
mod fuzz;

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering};

use harness::repository;

/// Live memory that one input may need at most. `scripts/fuzz.sh` gives libFuzzer the same bound for one allocation.
const LIVE_BYTES_MAX: usize = 64 << 20;

static LIVE: AtomicUsize = AtomicUsize::new(0);
static PEAK: AtomicUsize = AtomicUsize::new(0);

struct Counting;

// SAFETY: every call goes to the system's allocator unchanged; counting touches two atomics only.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let live = LIVE.fetch_add(layout.size(), Ordering::Relaxed) + layout.size();
        PEAK.fetch_max(live, Ordering::Relaxed);
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        LIVE.fetch_sub(layout.size(), Ordering::Relaxed);
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Parses a line of a corpus file: a name, a space, and the input in hexadecimal.
fn parse_input(line: &str) -> Option<(&str, Vec<u8>)> {
    // An editor may have removed the space before an empty input.
    let (name, hex) = line.split_once(' ').unwrap_or((line, ""));
    let byte = |at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok();
    Some((name, (0..hex.len()).step_by(2).map(byte).collect::<Option<_>>()?))
}

#[test]
fn no_input_of_the_corpus_panics_or_takes_much_memory() {
    for (target, run) in fuzz::TARGETS {
        let file = format!("fuzz/corpus/{target}.txt");
        let corpus = std::fs::read_to_string(repository().join(&file))
            .unwrap_or_else(|error| panic!("{file}: {error}"));
        assert!(corpus.lines().count() >= 10, "{file} has fewer than 10 inputs");
        for (line, number) in corpus.lines().zip(1..) {
            let (name, input) = parse_input(line).unwrap_or_else(|| {
                panic!("{file}:{number}: expected a name and hexadecimal bytes")
            });
            // If the target panics, the last line of the output names the input.
            println!("{file}:{number}: {name}");
            let before = LIVE.load(Ordering::Relaxed);
            PEAK.store(before, Ordering::Relaxed);
            run(&input);
            let peak = PEAK.load(Ordering::Relaxed) - before;
            assert!(peak <= LIVE_BYTES_MAX, "{file}:{number}: {name} needs {peak} bytes");
        }
    }
}
