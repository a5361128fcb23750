//! Serves `mako-raft archive run`, without any state or open file between its requests.

use std::io::{self, Cursor, Read};
use std::sync::Arc;

use super::retained::{Answer, Goal};
use super::Backups;
use super::UNKNOWN_REQUEST;
use crate::ids::LogIndex;
use crate::shard::Instance;
use crate::types::backup::encode_entries;

/// Answers the request with this path below `/backup/archive/`. The token changes with each start of
/// the replica, which may have returned from an old copy with another history.
///
/// | path | answer |
/// |---|---|
/// | `open` | the token (u64) |
/// | `TOKEN/entries/LINEAGE/AFTER/THROUGH` | batches of those entries, each after its length (u32) |
/// | `TOKEN/prepare` | the number of a new retained backup (u64), even in a cluster |
/// | `TOKEN/prepare/small` | the same, but a snapshot may be taken first |
/// | `TOKEN/REQUEST` | as for `/backup/REQUEST` |
pub(in crate::shard) fn answer(
    path: &str,
    backups: &mut Backups,
    instance: &Arc<Instance>,
) -> Result<Answer, String> {
    let token = backups.token();
    if path == "open" {
        return Ok(Answer::Data(token.to_le_bytes().into()));
    }
    let number = |text: &str| text.parse::<u64>().map_err(|_| UNKNOWN_REQUEST);
    let (given, request) = path.split_once('/').ok_or(UNKNOWN_REQUEST)?;
    if number(given)? != token {
        return Err("it has restarted".to_owned());
    }
    match *request.split('/').collect::<Vec<_>>() {
        ["entries", lineage, after, through] => {
            let mut body = Entries {
                instance: instance.clone(),
                lineage: number(lineage)?,
                after: LogIndex(number(after)?),
                through: LogIndex(number(through)?),
                unsent: Cursor::default(),
            };
            // A later error can only truncate the body, so the client asks again for the cause.
            body.read_batch()?;
            Ok(Answer::Stream(None, Box::new(body)))
        }
        ["prepare"] => backups.retained.begin_alone(instance, Goal::Archive),
        ["prepare", "small"] => backups.retained.begin_alone(instance, Goal::SmallArchive),
        _ => backups.answer(request, instance).map(Answer::Data),
    }
}

/// Holds one batch in memory.
struct Entries {
    instance: Arc<Instance>,
    lineage: u64,
    after: LogIndex,
    through: LogIndex,
    unsent: Cursor<Vec<u8>>,
}

impl Entries {
    fn read_batch(&mut self) -> Result<(), String> {
        let entries = self.instance.runtime.committed_entries(self.lineage, self.after);
        let mut entries = entries.map_err(|silence| silence.to_string())??;
        entries.retain(|entry| entry.index <= self.through.0);
        self.after = LogIndex(entries.last().ok_or("no entry was requested")?.index);
        let batch = encode_entries(&entries);
        self.unsent = Cursor::new([&(batch.len() as u32).to_le_bytes(), &batch[..]].concat());
        Ok(())
    }
}

impl Read for Entries {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let is_sent = self.unsent.position() == self.unsent.get_ref().len() as u64;
        if is_sent && self.after < self.through {
            self.read_batch().map_err(io::Error::other)?;
        }
        self.unsent.read(bytes)
    }
}
