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
use super::source::{Confirmed, Objection, Source};
use super::tip::Tip;
use super::{create_file, publish, Context};
use crate::archive::directory::create_directory;
use crate::archive::time;

const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// A chain does not end while a replica that may continue it has been away for less than this.
const RETURN_TIMEOUT: Duration = Duration::from_secs(10);
/// Each gap costs the shard a backup. The pause doubles for each chain that ends sooner than this.
const GAP_PAUSE_MAX: Duration = Duration::from_secs(1_800);
const GAP_PAUSE_MIN: Duration = Duration::from_secs(10);

/// Why the archiver has stopped following a source.
enum Interruption {
    Source(String),
    Output(io::Error),
    End(Reason),
}

impl From<String> for Interruption {
    fn from(cause: String) -> Self {
        Self::Source(cause)
    }
}

impl From<io::Error> for Interruption {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}

struct Archiver<'a> {
    context: &'a Context,
    /// Without a chain to continue, the reason for the next one.
    tip: Result<Tip, Reason>,
    chains: u64,
    /// The name of the replica that was followed last, which has failed since.
    last_source: Option<String>,
    /// When a chain last ended in a gap, and the pause after that.
    last_gap: Option<(Instant, Duration)>,
    reported_at: Option<Instant>,
}

/// Returns only if it cannot continue.
pub fn run(context: &Context) -> String {
    let mut archiver = match Archiver::resume(context) {
        Ok(archiver) => archiver,
        Err(cause) => return cause,
    };
    loop {
        let (source, confirmed) = match archiver.connect() {
            Ok(found) => found,
            Err(cause) => return cause,
        };
        archiver.last_source = Some(source.name().to_owned());
        match archiver.follow(&source, confirmed) {
            Interruption::Source(cause) => {
                context.journal.warn(&format!("{} has failed: {cause}", source.name()));
                std::thread::sleep(RETRY_PAUSE);
            }
            Interruption::End(reason) => archiver.end_chain(reason),
            Interruption::Output(error) => return archiver.cannot_write(&error),
        }
    }
}

impl<'a> Archiver<'a> {
    fn resume(context: &'a Context) -> Result<Self, String> {
        let mut chains = Chain::all_in(&context.directory)?;
        // A crash can leave an empty one, whose number a copy would then lack.
        chains.pop_if(|chain| std::fs::remove_dir(chain.path()).is_ok());
        let newest = chains.pop();
        let mut archiver = Self {
            context,
            tip: Err(if newest.is_some() { Reason::Damage } else { Reason::Start }),
            chains: newest.as_ref().map_or(0, |it| it.name().number),
            last_source: None,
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

    /// Finds a replica that continues the chain, or else ends the chain.
    fn connect(&mut self) -> Result<(Arc<Source>, Confirmed), String> {
        let mut refused_since = None;
        loop {
            let (mut sources, mut objections) = self.context.finder.find(&self.context.journal);
            let describe = |objections: &[Objection]| {
                objections.iter().map(|it| it.text.as_str()).collect::<Vec<_>>().join("; ")
            };
            let is_hopeless = sources.is_empty() && objections.iter().all(|it| it.is_lasting);
            if is_hopeless && self.last_source.is_none() {
                objections.truncate(1);
                return Err(format!("No replica can serve the archive: {}", describe(&objections)));
            }
            objections.retain(|it| !it.is_lasting || sources.is_empty());
            sources.sort_by_key(|it| Some(it.name()) == self.last_source.as_deref());
            let mut end = None;
            for source in sources {
                let examined = source.confirm().and_then(|confirmed| match &self.tip {
                    Ok(tip) => Ok((confirmed, source.compare(tip, confirmed)?)),
                    Err(_) => Ok((confirmed, None)),
                });
                match examined {
                    Ok((confirmed, None)) => return Ok((source, confirmed)),
                    Ok((_, Some(reason))) => end = end.or(Some(reason)),
                    Err(cause) => {
                        let text = format!("{}: {cause}", source.name());
                        objections.push(Objection { text, is_lasting: false });
                    }
                }
            }
            refused_since = end.and(refused_since.or(Some(Instant::now())));
            let has_waited = refused_since.is_some_and(|it| it.elapsed() >= RETURN_TIMEOUT);
            if let Some(reason) = end.filter(|_| objections.is_empty() || has_waited) {
                self.end_chain(reason);
                continue;
            }
            let causes = describe(&objections);
            self.context.journal.warn(&format!("waiting for a replica to read from: {causes}"));
            std::thread::sleep(RETRY_PAUSE);
        }
    }

    fn end_chain(&mut self, reason: Reason) {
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
        let journal = &self.context.journal;
        journal.warn(&format!("chain {} has ended, because {cause}", self.chains));
        self.tip = Err(reason);
        self.context.tip.set(None);
        if reason == Reason::Gap {
            let pause = match self.last_gap {
                Some((at, pause)) if at.elapsed() < GAP_PAUSE_MAX => {
                    let pause = (2 * pause).clamp(GAP_PAUSE_MIN, GAP_PAUSE_MAX);
                    journal.warn(&format!("pausing for {} s after repeated gaps", pause.as_secs()));
                    pause
                }
                _ => Duration::ZERO,
            };
            std::thread::sleep(pause);
            self.last_gap = Some((Instant::now(), pause));
        }
    }

    fn follow(&mut self, source: &Arc<Source>, confirmed: Confirmed) -> Interruption {
        let mut tip = match self.tip.clone() {
            Ok(tip) => Tip { source: Some(source.clone()), ..tip },
            Err(reason) => match self.begin_chain(source, confirmed, reason) {
                Ok(tip) => tip,
                Err(interruption) => return interruption,
            },
        };
        self.context.journal.info(&format!(
            "chain {}: reading from {}",
            self.chains,
            source.name()
        ));
        let mut batch = Batch::after(tip.commit);
        let Err(interruption) = self.store_all(source, confirmed, &mut tip, &mut batch);
        // Otherwise the last idle minute would become a gap.
        batch.keep_idle();
        if !batch.is_empty() {
            let _ = self.write(source, &mut tip, batch.commits());
        }
        self.tip = Ok(tip);
        interruption
    }

    fn begin_chain(
        &mut self,
        source: &Arc<Source>,
        (lineage, commit): Confirmed,
        reason: Reason,
    ) -> Result<Tip, Interruption> {
        let id = RandomState::new().hash_one(()) as u32;
        let name = ChainName { number: self.chains + 1, reason, lineage, id };
        let chain = Chain::new(&self.context.directory, name);
        let hash = source.hash_of(lineage, commit.index).unwrap_or(0);
        let mut tip =
            Tip { chain, number: 0, commit, hash, source: Some(source.clone()), bytes: 0 };
        self.retry(|archiver| {
            create_directory(tip.chain.path())?;
            archiver.write(source, &mut tip, vec![commit])
        })?;
        self.chains += 1;
        Ok(tip)
    }

    fn store_all(
        &mut self,
        source: &Arc<Source>,
        first: Confirmed,
        tip: &mut Tip,
        batch: &mut Batch,
    ) -> Result<std::convert::Infallible, Interruption> {
        let (confirmations, mut next) = (source.watch(), Some(first));
        loop {
            if next.is_none_or(|(_, commit)| !batch.has_room_for(commit)) {
                self.retry(|archiver| archiver.write(source, tip, batch.commits()))?;
                batch.mark_stored();
            }
            if let Some((lineage, commit)) = next {
                if lineage != tip.chain.name().lineage || commit.index < batch.last().index {
                    return Err("its history has changed".to_owned().into());
                }
                batch.add(commit).map_err(|_| Interruption::End(Reason::Clock))?;
            }
            next = confirmations.next(!batch.is_due())?;
        }
    }

    /// Waits for a destination that is full or fails.
    fn retry(
        &mut self,
        mut write: impl FnMut(&mut Self) -> Result<(), Interruption>,
    ) -> Result<(), Interruption> {
        loop {
            match write(self) {
                Err(Interruption::Output(error)) if !self.needs_restart(&error) => {
                    self.context.journal.warn(&format!("{}; retrying", self.cannot_write(&error)));
                    std::thread::sleep(RETRY_PAUSE);
                }
                result => return result,
            }
        }
    }

    /// The directory no longer has the files that the tip describes.
    fn needs_restart(&self, error: &io::Error) -> bool {
        matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::AlreadyExists)
            || self.context.directory.try_exists().is_ok_and(|exists| !exists)
    }

    fn cannot_write(&self, error: &io::Error) -> String {
        format!("cannot write to {}: {error}", self.context.directory.display())
    }

    /// Fetches and stores one increment.
    fn write(
        &mut self,
        source: &Source,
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
        let mut file = create_file(&self.context.directory, "increment")?;
        let mut writer = IncrementWriter::new(&mut file, &header)?;
        source.read(lineage, (header.after, commit.index), &mut |mut entries| {
            for entry in &mut entries {
                if is_adoption(entry) {
                    return Err(Interruption::End(Reason::Adoption));
                }
                if entry.index == commit.index.0 {
                    hash = entry_hash(entry);
                }
                strip_entry(entry, None, &mut Default::default())?;
            }
            Ok(writer.entries(&entries)?)
        })?;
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
        if self.reported_at.is_some_and(|at| at.elapsed() < interval) {
            return;
        }
        self.reported_at = Some(Instant::now());
        self.context.journal.info(&format!(
            "archived through entry {} at {}, {} since the start{}",
            tip.commit.index,
            time::format(tip.commit.ended),
            human_size(tip.bytes),
            if has_backup { "" } else { "; waiting for the chain's backup" }
        ));
    }
}
