//! One thread writes what all others say: a reader of standard error, or a sink of the host's, that stands still holds up that
//! thread and nobody who replicates.
//!
//! The thread starts with the first message and lives while the library is set up; outside of that it ends when all is written. Who must know
//! that a message is written, since the process may end next, waits for it: for a moment, and not at all where the reader is
//! known to stand still.

use std::cell::{Cell, UnsafeCell};
use std::ffi::{c_char, c_void};
use std::io;
use std::os::fd::AsFd;
use std::panic::{catch_unwind, AssertUnwindSafe};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, Once, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rustix::event::{poll, PollFd, PollFlags};
use rustix::io::Errno;

use crate::helper::{self, inside_callback};
use crate::sys::{affinity, cancel};

use super::callbacks::Context;
use super::message_queue::{Message, MessageQueue};
use super::{c_text, exiting};
use crate::sys::joining::join_before;
use crate::sys::signals;

/// A reader that takes no line for so long stands still: nobody waits for it any more.
const LINE_PATIENCE: Duration = Duration::from_secs(1);
/// The longest wait for a reader that is slow.
const PATIENCE: Duration = Duration::from_secs(5);

pub(super) type SinkFunction = unsafe extern "C" fn(*mut c_void, i32, *const c_char, *const c_char);

/// The host's own.
pub(super) struct Sink {
    call: SinkFunction,
    context: Context,
    has_returned: AtomicBool,
}

/// See the module.
pub(super) struct MessageWriter {
    state: Mutex<State>,
    said: Condvar,
    written: Condvar,
}

struct State {
    queue: MessageQueue,
    /// Standard error where there is none.
    sink: Option<Arc<Sink>>,
    /// The last one that was started; it may have ended.
    thread: Option<JoinHandle<()>>,
    /// It will look at the queue again.
    is_running: bool,
    /// When the message that is being written was taken.
    writing_since: Option<Instant>,
}

impl State {
    /// How many messages were written, ever.
    fn written(&self) -> u64 {
        self.queue.taken() - u64::from(self.writing_since.is_some())
    }
}

thread_local! {
    /// This thread writes a message. No destructor, so it works in `thread_local` ones.
    static IS_WRITING: Cell<bool> = const { Cell::new(false) };
    /// This thread goes through the handlers and destructors of the exit, behind [`at_exit`].
    static IS_EXITING: Cell<bool> = const { Cell::new(false) };
}

/// The process's.
pub(super) static WRITER: MessageWriter = MessageWriter::new();

impl MessageWriter {
    const fn new() -> Self {
        let state = State {
            queue: MessageQueue::new(),
            sink: None,
            thread: None,
            is_running: false,
            writing_since: None,
        };
        Self { state: Mutex::new(state), said: Condvar::new(), written: Condvar::new() }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes `message` over and waits for nothing, unless the process ends. What a sink itself causes on its thread is dropped.
    pub fn say(&'static self, message: Message) {
        if IS_WRITING.get() {
            return;
        }
        watch_the_process();
        self.take_over(message);
        if IS_EXITING.get() {
            self.flush();
        }
    }

    fn take_over(&'static self, message: Message) {
        let mut state = self.lock();
        if !state.queue.push(message) {
            helper::count_dropped_message();
        }
        self.see_to(state);
    }

    /// Has a thread look at the queue.
    fn see_to(&'static self, mut state: MutexGuard<'static, State>) {
        if !state.is_running {
            let body = || self.run();
            let builder = std::thread::Builder::new().name("mako-raft-lines".into());
            match signals::blocked(|| builder.spawn(body)) {
                Ok(thread) => (state.thread, state.is_running) = (Some(thread), true),
                // No thread is left for it: better late than never.
                Err(_) => return drop(self.write_all(state)),
            }
        }
        self.said.notify_one();
    }

    fn run(&self) {
        helper::mark_own_thread();
        cancel::hold_off_for_good();
        affinity::inherit_from_process();
        let mut state = self.lock();
        loop {
            state = self.write_all(state);
            if !super::is_in_use() {
                state.is_running = false;
                return;
            }
            state = self.said.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Writes until nothing is left, unless another thread does.
    fn write_all<'a>(&'a self, mut state: MutexGuard<'a, State>) -> MutexGuard<'a, State> {
        while state.writing_since.is_none() {
            let Some(message) = state.queue.take() else { break };
            state.writing_since = Some(Instant::now());
            let sink = state.sink.clone();
            drop(state);
            IS_WRITING.set(true);
            // Where a sink was replaced meanwhile its destructor runs here. A panic costs the line.
            let _ = catch_unwind(AssertUnwindSafe(move || match sink {
                Some(sink) => sink.write(&message),
                None => {
                    signals::without_sigpipe(|| write_to_stderr(message.to_string().as_bytes()))
                }
            }));
            IS_WRITING.set(false);
            state = self.lock();
            state.writing_since = None;
            self.written.notify_all();
        }
        state
    }

    /// Returns when all that was said before is written, or its reader has stood still for a moment. Does not wait for the
    /// very sink that calls.
    pub fn flush(&self) {
        let state = self.lock();
        let end = state.queue.end();
        drop(self.wait_until_written(state, end));
    }

    fn wait_until_written<'a>(
        &'a self,
        mut state: MutexGuard<'a, State>,
        end: u64,
    ) -> MutexGuard<'a, State> {
        let began = Instant::now();
        while state.written() < end && !IS_WRITING.get() {
            let line_began = state.writing_since.unwrap_or(began);
            let until = (line_began + LINE_PATIENCE).min(began + PATIENCE);
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            state =
                self.written.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0;
        }
        state
    }

    /// The calling thread will never come back from the message that it writes: another one writes the rest.
    fn hand_over(&'static self) {
        let mut state = self.lock();
        (state.is_running, state.writing_since) = (false, None);
        self.see_to(state);
    }

    /// [`Self::flush`]; and where the library is not set up, no thread is left either.
    pub fn settle(&self) {
        self.flush();
        if super::is_in_use() || IS_WRITING.get() {
            return;
        }
        let thread = self.lock().thread.take();
        self.said.notify_all();
        let left_alone =
            thread.and_then(|thread| join_before(thread, Instant::now() + LINE_PATIENCE).err());
        if left_alone.is_some() {
            self.lock().thread = left_alone;
        }
    }

    /// What was said before goes to the former sink, as far as that takes it; once this returns it is called no more, unless a
    /// call stands still.
    pub fn replace_sink(&self, sink: Option<Arc<Sink>>) {
        self.flush();
        let mut state = self.lock();
        let former = std::mem::replace(&mut state.sink, sink);
        let begun = state.queue.taken();
        drop(self.wait_until_written(state, begun));
        // Outside the lock: this may run the host's destructor.
        drop(former);
    }
}

impl Sink {
    pub fn new(call: SinkFunction, context: Context) -> Self {
        Self { call, context, has_returned: AtomicBool::new(false) }
    }

    fn write(&self, message: &Message) {
        let (target, text) = (c_text::own(&message.target), c_text::own(&message.text));
        // SAFETY: both texts live through the call, and the context as long as `self`.
        let call = || unsafe {
            (self.call)(
                self.context.pointer(),
                message.level as i32,
                target.as_ptr(),
                text.as_ptr(),
            );
        };
        inside_callback(|| exiting::call_host(call));
        exiting::note_first(&self.has_returned);
    }
}

/// Past the lock of Rust's own standard error, which a child of fork would find locked for ever.
fn write_to_stderr(mut line: &[u8]) {
    let stderr = io::stderr();
    while !line.is_empty() {
        match rustix::io::write(stderr.as_fd(), line) {
            Ok(written) => line = &line[written..],
            Err(Errno::INTR) => {}
            // The host, or who shares the pipe with it, has made it non-blocking.
            Err(Errno::AGAIN) => drop(poll(&mut [PollFd::new(&stderr, PollFlags::OUT)], None)),
            // There is nowhere else to say it.
            Err(_) => return,
        }
    }
}

/// From now on the exit waits for what was said, and a child of fork has no part in it.
pub(super) fn watch_the_process() {
    static WATCHED: Once = Once::new();
    WATCHED.call_once(|| {
        // SAFETY: functions of this library, which is never unloaded (-z nodelete). Where the system has no memory left for
        // them, the last lines may be lost, and a child that was forked while somebody wrote has no messages.
        unsafe {
            libc::atexit(at_exit);
            libc::pthread_atfork(Some(before_fork), Some(in_parent), Some(in_child));
        }
    });
}

/// A sink is gone by then (`exiting.rs`).
extern "C" fn at_exit() {
    IS_EXITING.set(true);
    // exit() was called inside the sink.
    if IS_WRITING.replace(false) {
        WRITER.hand_over();
    }
    WRITER.flush();
}

// --- fork ---------------------------------------------------------------------------------------

/// The lock, from just before a fork to just behind it.
struct AtFork(UnsafeCell<Option<MutexGuard<'static, State>>>);

// SAFETY: only the thread that forks touches it, and only while it holds the lock.
unsafe impl Sync for AtFork {}

static AT_FORK: AtFork = AtFork(UnsafeCell::new(None));

extern "C" fn before_fork() {
    let state = WRITER.lock();
    // SAFETY: this thread holds the lock from here to `behind_fork`.
    unsafe { *AT_FORK.0.get() = Some(state) };
}

fn behind_fork() -> Option<MutexGuard<'static, State>> {
    // SAFETY: this thread, or its copy in the child, has held the lock since `before_fork`.
    unsafe { (*AT_FORK.0.get()).take() }
}

extern "C" fn in_parent() {
    drop(behind_fork());
}

/// A child has no such thread, and what was not written yet is the parent's to write. Allocates and frees nothing.
extern "C" fn in_child() {
    let Some(mut state) = behind_fork() else { return };
    std::mem::forget(std::mem::replace(&mut state.queue, MessageQueue::new()));
    std::mem::forget(state.thread.take());
    (state.is_running, state.writing_since) = (false, None);
}

#[cfg(test)]
mod tests {
    use std::ffi::CStr;
    use std::sync::mpsc::{channel, Receiver, Sender};
    use std::time::SystemTime;

    use log::Level;

    use super::*;

    const SOON: Duration = Duration::from_secs(30);

    /// A sink that tells what it got, and returns when it may.
    struct Slow {
        got: Sender<String>,
        may_return: Mutex<Receiver<()>>,
    }

    unsafe extern "C" fn slow(
        context: *mut c_void,
        _level: i32,
        _target: *const c_char,
        text: *const c_char,
    ) {
        // SAFETY: the tests pass a live `Slow`, and the text is a C string.
        let (sink, text) = unsafe { (&*context.cast::<Slow>(), CStr::from_ptr(text)) };
        sink.got.send(text.to_str().unwrap().to_owned()).unwrap();
        // Both: a permission, or that there will be none.
        let _ = sink.may_return.lock().unwrap().recv();
    }

    unsafe extern "C" fn destroy(context: *mut c_void) {
        // SAFETY: made by `Box::into_raw` in `slow_sink`.
        drop(unsafe { Box::from_raw(context.cast::<Slow>()) });
    }

    /// What it gets (until it is destroyed), and how to let it return.
    fn slow_sink() -> (Arc<Sink>, Receiver<String>, Sender<()>) {
        let ((got, gets), (let_return, may_return)) = (channel(), channel());
        let slow_sink = Box::new(Slow { got, may_return: Mutex::new(may_return) });
        let context = Context::new(Box::into_raw(slow_sink).cast(), Some(destroy));
        (Arc::new(Sink::new(slow, context)), gets, let_return)
    }

    fn writer() -> &'static MessageWriter {
        Box::leak(Box::new(MessageWriter::new()))
    }

    fn say(writer: &'static MessageWriter, text: &str) {
        writer.say(Message {
            said: SystemTime::now(),
            level: Level::Info,
            target: String::new(),
            text: text.into(),
        });
    }

    #[test]
    fn a_sink_that_stands_still_holds_up_nobody_and_gets_the_rest_in_order() {
        let (writer, (sink, gets, let_return)) = (writer(), slow_sink());
        writer.replace_sink(Some(sink));
        say(writer, "first");
        assert_eq!(gets.recv_timeout(SOON).unwrap(), "first");
        let long = "x".repeat(1 << 20);
        (0..10).for_each(|_| say(writer, &long));
        say(writer, "behind the gap");
        writer.flush();
        let began = Instant::now();
        (0..1_000).for_each(|_| writer.flush());
        assert!(began.elapsed() < LINE_PATIENCE, "who is known to stand still is not waited for");
        drop(let_return);
        for _ in 0..3 {
            assert_eq!(gets.recv_timeout(SOON).unwrap().len(), long.len());
        }
        assert!(gets.recv_timeout(SOON).unwrap().starts_with("8 messages were dropped here"));
        writer.flush();
        say(writer, "after it");
        assert_eq!(gets.recv_timeout(SOON).unwrap(), "after it");
        writer.settle();
        assert!(writer.lock().thread.is_none(), "nothing is set up: no thread is left");
    }

    #[test]
    fn a_sink_gets_what_was_said_before_it_was_replaced_and_is_destroyed_behind_its_last_call() {
        let (writer, (sink, gets, let_return)) = (writer(), slow_sink());
        writer.replace_sink(Some(sink));
        let_return.send(()).unwrap();
        let_return.send(()).unwrap();
        say(writer, "one");
        say(writer, "two");
        let (next, next_gets, next_let_return) = slow_sink();
        writer.replace_sink(Some(next));
        assert_eq!(gets.iter().collect::<Vec<_>>(), ["one", "two"]);
        say(writer, "three");
        assert_eq!(next_gets.recv_timeout(SOON).unwrap(), "three");
        // It stands still: the wait for it ends, and its destructor waits for it.
        writer.replace_sink(None);
        assert!(next_gets
            .try_recv()
            .is_err_and(|error| error == std::sync::mpsc::TryRecvError::Empty));
        drop(next_let_return);
        assert!(next_gets
            .recv_timeout(SOON)
            .is_err_and(|error| error == std::sync::mpsc::RecvTimeoutError::Disconnected));
    }

    #[test]
    fn a_sink_may_replace_itself() {
        static ITSELF: MessageWriter = MessageWriter::new();
        unsafe extern "C" fn once(
            context: *mut c_void,
            _level: i32,
            _target: *const c_char,
            _text: *const c_char,
        ) {
            say(&ITSELF, "dropped: a sink caused it");
            ITSELF.flush();
            ITSELF.replace_sink(None);
            // SAFETY: `destroyed` sends on it only behind this call, and it lives as long as the test.
            unsafe { &*context.cast::<Sender<&str>>() }.send("called").unwrap();
        }
        unsafe extern "C" fn destroyed(context: *mut c_void) {
            // SAFETY: as above.
            unsafe { &*context.cast::<Sender<&str>>() }.send("destroyed").unwrap();
        }
        let (tell, told) = channel::<&str>();
        let context = Context::new(std::ptr::from_ref(&tell).cast_mut().cast(), Some(destroyed));
        ITSELF.replace_sink(Some(Arc::new(Sink::new(once, context))));
        say(&ITSELF, "to the sink");
        assert_eq!(
            [told.recv_timeout(SOON), told.recv_timeout(SOON)],
            [Ok("called"), Ok("destroyed")]
        );
        ITSELF.settle();
    }
}
