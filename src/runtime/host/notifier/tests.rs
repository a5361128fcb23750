use std::ops::Range;
use std::sync::{mpsc, Arc};
use std::time::Duration;

use super::*;
use crate::ids::{PartitionId, Slot};
use crate::runtime::threads::wakeup::Wakeup;
use crate::runtime::{Applier, Loss, ProfileContext, StateReader, StateWriter};
use crate::types::snapshot::HostProfile;
use crate::types::snapshot::SnapshotEvent::{Failed, Paused, SteppedDown};

const GAINED: Leadership = Leadership::Gained { first: false };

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

fn queued(changes: &[Leadership]) -> Notifier {
    let notifier = Notifier::default();
    changes.iter().for_each(|&change| notifier.push(change));
    notifier
}

/// Runs the notifier until it has answered a final pause.
fn run(
    notifier: &Notifier,
    hook: impl Fn(&str, &Failure) + Sync,
) -> (Vec<&'static str>, Vec<SnapshotEvent>) {
    let poll = mio::Poll::new().unwrap();
    let failure = Failure::new(Wakeup::new(poll.registry(), mio::Token(0)).unwrap().into());
    let ((calls, recorded), (report, events)) = (mpsc::channel(), mpsc::channel());
    notifier.push(Notification::Pause(Job(1)));
    let report = |event| {
        if event != SteppedDown {
            notifier.stop();
        }
        report.send(event).unwrap();
    };
    notifier.run(
        &Recorder { calls, hook: &|call| hook(call, &failure) },
        &failure,
        report,
        || 0,
        || (),
    );
    (recorded.try_iter().collect(), events.try_iter().collect())
}

#[test]
fn a_shutdown_resumes_a_paused_host() {
    assert_eq!(run(&queued(&[]), |_, _| ()), (vec!["pause", "resume"], vec![Paused(Job(1))]));
}

#[test]
fn a_full_queue_drops_pairs_but_every_step_down_is_reported() {
    let (calls, events) = run(&queued(&[GAINED, Leadership::Lost].repeat(200)), |_, _| ());
    assert_eq!(calls, [["gained", "lost"].repeat(QUEUE_MAX / 2), vec!["pause", "resume"]].concat());
    assert_eq!(events.iter().filter(|&event| *event == SteppedDown).count(), 200);
}

#[test]
fn after_muting_nothing_is_announced_and_the_host_never_counts_as_paused() {
    let notifier = queued(&[GAINED, Leadership::Lost]);
    notifier.mute();
    let (calls, events) = run(&notifier, |_, _| ());
    assert!(calls.is_empty() && matches!(events[..], [SteppedDown, Failed(Job(1), _)]));
}

#[test]
fn muting_also_silences_a_change_that_is_being_logged() {
    let notifier = queued(&[GAINED]);
    assert!(run(&notifier, |_, _| notifier.mute()).0.is_empty());
}

#[test]
fn the_thread_that_mutes_can_wait_for_the_running_call() {
    let (notifier, barrier) = (queued(&[GAINED]), std::sync::Barrier::new(2));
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
    let fail_in_pause = |then: fn(&Notifier)| {
        let notifier = queued(&[GAINED]);
        let hook = |call: &str, failure: &Failure| {
            if call == "pause" {
                failure.report("the disk".into());
                then(&notifier);
            }
        };
        run(&notifier, hook).0.split_off(2)
    };
    assert_eq!(fail_in_pause(|_| ()), ["lost", "resume", "failed"]);
    assert_eq!(fail_in_pause(Notifier::mute), ["resume", "failed"]);
    assert_eq!(fail_in_pause(Notifier::mute_for_exit), ["resume"]);
}

#[test]
fn a_host_that_panics_in_a_notification_is_told_of_the_failure() {
    let notifier = queued(&[GAINED]);
    let (calls, _) = run(&notifier, |call, _| {
        notifier.stop();
        assert!(call != "gained" && call != "lost", "the test asked for this panic");
    });
    assert_eq!(calls, ["gained", "lost", "failed"]);
}
