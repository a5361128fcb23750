//! The one way in which other threads make the event loop do something.
//!
//! A request is a closure. Either the loop claims it, or its caller withdraws it after a timeout,
//! so a caller who is told that nothing was done can rely on that.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::error::NoAnswer;
use super::threads::context::is_event_loop;
use super::threads::sync::locked;
use super::threads::wakeup::Wakeup;

/// A turn takes milliseconds, so a loop that is silent for this long is blocked.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends an answer. The loop calls it once the effects of the request are visible to other threads.
pub type Reply = Box<dyn FnOnce() + Send>;
pub type Request<S> = Box<dyn FnOnce(&mut S) -> Option<Reply> + Send>;

/// Why a request that the loop has claimed remains unanswered.
pub(super) fn without_answer(error: RecvTimeoutError) -> NoAnswer {
    match error {
        RecvTimeoutError::Timeout => NoAnswer::TakenUp,
        RecvTimeoutError::Disconnected => NoAnswer::Ended,
    }
}

/// The requests for the thread that owns an `S`.
pub struct Requests<S> {
    /// `None` once that thread has ended.
    queue: Mutex<Option<Vec<Request<S>>>>,
    is_filled: AtomicBool,
    wakeup: Arc<Wakeup>,
}

impl<S> Requests<S> {
    pub fn new(wakeup: Arc<Wakeup>) -> Self {
        Self { queue: Mutex::new(Some(Vec::new())), is_filled: false.into(), wakeup }
    }

    /// Queues `action` without waiting. Returns `false` if the loop has ended.
    pub fn tell(&self, action: impl FnOnce(&mut S) + Send + 'static) -> bool {
        self.push(Box::new(move |state| {
            action(state);
            None
        }))
    }

    /// Runs `action` on the loop, and waits for its result.
    pub fn ask<T: Send + 'static>(
        &self,
        action: impl FnOnce(&mut S) -> T + Send + 'static,
    ) -> Result<T, NoAnswer> {
        self.ask_within(ANSWER_TIMEOUT, action)
    }

    fn ask_within<T: Send + 'static>(
        &self,
        timeout: Duration,
        action: impl FnOnce(&mut S) -> T + Send + 'static,
    ) -> Result<T, NoAnswer> {
        if is_event_loop() {
            return Err(NoAnswer::Itself);
        }
        let (sender, receiver) = mpsc::sync_channel(1);
        let is_claimed = Arc::new(AtomicBool::new(false));
        let claim = move || !is_claimed.swap(true, Ordering::SeqCst);
        let withdraw = claim.clone();
        self.push(Box::new(move |state| {
            let answer = claim().then(|| action(state))?;
            // The caller may have given up.
            Some(Box::new(move || drop(sender.try_send(answer))))
        }));
        let answer = match receiver.recv_timeout(timeout) {
            Err(RecvTimeoutError::Timeout) if withdraw() => return Err(NoAnswer::Late),
            Err(RecvTimeoutError::Timeout) => receiver.recv_timeout(timeout),
            answer => answer,
        };
        answer.map_err(without_answer)
    }

    fn push(&self, request: Request<S>) -> bool {
        let mut queue = locked(&self.queue);
        let Some(requests) = queue.as_mut() else { return false };
        requests.push(request);
        self.is_filled.store(true, Ordering::Relaxed);
        drop(queue);
        self.wakeup.notify();
        true
    }

    /// Takes no lock.
    pub fn is_filled(&self) -> bool {
        self.is_filled.load(Ordering::Relaxed)
    }

    pub fn take(&self) -> Vec<Request<S>> {
        let mut queue = locked(&self.queue);
        self.is_filled.store(false, Ordering::Relaxed);
        queue.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Fails the queued requests and all later ones.
    pub fn close(&self) {
        let requests = locked(&self.queue).take();
        // Outside the lock, because dropping a read barrier wakes a task of the host.
        drop(requests);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requests() -> Requests<u32> {
        let poll = mio::Poll::new().unwrap();
        Requests::new(Arc::new(Wakeup::new(poll.registry(), mio::Token(0)).unwrap()))
    }

    fn increment(counter: &mut u32) -> u32 {
        *counter += 1;
        *counter
    }

    /// Asks on another thread, and calls `serve` once the request is queued.
    fn ask<K>(timeout: Duration, serve: impl FnOnce(&Requests<u32>) -> K) -> Result<u32, NoAnswer> {
        let requests = requests();
        std::thread::scope(|scope| {
            let caller = scope.spawn(|| requests.ask_within(timeout, increment));
            while !requests.is_filled() {
                std::thread::yield_now();
            }
            let _kept = serve(&requests);
            caller.join().unwrap()
        })
    }

    #[test]
    fn a_withdrawn_request_is_never_carried_out() {
        let (requests, mut counter) = (requests(), 0);
        assert_eq!(requests.ask_within(Duration::ZERO, increment), Err(NoAnswer::Late));
        assert!(requests.take().remove(0)(&mut counter).is_none());
        assert_eq!(counter, 0);
    }

    #[test]
    fn a_request_is_answered_or_ends_with_the_loop() {
        let soon = Duration::from_secs(20);
        assert_eq!(ask(soon, |it| it.take().remove(0)(&mut 6).unwrap()()), Ok(7));
        assert_eq!(ask(soon, Requests::close), Err(NoAnswer::Ended));
    }

    #[test]
    fn a_timeout_says_whether_the_request_was_begun() {
        let mut counter = 0;
        let answer = ask(Duration::from_millis(50), |it| it.take().remove(0)(&mut counter));
        assert_eq!(answer, Err(if counter == 1 { NoAnswer::TakenUp } else { NoAnswer::Late }));
    }
}
