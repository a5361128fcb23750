use crate::ids::Time;
use crate::replica::host::pause::Demand::{self, Required, Wanted};
use crate::replica::host::Pause;

fn at(ms: u64) -> Time {
    Time(0).plus_millis(ms)
}

#[test]
fn a_late_pause_does_not_count_and_ends_only_when_its_callback_has_returned() {
    let mut pause = Pause::new(100);
    let warnings = [0, 99, 100, 60_000].map(|ms| pause.poll(Wanted, at(ms)).is_some());
    assert_eq!(warnings, [false, false, true, false]);
    let id = pause.current().expect("the replica does not know the last batches yet");
    pause.returned(id, false);
    assert_eq!((pause.is_paused(), pause.current()), (false, None));
}

#[test]
fn a_callback_that_hangs_stays_timed_out_whether_or_not_its_pause_is_still_wanted() {
    for demand in [Demand::None, Wanted] {
        let mut pause = Pause::new(100);
        pause.poll(Wanted, at(0));
        let verdicts = [99, 100, 60_000].map(|ms| {
            pause.poll(demand, at(ms));
            pause.has_timed_out(at(ms))
        });
        assert_eq!(verdicts, [false, true, true]);
        pause.returned(pause.current().unwrap(), true);
        assert!(!pause.has_timed_out(at(60_000)));
    }
}

#[test]
fn the_timeout_includes_the_clean_stop() {
    let mut pause = Pause::new(100);
    pause.poll(Wanted, at(0));
    pause.returned(pause.current().unwrap(), true);
    assert!(pause.awaits_clean_stop() && !pause.is_paused());
    assert!(pause.poll(Wanted, at(100)).is_some_and(|it| it.starts_with("the host paused")));
    assert!(!pause.is_active());
}

#[test]
fn a_timeout_blames_the_callback_only_if_it_has_not_returned() {
    let mut pause = Pause::new(100);
    pause.poll(Wanted, at(0));
    pause.awaits_queued_logs();
    assert!(pause.poll(Wanted, at(100)).is_some_and(|it| it.contains("its queued logs")));
    pause.returned(pause.current().unwrap(), false);
    pause.poll(Wanted, at(1_000));
    assert!(pause.poll(Wanted, at(1_100)).is_some_and(|it| it.contains("did not return")));
}

#[test]
fn queued_logs_restart_the_timeout_only_after_the_callback_and_not_forever() {
    // Whether the callback has returned, until when logs are taken, and when the pause times out.
    let cases = [(false, 1_000, 100), (true, 1_000, 1_100), (true, 60_000, 20_090)];
    for (has_returned, last_ms, timeout_ms) in cases {
        let mut pause = Pause::new(100);
        pause.poll(Wanted, at(0));
        if has_returned {
            pause.awaits_queued_logs();
        }
        let timed_out = (10..60_000).step_by(10).find(|&ms| {
            if ms <= last_ms {
                pause.log_taken(at(ms));
            }
            pause.poll(Wanted, at(ms)).is_some()
        });
        assert_eq!(timed_out, Some(timeout_ms));
    }
}

#[test]
fn only_a_late_commit_is_retried_at_once() {
    for has_returned in [false, true] {
        let mut pause = Pause::new(100);
        pause.poll(Wanted, at(0));
        if has_returned {
            pause.returned(pause.current().unwrap(), true);
        }
        pause.poll(Wanted, at(100));
        assert!(pause.has_timed_out(at(101)));
        pause.retry();
        assert_eq!(pause.has_timed_out(at(101)), !has_returned);
    }
}

#[test]
fn a_pause_that_the_shard_waits_for_is_repeated_as_soon_as_the_callback_has_returned() {
    for (demand, is_repeated) in [(Wanted, false), (Required, true)] {
        let mut pause = Pause::new(100);
        pause.poll(demand, at(0));
        pause.poll(demand, at(100));
        pause.returned(pause.current().unwrap(), true);
        pause.poll(demand, at(101));
        assert_eq!(pause.is_active(), is_repeated);
    }
}

#[test]
fn a_callback_that_returns_in_time_ends_the_delay_even_if_its_pause_is_not_completed() {
    let mut pause = Pause::new(100);
    pause.poll(Required, at(0));
    pause.poll(Required, at(100));
    pause.returned(pause.current().unwrap(), true);
    pause.poll(Required, at(101));
    assert!(pause.has_timed_out(at(101)));
    pause.returned(pause.current().unwrap(), true);
    pause.poll(Demand::None, at(102));
    assert!(!pause.is_active() && !pause.has_timed_out(at(102)));
}

#[test]
fn pauses_that_the_shard_waits_for_do_not_lengthen_the_delay_of_others() {
    let mut pause = Pause::new(100);
    for ms in (0..1_000).step_by(100) {
        pause.poll(Required, at(ms));
        pause.poll(Required, at(ms + 100));
        pause.returned(pause.current().unwrap(), true);
    }
    assert!(pause.has_timed_out(at(1_099)) && !pause.has_timed_out(at(1_100)));
}
