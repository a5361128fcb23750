//! `mako-raft backup`.

use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use mako_raft::backup::{self, DirectorySource, Output as _, RunningReplica, Source};
use mako_raft::helper::status::{human_age, human_size};
use mako_raft::ids::LogIndex;
use rustix::process::{getrlimit, setrlimit, Resource, Rlimit};

use super::streams::{is_standard, Output, Progress};
use super::{describe, Retained};
use crate::arguments::{Backup, Shard};
use crate::cluster::{self, Cluster};
use crate::replicas::{Replicas, Target};
use crate::Unfinished;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub fn run(arguments: &Backup) -> Result<String, Unfinished> {
    if let Some(cluster) = Cluster::named_by(&arguments.files)? {
        return cluster::backup::run(&cluster, arguments);
    }
    if arguments.epoch.is_some() {
        return Err(Unfinished::Arguments("--epoch needs a cluster file".to_owned()));
    }
    let mut output = Output::create(&arguments.output, Progress::shared("backing up", None))?;
    let (description, note) = match &arguments.data_dir {
        Some(data_dir) => from_directory(data_dir, &mut output)?,
        None => from_replica(arguments, &mut output)?,
    };
    // This erases the progress line.
    drop(output);
    let text = format!("Wrote a {description}.\n{note}");
    if is_standard(&arguments.output) {
        // The backup is complete whether or not anyone reads this.
        let _ = std::io::stderr().write_all(text.as_bytes());
        return Ok(String::new());
    }
    Ok(text)
}

fn from_directory(data_dir: &Path, output: &mut Output) -> Result<(String, String), Unfinished> {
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
    commit(output).map(|()| (describe(&summary), note))
}

fn commit(output: &mut Output) -> Result<(), Unfinished> {
    Ok(output.commit().map_err(|error| format!("cannot write the backup: {error}"))?)
}

fn open_directory(path: &Path, required: Option<LogIndex>) -> Result<DirectorySource, String> {
    // Every segment stays open. If this fails, the error names the file that was one too many.
    let limit = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
    DirectorySource::open(path, required, |text| crate::complain(&format!("warning: {text}")))
}

fn from_replica(arguments: &Backup, output: &mut Output) -> Result<(String, String), Unfinished> {
    let replicas = &Replicas::of(&Shard { files: arguments.files.clone() })?;
    let target = &find_member(replicas, arguments.process.as_deref())?;
    let name = target.name();
    if target.status().cluster.is_some() {
        return Err(Unfinished::Arguments(format!(
            "{name} belongs to a cluster, and a backup of one shard would not match the others; give \
             the cluster file"
        )));
    }
    let description = if target.socket().is_remote() {
        download(target, arguments.timeout, output).map_err(|cause| format!("{name}: {cause}"))?
    } else {
        let local = Local { replicas, target, timeout: arguments.timeout };
        let summary = backup::from_replica(&local, &replicas.configuration.settings, output)
            .map_err(|cause| format!("{name}: {}", String::from(cause)))?;
        commit(output)?;
        // This is only for the status, and an earlier release refuses it.
        let _ = local.fetch("done");
        describe(&summary)
    };
    let note = match target.has_leader() {
        true => String::new(),
        false => format!("{name} knows no leader, so other replicas may have committed more.\n"),
    };
    Ok((description, note))
}

/// The data directory is on another machine, so the replica writes the backup itself.
fn download(target: &Target, timeout: Duration, output: &mut Output) -> Result<String, String> {
    let (backup, deadline) = (Retained::begin(target.socket())?, Instant::now() + timeout);
    let mut fetch = || loop {
        match backup.known_length()? {
            0 if Instant::now() < deadline => std::thread::sleep(POLL_INTERVAL),
            0 => return Err("the backup was not written in time; raise --timeout".to_owned()),
            length => {
                output.set_length(length);
                return backup.copy(length, output, "the backup").map(|()| length);
            }
        }
    };
    let length = fetch().inspect_err(|_| backup.cancel())?;
    backup.release();
    backup.confirm();
    Ok(format!("backup of {}, with {}", target.name(), human_size(length)))
}

/// The named replica, or else any current member on this machine.
fn find_member(replicas: &Replicas, name: Option<&str>) -> Result<Target, Unfinished> {
    let check = |target: &Target| backup::check_role(target.name(), target.role());
    let target = Target::find(replicas, name)?;
    let Err(refusal) = check(&target) else { return Ok(target) };
    let candidates = if name.or(replicas.origin()).is_none() { replicas.processes() } else { &[] };
    candidates
        .iter()
        .filter_map(|process| Target::find(replicas, Some(&process.name)).ok())
        .find(|other| check(other).is_ok())
        .ok_or(refusal.into())
}

/// A replica behind its control socket.
struct Local<'a> {
    replicas: &'a Replicas,
    target: &'a Target,
    timeout: Duration,
}

impl RunningReplica for Local<'_> {
    fn fetch(&self, request: &str) -> Result<Bytes, String> {
        self.target.fetch(&format!("/backup/{request}"))
    }

    fn take_snapshot(&self) -> Result<(), String> {
        let taken = crate::snapshot::take(self.replicas, self.target, self.timeout);
        taken.map_err(|refusal| refusal.text().to_owned())
    }

    fn open_directory(&self, path: &Path, required: LogIndex) -> Result<DirectorySource, String> {
        open_directory(path, Some(required))
    }
}
