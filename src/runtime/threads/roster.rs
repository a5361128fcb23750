//! The threads of a replica: named, caught when they panic, and joined with a deadline.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, TryLockError};
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};

use crate::types::names::Scope;
use crate::sys::joining::{is_this, join_before, rest};
use crate::sys::{affinity, cancel, limits};

use crate::runtime::threads::context::mark_own_thread;
use crate::runtime::threads::sync::locked;
use super::failure::Failure;

/// What a thread of a C++ program has on the usual Linux, and what code that was written for one may count on.
const HOST_STACK_BYTES: usize = 8 << 20;

/// All threads that were started and not joined.
pub(in crate::runtime) struct Roster {
    failure: Arc<Failure>,
    threads: Mutex<Vec<Member>>,
    /// The system has so many left.
    #[cfg(test)]
    pub(in crate::runtime) left: std::sync::atomic::AtomicUsize,
}

struct Member {
    name: String,
    /// The last line of ours is behind it.
    is_over: Arc<AtomicBool>,
    /// It runs the host's callbacks.
    calls_host: bool,
    handle: JoinHandle<()>,
}

/// A thread that has not ended in time.
pub(in crate::runtime) struct Lingering {
    pub(in crate::runtime) name: String,
    /// What still runs is the host's: destructors of the `thread_local` objects that its callbacks made there.
    pub(in crate::runtime) is_over: bool,
}

impl Roster {
    pub(in crate::runtime) fn new(failure: Arc<Failure>) -> Self {
        Self {
            failure,
            threads: Mutex::default(),
            #[cfg(test)]
            left: usize::MAX.into(),
        }
    }

    /// Starts a thread; `name` is at most 15 bytes, or the kernel cuts it. A panic in `body` stops the replica.
    pub(in crate::runtime) fn spawn(&self, name: String, body: impl FnOnce() + Send + 'static) -> io::Result<()> {
        self.start(name, Builder::new(), false, body)
    }

    /// The same for a thread that runs the host's callbacks: its stack is as large as one that the host starts itself. A
    /// library's `thread_local` objects are taken from it too.
    pub(in crate::runtime) fn spawn_for_host(&self, name: String, body: impl FnOnce() + Send + 'static) -> io::Result<()> {
        let stack = host_stack_bytes(limits::stack_bytes());
        self.start(name, Builder::new().stack_size(stack), true, body)
    }

    fn start(
        &self,
        name: String,
        builder: Builder,
        calls_host: bool,
        body: impl FnOnce() + Send + 'static,
    ) -> io::Result<()> {
        #[cfg(test)]
        if self.left.fetch_sub(1, Ordering::Relaxed) == 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let failure = self.failure.clone();
        let is_over = Arc::new(AtomicBool::new(false));
        let over = is_over.clone();
        let scope = Scope::current();
        let thread = builder.name(name.clone()).spawn(move || {
            let _scope = scope.enter();
            mark_own_thread();
            cancel::hold_off_for_good();
            affinity::inherit_from_process();
            failure.catch_panic(body);
            over.store(true, Ordering::Release);
        });
        match thread {
            Ok(handle) => {
                locked(&self.threads).push(Member { name, is_over, calls_host, handle });
                Ok(())
            }
            Err(error) => Err(io::Error::new(error.kind(), format!("starting thread {name}: {error}"))),
        }
    }

    /// Joins every thread that ends before `deadline`, and returns the others, which stay in the list. Who calls it
    /// meanwhile waits for this call first.
    pub(in crate::runtime) fn join(&self, deadline: Instant) -> Vec<Lingering> {
        join_those(&mut locked(&self.threads), |_| true, deadline)
    }

    /// The same for the threads that run the host's callbacks, but for the calling one. Returns at the deadline also where another
    /// call joins them: that one may be waiting for this thread.
    pub(in crate::runtime) fn join_callers_of_host(&self, deadline: Instant) -> Vec<Lingering> {
        let waited_for = |member: &Member| member.calls_host && !is_this(&member.handle);
        loop {
            match self.threads.try_lock() {
                Ok(mut threads) => return join_those(&mut threads, waited_for, deadline),
                Err(TryLockError::Poisoned(poison)) => return join_those(&mut poison.into_inner(), waited_for, deadline),
                Err(TryLockError::WouldBlock) if Instant::now() >= deadline => return Vec::new(),
                Err(TryLockError::WouldBlock) => rest(Duration::from_millis(1)),
            }
        }
    }
}

fn join_those(threads: &mut Vec<Member>, chosen: impl Fn(&Member) -> bool, deadline: Instant) -> Vec<Lingering> {
    let mut lingering = Vec::new();
    for member in std::mem::take(threads) {
        if !chosen(&member) {
            threads.push(member);
            continue;
        }
        let Member { name, is_over, calls_host, handle } = member;
        if let Err(handle) = join_before(handle, deadline) {
            lingering.push(Lingering { name: name.clone(), is_over: is_over.load(Ordering::Acquire) });
            threads.push(Member { name, is_over, calls_host, handle });
        }
    }
    lingering
}

/// `limit`: the process's for a stack, in bytes; `None` for unlimited or unknown.
pub fn host_stack_bytes(limit: Option<u64>) -> usize {
    let limit = limit.and_then(|bytes| usize::try_from(bytes).ok());
    limit.unwrap_or(0).max(HOST_STACK_BYTES)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use crate::runtime::threads::wakeup::Wakeup;
    use crate::sys::seccomp;

    use super::*;

    /// What `question` answers on a thread for the host that `starter` has started.
    fn asked_on_a_host_thread<T: Send + 'static>(starter: impl FnOnce() + Send, question: fn() -> T) -> T {
        let poll = mio::Poll::new().unwrap();
        let wakeup = Arc::new(Wakeup::new(poll.registry(), mio::Token(0)).unwrap());
        let roster = Roster::new(Arc::new(Failure::new(wakeup)));
        let (answer, answered) = mpsc::channel();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                starter();
                let body = move || answer.send(question()).expect("the test listens");
                roster.spawn_for_host("host".into(), body).expect("a thread");
            });
        });
        assert!(roster.join(Instant::now() + Duration::from_secs(20)).is_empty());
        answered.recv().expect("it has ended, and did not panic")
    }

    #[test]
    fn a_thread_has_the_processs_cores_and_not_those_of_a_starter_that_is_pinned() {
        let (sender, cores) = mpsc::channel();
        let pin = move || sender.send(affinity::pin_to_one()).expect("the test listens");
        let on = asked_on_a_host_thread(pin, affinity::count);
        assert_eq!(on, cores.recv().unwrap());
    }

    #[test]
    fn where_a_filter_refuses_to_tell_the_limit_for_a_stack_a_thread_starts_with_the_usual_one() {
        let refuse = || seccomp::refuse(libc::SYS_prlimit64);
        assert_eq!(asked_on_a_host_thread(refuse, limits::stack_bytes), None);
    }

    #[test]
    fn a_thread_for_the_host_has_the_processs_limit_for_a_stack_and_no_less_than_is_usual() {
        let mib = |mib: usize| mib << 20;
        let limited = |bytes: usize| host_stack_bytes(Some(bytes as u64));
        assert_eq!((limited(mib(64)), limited(mib(8)), limited(mib(1))), (mib(64), mib(8), mib(8)));
        assert_eq!(host_stack_bytes(None), mib(8), "unlimited is no size");
    }
}
