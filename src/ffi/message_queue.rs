//! What the library has said and nobody has written yet: in order, and bounded.
//!
//! A message that finds no room is dropped, and so is every later one until all before it is written. So there is one gap and
//! one line that says how long it is, in its place.

use std::collections::VecDeque;
use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

use log::Level;

/// Room for some ten thousand lines: a reader that stands still for as long as a container runtime restarts costs none.
const QUEUE_BYTES_MAX: usize = 4 << 20;
/// The target of the line about a gap.
const OWN_TARGET: &str = "mako_raft::messages";

/// One message, as it was said.
pub(super) struct Message {
    pub said: SystemTime,
    pub level: Level,
    pub target: String,
    pub text: String,
}

impl Message {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.target.len() + self.text.len()
    }
}

/// The line on standard error, with its newline: `[2026-12-18T23:50:22.123Z INFO  mako_raft::helper] text`. Further lines of
/// a text are indented.
impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { said, level, target, text } = self;
        // A clock before 1970 was never set.
        write!(f, "[{} {level:<5}", humantime::format_rfc3339_millis(UNIX_EPOCH.max(*said)))?;
        if !target.is_empty() {
            write!(f, " {target}")?;
        }
        writeln!(f, "] {}", text.replace('\n', "\n    "))
    }
}

/// See the module.
pub(super) struct MessageQueue {
    messages: VecDeque<Message>,
    bytes: usize,
    /// Dropped since the last message that is here.
    gap: u64,
    taken: u64,
}

impl MessageQueue {
    pub const fn new() -> Self {
        Self { messages: VecDeque::new(), bytes: 0, gap: 0, taken: 0 }
    }

    /// False: there was no room, and it is dropped.
    pub fn push(&mut self, message: Message) -> bool {
        let bytes = message.bytes();
        let has_room =
            self.gap == 0 && (self.bytes + bytes <= QUEUE_BYTES_MAX || self.messages.is_empty());
        if has_room {
            self.bytes += bytes;
            self.messages.push_back(message);
        } else {
            self.gap += 1;
        }
        has_room
    }

    /// The next to be written.
    pub fn take(&mut self) -> Option<Message> {
        let next = match self.messages.pop_front() {
            Some(message) => {
                self.bytes -= message.bytes();
                message
            }
            None if self.gap > 0 => gap_message(std::mem::take(&mut self.gap)),
            None => return None,
        };
        self.taken += 1;
        Some(next)
    }

    /// How many were taken, ever.
    pub fn taken(&self) -> u64 {
        self.taken
    }

    /// What [`Self::taken`] will be when all that was said until now is written.
    pub fn end(&self) -> u64 {
        self.taken + self.messages.len() as u64 + u64::from(self.gap > 0)
    }
}

fn gap_message(dropped: u64) -> Message {
    let text = format!(
        "{dropped} messages were dropped here because standard error or the host's log sink was \
         blocked; the replica was not affected. Check the log collector"
    );
    Message { said: SystemTime::now(), level: Level::Warn, target: OWN_TARGET.into(), text }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use log::{Log as _, Record};

    use super::*;

    fn message(text: &str) -> Message {
        Message {
            said: UNIX_EPOCH,
            level: Level::Info,
            target: "mako_raft".into(),
            text: text.into(),
        }
    }

    fn texts(queue: &mut MessageQueue) -> Vec<String> {
        std::iter::from_fn(|| queue.take()).map(|message| message.text).collect()
    }

    #[test]
    fn what_finds_no_room_leaves_one_gap_and_a_line_in_its_place() {
        let mut queue = MessageQueue::new();
        let long = "x".repeat(QUEUE_BYTES_MAX / 2 - 1_000);
        assert!(
            queue.push(message(&long))
                && queue.push(message("between"))
                && queue.push(message(&long))
        );
        assert!(!queue.push(message(&long)), "there is room for two");
        assert!(!queue.push(message("short")), "it would stand before one that was said earlier");
        let end = queue.end();
        assert_eq!(queue.take().map(|message| message.text.len()), Some(long.len()));
        assert!(!queue.push(message("the gap is still behind others")));
        let rest = texts(&mut queue);
        assert_eq!((rest[0].as_str(), rest[1].len(), rest.len()), ("between", long.len(), 3));
        assert!(rest[2].starts_with("3 messages were dropped here"), "{}", rest[2]);
        assert_eq!((queue.taken(), queue.end()), (end, end));
        assert!(queue.push(message("again")));
        assert_eq!(texts(&mut queue), ["again"]);
    }

    #[test]
    fn a_message_longer_than_the_whole_queue_is_written_when_nothing_else_waits() {
        let mut queue = MessageQueue::new();
        assert!(queue.push(message(&"x".repeat(2 * QUEUE_BYTES_MAX))));
        assert!(!queue.push(message("behind it")));
    }

    /// Scripts of operators know this format.
    #[test]
    fn a_line_is_what_env_logger_makes_of_the_record() {
        #[derive(Clone, Default)]
        struct Written(Arc<Mutex<Vec<u8>>>);
        impl std::io::Write for Written {
            fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
                self.0.lock().unwrap().extend(bytes);
                Ok(bytes.len())
            }
            fn flush(&mut self) -> std::io::Result<()> {
                Ok(())
            }
        }
        let written = Written::default();
        let theirs = env_logger::Builder::new()
            .filter_level(log::LevelFilter::Trace)
            .target(env_logger::Target::Pipe(Box::new(written.clone())))
            .format_timestamp(None)
            .build();
        for (level, target, text) in
            [(Level::Info, "mako_raft::helper", "one\ntwo\n"), (Level::Error, "", "")]
        {
            theirs.log(
                &Record::builder().level(level).target(target).args(format_args!("{text}")).build(),
            );
            let line = std::mem::take(&mut *written.0.lock().unwrap());
            let ours =
                Message { said: UNIX_EPOCH, level, target: target.into(), text: text.into() }
                    .to_string();
            assert_eq!(
                ours.replace("1970-01-01T00:00:00.000Z ", ""),
                String::from_utf8(line).unwrap()
            );
        }
    }
}
