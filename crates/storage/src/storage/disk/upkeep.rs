//! The work on a log for which no commit may wait: removing obsolete segments, writing `SYNCED`,
//! and verifying full segments (`integrity/`).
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

enum Task {
    RemoveBefore { first: u32, spares_wanted: usize },
    Mark(Mark),
}

/// Dropping it waits for the last mark. The next opening removes the segments that are left.
pub(super) struct Upkeep(Mode);

enum Mode {
    Background(Background<Task>),
    Inline(Box<Worker>),
}

impl Upkeep {
    pub fn start(
        directory: &Directory,
        spares: Spares,
        room_left: Arc<RoomLeft>,
        mode: Prepare,
    ) -> Result<Self, DiskError> {
        let worker = Worker {
            directory: directory.clone(),
            spares,
            room_left,
            obsolete: Obsolete::default(),
            mark_file: MarkFile::default(),
            scrubber: Scrubber::new(Instant::now()),
        };
        Ok(Self(match mode {
            Prepare::OnDemand => Mode::Inline(Box::new(worker)),
            Prepare::InBackground => {
                let run = move |tasks| worker.run(&tasks);
                Mode::Background(Background::spawn("mako-raft-clean", directory, run)?)
            }
        }))
    }

    /// Removes the segments before `first`, which begins with a synced log start or checkpoint.
    pub fn remove_before(&mut self, first: u32, spares_wanted: usize) {
        self.submit(Task::RemoveBefore { first, spares_wanted });
    }

    /// Records how far the log is synced.
    pub fn mark(&mut self, mark: Mark) {
        self.submit(Task::Mark(mark));
    }

    fn submit(&mut self, task: Task) {
        match &mut self.0 {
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
    obsolete: Obsolete,
    mark_file: MarkFile,
    scrubber: Scrubber,
}

impl Worker {
    fn run(mut self, tasks: &Receiver<Task>) {
        loop {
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
                self.mark_file.write(&self.directory, mark);
                self.scrubber.set_open(mark.synced.segment);
            }
        }
    }

    /// Verifies a little more of the log if that is due, and returns the time until the next step.
    fn scrub(&mut self) -> Duration {
        self.scrubber.poll(&self.directory, Instant::now());
        self.room_left.set_damaged(self.scrubber.has_found_damage());
        self.scrubber.due().saturating_duration_since(Instant::now())
    }
}
