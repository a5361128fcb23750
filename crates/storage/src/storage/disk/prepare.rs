//! Makes the next segment ready before it is needed.
//!
//! A segment is ready when its space is reserved, its header is synced under a fresh salt, and its name
//! is durable: from then on only records are written to it. With [`Prepare::InBackground`] a thread does
//! this, and fills the file with zeros in step with what the log writes in small synced pieces: syncing
//! blocks that were written before needs no journal commit of the file system. Large writes gain
//! nothing from that and cost the disk twice, so they do not make it go on.
//!
//! With each segment, and every few seconds, it looks how many more there is room for. While nothing is asked of it, it removes segments that a log
//! start has made void: a long log has thousands.
//!
//! It also writes the mark of what is synced, and verifies the full segments (`integrity/`), so that neither delays a commit.
//!
//! The same thread syncs segments that are full where the log itself does not sync
//! ([`Durability::Os`](super::Durability::Os)), so that damage to old segments is recognised there too. Where that fails,
//! the system may drop what was written before it has it on the disk, so it stops the log as a failed write does.

use std::io::IoSlice;
use std::sync::mpsc::{sync_channel, Receiver, RecvTimeoutError, SyncSender, TryRecvError};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::sys::affinity;

use super::beginning::Obsolete;
use super::directory::Directory;
use super::error::DiskError;
use super::files::{LogFile, OpenMode};
use super::integrity::{Mark, MarkFile, Scrubber};
use super::room::{Room, RoomLeft, SEGMENTS_FEW};
use super::segment::{self, Segment};
use super::spares::Spares;
use super::Prepare;

/// The file that is to become a segment; a recycled one waits under this name too.
pub(super) const SPARE_NAME: &str = "spare.log";
/// Zeros are written and synced in pieces of this size, so that a sync of the log waits for at most one.
const FILL_BYTES: usize = 1 << 20;
/// Requests on their way to the thread. A fill that finds no place is dropped: the segment is then used
/// with fewer zeros.
const REQUESTS_MAX: usize = 4;
/// Only syncs of less than this gain from blocks that were written before.
pub(super) const SMALL_SYNC_BYTES: u64 = 128 << 10;
/// A spare that is deleted this many times in a row stops the log.
const SPARE_ATTEMPTS_MAX: usize = 100;
/// Other programs can fill the disk too, so free space is also checked while no segment is completed.
const FREE_SPACE_INTERVAL: Duration = Duration::from_secs(5);

/// What preparing needs to know.
#[derive(Clone)]
pub(super) struct Workshop {
    pub directory: Directory,
    pub spares: Spares,
    pub segment_bytes: u64,
    /// The length of the segment that is made next.
    pub spare_bytes: u64,
    pub incarnation: u32,
}

enum Request {
    /// Start on this segment, which is to have this length.
    Begin(u32, u64),
    /// Write one more piece of zeros.
    Fill,
    /// Finish the segment and hand it over.
    Finish,
    /// Sync a full segment.
    Sync(Segment),
    /// Remove the segments before this one, and keep up to this many spares.
    RemoveBefore(u32, usize),
    /// Record how far the log is synced.
    Mark(Mark),
}

/// What is known of the full segments that a log left to be synced.
#[derive(Default)]
struct Sealing {
    /// All up to this one are synced; 0 for none. Stays where it is behind the first that could not be.
    last: u32,
    /// Why that could not be, until the log is told.
    error: Option<DiskError>,
    failed: bool,
}

impl Sealing {
    fn sync(sealing: &Mutex<Self>, full: &Segment) {
        // What comes behind a segment that is not synced can't be called synced either.
        if sealing.lock().failed {
            return;
        }
        let synced = full.sync();
        let mut sealing = sealing.lock();
        match synced {
            Ok(()) => {
                sealing.last = full.number;
                drop(sealing);
                full.forget();
            }
            Err(error) => (sealing.failed, sealing.error) = (true, Some(error)),
        }
    }
}

/// Hands out segments that are ready.
pub(super) struct Preparer {
    workshop: Workshop,
    thread: Option<Thread>,
    sealing: Arc<Mutex<Sealing>>,
    room_left: Arc<RoomLeft>,
    /// Bytes written in small synced pieces that no fill was asked for yet.
    credit: u64,
    /// Used only if there is no thread.
    mark_file: MarkFile,
}

struct Thread {
    requests: Option<SyncSender<Request>>,
    ready: Receiver<Result<Segment, DiskError>>,
    handle: Option<JoinHandle<()>>,
}

impl Preparer {
    /// Starts the thread when `mode` has one, on the segment `next`.
    pub fn start(workshop: Workshop, mode: Prepare, next: u32) -> Result<Self, DiskError> {
        let room_left = Arc::new(RoomLeft::new(workshop.segment_bytes));
        let mut preparer = Self { workshop, thread: None, sealing: Arc::default(), room_left, credit: 0, mark_file: MarkFile::default() };
        if mode == Prepare::InBackground {
            preparer.thread = Some(preparer.spawn()?);
            preparer.begin(next);
        }
        Ok(preparer)
    }

    fn spawn(&self) -> Result<Thread, DiskError> {
        let (requests, inbox) = sync_channel(REQUESTS_MAX);
        // One segment is asked for at a time, so one answer at most is on its way.
        let (answers, ready) = sync_channel(1);
        let (workshop, sealing, room) = (self.workshop.clone(), self.sealing.clone(), Room::default());
        let (obsolete, room_left) = (Obsolete::default(), self.room_left.clone());
        let (room_looked_at, mark_file, scrubber) = (Instant::now(), MarkFile::default(), Scrubber::new(Instant::now()));
        let worker = Worker { workshop, current: None, sealing, room, room_left, room_looked_at, obsolete, mark_file, scrubber };
        let handle = std::thread::Builder::new()
            .name("mako-raft-disk".into())
            .spawn(move || {
                affinity::inherit_from_process();
                worker.run(inbox, answers);
            })
            .map_err(|e| DiskError::io("start a thread for", &self.workshop.directory.path, e))?;
        Ok(Thread { requests: Some(requests), ready, handle: Some(handle) })
    }

    /// Waits while the thread is `REQUESTS_MAX` requests behind: for as long as the disk takes.
    fn request(&self, request: Request) {
        if let Some(requests) = self.thread.as_ref().and_then(|thread| thread.requests.as_ref()) {
            // A thread that ended has left its error, or none at all, for `take` to find.
            let _ = requests.send(request);
        }
    }

    fn begin(&mut self, number: u32) {
        self.request(Request::Begin(number, self.workshop.spare_bytes));
        // A spare of twice the length of the segment in use would otherwise lack its last piece of zeros.
        self.credit = self.credit.max(FILL_BYTES as u64 / 2);
    }

    /// The log wrote and synced `bytes`.
    pub fn wrote(&mut self, bytes: u64) {
        let Some(requests) = self.thread.as_ref().and_then(|thread| thread.requests.as_ref()) else { return };
        if bytes >= SMALL_SYNC_BYTES {
            return;
        }
        // Two bytes of zeros for each byte of log: ready when the segment in use is half full.
        self.credit += 2 * bytes;
        if self.credit >= FILL_BYTES as u64 {
            self.credit -= FILL_BYTES as u64;
            let _ = requests.try_send(Request::Fill);
        }
    }

    /// The segment `number`, which follows the one in use. Waits until it is ready. The one after it gets `spare_bytes`.
    pub fn take(&mut self, number: u32, spare_bytes: u64) -> Result<Segment, DiskError> {
        if self.thread.is_none() {
            return self.workshop.make(number).inspect(|_| self.workshop.spare_bytes = spare_bytes);
        }
        self.request(Request::Finish);
        let thread = self.thread.as_ref().expect("looked at above");
        let segment = thread.ready.recv().unwrap_or_else(|_| {
            let gone = std::io::Error::other("the thread that prepares segments has ended");
            Err(DiskError::io("prepare", &self.workshop.directory.path, gone))
        })?;
        assert_eq!(segment.number, number, "segments are made in order");
        self.workshop.spare_bytes = spare_bytes;
        self.begin(number + 1);
        Ok(segment)
    }

    /// Where the log does not sync: `full` gets no more records. Syncs it, in the background where there is a thread;
    /// [`Self::sealed`] tells what became of it.
    pub fn sync_later(&mut self, full: Segment) {
        match self.thread {
            Some(_) => self.request(Request::Sync(full)),
            None => Sealing::sync(&self.sealing, &full),
        }
    }

    /// Writes the mark, in the background if there is a thread. Returns false if that thread is busy and `waits` is not set.
    pub fn mark(&mut self, mark: Mark, waits: bool) -> bool {
        match self.thread.as_ref().and_then(|thread| thread.requests.as_ref()) {
            Some(requests) if !waits => return requests.try_send(Request::Mark(mark)).is_ok(),
            Some(_) => self.request(Request::Mark(mark)),
            None => self.mark_file.write(&self.workshop.directory, mark),
        }
        true
    }

    /// How much is left for the log.
    pub fn room_left(&self) -> &Arc<RoomLeft> {
        &self.room_left
    }

    /// The segment `first` begins with a log start or a checkpoint that is synced: removes those before it, in the background
    /// where there is a thread.
    pub fn remove_before(&self, first: u32, spares_wanted: usize) {
        match self.thread {
            Some(_) => self.request(Request::RemoveBefore(first, spares_wanted)),
            None => {
                let mut obsolete = Obsolete::before(&self.workshop.directory, first, spares_wanted);
                while obsolete.remove_one(&self.workshop.spares) {}
            }
        }
    }

    /// Every segment up to this number is known to be synced by [`Self::sync_later`]; 0 for none. The error of a sync
    /// that failed comes once, and no later segment counts as synced.
    pub fn sealed(&self) -> Result<u32, DiskError> {
        let mut sealing = self.sealing.lock();
        sealing.error.take().map_or(Ok(sealing.last), Err)
    }
}

impl Drop for Preparer {
    fn drop(&mut self) {
        let Some(thread) = &mut self.thread else { return };
        thread.requests = None;
        if let Some(handle) = thread.handle.take() {
            // Nothing is lost with a panic of this thread: what it prepared is made again.
            let _ = handle.join();
        }
        // Of the last segments nobody asked any more. Each opening writes again what is not known to be synced.
        if let Err(error) = self.sealed() {
            log::error!("{error}");
        }
    }
}

impl Workshop {
    /// Makes a segment ready at once, without zeros.
    pub fn make(&self, number: u32) -> Result<Segment, DiskError> {
        let spare = self.spare_to_fill().0?;
        self.finish(number, spare)
    }

    /// Makes a segment ready at once and filled with zeros.
    pub fn make_filled(&self, number: u32) -> Result<Segment, DiskError> {
        let (spare, mut filled) = self.spare_to_fill();
        let spare = spare?;
        while filled < self.spare_bytes {
            filled = self.fill(&*spare, filled)?;
        }
        self.finish(number, spare)
    }

    /// The file to become a segment, with its space reserved. Takes a recycled one where there is one:
    /// no record in it can be taken for one of the new segment, since the salt is new.
    fn spare(&self) -> Result<Arc<dyn LogFile>, DiskError> {
        let file = self.directory.file(SPARE_NAME, OpenMode::CreateIfMissing)?;
        let path = self.directory.path_of(SPARE_NAME);
        file.allocate(self.spare_bytes).map_err(|e| DiskError::io("reserve space for", &path, e))?;
        Ok(file)
    }

    /// The same, and from where on it is to be filled: nowhere, if zeros would use up the space that is reserved for records,
    /// or if it is a compacted segment.
    fn spare_to_fill(&self) -> (Result<Arc<dyn LogFile>, DiskError>, u64) {
        let is_reused = match self.spares.take(SPARE_NAME) {
            Ok(is_reused) => is_reused,
            Err(error) => return (Err(error), self.spare_bytes),
        };
        let spare = self.spare();
        let is_to_fill = !is_reused && spare.as_ref().is_ok_and(|file| file.is_overwritten_in_place());
        (spare, if is_to_fill { 0 } else { self.spare_bytes })
    }

    /// Writes and syncs zeros from `from` on; returns where they end.
    fn fill(&self, file: &dyn LogFile, from: u64) -> Result<u64, DiskError> {
        static ZEROS: [u8; FILL_BYTES] = [0; FILL_BYTES];
        let path = self.directory.path_of(SPARE_NAME);
        let bytes = self.spare_bytes.saturating_sub(from).min(FILL_BYTES as u64);
        file.write_at(&[IoSlice::new(&ZEROS[..bytes as usize])], from)
            .map_err(|e| DiskError::io("fill", &path, e))?;
        file.sync().map_err(|e| DiskError::io("sync", &path, e))?;
        Ok(from + bytes)
    }

    /// Turns the spare file into the segment `number`. If somebody has deleted it, it is created again.
    fn finish(&self, number: u32, mut file: Arc<dyn LogFile>) -> Result<Segment, DiskError> {
        for _ in 1..SPARE_ATTEMPTS_MAX {
            match self.install(number, file) {
                Err(error) if error.is_not_found() => file = self.spare_to_fill().0?,
                result => return result,
            }
        }
        self.install(number, file)
    }

    /// Gives the spare file its header and its name, durably and in this order: a file with a segment's
    /// name always has a good header.
    fn install(&self, number: u32, file: Arc<dyn LogFile>) -> Result<Segment, DiskError> {
        let spare = self.directory.path_of(SPARE_NAME);
        let salt = u64::from(self.incarnation) << 32 | u64::from(number);
        let block = segment::header_block(number, salt);
        file.write_at(&[IoSlice::new(&block)], 0).map_err(|e| DiskError::io("write", &spare, e))?;
        file.sync().map_err(|e| DiskError::io("sync", &spare, e))?;
        self.directory.rename(SPARE_NAME, &segment::name(number))?;
        self.directory.sync()?;
        Ok(Segment { number, path: segment::path(&self.directory.path, number), file, salt })
    }
}

/// The thread's side.
struct Worker {
    workshop: Workshop,
    current: Option<Current>,
    sealing: Arc<Mutex<Sealing>>,
    room: Room,
    room_left: Arc<RoomLeft>,
    room_looked_at: Instant,
    obsolete: Obsolete,
    mark_file: MarkFile,
    scrubber: Scrubber,
}

/// The segment that is being made.
struct Current {
    number: u32,
    /// An error is tried again until the segment is needed: what was in the way then may be gone.
    file: Result<Arc<dyn LogFile>, DiskError>,
    filled: u64,
    warned: bool,
}

impl Current {
    fn begin(number: u32, workshop: &Workshop) -> Self {
        let (file, filled) = workshop.spare_to_fill();
        let mut current = Self { number, file, filled, warned: false };
        current.warn();
        current
    }

    /// Once per segment.
    fn warn(&mut self) {
        let Err(error) = &self.file else { return };
        if !std::mem::replace(&mut self.warned, true) {
            log::warn!(
                "cannot prepare the next segment: {error} (retrying; the log stops only when the current segment is full)"
            );
        }
    }
}

impl Worker {
    fn run(mut self, inbox: Receiver<Request>, answers: SyncSender<Result<Segment, DiskError>>) {
        while let Some(request) = self.next(&inbox) {
            match request {
                Request::Begin(number, bytes) => {
                    self.workshop.spare_bytes = bytes;
                    self.current = Some(Current::begin(number, &self.workshop));
                    self.look_at_room();
                }
                Request::Fill => self.fill(),
                Request::Finish => {
                    let current = self.current.take().expect("asked for after it was begun");
                    let file = current.file.or_else(|_| self.workshop.spare_to_fill().0);
                    let segment = file.and_then(|file| self.workshop.finish(current.number, file));
                    if answers.send(segment).is_err() {
                        return;
                    }
                }
                Request::Sync(full) => Sealing::sync(&self.sealing, &full),
                Request::RemoveBefore(first, spares_wanted) => {
                    self.obsolete = Obsolete::before(&self.workshop.directory, first, spares_wanted);
                    self.scrubber.set_first(first);
                }
                Request::Mark(mark) => {
                    self.mark_file.write(&self.workshop.directory, mark);
                    self.scrubber.set_open(mark.synced.segment);
                }
            }
        }
    }

    /// What is asked for next; `None` when the log is closed. What is still to be removed then, the next opening removes.
    fn next(&mut self, inbox: &Receiver<Request>) -> Option<Request> {
        loop {
            if self.room_looked_at.elapsed() >= FREE_SPACE_INTERVAL {
                self.look_at_room();
            }
            match inbox.try_recv() {
                Ok(request) => return Some(request),
                Err(TryRecvError::Disconnected) => return None,
                Err(TryRecvError::Empty) if self.obsolete.remove_one(&self.workshop.spares) => {}
                Err(TryRecvError::Empty) => match inbox.recv_timeout(self.scrub()) {
                    Err(RecvTimeoutError::Timeout) => {}
                    request => return request.ok(),
                },
            }
        }
    }

    /// Verifies a little more of the log if that is due, and returns the time until there is work again.
    fn scrub(&mut self) -> Duration {
        self.scrubber.poll(&self.workshop.directory, Instant::now());
        self.room_left.set_damaged(self.scrubber.has_found_damage());
        self.scrubber.due().min(self.room_looked_at + FREE_SPACE_INTERVAL).saturating_duration_since(Instant::now())
    }

    /// A file system that does not tell has none to warn of.
    fn look_at_room(&mut self) {
        let Workshop { directory, spares, segment_bytes, .. } = &self.workshop;
        self.room_looked_at = Instant::now();
        spares.keep_reserve();
        let Some(free_bytes) = directory.free_up(SEGMENTS_FEW * segment_bytes).map(|free| free.saturating_add(spares.bytes())) else { return };
        self.room_left.set_free_bytes(free_bytes);
        let seconds_left = self.room_left.seconds();
        self.room.is_cut = self.room_left.is_cut();
        let (line, path) = (self.room.look(free_bytes, *segment_bytes, seconds_left), directory.path.display());
        if let Some(line) = &line {
            log::warn!("durable log: {path}: {line}");
        }
        let is_said = self.room.has_said_rate;
        if let (None, Some(seconds), false) = (line, seconds_left, is_said) {
            self.room.has_said_rate = true;
            let (hours, gigabytes) = (seconds as f64 / 3_600.0, free_bytes / 1_000_000_000);
            log::info!("durable log: {path}: {gigabytes} GB are left for the log, enough for {hours:.1} hours at the present \
                 rate; the log is not being compacted");
        }
    }

    fn fill(&mut self) {
        let Some(current) = &mut self.current else { return };
        match &current.file {
            Err(_) => (current.file, current.filled) = self.workshop.spare_to_fill(),
            Ok(file) if current.filled < self.workshop.spare_bytes => {
                match self.workshop.fill(&**file, current.filled) {
                    Ok(filled) => current.filled = filled,
                    Err(error) => current.file = Err(error),
                }
            }
            Ok(_) => {}
        }
        current.warn();
    }
}
