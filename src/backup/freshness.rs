//! Whether a backup is *current*: it has the entries through a commit index that a quorum confirmed
//! after the backup was requested.

use std::time::Duration;

use bytes::{Buf as _, Bytes};

use super::error::SourceError;
use super::format::Summary;
use super::memory::Fetch;
use crate::ids::LogIndex;
use crate::sys::polling::Polling;

/// Long enough for an election. After it, the backup is taken, but is not a success.
pub const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5);

/// A replica's answer while a backup waits for it.
pub struct Confirmation {
    pub lineage: u64,
    /// The commit index that a quorum has confirmed, or 0.
    pub commit: LogIndex,
    /// The last entry that a backup would include, or 0.
    pub reach: LogIndex,
    /// Why the replica can obtain no confirmation, or nothing.
    pub obstacle: String,
}

impl Confirmation {
    /// `lineage u64 | commit u64 | reach u64 | obstacle`
    pub fn encode(&self) -> Vec<u8> {
        let numbers = [self.lineage, self.commit.0, self.reach.0].map(u64::to_le_bytes);
        [numbers.as_flattened(), self.obstacle.as_bytes()].concat()
    }

    fn decode(mut bytes: Bytes) -> Result<Self, SourceError> {
        Ok(Self {
            lineage: number(&mut bytes)?,
            commit: LogIndex(number(&mut bytes)?),
            reach: LogIndex(number(&mut bytes)?),
            obstacle: String::from_utf8_lossy(&bytes).replace(char::is_control, " "),
        })
    }
}

fn number(bytes: &mut Bytes) -> Result<u64, SourceError> {
    bytes.try_get_u64_le().map_err(|_| SourceError::replica("the replica's answer is too short"))
}

/// What a backup of a replica would be if it began now.
#[derive(Debug, PartialEq)]
pub enum Freshness {
    /// The replica has the entries of this lineage through the confirmed commit index.
    Current(u64, LogIndex),
    /// It is known to lack committed entries, as the text says.
    Behind(String),
    /// No commit index was confirmed, for this reason.
    Unconfirmed(String),
}

impl Freshness {
    /// Has a commit index confirmed, and waits for the replica to reach it. `timeout` counts as at
    /// least [`CONFIRMATION_TIMEOUT`].
    pub fn wait(fetch: Fetch, timeout: Duration) -> Result<Self, SourceError> {
        let request = format!("confirm/{}", number(&mut fetch("confirm")?)?);
        let (polling, mut target) = (Polling::begin(), None);
        loop {
            let waited = polling.waited();
            let Confirmation { lineage, commit, reach, obstacle } =
                Confirmation::decode(fetch(&request)?)?;
            // The first answer counts, because other backups move the index on.
            target = target.or((commit.0 > 0).then_some((lineage, commit)));
            match target {
                _ if !obstacle.is_empty() => return Ok(Self::Unconfirmed(obstacle)),
                Some((lineage, commit)) if reach >= commit => {
                    return Ok(Self::Current(lineage, commit))
                }
                Some((_, commit)) if waited >= timeout.max(CONFIRMATION_TIMEOUT) => {
                    return Ok(Self::Behind(format!(
                        "the replica has not caught up with entry {commit} after {} s; back up \
                         another replica, or allow more time",
                        waited.as_secs()
                    )));
                }
                None if waited >= CONFIRMATION_TIMEOUT => {
                    return Ok(Self::Unconfirmed(
                        "no leader with a majority has answered".to_owned(),
                    ));
                }
                _ => polling.pause(),
            }
        }
    }

    /// Checks the finished backup, since the replica may have been replaced after the wait.
    pub fn check(&self, backup: &Summary) -> Result<(), SourceError> {
        match *self {
            Self::Current(lineage, commit)
                if backup.holdings.lineage != lineage || backup.last < commit =>
            {
                Err(SourceError::Behind(format!(
                    "the backup lacks the committed entry {commit}; try again"
                )))
            }
            _ => Ok(()),
        }
    }

    /// Why the backup may be stale. Only one without a doubt is a success, and counts as the last.
    pub fn doubt(&self) -> Option<String> {
        let (Self::Behind(reason) | Self::Unconfirmed(reason)) = self else { return None };
        Some(format!(
            "cannot confirm that the backup is current: {reason}. It may lack acknowledged logs, \
             and does not count as the last backup"
        ))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[test]
    fn the_wait_ends_when_the_replica_reaches_the_first_confirmed_index() {
        let answers = RefCell::new([(0, 10), (400, 10), (500, 399), (600, 400)].into_iter());
        let fetch = |request: &str| {
            if request == "confirm" {
                return Ok(vec![0; 8].into());
            }
            let (commit, reach) = answers.borrow_mut().next().unwrap();
            let (commit, reach) = (LogIndex(commit), LogIndex(reach));
            Ok(Confirmation { lineage: 7, commit, reach, obstacle: String::new() }.encode().into())
        };
        assert_eq!(
            Freshness::wait(&fetch, Duration::MAX).unwrap(),
            Freshness::Current(7, LogIndex(400))
        );
        assert_eq!(answers.borrow().len(), 0);
    }

    #[test]
    fn a_refusal_is_an_error() {
        let refused =
            Freshness::wait(&|_| Err(SourceError::replica("p1 was removed")), Duration::MAX);
        assert_eq!(refused.unwrap_err().to_string(), "p1 was removed");
    }
}
