//! What a restore reads: a backup and the increments after it, up to an entry.

use std::fs::File;
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};

use raft::eraftpb::Entry;

use super::archive::{BackupName, Chain, Damage, IncrementName, IncrementReader};
use super::error::ReadError;
use super::format::{Item, Reader, Summary};
use super::position::Position;
use crate::ids::LogIndex;

type NextItem<'a> = Box<dyn FnMut() -> Result<Option<Item>, ReadError> + 'a>;

/// Yields the same items as one backup that ends at that entry.
pub struct Replay<'a> {
    /// `None` once it has been read.
    backup: Option<NextItem<'a>>,
    increments: Option<(Chain, std::vec::IntoIter<IncrementName>)>,
    increment: Option<IncrementReader<BufReader<File>>>,
    file: PathBuf,
    summary: Summary,
    end: Option<LogIndex>,
}

impl<'a> Replay<'a> {
    /// One backup, which is read to its end even if the replay stops at the entry `end`.
    pub fn new(
        mut backup: Reader<impl Read + 'a>,
        file: PathBuf,
        end: Option<LogIndex>,
    ) -> Result<Self, Damage> {
        let summary = backup.summary().clone();
        if let Some(end) = end.filter(|&end| end < summary.first_point()) {
            let first = summary.first_point();
            let cause = format!(
                "a restore cannot stop at entry {end}, because the earliest complete state here is \
                 that at entry {first}; use an older backup"
            );
            return Err(Damage::unfit(file, cause));
        }
        let backup: NextItem<'a> = Box::new(move || backup.next_item());
        Ok(Self { backup: Some(backup), increments: None, increment: None, file, summary, end })
    }

    pub(super) fn of_chain(
        chain: &Chain,
        backup: &BackupName,
        increments: Vec<IncrementName>,
        end: LogIndex,
    ) -> Result<Self, Damage> {
        let replay = Self::new(chain.open_backup(backup)?, chain.file(backup), Some(end))?;
        Ok(Self { increments: Some((chain.clone(), increments.into_iter())), ..replay })
    }

    /// What has been yielded so far.
    pub fn summary(&self) -> &Summary {
        &self.summary
    }

    /// The position before its first entry.
    pub fn start(&self) -> Position {
        let holdings = &self.summary.holdings;
        Position::new(holdings.snapshot.as_ref().map(|it| &it.start), &holdings.partitions)
    }

    /// The file that is being read.
    pub fn file(&self) -> &Path {
        &self.file
    }

    /// `None` means that everything up to the end is intact.
    pub fn next_item(&mut self) -> Result<Option<Item>, Damage> {
        self.read().map_err(|cause| Damage { path: self.file.clone(), cause })
    }

    fn read(&mut self) -> Result<Option<Item>, ReadError> {
        loop {
            let mut entries = match self.backup.as_mut().map(|next| next()).transpose()? {
                Some(Some(Item::Entries(entries))) => entries,
                Some(Some(piece)) => return Ok(Some(piece)),
                Some(None) => {
                    self.backup = None;
                    continue;
                }
                None if self.end.is_none_or(|end| end == self.summary.last) => return Ok(None),
                None => self.read_increment()?,
            };
            let wanted = self.summary.last.0 + 1..=self.end.map_or(u64::MAX, |end| end.0);
            entries.retain(|entry| wanted.contains(&entry.index));
            if !entries.is_empty() {
                self.summary.count(&entries).map_err(ReadError::Unfit)?;
                return Ok(Some(Item::Entries(entries)));
            }
        }
    }

    fn read_increment(&mut self) -> Result<Vec<Entry>, ReadError> {
        loop {
            if let Some(entries) =
                self.increment.as_mut().map_or(Ok(None), |it| it.next_entries())?
            {
                return Ok(entries);
            }
            let last = self.summary.last;
            let next = self.increments.as_mut().and_then(|(chain, it)| Some((chain, it.next()?)));
            let (chain, name) = (next.filter(|(_, name)| name.after <= last))
                .ok_or_else(|| ReadError::Unfit(format!("it ends at entry {last}")))?;
            self.file = chain.file(&name);
            self.increment = Some(chain.open_increment(&name).map_err(|damage| damage.cause)?);
        }
    }
}
