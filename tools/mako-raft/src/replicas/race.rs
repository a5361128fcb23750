//! Tries several ways to get one answer.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use crate::ask::{self, Failure};

pub type Attempt<T> = Box<dyn FnOnce() -> Result<T, Failure> + Send>;

/// Returns the first success, or else one failure for each attempt. An attempt starts when the one
/// before it has failed or has had its head start. If the first finds a wrong replica, the search ends.
///
/// Attempts run on detached threads, because a name lookup or a trickling reply can outlast any
/// timeout on a socket.
pub fn first_answer<T: Send + 'static>(
    attempts: Vec<Attempt<T>>,
    head_start: Duration,
    timeout: Duration,
) -> Result<T, Vec<Failure>> {
    let deadline = Instant::now() + timeout;
    let count = attempts.len();
    let head_start = head_start.min(timeout.div_f64(count as f64));
    let mut failures: Vec<_> =
        (0..count).map(|_| Failure::Unreached(ask::no_answer(timeout))).collect();
    let (sender, results) = mpsc::channel();
    let mut waiting = attempts.into_iter().enumerate();
    let mut failed = 0;
    while failed < count {
        if let Some((index, attempt)) = waiting.next() {
            let sender = sender.clone();
            std::thread::spawn(move || drop(sender.send((index, attempt()))));
        }
        let left = deadline.saturating_duration_since(Instant::now());
        match results.recv_timeout(if waiting.len() > 0 { head_start.min(left) } else { left }) {
            Ok((_, Ok(answer))) => return Ok(answer),
            Ok((0, Err(wrong @ Failure::WrongReplica(_)))) => return Err(vec![wrong]),
            Ok((index, Err(failure))) => (failures[index], failed) = (failure, failed + 1),
            Err(RecvTimeoutError::Timeout) if Instant::now() < deadline => {}
            Err(_) => break,
        }
    }
    Err(failures)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endless() -> Attempt<u8> {
        Box::new(|| loop {
            std::thread::park();
        })
    }

    #[test]
    fn an_attempt_that_never_ends_neither_hides_the_next_nor_outlasts_the_timeout() {
        assert_eq!(
            first_answer(
                vec![endless(), Box::new(|| Ok(7))],
                Duration::ZERO,
                Duration::from_secs(10)
            )
            .unwrap(),
            7
        );
        let mut failures =
            first_answer(vec![endless()], Duration::ZERO, Duration::from_millis(10)).unwrap_err();
        assert!(String::from(failures.remove(0)).starts_with("no answer within"));
    }
}
