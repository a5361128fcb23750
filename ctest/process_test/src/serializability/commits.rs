//! Decides which transactions have committed: the durable ones, and all that those have read from.
//!
//! An absent row names no writer. So a transaction that deletes must also append to a list that is
//! never deleted, through which the final read reaches it.

use crate::anomaly::{Anomaly, AnomalyKind};
use crate::footprint::{self, Access, Write};
use crate::history::{History, Index, Outcome, Purpose, Seen, Transaction};

/// Returns them in ascending order. Fails if one has read a list that should not exist.
pub fn find(history: &History) -> Result<Vec<Index>, Anomaly> {
    let mut is_committed: Vec<bool> =
        history.iter().map(|(_, it)| matches!(it.outcome, Outcome::Durable { .. })).collect();
    let mut committed: Vec<Index> =
        (0..history.len()).filter(|&it| is_committed[it as usize]).collect();
    let mut next = 0;
    while let Some(&reader) = committed.get(next) {
        next += 1;
        for access in footprint::of(&history[reader])? {
            let Some(writer) = find_writer(history, &history[reader], access)? else { continue };
            if !std::mem::replace(&mut is_committed[writer as usize], true) {
                committed.push(writer);
            }
        }
    }
    committed.sort_unstable();
    Ok(committed)
}

fn find_writer(
    history: &History,
    reader: &Transaction,
    Access { key, seen, .. }: Access,
) -> Result<Option<Index>, Anomaly> {
    let Seen::List { writer, digest } = seen else { return Ok(None) };
    let text = |reason| format!("{} has read {seen} at {key}, {reason}", reader.id);
    let Some(index) = history.find(writer) else {
        return Err(Anomaly::new(AnomalyKind::AbortedRead, text("which has aborted"), [reader]));
    };
    let writer = &history[index];
    let (kind, reason) = if writer.purpose == Purpose::Throws {
        (AnomalyKind::AbortedRead, "which has thrown")
    } else if writer.outcome == Outcome::Dropped {
        (AnomalyKind::DroppedRead, "which was dropped")
    } else if writer.id == reader.id {
        (AnomalyKind::Internal, "before it has written that")
    } else if footprint::last_write(writer, key) != Some(Write::Append { digest }) {
        (AnomalyKind::WrongValue, "which has not left that value there")
    } else {
        return Ok(Some(index));
    };
    Err(Anomaly::new(kind, text(reason), [reader, writer]))
}
