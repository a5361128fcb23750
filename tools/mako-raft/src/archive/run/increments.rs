//! Follows one replica at a time, and writes what it confirms into the newest chain.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, IsTerminal as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use mako_raft::backup::archive::{
    entry_hash, Chain, ChainName, ConfirmedCommit, IncrementHeader, IncrementName, IncrementWriter,
    Listing, Reason,
};
use mako_raft::backup::{is_adoption, strip_entry};
use mako_raft::helper::status::human_size;

use super::batch::Batch;
use super::source::{Confirmations, Confirmed, Objection, RequestError, Source};
use super::tip::Tip;
use super::{publish, Context};
use crate::archive::directory::{create_directory, create_file};
use crate::archive::error::Error;
use crate::archive::records::{Fingerprint, Record as _};
use crate::archive::time;

const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// A chain does not end while a replica that may continue it has been away for less than this.
const RETURN_TIMEOUT: Duration = Duration::from_secs(10);
/// Each gap costs the shard a backup. The pause doubles for each chain that ends sooner than this.
const GAP_PAUSE_MAX: Duration = Duration::from_mins(30);
const GAP_PAUSE_MIN: Duration = Duration::from_secs(10);

/// Why the archiver has stopped following a source.
enum Interruption {
    Source(RequestError),
    Output(io::Error),
    End(Reason),
}

impl From<RequestError> for Interruption {
    fn from(cause: RequestError) -> Self {
        Self::Source(cause)
    }
}

impl From<io::Error> for Interruption {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}

/// The source that is being followed.
struct Session {
    source: Arc<dyn Source>,
    confirmations: Box<dyn Confirmations>,
    tip: Tip,
    batch: Batch,
    /// `None` if the batch is due, and no other confirmation is queued.
    next: Option<Confirmed>,
}

pub struct Increments<'a> {
    context: &'a Context,
    /// As of the last session. Without a chain to continue, the reason for the next one.
    tip: Result<Tip, Reason>,
    newest_chain: Option<ChainName>,
    session: Option<Session>,
    /// The name of the replica that was followed last.
    last_source: Option<String>,
    /// Since when every replica that answers has been unable to continue the chain.
    refused_since: Option<Instant>,
    /// When the pause after the last gap ended, and its length.
    last_gap: Option<(Instant, Duration)>,
    reported_at: Option<Instant>,
}

impl<'a> Increments<'a> {
    pub fn resume(context: &'a Context) -> Result<Self, Error> {
        let mut chains = Chain::all_in(&context.directory)?;
        // A crash can leave an empty one, whose number a copy would then lack.
        chains.pop_if(|chain| std::fs::remove_dir(chain.path()).is_ok());
        let newest = chains.pop();
        let mut archiver = Self {
            context,
            tip: Err(if newest.is_some() { Reason::Damage } else { Reason::Start }),
            newest_chain: newest.as_ref().map(Chain::name),
            session: None,
            last_source: None,
            refused_since: None,
            last_gap: None,
            reported_at: None,
        };
        let Some(chain) = newest else { return Ok(archiver) };
        let listing = Listing::of_recent(chain.clone(), 1)?;
        let Some(name) = listing.sequence().last() else { return Ok(archiver) };
        let read = chain.open_increment(name).map(|it| it.header().last_commit());
        match read.and_then(|commit| Ok((commit, chain.verify_increment(name)?))) {
            Ok((commit, hash)) => {
                let number = name.numbers.1;
                archiver.tip = Ok(Tip { chain, number, commit, hash, source: None, bytes: 0 });
            }
            Err(damage) => {
                context.journal.warn(&damage.to_string());
                archiver.end_chain(Reason::Damage);
            }
        }
        Ok(archiver)
    }

    /// Looks for a source, or waits for one confirmation. Returns the pause before the next step.
    pub fn step(&mut self) -> Result<Duration, Error> {
        let Some(mut session) = self.session.take() else { return self.connect() };
        let result = self.absorb(&mut session).and_then(|()| {
            session.next = session.confirmations.next(!session.batch.is_due())?;
            Ok(())
        });
        let pause = match result {
            Ok(()) => Duration::ZERO,
            // The confirmations keep queuing meanwhile.
            Err(Interruption::Output(error)) => self.await_destination(error)?,
            Err(interruption) => {
                self.flush_idle(&mut session);
                self.tip = Ok(session.tip);
                return self.recover(session.source.name(), interruption);
            }
        };
        self.session = Some(session);
        Ok(pause)
    }

    /// Stores the confirmations that are still in memory, so that a quick restart leaves no gap.
    pub fn finish(mut self) -> Result<(), Error> {
        let Some(mut session) = self.session.take() else { return Ok(()) };
        let stored = self.absorb(&mut session).and_then(|()| self.flush(&mut session));
        self.flush_idle(&mut session);
        match stored {
            Ok(()) | Err(Interruption::End(_)) => Ok(()),
            Err(Interruption::Output(error)) => Err(self.cannot_write(error)),
            Err(Interruption::Source(cause)) => {
                Err(Error::Unsaved(format!("{}: {cause}", session.source.name())))
            }
        }
    }

    fn recover(&mut self, source: &str, interruption: Interruption) -> Result<Duration, Error> {
        match interruption {
            Interruption::Source(cause) => {
                self.context.journal.warn(&format!("{source} has failed: {cause}"));
                Ok(RETRY_PAUSE)
            }
            Interruption::End(reason) => Ok(self.end_chain(reason)),
            Interruption::Output(error) => self.await_destination(error),
        }
    }

    /// Finds a replica that continues the chain, or else ends the chain.
    fn connect(&mut self) -> Result<Duration, Error> {
        let (mut sources, mut objections) = self.context.shard.find(&self.context.journal);
        let is_hopeless = sources.is_empty() && objections.iter().all(|it| it.is_lasting);
        if is_hopeless && self.last_source.is_none() {
            return Err(Error::NoSource(
                objections.into_iter().take(1).map(|it| it.text).collect(),
            ));
        }
        objections.retain(|objection| !objection.is_lasting || sources.is_empty());
        sources.sort_by_key(|source| Some(source.name()) == self.last_source.as_deref());
        let mut end = None;
        for source in sources {
            let examined = source.confirm().and_then(|confirmed| match &self.tip {
                Ok(tip) => Ok((confirmed, source.compare(tip, confirmed)?)),
                Err(_) => Ok((confirmed, None)),
            });
            match examined {
                Ok((confirmed, reason)) => {
                    self.check_shard(source.fingerprint(), confirmed.0)?;
                    if reason.is_none() {
                        let begun = self.begin_session(&source, confirmed);
                        return begun.or_else(|cause| self.recover(source.name(), cause));
                    }
                    end = end.or(reason);
                }
                Err(cause) => {
                    let text = format!("{}: {cause}", source.name());
                    objections.push(Objection { text, is_lasting: false });
                }
            }
        }
        let now = self.context.clock.instant();
        self.refused_since = end.and(self.refused_since.or(Some(now)));
        let has_waited = self.refused_since.is_some_and(|since| now - since >= RETURN_TIMEOUT);
        if let Some(reason) = end
            && (objections.is_empty() || has_waited)
        {
            return Ok(self.end_chain(reason));
        }
        let causes: Vec<_> = objections.iter().map(|objection| objection.text.as_str()).collect();
        let causes = causes.join("; ");
        self.context.journal.warn(&format!("waiting for a replica to read from: {causes}"));
        Ok(RETRY_PAUSE)
    }

    /// Refuses a shard other than the archive's, and otherwise records it and the retention.
    fn check_shard(&self, found: Fingerprint, lineage: u64) -> Result<(), Error> {
        let Context { directory, is_named, moved_to, journal, .. } = self.context;
        let is_ours = *is_named
            || self.newest_chain.is_none_or(|chain| chain.lineage == lineage)
            || moved_to.contains(&found)
            || Fingerprint::read(directory)? == Some(found);
        if !is_ours {
            return Err(Error::OtherShard(directory.clone(), found));
        }
        self.context.retention.store(&self.context.root)?;
        // Without this record, the archiver only refuses more.
        if let Err(error) = found.store(directory) {
            journal.warn(&error.to_string());
        }
        Ok(())
    }

    /// Returns the pause before the next chain.
    fn end_chain(&mut self, reason: Reason) -> Duration {
        let cause = match reason {
            Reason::Start | Reason::Damage => "its last file cannot be read",
            Reason::Gap => {
                "the replicas have compacted its next entries; keep the archiver running, give it \
                 a faster disk or link, or raise raft.log_disk_bytes"
            }
            Reason::Adoption => "a database was adopted",
            Reason::Lineage => "the shard has a new lineage",
            Reason::Contradiction => {
                "the shard has other entries, as after a start from an old copy"
            }
            Reason::Clock => "the clock of this machine was set back",
        };
        let (journal, now) = (&self.context.journal, self.context.clock.instant());
        journal.warn(&format!("chain {} has ended, because {cause}", self.chain_number()));
        (self.tip, self.refused_since) = (Err(reason), None);
        self.context.tip.set(None);
        if reason != Reason::Gap {
            return Duration::ZERO;
        }
        let pause = match self.last_gap {
            Some((at, pause)) if now - at < GAP_PAUSE_MAX => {
                let pause = (2 * pause).clamp(GAP_PAUSE_MIN, GAP_PAUSE_MAX);
                journal.warn(&format!("pausing for {} s after repeated gaps", pause.as_secs()));
                pause
            }
            _ => Duration::ZERO,
        };
        self.last_gap = Some((now + pause, pause));
        pause
    }

    fn chain_number(&self) -> u64 {
        self.newest_chain.map_or(0, |chain| chain.number)
    }

    fn begin_session(
        &mut self,
        source: &Arc<dyn Source>,
        confirmed: Confirmed,
    ) -> Result<Duration, Interruption> {
        (self.last_source, self.refused_since) = (Some(source.name().to_owned()), None);
        let tip = match self.tip.clone() {
            Ok(tip) => Tip { source: Some(source.clone()), ..tip },
            Err(reason) => self.begin_chain(source, confirmed, reason)?,
        };
        let (number, name) = (self.chain_number(), source.name());
        self.context.journal.info(&format!("chain {number}: reading from {name}"));
        self.session = Some(Session {
            source: source.clone(),
            confirmations: source.clone().watch(),
            batch: Batch::after(tip.commit),
            tip,
            next: Some(confirmed),
        });
        Ok(Duration::ZERO)
    }

    fn begin_chain(
        &mut self,
        source: &Arc<dyn Source>,
        (lineage, commit): Confirmed,
        reason: Reason,
    ) -> Result<Tip, Interruption> {
        let id = RandomState::new().hash_one(()) as u32;
        let name = ChainName { number: self.chain_number() + 1, reason, lineage, id };
        let chain = Chain::new(&self.context.directory, name);
        let hash = source.hash_of(lineage, commit.index)?.unwrap_or(0);
        let mut tip =
            Tip { chain, number: 0, commit, hash, source: Some(source.clone()), bytes: 0 };
        let created = create_directory(tip.chain.path()).map_err(Interruption::Output);
        if let Err(cause) = created.and_then(|()| self.write(&**source, &mut tip, vec![commit])) {
            // The next attempt has the same number.
            let _ = std::fs::remove_dir(tip.chain.path());
            return Err(cause);
        }
        self.newest_chain = Some(name);
        Ok(tip)
    }

    /// Adds the next confirmation to the batch, and first stores that if it must. It can be repeated
    /// after a failure of the output.
    fn absorb(&mut self, session: &mut Session) -> Result<(), Interruption> {
        if session.next.is_none_or(|(_, commit)| !session.batch.has_room_for(commit)) {
            self.flush(session)?;
        }
        let Some((lineage, commit)) = session.next else { return Ok(()) };
        if lineage != session.tip.chain.name().lineage || commit.index < session.batch.last().index
        {
            return Err(RequestError("its history has changed".to_owned()).into());
        }
        session.batch.add(commit).map_err(|_| Interruption::End(Reason::Clock))
    }

    fn flush(&mut self, session: &mut Session) -> Result<(), Interruption> {
        if !session.batch.is_empty() {
            self.write(&*session.source, &mut session.tip, session.batch.commits())?;
            session.batch.mark_stored();
        }
        Ok(())
    }

    /// This needs no source. Without it, the last idle minute would become a gap.
    fn flush_idle(&mut self, session: &mut Session) {
        session.batch.keep_idle();
        let _ = self.flush(session);
    }

    /// Waits for a destination that is full or fails, unless it lacks the files that the tip describes.
    fn await_destination(&self, error: io::Error) -> Result<Duration, Error> {
        let needs_restart =
            matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::AlreadyExists)
                || self.context.directory.try_exists().is_ok_and(|exists| !exists);
        let error = self.cannot_write(error);
        if needs_restart {
            return Err(error);
        }
        self.context.journal.warn(&format!("{error}; retrying"));
        Ok(RETRY_PAUSE)
    }

    fn cannot_write(&self, error: io::Error) -> Error {
        Error::file("write to", &self.context.directory)(error)
    }

    /// Fetches and stores one increment.
    fn write(
        &mut self,
        source: &dyn Source,
        tip: &mut Tip,
        commits: Vec<ConfirmedCommit>,
    ) -> Result<(), Interruption> {
        let (ChainName { id, lineage, .. }, number) = (tip.chain.name(), tip.number + 1);
        let backup = self.context.tip.backup_of(&tip.chain);
        let header = IncrementHeader {
            chain: id,
            lineage,
            numbers: (number, number),
            after: tip.commit.index,
            commits,
            backup: backup.map(|it| it.to_string()).unwrap_or_default(),
        };
        let (commit, mut hash) = (header.last_commit(), tip.hash);
        let mut file = create_file(&self.context.directory.join("increment"))?;
        let mut writer = IncrementWriter::new(&mut file, &header)?;
        for entries in source.entries(lineage, header.after, commit.index) {
            let mut entries = entries?;
            for entry in &mut entries {
                if is_adoption(entry) {
                    return Err(Interruption::End(Reason::Adoption));
                }
                if entry.index == commit.index.0 {
                    hash = entry_hash(entry);
                }
                strip_entry(entry, None, &mut Default::default()).map_err(RequestError::from)?;
            }
            writer.entries(&entries)?;
        }
        writer.finish(hash)?;
        let bytes = tip.bytes + file.length();
        publish(file, tip.chain.file(&IncrementName::of(&header)))?;
        (tip.number, tip.commit, tip.hash, tip.bytes) = (number, commit, hash, bytes);
        self.context.tip.set(Some(tip.clone()));
        self.report(tip, backup.is_some());
        Ok(())
    }

    fn report(&mut self, tip: &Tip, has_backup: bool) {
        let interval = Duration::from_secs(if io::stderr().is_terminal() { 5 } else { 60 });
        let now = self.context.clock.instant();
        if self.reported_at.is_some_and(|at| now - at < interval) {
            return;
        }
        self.reported_at = Some(now);
        self.context.journal.info(&format!(
            "archived through entry {} at {}, {} since the start{}",
            tip.commit.index,
            time::format(tip.commit.ended),
            human_size(tip.bytes),
            if has_backup { "" } else { "; waiting for the chain's backup" }
        ));
    }
}
