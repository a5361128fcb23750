//! `mako-raft archive run`. Each shard has three workers, each on a thread of its own so that none of
//! their waits delays another. A worker's step returns its next pause, so tests need no threads.
//!
//! - `increments.rs`: writes the increments, and begins a new chain if it must. Read this first
//! - `batch.rs`: which confirmations go into one increment
//! - `tip.rs`: the end of the chain, which that worker publishes
//! - `backups.rs`: adds backups to the chain
//! - `upkeep.rs`: merges small increments; `retention.rs` deletes what is no longer needed
//! - `scrub.rs`: reads the files again
//! - `source.rs`, `clock.rs`: what the workers need from outside; `replicas.rs` is the real shard
//! - `journal.rs`: the messages

mod backups;
mod batch;
mod clock;
mod increments;
mod journal;
mod replicas;
pub(super) mod retention;
mod scrub;
mod source;
mod tip;
pub(super) mod upkeep;

#[cfg(test)]
pub(super) mod tests;

use std::io;
use std::panic::{catch_unwind, AssertUnwindSafe};
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::Arc;
use std::time::Duration;

use mako_raft::backup::{BackupFile, Output as _};
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use super::arguments::Run;
use super::directory::{Archive, Subject};
use super::error::Error;
use super::records::{Fingerprint, Retention};
use crate::cluster::Cluster;
use crate::replicas::Replicas;
use crate::Unfinished;
use backups::Backups;
use clock::{Clock, SystemClock};
use increments::Increments;
use journal::Journal;
use replicas::Finder;
use source::Shard;
use tip::SharedTip;
use upkeep::Upkeep;

/// How long a signal waits for the last increments. A restart must still leave no gap.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// What the workers of one shard share.
struct Context {
    /// The whole archive, and this shard's part of it.
    root: PathBuf,
    directory: PathBuf,
    /// It is stored only once the shard has proved to be the archive's.
    retention: Retention,
    /// The name has shown that this is the archive's shard.
    is_named: bool,
    moved_to: Vec<Fingerprint>,
    shard: Arc<dyn Shard>,
    clock: Arc<dyn Clock>,
    tip: SharedTip,
    journal: Journal,
}

enum Event {
    Signal,
    /// One shard's last increment has been stored.
    Stopped,
    Failed(String),
}

/// Runs until SIGTERM or SIGINT, or until a worker fails, so that its supervisor restarts it.
pub fn run(arguments: &Run) -> Result<String, Unfinished> {
    let (subject, shards) = shards_in(arguments)?;
    let (archive, _lock) = Archive::lock(&arguments.directory, subject)?;
    let retention = arguments.keep.map_or_else(|| archive.retention(), Ok)?;
    log::info!("{}", retention.describe());

    let (sender, events) = mpsc::channel();
    forward_signals(sender.clone())?;
    let mut stoppers = Vec::new();
    for (number, (shard, directory)) in shards.into_iter().zip(archive.shards()).enumerate() {
        let number = archive.is_cluster().then_some(number);
        let context = Arc::new(Context {
            root: archive.path.clone(),
            directory,
            retention,
            is_named: !archive.subject.name.is_empty(),
            moved_to: arguments.moved_to.clone(),
            shard: Arc::new(Finder::new(shard, number)),
            clock: Arc::new(SystemClock),
            tip: SharedTip::default(),
            journal: Journal::new(number),
        });
        let ((stopper, stop), is_wanted) = (mpsc::channel(), arguments.new_backup);
        stoppers.push(stopper);
        spawn(&context, &sender, move |context| write_increments(context, &stop));
        spawn(&context, &sender, move |context| take_backups(context, is_wanted));
        spawn(&context, &sender, keep_tidy);
    }

    if let Ok(Event::Failed(cause)) = events.recv() {
        return Err(cause.into());
    }
    let mut running = std::mem::take(&mut stoppers).len();
    while running > 0 {
        match events.recv_timeout(STOP_TIMEOUT) {
            Ok(Event::Stopped) => running -= 1,
            Ok(Event::Failed(cause)) => return Err(cause.into()),
            Ok(Event::Signal) => return Err(Error::Unsaved("a second signal came".into()).into()),
            Err(_) => return Err(Error::Unsaved("a replica or the disk hangs".into()).into()),
        }
    }
    log::info!("stopped");
    Ok(String::new())
}

fn shards_in(arguments: &Run) -> Result<(Subject, Vec<Replicas>), Unfinished> {
    if let Some(Cluster { name, shards, .. }) = Cluster::named_by(&arguments.shard.files)? {
        return Ok((Subject { name, shards: Some(shards.len() as u16) }, shards));
    }
    let shard = Replicas::of(&arguments.shard)?;
    let settings = &shard.configuration.settings;
    if settings.cluster.is_some() {
        let text = "this shard belongs to a cluster; give the cluster file";
        return Err(Unfinished::Arguments(text.to_owned()));
    }
    let name = settings.shard_name.as_ref().map(ToString::to_string).unwrap_or_default();
    Ok((Subject { name, shards: None }, vec![shard]))
}

fn forward_signals(events: Sender<Event>) -> Result<(), Error> {
    let mut signals = Signals::new([SIGTERM, SIGINT]).map_err(Error::Signals)?;
    std::thread::spawn(move || signals.forever().try_for_each(|_| events.send(Event::Signal)));
    Ok(())
}

fn spawn(
    context: &Arc<Context>,
    events: &Sender<Event>,
    work: impl FnOnce(&Context) -> Result<(), Error> + Send + 'static,
) {
    let (context, events) = (context.clone(), events.clone());
    std::thread::spawn(move || {
        let ended = catch_unwind(AssertUnwindSafe(|| work(&context))).unwrap_or(Err(Error::Panic));
        let _ = events.send(match ended {
            Ok(()) => Event::Stopped,
            Err(error) => Event::Failed(context.journal.labelled(&error.to_string())),
        });
    });
}

/// Stops when the sender of `stop` is dropped.
fn write_increments(context: &Context, stop: &Receiver<()>) -> Result<(), Error> {
    let mut increments = Increments::resume(context)?;
    while stop.recv_timeout(increments.step()?) == Err(RecvTimeoutError::Timeout) {}
    increments.finish()
}

fn take_backups(context: &Context, is_wanted: bool) -> Result<(), Error> {
    let mut backups = Backups::new(context, is_wanted);
    loop {
        let version = context.tip.version();
        context.tip.await_change(version, backups.step()?);
    }
}

fn keep_tidy(context: &Context) -> Result<(), Error> {
    let mut upkeep = Upkeep::new(context);
    loop {
        std::thread::sleep(upkeep.step());
        // The members may all be replaced while one source serves without an error.
        context.shard.follow_members();
    }
}

/// Gives a complete file its place in a chain. It was written outside the chains, because NFS makes
/// its creation list the directory.
fn publish(mut file: BackupFile, path: PathBuf) -> io::Result<()> {
    file.set_path(path.clone());
    file.commit().inspect_err(|error| {
        // Its name may not be durable, and the next attempt must be able to use it.
        if error.kind() != io::ErrorKind::AlreadyExists {
            let _ = std::fs::remove_file(path);
        }
    })
}
