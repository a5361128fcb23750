//! `mako-raft convert`: from several Raft groups with the same voters to one.
//!
//! An election decides which logs survive, and so does this command. The replica whose log is the
//! longest in *every* group keeps all that it has, the tail behind the last known commit index too.
//! What it has becomes the log of a sole member. The other replicas come to it empty, as they come
//! to a survivor that went on alone (`replica/bootstrap/survivor.rs`).
//!
//! Open this file first, then `log_ends.rs` for who is converted, and `complete_logs.rs` for what.

mod arguments;
mod complete_logs;
mod former_logs;
mod log_ends;
mod place;
mod replica;
mod successor;

use std::path::Path;

use crate::Unfinished;
use arguments::Arguments;
use complete_logs::CompleteLogs;
use former_logs::FormerLog;
use log_ends::{Choice, LogEnds};
use place::Place;
use replica::{Found, Replica};
use successor::{Successor, Summary};

const HELP: &str = "\
Converts a data directory that an earlier version wrote with several Raft groups
(raft.grouping: partition) to one group. Stop the whole shard first. Only the replica with the
longest logs is converted. The others start empty and catch up from it.

  mako-raft convert REPLICA [OPTION]...

  REPLICA         the replica's arguments: -f FILE.yml (repeatable), -P PROCESS, and -r DIR if
                  the files have no raft.data_dir; Mako's other arguments are accepted
  --ends TOKEN    the token that this command printed for another replica
  --lost PROCESS  continues without this replica, whose logs are lost
  --into DIR      creates the new directory here and leaves the former one in place; use it if
                  the former one is a mount point, or its disk has no space for a copy

Run it for each voter to print a token that records where its logs end. Then run it for one voter
with all the tokens. It either converts that replica or names the one to convert.

Exit status: 0 converted, or nothing to convert; 1 failed, and the existing data is unchanged;
2 invalid arguments; 3 not converted: tokens are missing, or another replica must be converted.
";

/// Obeys the command line; the text says what was done.
pub fn run(words: &[String]) -> Result<String, Unfinished> {
    // Not `-h`, which is one of Mako's options.
    if words.iter().any(|word| word == "--help") {
        return Ok(HELP.to_owned());
    }
    let arguments = Arguments::parse(words)?;
    let replica = Replica::configured(&arguments.replica)?;
    let place = Place::new(&replica.data_dir, arguments.into.clone())?;
    let groups = match replica.find_groups()? {
        Found::Converted => return nothing_to_do(&replica, &place),
        Found::Former(groups) => groups,
    };
    // Locked to the end: no replica can be started on them.
    let opened = groups.into_iter().map(|group| FormerLog::open(&replica, group));
    let logs: Vec<FormerLog> = opened.collect::<Result<_, _>>()?;
    let ours = LogEnds::of(&replica, &logs);
    let choice = log_ends::choose(&replica, &ours, &arguments.ends, &arguments.lost)?;
    if let Some(reason) = why_not(&replica, &choice) {
        if let Choice::Missing(_) = choice {
            crate::print(&format!("{ours}\n"));
        }
        return Err(Unfinished::NotYet(format!("Not converted. {reason}")));
    }
    let summary = place.make(|directory| write_successor(&replica, &logs, directory))?;
    Ok(described(&replica, &place, &summary))
}

/// What the operator has to do before, or instead.
fn why_not(replica: &Replica, choice: &Choice) -> Option<String> {
    let name = replica.name();
    match choice {
        Choice::This => None,
        Choice::Missing(others) => Some(format!(
            "The token above records where the logs of {name} end. Tokens are still needed from \
             {}: run this command there, then repeat it here with --ends TOKEN for each. If a \
             replica's logs are lost, add --lost PROCESS instead.",
            others.join(", ")
        )),
        Choice::Other(longest) => Some(format!(
            "{longest} is the replica to convert: no other has a longer log in any group. Run \
             this command there, with the same tokens. When {longest} leads, move {} away and \
             start {name} with an empty data directory.",
            replica.data_dir.display()
        )),
        Choice::Nobody(longest) => Some(format!(
            "No replica has the longest log in every group ({longest}). Start all replicas once \
             more with the version that wrote their logs, without load. When all show the same \
             `last` for each group, stop them and repeat the conversion."
        )),
    }
}

/// Writes what the former logs have into `directory`. All groups advance together, in proportion to
/// their lengths: a host keeps what it can't replay yet, because another partition is far behind.
fn write_successor(
    replica: &Replica,
    logs: &[FormerLog],
    directory: &Path,
) -> Result<Summary, String> {
    let mut successor = Successor::begin(replica, logs, directory)?;
    let mut sources: Vec<CompleteLogs> = logs.iter().map(CompleteLogs::of).collect();
    // Each wish for a preferred leader is in every group.
    sources.iter_mut().skip(1).for_each(CompleteLogs::leave_out_wishes);
    let next = |source: &&mut CompleteLogs| source.share_read();
    while let Some(source) = sources.iter_mut().filter(|source| !source.is_over()).min_by_key(next)
    {
        if let Some(piece) = source.next_piece()? {
            successor.append(piece)?;
        }
    }
    successor.end(sources.iter().map(CompleteLogs::unfinished).sum())
}

fn nothing_to_do(replica: &Replica, place: &Place) -> Result<String, Unfinished> {
    let directory = replica.data_dir.display();
    Ok(match place.keep_former()? {
        Some(kept) => {
            format!("{directory} is converted. The former directory is now {}.\n", kept.display())
        }
        None => format!("Nothing to convert: {directory} has all partitions in one group.\n"),
    })
}

fn described(replica: &Replica, place: &Place, summary: &Summary) -> String {
    let name = replica.name();
    let mut text = format!("{name} is converted.\n\n  partition        logs           bytes\n");
    for (partition, counted) in &summary.partitions {
        text += &format!("  {partition:<9} {:>11} {:>15}\n", counted.logs, counted.bytes);
    }
    if summary.unfinished > 0 {
        let count = summary.unfinished;
        text += &format!("\nPartly written logs that were omitted: {count}\n");
    }
    text += &format!("\n{}\n\nStart {name} now.\n", place.described());
    let others = replica.others();
    if !others.is_empty() {
        text += &format!(
            "Start {}, each with an empty data directory: move the former ones away.\n{}",
            others.join(", "),
            crate::bootstrap::START_ORDER
        );
    }
    text
}
