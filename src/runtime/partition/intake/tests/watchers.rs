use super::*;

impl Watcher for Arc<AtomicBool> {
    fn is_abandoned(&self) -> bool {
        Arc::strong_count(self) == 1
    }

    fn notify(self: Box<Self>) {
        self.store(true, Ordering::SeqCst);
    }
}

fn watch(intake: &Intake, length: usize) -> Arc<AtomicBool> {
    let is_ready = Arc::new(AtomicBool::new(false));
    intake.watch(length, Box::new(is_ready.clone()));
    is_ready
}

#[test]
fn whatever_ends_a_refusal_notifies_a_watcher_that_came_before_or_after_it() {
    let ends: [fn(&Intake); 4] = [
        |it| it.release(it.take().unwrap().queued_bytes),
        |it| it.set_capacity(2_000),
        |it| it.set_gate(Gate::Closed { leader: None }),
        Intake::stop,
    ];
    for end in ends {
        let limits = IntakeLimits { queue_bytes: 1_000, receipt_bytes: 300, ..LIMITS };
        let (intake, _poll) = intake(limits, Gate::Open);
        intake.submit(&[0; 100]).unwrap();
        let watchers = [100, 600, usize::MAX].map(|length| watch(&intake, length));
        assert_eq!(watchers.each_ref().map(|it| it.load(Ordering::SeqCst)), [true, false, true]);
        end(&intake);
        assert!(!watchers[1].load(Ordering::SeqCst), "only the event loop notifies");
        intake.notify_watchers();
        assert!(watchers[1].load(Ordering::SeqCst) && watch(&intake, 600).load(Ordering::SeqCst));
    }
}

#[test]
fn abandoned_watchers_are_dropped_and_the_others_wait_for_the_end_of_a_transfer() {
    let (intake, _poll) = intake(LIMITS, Gate::Hold { is_announced: true });
    let kept = watch(&intake, 1);
    let abandoned: Vec<_> = (0..1_000).map(|_| Arc::downgrade(&watch(&intake, 1))).collect();
    assert!(abandoned.iter().filter(|it| it.strong_count() > 0).count() < 10);
    intake.notify_watchers();
    assert!(!kept.load(Ordering::SeqCst));
    intake.set_gate(Gate::Open);
    intake.notify_watchers();
    assert!(kept.load(Ordering::SeqCst));
}

#[test]
fn a_submitter_notifies_no_watcher_and_the_end_of_the_event_loop_notifies_all() {
    let ((intake, _, wakers), log) = (full_with_tasks(), vec![1; 60_000]);
    let mut task = intake.submission(&log);
    assert!(task.poll(&wakers[0]).is_pending());
    intake.release(100_000);
    let watcher = watch(&intake, log.len());
    drop(task);
    intake.stop();
    assert!(!watcher.load(Ordering::SeqCst));
    intake.discard();
    assert!(watcher.load(Ordering::SeqCst));
}
