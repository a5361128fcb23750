//! The thread that tells the host of leadership, and pauses and resumes it: in order, outside all locks.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Instant;

use crate::replica::output::Leadership;
use crate::types::snapshot::{Job, SnapshotEvent};

use super::callbacks::{inside_callback, locked, ElectionSlot};
use super::step_down::{PauseCallbacks, StepDownSlot};

/// What the election callback is called with; `None` keeps it silent (contract section 6).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ElectionCodes {
    /// First leadership after a fresh lineage.
    pub first: Option<i32>,
    /// Any later leadership.
    pub gained: Option<i32>,
    /// Leadership lost to another run.
    pub lost: Option<i32>,
}

/// Announcements that wait while a callback runs. Beyond it a gain and the loss that takes it back are
/// both left out: the host, still busy with the first of them, misses nothing that lasts.
/// Pauses need no bound here, because the core waits for the answer to each.
const QUEUE_MAX: usize = 64;

/// One item of the election thread's work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::runtime) enum Announcement {
    Gained { first: bool },
    /// One call that stands for this many step-downs.
    Lost(usize),
    Pause(Job),
    Resume,
}

impl From<Leadership> for Announcement {
    fn from(change: Leadership) -> Self {
        match change {
            Leadership::Gained { first } => Self::Gained { first },
            Leadership::Lost => Self::Lost(1),
        }
    }
}

/// Announcements on their way to the host. The loop pushes, the election thread calls.
pub(in crate::runtime) struct Election {
    codes: ElectionCodes,
    slot: Arc<ElectionSlot>,
    step_down: Arc<StepDownSlot>,
    state: Mutex<ElectionState>,
    changed: Condvar,
}

struct ElectionState {
    queue: VecDeque<Announcement>,
    /// From `pre_shutdown_step` on nothing is announced.
    muted: bool,
    /// The callback is running, or is the next thing that the thread does.
    calling: bool,
    stopping: bool,
}

/// A call of the host's callback that nothing can stop any more; dropped at its end.
struct Call<'a>(&'a Election);

impl Drop for Call<'_> {
    fn drop(&mut self) {
        locked(&self.0.state).calling = false;
        self.0.changed.notify_all();
    }
}

impl Election {
    /// Nothing to announce.
    pub(in crate::runtime) fn new(codes: ElectionCodes, slot: Arc<ElectionSlot>, step_down: Arc<StepDownSlot>) -> Self {
        let state = ElectionState {
            queue: VecDeque::new(),
            muted: false,
            calling: false,
            stopping: false,
        };
        Self { codes, slot, step_down, state: Mutex::new(state), changed: Condvar::new() }
    }

    /// Loop: leadership of the shard changed, or the host is to pause or resume.
    pub(in crate::runtime) fn push(&self, announcement: impl Into<Announcement>) {
        locked(&self.state).announce(announcement.into());
        self.changed.notify_all();
    }

    /// Announces nothing from now on. A call that is running, or about to, ends undisturbed: see [`Election::wait_quiet`].
    /// A paused host is not resumed early, because it may be saving a snapshot.
    pub(in crate::runtime) fn mute(&self) {
        locked(&self.state).muted = true;
    }

    /// Muted: waits until no call is running. False where one still runs at the deadline.
    pub(in crate::runtime) fn wait_quiet(&self, deadline: Instant) -> bool {
        let left = deadline.saturating_duration_since(Instant::now());
        let waited = self.changed.wait_timeout_while(locked(&self.state), left, |state| state.calling);
        !waited.unwrap_or_else(PoisonError::into_inner).0.calling
    }

    /// Ends the thread, after the call that is running and after resuming a paused host.
    pub(in crate::runtime) fn stop(&self) {
        locked(&self.state).stopping = true;
        self.changed.notify_all();
    }

    /// The thread's body. `before_gained` runs before each announced gain, and `report` takes the results for the core.
    pub(in crate::runtime) fn run(&self, before_gained: impl Fn(), report: impl Fn(SnapshotEvent)) {
        let resume = |paused: Arc<dyn PauseCallbacks>| inside_callback(|| paused.resume());
        let mut paused = None;
        while let Some(announcement) = self.wait_change() {
            match announcement {
                Announcement::Gained { first: true } => {
                    self.tell(self.codes.first, "this process leads, as the first of this shard", &before_gained);
                }
                Announcement::Gained { first: false } => self.tell(self.codes.gained, "this process leads", &before_gained),
                Announcement::Lost(times) => {
                    self.tell(self.codes.lost, "this process no longer leads", || ());
                    (0..times).for_each(|_| report(SnapshotEvent::SteppedDown));
                }
                Announcement::Pause(job) => match paused.take().map_or_else(|| self.pause(), Ok) {
                    Ok(callbacks) => {
                        paused = Some(callbacks);
                        report(SnapshotEvent::Paused(job));
                    }
                    Err(reason) => report(SnapshotEvent::Failed(job, reason.into())),
                },
                Announcement::Resume => paused.take().into_iter().for_each(resume),
            }
        }
        paused.into_iter().for_each(resume);
    }

    fn tell(&self, code: Option<i32>, what: &str, before: impl Fn()) {
        if locked(&self.state).muted {
            return;
        }
        before();
        let said = code.map_or("is not called".to_string(), |code| format!("gets {code}"));
        log::info!("{what}; the election callback {said} (raft.election_codes)");
        if let Some(code) = code {
            // It may have been muted while this thread wrote to the log.
            let Some(_call) = self.begin_call() else { return };
            self.slot.call(code);
        }
    }

    /// Returns the callbacks that are owed a resume.
    fn pause(&self) -> Result<Arc<dyn PauseCallbacks>, &'static str> {
        let callbacks = self.step_down.pause_callbacks().ok_or("the host has removed its pause callback")?;
        let _call = self.begin_call().ok_or("this process is shutting down")?;
        inside_callback(|| callbacks.pause());
        Ok(callbacks)
    }

    /// `None` once muted. In one look: who mutes knows of the call, or there is none.
    fn begin_call(&self) -> Option<Call<'_>> {
        let mut state = locked(&self.state);
        state.calling = !state.muted;
        state.calling.then(|| Call(self))
    }

    fn wait_change(&self) -> Option<Announcement> {
        let mut state = locked(&self.state);
        loop {
            if state.stopping {
                return None;
            }
            if let Some(change) = state.queue.pop_front() {
                return Some(change);
            }
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }
}

impl ElectionState {
    fn announce(&mut self, announcement: Announcement) {
        use Announcement::{Gained, Lost};
        let is_full = self.queue.len() >= QUEUE_MAX;
        match (self.queue.make_contiguous(), announcement) {
            ([.., Lost(earlier), Gained { .. }], Lost(times)) if is_full => *earlier += times,
            _ => return self.queue.push_back(announcement),
        }
        self.queue.pop_back();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    const CODES: ElectionCodes = ElectionCodes { first: Some(1), gained: Some(1), lost: Some(0) };

    fn election(codes: ElectionCodes) -> (Arc<Election>, mpsc::Receiver<i32>) {
        let slot = Arc::new(ElectionSlot::default());
        let (sender, codes_seen) = mpsc::channel();
        slot.register(Some(Box::new(move |code| sender.send(code).expect("the test listens"))));
        (Arc::new(Election::new(codes, slot, Arc::default())), codes_seen)
    }

    /// Runs the thread until it has announced everything that was pushed.
    fn announced(election: &Arc<Election>, codes: &mpsc::Receiver<i32>, count: usize) -> Vec<i32> {
        let thread = std::thread::spawn({
            let election = election.clone();
            move || election.run(|| (), drop)
        });
        let wait = std::time::Duration::from_secs(10);
        let seen: Vec<i32> = (0..count).map(|_| codes.recv_timeout(wait).expect("an announcement")).collect();
        election.stop();
        thread.join().unwrap();
        assert!(codes.try_recv().is_err(), "more than expected after {seen:?}");
        seen
    }

    #[test]
    fn a_null_code_is_silent_and_the_first_leadership_has_its_own() {
        let (election, codes) = election(ElectionCodes { first: None, gained: Some(7), lost: None });
        election.push(Leadership::Gained { first: true });
        election.push(Leadership::Lost);
        election.push(Leadership::Gained { first: false });
        assert_eq!(announced(&election, &codes, 1), [7]);
    }

    #[test]
    fn after_muting_nothing_is_announced() {
        let (election, codes) = election(CODES);
        election.push(Leadership::Gained { first: true });
        election.mute();
        election.push(Leadership::Lost);
        assert_eq!(announced(&election, &codes, 0), Vec::<i32>::new());
    }

    #[test]
    fn muting_also_silences_what_was_taken_from_the_queue_and_is_not_said_yet() {
        let (election, codes) = election(CODES);
        election.push(Leadership::Gained { first: true });
        let (muting, stopping) = (election.clone(), election.clone());
        // `before_gained` runs between the queue and the callback.
        let before_gained = || {
            muting.mute();
            stopping.stop();
        };
        election.run(before_gained, drop);
        assert!(codes.try_recv().is_err(), "the callback was called after mute() had returned");
    }

    #[test]
    fn whoever_muted_can_wait_for_the_end_of_the_call_that_was_begun() {
        let slot = Arc::new(ElectionSlot::default());
        let (begin, begun) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        slot.register(Some(Box::new(move |code| {
            begin.send(code).expect("the test listens");
            // The test lets go of it.
            let _ = released.recv();
        })));
        let election = Arc::new(Election::new(CODES, slot, Arc::default()));
        election.push(Leadership::Gained { first: true });
        let thread = std::thread::spawn({
            let election = election.clone();
            move || election.run(|| (), drop)
        });
        let wait = std::time::Duration::from_secs(10);
        assert_eq!(begun.recv_timeout(wait), Ok(1));
        election.mute();
        assert!(!election.wait_quiet(Instant::now()), "it is running");
        drop(release);
        assert!(election.wait_quiet(Instant::now() + wait), "it has ended");
        election.stop();
        thread.join().unwrap();
    }

    #[test]
    fn a_full_queue_drops_pairs_and_keeps_the_last_state() {
        let (election, codes) = election(CODES);
        for _ in 0..QUEUE_MAX {
            election.push(Leadership::Gained { first: false });
            election.push(Leadership::Lost);
        }
        assert_eq!(announced(&election, &codes, QUEUE_MAX), [1, 0].repeat(QUEUE_MAX / 2));
    }
}
