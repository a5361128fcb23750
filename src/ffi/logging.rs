//! Where the library's messages go: standard error, or the host's own sink.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::ffi::{c_char, c_void};
use std::panic::PanicHookInfo;
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use log::{Level, Log, Metadata, Record};

use crate::helper::HelperError;
use crate::sys::cancel;

use super::boundary::{checked, infallible};
use super::c_text;
use super::forked;
use crate::sys::signals;
use super::callbacks::{mako_raft_destructor, mako_raft_log_sink, Context};
use super::mako_raft_status;
use super::message_queue::Message;
use super::message_writer::{Sink, WRITER};
use super::modules::Purpose;

/// `RUST_LOG` filters both; without it, `info` and above.
struct Messages(env_logger::Logger);

impl Log for Messages {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        self.0.enabled(metadata)
    }

    fn log(&self, record: &Record<'_>) {
        if self.0.matches(record) {
            say(record.level(), record.target(), record.args().to_string());
        }
    }

    fn flush(&self) {
        WRITER.flush();
    }
}

fn say(level: Level, target: &str, text: String) {
    WRITER.say(Message { said: SystemTime::now(), level, target: target.to_owned(), text });
}

/// Whether the process's logger is ours. It is not where the host, another user of the `log` crate in the same program, had
/// installed its own before.
static IS_OURS: OnceLock<bool> = OnceLock::new();

/// Makes sure that messages go somewhere: installs our logger, once, unless the process has one. False: it has.
pub(super) fn install() -> bool {
    *IS_OURS.get_or_init(|| {
        watch_panics();
        let filter = env_logger::Env::default().default_filter_or("info");
        let messages = Messages(env_logger::Builder::from_env(filter).build());
        let level = messages.0.filter();
        let is_ours = log::set_boxed_logger(Box::new(messages)).is_ok();
        if is_ours {
            log::set_max_level(level);
        }
        is_ours
    })
}

/// Passes on what a call returns when the messages that it caused are written, so that the process may end: or after a moment,
/// where nobody takes them.
pub(super) fn settled<T>(outcome: T) -> T {
    let _held_off = cancel::hold_off();
    if !forked::is_child() {
        WRITER.settle();
    }
    outcome
}

/// A panic's own line is written by whatever hook there is, on a thread that may have the host's signal mask. One on a thread of
/// ours goes the way of the messages: the thread has to end, also where standard error takes nothing.
fn watch_panics() {
    // A thread that panics may not change the hook.
    if !std::thread::panicking() {
        let former = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let is_told = IS_OURS.get() == Some(&true) && tell_panic_of_ours(panic);
            if !is_told {
                signals::without_sigpipe(|| former(panic));
            }
        }));
    }
}

/// False: it is on another's thread.
fn tell_panic_of_ours(panic: &PanicHookInfo<'_>) -> bool {
    let thread = std::thread::current();
    let Some(name) = thread.name().filter(|name| name.starts_with("mako-r")) else { return false };
    let backtrace = Backtrace::capture();
    let trace = match backtrace.status() {
        BacktraceStatus::Captured => format!("\n{backtrace}"),
        _ => String::new(),
    };
    say(Level::Error, "mako_raft::panic", format!("thread {name} {panic}{trace}"));
    // A second panic behind this one aborts the process.
    WRITER.flush();
    true
}

/// Sends the library's messages to `sink` in place of standard error, from now on; a null `sink`
/// returns to standard error. RUST_LOG filters either way (default: info). May be called at any
/// time, also before mako_raft_setup. What was said before goes to the former sink; when this returns,
/// that is called no more and its destructor has been called. Where a call of it stands still for a second,
/// or is the caller of this function, the destructor is called when that call returns.
/// When the process exits, the sink gets what was said until then; later messages go to standard error.
///
/// Errors: MAKO_RAFT_ORDER where the program, being written in Rust, has installed a logger of its
/// own: messages go there.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_set_log_sink(
    sink: mako_raft_log_sink,
    context: *mut c_void,
    destructor: mako_raft_destructor,
) -> mako_raft_status {
    let function = sink.map_or(std::ptr::null(), |sink| sink as *const c_void);
    let context = Context::new(context, destructor).with(function, Purpose::Sink);
    checked(|| {
        if !install() {
            let text = "the program has installed its own logger, which receives the messages";
            return Err(HelperError::Order(text.to_owned()));
        }
        WRITER.replace_sink(sink.map(|call| Arc::new(Sink::new(call, context))));
        Ok(())
    })
}

/// Writes `message` where the library's own messages go. `level` as in mako_raft_log_sink; a value
/// outside 1..5 counts as the nearest. A null message is ignored. Returns when the message is written, or when
/// its reader, or the host's sink, has taken none for a second: the process may end next.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_log(level: i32, message: *const c_char) {
    if forked::is_child() {
        // SAFETY: null or a C string.
        return unsafe { c_text::read_lossy(message) }.map_or((), |message| forked::write_line(&message));
    }
    infallible((), || {
        install();
        let level = match level {
            ..=1 => Level::Error,
            2 => Level::Warn,
            3 => Level::Info,
            4 => Level::Debug,
            5.. => Level::Trace,
        };
        // SAFETY: null or a C string.
        if let Ok(message) = unsafe { c_text::read_lossy(message) } {
            log::log!(target: "mako_raft::host", level, "{message}");
            WRITER.settle();
        }
    });
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    #[test]
    fn what_a_panic_writes_raises_no_sigpipe() {
        static MASK: AtomicU64 = AtomicU64::new(0);
        const NAME: &str = "panics on purpose";
        let default = std::panic::take_hook();
        // Other tests of this program may panic meanwhile: they get the usual line.
        std::panic::set_hook(Box::new(move |panic| match std::thread::current().name() {
            Some(NAME) => MASK.store(signals::mask(), Ordering::SeqCst),
            _ => default(panic),
        }));
        watch_panics();
        let panicking = std::thread::Builder::new().name(NAME.into()).spawn(|| {
            let before = signals::mask();
            assert!(std::panic::catch_unwind(|| panic!("as a defect would")).is_err());
            (before, signals::mask())
        });
        let (before, after) = panicking.expect("a thread").join().expect("the panic was caught");
        drop(std::panic::take_hook());
        let sigpipe = 1 << (libc::SIGPIPE - 1);
        assert_eq!((MASK.load(Ordering::SeqCst), after), (before | sigpipe, before));
        assert_eq!(before & sigpipe, 0, "or this shows nothing");
    }
}
