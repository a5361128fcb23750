//! A retained backup, from its preparation until it has been sent.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::backup::DirectoryStream;
use crate::shard::run_id;
use crate::storage::lease::ScratchFile;

const UNAVAILABLE: &str = "the backup is not prepared yet, or has been fetched already";

pub(super) enum Contents {
    Directory(Box<DirectoryStream>),
    Copy(Arc<ScratchFile>),
}

/// One pass through the contents.
struct Cursor {
    contents: Contents,
    offset: u64,
}

impl Read for Cursor {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let count = match &mut self.contents {
            Contents::Directory(stream) => stream.read(bytes)?,
            Contents::Copy(file) => file.read_at(bytes, self.offset)?,
        };
        self.offset += count as u64;
        Ok(count)
    }
}

/// It owns the cursors, so that its end closes all files, whatever the clients do.
struct Offer {
    length: u64,
    /// `None` once the last pass has begun, which can then close each file that it has sent.
    unread: Option<Contents>,
    bodies: BTreeMap<u64, Cursor>,
}

impl Offer {
    fn cursor(&self) -> Result<Cursor, String> {
        let contents = match self.unread.as_ref().ok_or(UNAVAILABLE)? {
            Contents::Directory(stream) => Contents::Directory(Box::new(stream.share())),
            Contents::Copy(file) => Contents::Copy(file.clone()),
        };
        Ok(Cursor { contents, offset: 0 })
    }
}

enum Stage {
    Preparing,
    Offered(Offer),
    /// It was sent or cancelled.
    Ended,
    Failed(String),
}

struct State {
    stage: Stage,
    used_at: Instant,
}

/// Clones refer to the same backup.
#[derive(Clone)]
pub(super) struct Transfer(Arc<Mutex<State>>);

impl Transfer {
    pub fn new() -> Self {
        Self(Arc::new(Mutex::new(State { stage: Stage::Preparing, used_at: Instant::now() })))
    }

    pub fn offer(&self, contents: Contents, length: u64) {
        let offer = Offer { length, unread: Some(contents), bodies: BTreeMap::new() };
        self.advance(Stage::Offered(offer));
    }

    pub fn fail(&self, cause: &str) {
        self.advance(Stage::Failed(cause.to_owned()));
    }

    pub fn end(&self) {
        self.advance(Stage::Ended);
    }

    fn advance(&self, stage: Stage) {
        let mut state = self.0.lock();
        if matches!(state.stage, Stage::Preparing | Stage::Offered(_)) {
            *state = State { stage, used_at: Instant::now() };
        }
    }

    pub fn has_ended(&self) -> bool {
        matches!(self.0.lock().stage, Stage::Ended | Stage::Failed(_))
    }

    /// The time since it last changed or was asked for.
    pub fn idle_time(&self) -> Duration {
        self.0.lock().used_at.elapsed()
    }

    /// The temporary file that it occupies, if any.
    pub fn copy(&self) -> Option<Arc<ScratchFile>> {
        let state = self.0.lock();
        let Stage::Offered(offer) = &state.stage else { return None };
        match offer.unread.as_ref().or(offer.bodies.values().next().map(|it| &it.contents))? {
            Contents::Copy(file) => Some(file.clone()),
            Contents::Directory(_) => None,
        }
    }

    /// 0 while it is being prepared, and `None` after its end.
    pub fn length(&self) -> Result<Option<u64>, String> {
        let mut state = self.0.lock();
        state.used_at = Instant::now();
        match &state.stage {
            Stage::Preparing => Ok(Some(0)),
            Stage::Offered(offer) => Ok(Some(offer.length)),
            Stage::Ended => Ok(None),
            Stage::Failed(cause) => Err(cause.clone()),
        }
    }

    /// All of it. If this pass `is_last`, the backup ends with it, even if the client goes away.
    pub fn body(&self, is_last: bool) -> Result<Body, String> {
        self.with_offer(|offer| {
            let id = run_id::random();
            offer.bodies.insert(id, offer.cursor()?);
            if is_last {
                offer.unread = None;
            }
            Ok(Body { transfer: self.clone(), id })
        })
    }

    fn with_offer<T>(
        &self,
        action: impl FnOnce(&mut Offer) -> Result<T, String>,
    ) -> Result<T, String> {
        let mut state = self.0.lock();
        state.used_at = Instant::now();
        let Stage::Offered(offer) = &mut state.stage else { return Err(UNAVAILABLE.to_owned()) };
        action(offer)
    }
}

/// The body of a response. An error only truncates that, so the client asks for the cause afterwards.
pub(super) struct Body {
    transfer: Transfer,
    id: u64,
}

impl Read for Body {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let count = self.transfer.with_offer(|offer| {
            let cursor = offer.bodies.get_mut(&self.id).ok_or(UNAVAILABLE)?;
            cursor.read(bytes).map_err(|error| error.to_string())
        });
        count.inspect_err(|cause| self.transfer.fail(cause)).map_err(io::Error::other)
    }
}

impl Drop for Body {
    fn drop(&mut self) {
        let was_last = self.transfer.with_offer(|offer| {
            offer.bodies.remove(&self.id);
            Ok(offer.unread.is_none() && offer.bodies.is_empty())
        });
        if was_last == Ok(true) {
            self.transfer.end();
        }
    }
}
