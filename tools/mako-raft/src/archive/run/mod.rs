//! `mako-raft archive run`. Each shard has four threads, so that none of their waits delays another.
//!
//! - `increments.rs`: writes the increments, and begins a new chain if it must. Read this first
//! - `batch.rs`: which confirmations go into one increment
//! - `source.rs`: finds a replica, and has the thread that asks it for confirmations
//! - `tip.rs`: the end of the chain, which the first thread publishes
//! - `backups.rs`: adds backups to the chain
//! - `upkeep.rs`: merges small increments, and deletes what is no longer needed
//! - `journal.rs`: the messages

mod backups;
mod batch;
mod increments;
mod journal;
mod source;
mod tip;
pub(super) mod upkeep;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{mpsc, Arc};
use std::time::Duration;

use mako_raft::backup::{BackupFile, Output as _};

use super::arguments::Run;
use super::directory::{Archive, Subject};
use super::time;
use crate::cluster::Cluster;
use crate::replicas::Replicas;
use crate::Unfinished;
use journal::Journal;
use source::Finder;
use tip::SharedTip;

const UPKEEP_INTERVAL: Duration = Duration::from_secs(60);
/// Each attempt may read a whole backup.
const UPKEEP_INTERVAL_AFTER_ERROR: Duration = Duration::from_secs(600);

/// What the threads of one shard share.
struct Context {
    directory: PathBuf,
    /// In milliseconds.
    keep: u64,
    finder: Finder,
    tip: SharedTip,
    journal: Journal,
}

/// Returns only if it cannot continue.
pub fn run(arguments: &Run) -> Result<String, Unfinished> {
    let (subject, shards) = match Cluster::named_by(&arguments.shard.files)? {
        Some(Cluster { name, shards, .. }) => {
            (Subject { name, shards: Some(shards.len() as u16) }, shards)
        }
        None => {
            let shard = Replicas::of(&arguments.shard)?;
            let settings = &shard.configuration.settings;
            if settings.cluster.is_some() {
                let text = "this shard belongs to a cluster; give the cluster file";
                return Err(Unfinished::Arguments(text.to_owned()));
            }
            let name = settings.shard_name.as_ref().map(ToString::to_string).unwrap_or_default();
            (Subject { name, shards: None }, vec![shard])
        }
    };
    let (archive, _lock) = Archive::lock(&arguments.directory, subject)?;
    let (sender, ends) = mpsc::channel();
    for (number, (shard, directory)) in shards.into_iter().zip(archive.shards()).enumerate() {
        let number = archive.is_cluster().then_some(number);
        let context = Arc::new(Context {
            directory,
            keep: time::milliseconds(arguments.keep),
            finder: Finder::new(shard, number),
            tip: SharedTip::default(),
            journal: Journal::new(number),
        });
        let is_backup_wanted = arguments.new_backup;
        spawn(&context, &sender, increments::run);
        spawn(&context, &sender, move |context| backups::run(context, is_backup_wanted));
        spawn(&context, &sender, keep_tidy);
    }
    Err(ends.recv().expect("this thread has a sender").into())
}

/// The end of any thread, even by a panic, ends the command, so that its supervisor restarts it.
fn spawn(
    context: &Arc<Context>,
    ends: &mpsc::Sender<String>,
    work: impl FnOnce(&Context) -> String + Send + 'static,
) {
    let (context, ends) = (context.clone(), ends.clone());
    std::thread::spawn(move || {
        let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| work(&context)));
        let cause = ended.unwrap_or_else(|_| "the archiver has met an internal error".to_owned());
        let _ = ends.send(context.journal.labelled(&cause));
    });
}

fn keep_tidy(context: &Context) -> String {
    loop {
        let pause = match upkeep::run(&context.directory, time::now(), context.keep) {
            Ok(()) => UPKEEP_INTERVAL,
            Err(cause) => {
                context.journal.warn(&format!("cannot merge or delete old files: {cause}"));
                UPKEEP_INTERVAL_AFTER_ERROR
            }
        };
        std::thread::sleep(pause);
        // The members may all be replaced while one source serves without an error.
        context.finder.follow_members();
    }
}

/// A file that is written outside the chains, because NFS makes its creation list the directory.
fn create_file(directory: &Path, kind: &str) -> io::Result<BackupFile> {
    BackupFile::create(&directory.join(kind), |_| ()).map_err(io::Error::other)
}

/// Gives a complete file its place in a chain.
fn publish(mut file: BackupFile, path: PathBuf) -> io::Result<()> {
    file.set_path(path.clone());
    file.commit().inspect_err(|error| {
        // Its name may not be durable, and the next attempt must be able to use it.
        if error.kind() != io::ErrorKind::AlreadyExists {
            let _ = std::fs::remove_file(path);
        }
    })
}
