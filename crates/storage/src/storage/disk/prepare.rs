//! Keeps a change of segment off the path of a commit.
//!
//! With [`Prepare::InBackground`], a thread makes the next segment ready as soon as the log has begun
//! the one before. It fills it with zeros in step with the log's small syncs. Large writes gain
//! nothing from zeros, and would cost the disk twice. It also watches the free space.
//!
//! The same thread *seals* a full segment: it syncs it while the log continues in the next. It does so
//! with [`Durability::Os`](super::Durability::Os) too, so that damage to old segments is recognised.
//! A failure stops the log, because the system may then drop what it has not written.
//!
//! # Design
//!
//! - A change of segment adds no sync to a commit's wait. One thread makes the next segment durable
//!   ahead of time, and syncs the full one while the writer syncs the new one. The acknowledgement
//!   needs both. Another thread removes old segments.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{sync_channel, Receiver, RecvTimeoutError, SyncSender, TryRecvError};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::background::Background;
use super::error::DiskError;
use super::growth;
use super::room::{Room, RoomLeft};
use super::segment::Segment;
use super::workshop::{EmptySegment, Workshop, FILL_BYTES};
use super::Prepare;

/// Only syncs of less than this gain from blocks that were written before.
const SMALL_SYNC_BYTES: u64 = 128 << 10;
/// Other programs can fill the disk too, so free space is also checked while no segment is completed.
const FREE_SPACE_INTERVAL: Duration = Duration::from_secs(5);
/// The same while little is free, because the writers may be waiting for more.
const LOW_SPACE_INTERVAL: Duration = Duration::from_millis(20);

type Reply<T> = SyncSender<Result<T, DiskError>>;

enum Request {
    /// Make this segment ready, with this length.
    Begin(u32, u64),
    /// Write one more piece of zeros.
    Fill,
    /// Hand the segment over.
    Take(Reply<Segment>),
    Seal(Segment, Reply<()>),
}

/// A full segment that is not known to be synced.
enum Seal {
    Running(Receiver<Result<(), DiskError>>),
    /// Without a thread, it is synced as late as possible, which is the worst order for a crash.
    Deferred(Segment),
}

/// Hands out segments that are ready, and seals those that are full.
pub(super) struct Preparer {
    workshop: Workshop,
    thread: Option<Background<Request>>,
    seal: Option<Seal>,
    room_left: Arc<RoomLeft>,
    /// The zeros that small syncs have earned, and that have not been requested yet.
    credit: u64,
    /// Only one fill is requested at a time, because a change of segment has to wait for it.
    is_filling: Arc<AtomicBool>,
}

impl Preparer {
    /// Starts on the segment `next`, if `mode` has a thread.
    pub fn start(workshop: Workshop, mode: Prepare, next: u32) -> Result<Self, DiskError> {
        let room_left = workshop.spares.room_left().clone();
        let is_filling = Arc::new(AtomicBool::new(false));
        let spawn = || {
            let worker = Worker {
                workshop: workshop.clone(),
                number: next,
                ready: None,
                has_warned: false,
                is_full: false,
                is_filling: is_filling.clone(),
                room: Room::default(),
                room_left: room_left.clone(),
                room_looked_at: Instant::now(),
            };
            Background::spawn("mako-raft-disk", &workshop.directory, move |it| worker.run(&it))
        };
        let thread = (mode == Prepare::InBackground).then(spawn).transpose()?;
        let mut preparer = Self { workshop, thread, seal: None, room_left, credit: 0, is_filling };
        preparer.begin(next);
        Ok(preparer)
    }

    fn begin(&mut self, number: u32) {
        let Some(thread) = &self.thread else { return };
        thread.send(Request::Begin(number, self.workshop.spare_bytes));
        // A segment of twice the length of the one in use would otherwise lack its last piece.
        self.credit = self.credit.clamp(FILL_BYTES / 2, FILL_BYTES);
    }

    /// The log wrote and synced `bytes`.
    pub fn wrote(&mut self, bytes: u64) {
        let Some(thread) = self.thread.as_ref().filter(|_| bytes < SMALL_SYNC_BYTES) else {
            return;
        };
        // With two zeros for each byte, it is filled when the segment in use is half full.
        self.credit += 2 * bytes;
        if self.credit >= FILL_BYTES && !self.is_filling.swap(true, Ordering::Relaxed) {
            self.credit -= FILL_BYTES;
            thread.send(Request::Fill);
        }
    }

    /// The segment `number`, which follows the one in use. Waits if it is not ready yet.
    pub fn take(&mut self, number: u32) -> Result<Segment, DiskError> {
        let Some(thread) = &self.thread else {
            return self.workshop.make(number).map(EmptySegment::into_segment);
        };
        let (reply, answer) = sync_channel(1);
        thread.send(Request::Take(reply));
        let segment = answer.recv().map_err(|_| self.thread_ended())??;
        assert_eq!(segment.number, number, "segments are made in order");
        Ok(segment)
    }

    /// Starts to seal `full`, and then to prepare the second segment after it, with `spare_bytes`.
    pub fn seal(&mut self, full: Segment, spare_bytes: u64) {
        assert!(self.seal.is_none(), "segments are sealed one at a time");
        let number = full.number;
        self.seal = Some(match &self.thread {
            Some(thread) => {
                let (reply, answer) = sync_channel(1);
                thread.send(Request::Seal(full, reply));
                Seal::Running(answer)
            }
            None => Seal::Deferred(full),
        });
        self.workshop.spare_bytes = spare_bytes;
        self.begin(number + 2);
    }

    /// Whether every full segment is synced, which is certain if it `waits`. An error is returned
    /// only once, and must stop the log.
    pub fn is_sealed(&mut self, waits: bool) -> Result<bool, DiskError> {
        match self.seal.take() {
            None => {}
            Some(Seal::Deferred(full)) => {
                full.sync()?;
                full.forget();
            }
            Some(Seal::Running(answer)) => match answer.try_recv() {
                Ok(result) => result?,
                Err(TryRecvError::Empty) if !waits => self.seal = Some(Seal::Running(answer)),
                Err(_) => answer.recv().map_err(|_| self.thread_ended())??,
            },
        }
        Ok(self.seal.is_none())
    }

    fn thread_ended(&self) -> DiskError {
        let cause = std::io::Error::other("the thread that prepares segments has ended");
        DiskError::io("prepare", &self.workshop.directory.path, cause)
    }

    /// How much is left for the log.
    pub fn room_left(&self) -> &Arc<RoomLeft> {
        &self.room_left
    }
}

impl Drop for Preparer {
    fn drop(&mut self) {
        // Nothing is lost, because each opening rewrites what is not known to be synced.
        if let Some(Err(error)) = self.thread.is_some().then(|| self.is_sealed(true)) {
            log::error!("{error}");
        }
    }
}

/// The thread's side.
struct Worker {
    workshop: Workshop,
    /// The next segment. After an error it is tried again until it is needed.
    number: u32,
    ready: Option<EmptySegment>,
    has_warned: bool,
    /// There was no space for it, whatever the file system reports. A quota can cause that, or a
    /// lack of inodes.
    is_full: bool,
    is_filling: Arc<AtomicBool>,
    room: Room,
    room_left: Arc<RoomLeft>,
    room_looked_at: Instant,
}

impl Worker {
    fn run(mut self, requests: &Receiver<Request>) {
        loop {
            if self.room_looked_at.elapsed() >= self.interval() {
                self.retry_if_full();
                self.look_at_room();
            }
            let timeout = self.interval().saturating_sub(self.room_looked_at.elapsed());
            match requests.recv_timeout(timeout) {
                Ok(request) => self.handle(request),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        if let Some(unused) = &self.ready {
            self.workshop.withdraw(unused);
        }
    }

    /// Only this thread measures the free space, so that an older figure cannot replace a newer one.
    fn interval(&self) -> Duration {
        let limit = self.room_left.spare_limit().saturating_mul(2);
        match self.room_left.bytes() {
            Some(free) if free < limit => LOW_SPACE_INTERVAL,
            _ => FREE_SPACE_INTERVAL,
        }
    }

    fn handle(&mut self, request: Request) {
        match request {
            Request::Begin(number, bytes) => {
                (self.number, self.workshop.spare_bytes, self.has_warned) = (number, bytes, false);
                self.advance();
                self.look_at_room();
            }
            Request::Fill => {
                self.advance();
                self.is_filling.store(false, Ordering::Relaxed);
            }
            Request::Take(reply) => {
                self.room_left.set_prepared_bytes(0);
                self.is_full = false;
                let ready = self.ready.take().filter(|it| it.is_in(&self.workshop.directory));
                let made = ready.map_or_else(|| self.workshop.make(self.number), Ok);
                let _ = reply.send(made.map(EmptySegment::into_segment));
            }
            Request::Seal(full, reply) => {
                let result = full.sync();
                let is_synced = result.is_ok();
                let _ = reply.send(result);
                if is_synced {
                    full.forget();
                }
            }
        }
    }

    /// If compaction has not helped, a shorter segment may fit. A quota could be too small for two full ones.
    fn retry_if_full(&mut self) {
        if !self.is_full {
            return;
        }
        if self.room_left.is_overdue() {
            self.workshop.spare_bytes = growth::halved(self.workshop.spare_bytes);
        }
        self.advance();
    }

    /// Makes the next segment ready, or writes more zeros to it. Warns once for each segment.
    fn advance(&mut self) {
        let result = match &mut self.ready {
            Some(ready) => ready.fill().map(drop),
            None => self.workshop.make(self.number).map(|made| self.ready = Some(made)),
        };
        self.is_full = self.ready.is_none() && matches!(result, Err(DiskError::Full { .. }));
        if let (Err(error), false) = (result, self.has_warned) {
            self.has_warned = true;
            log::warn!(
                "cannot prepare the next segment: {error} (retrying; the log stops only when the \
                 current segment is full)"
            );
        }
    }

    /// Publishes the free space and warns if it is low, unless the file system does not report it.
    fn look_at_room(&mut self) {
        let Workshop { directory, spares, .. } = &self.workshop;
        self.room_looked_at = Instant::now();
        spares.keep_reserve();
        let Some(free_bytes) = directory.free_up(self.room_left.lease_limit()).map(|free| {
            if self.is_full {
                0
            } else {
                free.saturating_add(spares.bytes())
            }
        }) else {
            return;
        };
        self.room_left.set_free_bytes(free_bytes);
        self.room_left
            .set_prepared_bytes(self.ready.as_ref().map_or(0, |_| self.workshop.spare_bytes));
        let seconds_left = self.room_left.seconds();
        self.room.is_cut = self.room_left.is_cut();
        let (line, path) = (
            self.room.look(free_bytes, self.room_left.segment_bytes(), seconds_left),
            directory.path.display(),
        );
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
}
