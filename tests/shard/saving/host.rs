//! A host whose saves last until the test ends them.

use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use harness::wait::eventually;
use mako_raft::{Execution, Host, Log, SaveMode};
use parking_lot::Mutex;

/// A list of words, all in partition 0.
#[derive(Default)]
pub struct Words {
    pub execution: Execution,
    pub mode: SaveMode,
    pub words: Mutex<Vec<String>>,
    pub captured: Mutex<Option<Vec<String>>>,
    /// A save goes on until this is set, or until it is cancelled.
    pub may_finish: AtomicBool,
    /// While the test holds this, not even a cancelled save returns.
    pub exit: Mutex<()>,
    pub events: Mutex<Vec<&'static str>>,
}

impl Words {
    pub fn has(&self, event: &str) -> bool {
        self.events.lock().contains(&event)
    }

    pub fn wait_for(&self, event: &str) {
        eventually(|| self.has(event).then_some(()).ok_or_else(|| self.events.lock().clone()));
    }

    pub fn finish_saves(&self) {
        self.may_finish.store(true, SeqCst);
    }

    /// Forgets the events so far, and makes the next save wait again.
    pub fn hold_saves(&self) {
        self.events.lock().clear();
        self.may_finish.store(false, SeqCst);
    }

    fn note(&self, event: &'static str) {
        self.events.lock().push(event);
    }

    fn write_slowly(&self, output: &mut dyn Write) -> io::Result<()> {
        let captured = self.captured.lock().take();
        while !self.may_finish.load(SeqCst) {
            output.flush()?;
            std::thread::sleep(Duration::from_millis(2));
        }
        output.write_all(captured.unwrap_or_else(|| self.words.lock().clone()).join(" ").as_bytes())
    }
}

impl Host for Words {
    /// It is idempotent only if the mode requires that.
    fn apply(&self, log: Log<'_>) -> Vec<u8> {
        let (word, mut words) = (String::from_utf8(log.bytes.into()).unwrap(), self.words.lock());
        if self.mode != SaveMode::LiveScan || !words.contains(&word) {
            words.push(word);
        }
        Vec::new()
    }

    fn save_mode(&self) -> SaveMode {
        self.mode
    }

    fn capture(&self, partition: u32) -> io::Result<()> {
        if partition == 0 && self.mode == SaveMode::Captured {
            *self.captured.lock() = Some(self.words.lock().clone());
        }
        Ok(())
    }

    fn save(&self, partition: u32, output: &mut dyn Write) -> io::Result<()> {
        if partition > 0 {
            return Ok(());
        }
        self.note("save");
        let result = self.write_slowly(output).inspect_err(|_| self.note("cancelled"));
        drop(self.exit.lock());
        self.note("returned");
        result
    }

    fn load(&self, partition: u32, input: &mut dyn Read) -> io::Result<()> {
        let text = io::read_to_string(input)?;
        if partition == 0 {
            self.note("load");
            *self.words.lock() = text.split_whitespace().map(Into::into).collect();
        }
        Ok(())
    }

    fn leadership_changed(&self, is_leader: bool) {
        self.note(if is_leader { "leader" } else { "follower" });
    }

    fn execution(&self) -> Execution {
        self.execution
    }

    fn pause(&self) {
        self.note("pause");
    }

    fn resume(&self) {
        self.note("resume");
    }
}
