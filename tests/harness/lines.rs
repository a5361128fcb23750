//! A logger that keeps every line of the present test, so that a test can wait for one. A process
//! has one logger, so tests that look at lines have a process each.

use std::sync::mpsc::{self, Sender};
use std::sync::{Condvar, Mutex, MutexGuard, Once, PoisonError};
use std::time::Instant;

use super::{library, SOON};

/// [`library::with_library`], with [`LINES`] as the logger.
pub fn with_lines(body: impl Fn()) {
    library::with_library(|| {
        LINES.begin();
        body();
    });
}

pub fn assert_shows(shown: &str, parts: &[&str]) {
    parts.iter().for_each(|part| assert!(shown.contains(part), "no {part:?} in {shown}"));
}

/// What a test does on the thread that writes a line.
type Act = Box<dyn FnOnce() + Send>;

pub struct Lines {
    lines: Mutex<Vec<(log::Level, String)>>,
    added: Condvar,
    /// Once, at the next line with this in it.
    act: Mutex<Option<(&'static str, Act)>>,
}

/// The only logger of the test program.
pub static LINES: Lines =
    Lines { lines: Mutex::new(Vec::new()), added: Condvar::new(), act: Mutex::new(None) };

impl log::Log for Lines {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        self.lock().push((record.level(), record.args().to_string()));
        self.added.notify_all();
        let act = {
            let mut act = self.act.lock().unwrap_or_else(PoisonError::into_inner);
            act.take_if(|(part, _)| record.args().to_string().contains(*part))
        };
        if let Some((_, act)) = act {
            act();
        }
    }

    fn flush(&self) {}
}

impl Lines {
    /// Installs it, once, and forgets the lines so far.
    pub fn begin(&'static self) {
        static INSTALLED: Once = Once::new();
        INSTALLED.call_once(|| {
            log::set_logger(self).expect("the only logger of this process");
            log::set_max_level(log::LevelFilter::Info);
        });
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, Vec<(log::Level, String)>> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The lines of a level that contain `part`, once there are `count` of them.
    pub fn wait(&self, level: log::Level, part: &str, count: usize) -> Vec<String> {
        let deadline = Instant::now() + SOON;
        let mut lines = self.lock();
        loop {
            let found: Vec<String> = matching(&lines, level, part);
            if found.len() >= count {
                return found;
            }
            let left = deadline.saturating_duration_since(Instant::now());
            assert!(!left.is_zero(), "{count} x {level} {part:?} not among {lines:#?}");
            lines = self.added.wait_timeout(lines, left).unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    /// Runs `act` on the thread that writes the next line with `part` in it, before that thread
    /// goes on.
    pub fn at_line(&self, part: &'static str, act: impl FnOnce() + Send + 'static) {
        *self.act.lock().unwrap_or_else(PoisonError::into_inner) = Some((part, Box::new(act)));
    }

    /// Holds the thread that writes the next line with `part` in it, until what this gives is
    /// dropped.
    pub fn hold(&self, part: &'static str) -> Sender<()> {
        let (release, released) = mpsc::channel();
        self.at_line(part, move || {
            // Ends when the test lets go of the sender.
            let _ = released.recv_timeout(2 * SOON);
        });
        release
    }

    /// Those that there are.
    pub fn now(&self, level: log::Level, part: &str) -> Vec<String> {
        matching(&self.lock(), level, part)
    }
}

fn matching(lines: &[(log::Level, String)], level: log::Level, part: &str) -> Vec<String> {
    lines
        .iter()
        .filter(|(l, text)| *l == level && text.contains(part))
        .map(|(_, text)| text.clone())
        .collect()
}
