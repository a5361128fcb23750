//! `mako-raft backup`.

use std::io::Write;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use mako_raft::backup::{
    self, DirectorySource, Freshness, Output as _, RunningReplica, Source, SourceError, Summary,
};
use mako_raft::helper::status::human_age;
use mako_raft::ids::LogIndex;
use mako_raft::storage::lease;
use rustix::process::{getrlimit, setrlimit, Resource, Rlimit};

use super::sources::Sources;
use super::streams::{is_standard, Output, Progress};
use super::{describe, Retained};
use crate::arguments::{Backup, Shard};
use crate::cluster::{self, Cluster};
use crate::replicas::{Replicas, Target};
use crate::Unfinished;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A stored backup, and further lines about it.
type Stored = (Summary, Freshness, String);

pub fn run(arguments: &Backup) -> Result<String, Unfinished> {
    if let Some(cluster) = Cluster::named_by(&arguments.files)? {
        return cluster::backup::run(&cluster, arguments);
    }
    if arguments.epoch.is_some() {
        return Err(Unfinished::Arguments("--epoch needs a cluster file".to_owned()));
    }
    let mut output = Output::create(&arguments.output, Progress::shared("backing up", None))?;
    let (summary, freshness, note) = match &arguments.data_dir {
        Some(data_dir) => from_directory(data_dir, &mut output)?,
        None => from_replica(arguments, &mut output)?,
    };
    // This erases the progress line.
    drop(output);
    let text = format!("Wrote a {}.\n{note}", describe(&summary));
    if is_standard(&arguments.output) {
        // The backup is complete whether or not anyone reads this.
        let _ = std::io::stderr().write_all(text.as_bytes());
    } else {
        crate::print(&text);
    }
    match freshness.doubt() {
        None => {}
        // The operator has asked for the contents of a directory, which nothing could confirm.
        Some(doubt) if arguments.data_dir.is_some() => {
            crate::complain(&format!("warning: {doubt}"))
        }
        Some(doubt) => return Err(unconfirmed(&doubt)),
    }
    Ok(String::new())
}

/// The outcome of a backup that is complete, but may be stale.
pub fn unconfirmed(doubt: &str) -> Unfinished {
    Unfinished::NotYet(format!(
        "{doubt}. It was kept, because it may be the best that exists. Take another once mako-raft \
         status shows one leader."
    ))
}

fn from_directory(data_dir: &Path, output: &mut Output) -> Result<Stored, Unfinished> {
    let mut source = open_directory(data_dir, None)?;
    let mut note = match source.undecided_entries() {
        0 => String::new(),
        count => format!("Left out {count} later entries that are not known to be committed.\n"),
    };
    // The summary gives the age of the backup, and its contents may be much older.
    if let Some(seconds @ 1..) = source.idle_time().map(|time| time.as_secs()) {
        note += &format!(
            "The Raft log was last modified {} before this backup, so other replicas may have \
             committed more.\n",
            human_age(seconds)
        );
    }
    let required = source.holdings().commit;
    let summary = backup::copy(&mut source, required, &mut *output).map_err(String::from)?;
    commit(output)?;
    Ok((summary, Freshness::Unconfirmed("-r does not ask the shard".to_owned()), note))
}

fn commit(output: &mut Output) -> Result<(), Unfinished> {
    Ok(output.commit().map_err(|error| format!("cannot write the backup: {error}"))?)
}

/// A backup keeps every segment open. If this fails, its error names the file that was one too many.
pub fn raise_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

fn open_directory(path: &Path, required: Option<LogIndex>) -> Result<DirectorySource, SourceError> {
    raise_file_limit();
    // A running replica cannot close this process's files when it needs their space.
    let directory = path.to_owned();
    std::thread::spawn(move || loop {
        lease::free_up(&directory, lease::reserve_bytes(&directory));
        std::thread::sleep(POLL_INTERVAL);
    });
    DirectorySource::open(path, required, |text| crate::complain(&format!("warning: {text}")))
}

fn from_replica(arguments: &Backup, output: &mut Output) -> Result<Stored, Unfinished> {
    let (replicas, timeout) =
        (&Replicas::of(&Shard { files: arguments.files.clone() })?, arguments.timeout);
    let mut sources = Sources::find(replicas, arguments.process.as_deref())?;
    loop {
        let (target, freshness) = sources.take(timeout);
        let (replica, name) = (Replica { replicas, target: &target, timeout }, target.name());
        let cause = match freshness {
            Ok(Freshness::Behind(cause)) if !sources.is_empty() => cause,
            Ok(Freshness::Behind(cause)) => {
                return Err(Unfinished::NotYet(format!("{name}: {cause}")))
            }
            Ok(freshness) => {
                match replica.copy(output).and_then(|it| Ok(freshness.check(&it).map(|()| it)?)) {
                    Ok(summary) => {
                        commit(output)?;
                        if freshness.doubt().is_none() {
                            // If this fails, the status shows an older backup.
                            let _ = replica.fetch("current");
                        }
                        return Ok((summary, freshness, format!("It was taken from {name}.\n")));
                    }
                    Err(cause) => cause,
                }
            }
            Err(cause) => cause,
        };
        if sources.is_empty() || !output.reset() {
            return Err(format!("{name}: {cause}").into());
        }
        crate::complain(&format!("trying another replica than {name}: {cause}"));
    }
}

/// The source of one attempt.
struct Replica<'a> {
    replicas: &'a Replicas,
    target: &'a Target,
    timeout: Duration,
}

impl Replica<'_> {
    fn copy(&self, output: &mut Output) -> Result<Summary, String> {
        let socket = self.target.socket();
        let retained = if socket.is_remote() {
            Some(Retained::begin(socket)?)
        } else if self.fetch("directory")?.is_empty() {
            None
        } else {
            // A replica that is short of descriptors refuses.
            Retained::begin(socket).ok()
        };
        let Some(retained) = retained else {
            return Ok(backup::from_replica(self, &self.replicas.configuration.settings, output)?);
        };
        let result = self.download(&retained, output);
        retained.cancel();
        result
    }

    fn download(&self, backup: &Retained, output: &mut Output) -> Result<Summary, String> {
        // Reading a long Raft log takes time, but a local replica waits for nothing else.
        let (polling, is_local) = (mako_raft::Polling::begin(), !self.target.socket().is_remote());
        loop {
            match backup.known_length()? {
                0 if is_local || polling.waited() < self.timeout => polling.pause(),
                0 => return Err("the backup was not prepared in time; raise --timeout".to_owned()),
                length => {
                    output.set_length(length);
                    return backup.copy(length, false, output, "the backup");
                }
            }
        }
    }
}

impl RunningReplica for Replica<'_> {
    fn fetch(&self, request: &str) -> Result<Bytes, SourceError> {
        self.target.fetch(&format!("/backup/{request}")).map_err(SourceError::Replica)
    }

    fn take_snapshot(&self) -> Result<(), SourceError> {
        let taken = crate::snapshot::take(self.replicas, self.target, self.timeout);
        taken.map_err(|refusal| SourceError::replica(refusal.text()))
    }

    fn open_directory(
        &self,
        path: &Path,
        required: LogIndex,
    ) -> Result<DirectorySource, SourceError> {
        open_directory(path, Some(required))
    }
}
