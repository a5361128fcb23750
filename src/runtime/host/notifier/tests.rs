use std::assert_matches;
use std::ops::Range;
use std::sync::{mpsc, Arc};
use std::time::Duration;

use super::*;
use crate::ids::{PartitionId, Slot};
use crate::replica::notifier::HostReport::{NotPaused, Paused, SteppedDown};
use crate::runtime::threads::wakeup::Wakeup;
use crate::runtime::{Applier, Loss, ProfileContext, StateReader, StateWriter};
use crate::types::snapshot::HostProfile;

/// Records its calls, and runs the test's hook in each.
struct Recorder<'a> {
    calls: mpsc::Sender<&'static str>,
    hook: &'a (dyn Fn(&str) + Sync),
}

impl Recorder<'_> {
    fn record(&self, call: &'static str) {
        self.calls.send(call).unwrap();
        (self.hook)(call);
    }
}

impl RuntimeHost for Recorder<'_> {
    fn log_leadership(&self, _: Leadership, _: &str) {
        (self.hook)("log");
    }
    fn leadership_changed(&self, change: Leadership) {
        self.record(if change == Leadership::Lost { "lost" } else { "gained" });
    }
    fn pause(&self) -> Option<Resume> {
        self.record("pause");
        let calls = self.calls.clone();
        Some(Box::new(move || calls.send("resume").unwrap()))
    }
    fn failed(&self, _: &str) {
        self.record("failed");
    }
    fn profile(&self, _: &ProfileContext) -> HostProfile {
        unreachable!()
    }
    fn persisted(&self, _: PartitionId) -> Slot {
        unreachable!()
    }
    fn applier(self: Arc<Self>, _: PartitionId) -> Box<dyn Applier> {
        unreachable!()
    }
    fn lost(&self, _: PartitionId, _: Range<u64>, _: Loss) {
        unreachable!()
    }
    fn save(&self, _: PartitionId, _: Slot, _: StateWriter) {
        unreachable!()
    }
    fn load(&self, _: PartitionId, _: Slot, _: &mut StateReader) -> Result<(), String> {
        unreachable!()
    }
}

/// Stops the thread at the answer to its pause.
struct Runtime<'a> {
    notifier: &'a NotifierThread,
    calls: mpsc::Sender<&'static str>,
    reports: mpsc::Sender<HostReport>,
}

impl Surroundings for Runtime<'_> {
    fn report(&self, report: HostReport) {
        if report != SteppedDown {
            self.notifier.stop();
        }
        self.reports.send(report).unwrap();
    }
    fn highest_timestamp(&self) -> u64 {
        0
    }
    fn wait_for_callbacks(&self) {
        self.calls.send("wait").unwrap();
    }
    fn wait_for_background_saves(&self) {}
}

/// The host should be paused after this many gains and losses of leadership.
fn directed(changes: u64) -> NotifierThread {
    let notifier = NotifierThread::new(false);
    notifier.direct(Directive::after_changes(changes, Some(1)));
    notifier
}

fn run(
    notifier: &NotifierThread,
    hook: impl Fn(&str, &Failure) + Sync,
) -> (Vec<&'static str>, Vec<HostReport>) {
    let poll = mio::Poll::new().unwrap();
    let failure = Failure::new(Wakeup::new(poll.registry(), mio::Token(0)).unwrap().into());
    let ((calls, recorded), (reports, reported)) = (mpsc::channel(), mpsc::channel());
    let runtime = Runtime { notifier, calls: calls.clone(), reports };
    notifier.run(&Recorder { calls, hook: &|call| hook(call, &failure) }, &failure, &runtime);
    (recorded.try_iter().collect(), reported.try_iter().collect())
}

#[test]
fn a_shutdown_resumes_a_paused_host_once_the_callbacks_have_returned() {
    let (calls, reports) = run(&directed(1), |_, _| ());
    assert_eq!(calls, ["gained", "pause", "wait", "resume"]);
    assert_matches!(reports[..], [Paused(_)]);
}

#[test]
fn after_muting_nothing_is_announced_and_the_host_never_counts_as_paused() {
    let notifier = directed(3);
    notifier.mute();
    let (calls, reports) = run(&notifier, |_, _| ());
    assert!(calls.is_empty() && matches!(reports[..], [SteppedDown, NotPaused(_)]));
}

#[test]
fn muting_also_silences_a_change_that_is_being_logged() {
    let notifier = directed(1);
    assert!(run(&notifier, |_, _| notifier.mute()).0.is_empty());
}

#[test]
fn the_thread_that_mutes_can_wait_for_the_running_call() {
    let (notifier, barrier) = (directed(1), std::sync::Barrier::new(2));
    let hook = |call: &str, _: &Failure| {
        if call == "gained" {
            barrier.wait();
            barrier.wait();
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(|| run(&notifier, hook));
        barrier.wait();
        notifier.mute();
        let was_quiet = notifier.wait_quiet(Instant::now());
        barrier.wait();
        assert!(!was_quiet, "it is running");
        assert!(notifier.wait_quiet(Instant::now() + Duration::from_secs(10)), "it has ended");
    });
}

#[test]
fn a_failed_leader_steps_down_before_it_resumes_and_is_not_told_at_exit() {
    let fail_in_pause = |then: fn(&NotifierThread)| {
        let notifier = directed(1);
        let hook = |call: &str, failure: &Failure| {
            if call == "pause" {
                failure.report("the disk".into());
                then(&notifier);
                notifier.stop();
            }
        };
        run(&notifier, hook).0.split_off(2)
    };
    assert_eq!(fail_in_pause(|_| ()), ["lost", "wait", "resume", "failed"]);
    assert_eq!(fail_in_pause(NotifierThread::mute), ["wait", "resume", "failed"]);
    assert_eq!(fail_in_pause(NotifierThread::mute_for_exit), ["wait", "resume"]);
}

#[test]
fn a_host_that_panics_in_a_notification_is_told_of_the_failure() {
    let notifier = directed(1);
    let (calls, _) = run(&notifier, |call, _| {
        notifier.stop();
        assert!(call != "gained" && call != "lost", "the test asked for this panic");
    });
    assert_eq!(calls, ["gained", "lost", "failed"]);
}
