//! A result that arrives later, and that can be waited for or awaited.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use super::Error;
use crate::runtime::in_callback;

/// The result once it is there, and the task that awaits it.
type State<T> = (Option<Result<T, Error>>, Option<Waker>);

struct Cell<T> {
    state: Mutex<State<T>>,
    filled: Condvar,
}

/// The result of an operation in progress. Block on it with [`Pending::wait`], or `.await` it
/// on any executor. Dropping it does not cancel the operation.
pub struct Pending<T>(Arc<Cell<T>>);

/// Delivers the result. Dropping it first delivers [`Error::ShutDown`].
pub(super) struct Completer<T>(Arc<Cell<T>>);

pub(super) fn pending<T>() -> (Completer<T>, Pending<T>) {
    let cell = Arc::new(Cell { state: Mutex::new((None, None)), filled: Condvar::new() });
    (Completer(cell.clone()), Pending(cell))
}

impl<T> Completer<T> {
    pub fn complete(self, result: Result<T, Error>) {
        self.0.state.lock().0 = Some(result);
    }

    /// Its [`Pending`] has been dropped.
    pub fn is_abandoned(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }
}

impl<T> Drop for Completer<T> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.0.get_or_insert(Err(Error::ShutDown));
        let waker = state.1.take();
        drop(state);
        self.0.filled.notify_all();
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl<T: Clone> Pending<T> {
    /// Blocks until the result is there. A submission to a leader that has lost its quorum has no
    /// result until the shard has a leader again.
    ///
    /// # Errors
    /// The operation's error, or [`Error::Unfinished`] inside a method of the [`super::Host`],
    /// where the wait might never end. The operation then continues.
    pub fn wait(&self) -> Result<T, Error> {
        self.wait_timeout(Duration::MAX)
    }

    /// The same with a limit.
    ///
    /// # Errors
    /// Also [`Error::Unfinished`] after `timeout`. The wait can then be repeated.
    pub fn wait_timeout(&self, timeout: Duration) -> Result<T, Error> {
        let deadline = Instant::now().checked_add(timeout);
        let mut state = self.0.state.lock();
        loop {
            match (&state.0, deadline) {
                (Some(result), _) => return result.clone(),
                (None, Some(deadline)) if Instant::now() >= deadline => {
                    return Err(Error::Unfinished(format!("no result after {timeout:?}")));
                }
                _ if in_callback() => {
                    let reason = "a callback cannot wait for a result; wait on another thread";
                    return Err(Error::Unfinished(reason.to_owned()));
                }
                (None, Some(deadline)) => drop(self.0.filled.wait_until(&mut state, deadline)),
                (None, None) => self.0.filled.wait(&mut state),
            }
        }
    }
}

impl<T> Pending<T> {
    /// Another handle for the same result. Only one of them can be awaited, so this is not `Clone`.
    pub(crate) fn share(&self) -> Self {
        Self(self.0.clone())
    }

    /// Returns whether the result is there. If not, `waker` replaces the one that it will wake.
    pub(crate) fn is_ready_or_wake(&self, waker: &Waker) -> bool {
        let mut state = self.0.state.lock();
        let is_ready = state.0.is_some();
        let replaced = if is_ready { None } else { state.1.replace(waker.clone()) };
        drop(state);
        drop(replaced);
        is_ready
    }
}

impl<T: Clone> Future for Pending<T> {
    type Output = Result<T, Error>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if self.is_ready_or_wake(context.waker()) {
            Poll::Ready(self.wait())
        } else {
            Poll::Pending
        }
    }
}

impl<T> fmt::Debug for Pending<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pending").field("is_ready", &self.0.state.lock().0.is_some()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    #[test]
    fn a_task_is_woken_once_and_then_gets_the_result() {
        let ((completer, mut result), wakes) = (pending(), Arc::new(Wakes::default()));
        let waker = Waker::from(wakes.clone());
        let mut poll = || Pin::new(&mut result).poll(&mut Context::from_waker(&waker));
        assert_eq!(poll(), Poll::Pending);
        completer.complete(Ok(7));
        assert_eq!((wakes.0.load(Ordering::SeqCst), poll()), (1, Poll::Ready(Ok(7))));
    }

    #[test]
    fn a_wait_ends_at_its_timeout_and_with_the_replica() {
        let (completer, result) = pending::<()>();
        assert_matches!(result.wait_timeout(Duration::ZERO), Err(Error::Unfinished(_)));
        let inside = crate::runtime::inside_callback(|| result.wait());
        assert_matches!(inside, Err(Error::Unfinished(_)));
        std::thread::spawn(move || drop(completer));
        assert_eq!(result.wait(), Err(Error::ShutDown));
    }
}
