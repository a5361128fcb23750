//! The work on a log for which no commit may wait: removing obsolete segments, writing `SYNCED`,
//! and verifying full segments (`integrity/`). Each write of `SYNCED` is also a probe of the disk, so an
//! idle log repeats the last one.
//!
//! It has a thread of its own, because a change of segment needs the one in `prepare.rs`.

use std::sync::mpsc::{Receiver, RecvTimeoutError, TryRecvError};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::background::Background;
use super::beginning::Obsolete;
use super::directory::Directory;
use super::error::DiskError;
use super::integrity::{Mark, MarkFile, Scrubber};
use super::room::RoomLeft;
use super::spares::Spares;
use super::Prepare;
use crate::types::disk::PROBE_INTERVAL_MS;

const PROBE_INTERVAL: Duration = Duration::from_millis(PROBE_INTERVAL_MS);

enum Task {
    RemoveBefore { first: u32, spares_wanted: usize },
    Mark(Mark),
}

/// Dropping it waits for the last mark. The next opening removes the segments that are left.
pub(super) struct Upkeep {
    mode: Mode,
    room_left: Arc<RoomLeft>,
}

enum Mode {
    Background(Background<Task>),
    Inline(Box<Worker>),
}

impl Upkeep {
    pub fn start(directory: &Directory, spares: Spares, mode: Prepare) -> Result<Self, DiskError> {
        let room_left = spares.room_left().clone();
        let worker = Worker {
            directory: directory.clone(),
            spares,
            room_left: room_left.clone(),
            last_mark: None,
            probe_due: Instant::now() + PROBE_INTERVAL,
            obsolete: Obsolete::default(),
            mark_file: MarkFile::default(),
            scrubber: Scrubber::new(Instant::now()),
        };
        let mode = match mode {
            Prepare::OnDemand => Mode::Inline(Box::new(worker)),
            Prepare::InBackground => {
                let run = move |tasks| worker.run(&tasks);
                Mode::Background(Background::spawn("mako-raft-clean", directory, run)?)
            }
        };
        Ok(Self { mode, room_left })
    }

    /// Removes the segments before `first`, which begins with a synced log start or checkpoint.
    pub fn remove_before(&mut self, first: u32, spares_wanted: usize) {
        self.room_left.set_first_segment(first);
        self.submit(Task::RemoveBefore { first, spares_wanted });
    }

    /// Records how far the log is synced.
    pub fn mark(&mut self, mark: Mark) {
        self.submit(Task::Mark(mark));
    }

    fn submit(&mut self, task: Task) {
        match &mut self.mode {
            Mode::Background(thread) => thread.send(task),
            Mode::Inline(worker) => {
                worker.handle(task);
                while worker.obsolete.remove_one(&worker.spares) {}
            }
        }
    }
}

struct Worker {
    directory: Directory,
    spares: Spares,
    room_left: Arc<RoomLeft>,
    last_mark: Option<Mark>,
    probe_due: Instant,
    obsolete: Obsolete,
    mark_file: MarkFile,
    scrubber: Scrubber,
}

impl Worker {
    fn run(mut self, tasks: &Receiver<Task>) {
        loop {
            if Instant::now() >= self.probe_due {
                self.probe();
            }
            // One step in any case, or marks on a slow disk would prevent all removals.
            let has_more = self.obsolete.remove_one(&self.spares);
            match tasks.try_recv() {
                Ok(task) => self.handle_latest(task, tasks),
                Err(TryRecvError::Disconnected) => return,
                Err(TryRecvError::Empty) if has_more => {}
                Err(TryRecvError::Empty) => match tasks.recv_timeout(self.scrub()) {
                    Ok(task) => self.handle_latest(task, tasks),
                    Err(RecvTimeoutError::Disconnected) => return,
                    Err(RecvTimeoutError::Timeout) => {}
                },
            }
        }
    }

    /// A task replaces the earlier ones of its kind, so the queue cannot keep growing.
    fn handle_latest(&mut self, first: Task, tasks: &Receiver<Task>) {
        let (mut mark, mut removal) = (None, None);
        for task in std::iter::once(first).chain(tasks.try_iter()) {
            match task {
                Task::Mark(_) => mark = Some(task),
                Task::RemoveBefore { .. } => removal = Some(task),
            }
        }
        for task in [mark, removal].into_iter().flatten() {
            self.handle(task);
        }
    }

    fn handle(&mut self, task: Task) {
        match task {
            Task::RemoveBefore { first, spares_wanted } => {
                self.obsolete = Obsolete::before(&self.directory, first, spares_wanted);
                self.scrubber.set_first(first);
            }
            Task::Mark(mark) => {
                self.last_mark = Some(mark);
                self.probe();
                self.scrubber.set_open(mark.synced.segment);
            }
        }
    }

    /// Before the first mark nothing is written, because the log has no record to vouch for.
    fn probe(&mut self) {
        let began = Instant::now();
        if let Some(mark) = self.last_mark {
            // The directory counts a failure, and the file has logged it.
            let _ = self.mark_file.write(&self.directory, mark);
        }
        self.room_left.record_probe(began.elapsed());
        self.probe_due = Instant::now() + PROBE_INTERVAL;
    }

    /// Verifies a little more of the log if that is due, and returns the time until the next step.
    fn scrub(&mut self) -> Duration {
        if let Err(error) = self.scrubber.poll(&self.directory, Instant::now()) {
            self.room_left.report_read_error(&error);
        }
        self.scrubber.due().min(self.probe_due).saturating_duration_since(Instant::now())
    }
}
