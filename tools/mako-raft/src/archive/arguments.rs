//! The command line of `mako-raft archive`, and the options that stop a restore early.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use super::histories::ChainChoice;
use super::records::{Fingerprint, Retention};
use super::time::{self, Moment};
use crate::arguments::Shard;

#[derive(Subcommand)]
pub enum Command {
    /// Keeps an archive current, until it is stopped
    Run(Run),
    /// Shows the times that can be restored, and the files that are missing
    List {
        /// The archive
        directory: PathBuf,
    },
    /// Reads what a restore would, and exits with 3 if the newest time that it can reach is too old
    Status {
        /// The archive
        directory: PathBuf,
        /// How old that time may be. An idle shard is recorded once a minute
        #[arg(long, value_name = "DURATION", default_value = "3min", value_parser = time::duration)]
        max_age: Duration,
        /// Prints metrics for Prometheus from the names of the files, and exits with 0 whatever the age is
        #[arg(long, conflicts_with = "max_age")]
        metrics: bool,
    },
    /// Reads every file, and names those that are missing, damaged or foreign
    Verify {
        /// The archive
        directory: PathBuf,
    },
}

#[derive(Args)]
#[command(after_help = "Example:  mako-raft archive run -f shard.yml /archive\n\n\
    Run it on a replica's machine, as the user that the replica runs as, or on any machine with \
    --operator. The replicas need data directories. For a cluster, give the cluster file. It can be \
    stopped at any time, and continues where it was. See docs/archive.md.")]
pub struct Run {
    #[command(flatten)]
    pub shard: Shard,
    /// The archive, which is created if necessary
    pub directory: PathBuf,
    /// How far back a restore must be possible, such as 36h, 30d or forever; older files are deleted.
    /// The archive remembers it, and nothing expires until it has been given
    #[arg(long, value_name = "DURATION")]
    pub keep: Option<Retention>,
    /// Accepts this shard in the archive of another that has no name, after a restore with other files
    #[arg(long, value_name = "FINGERPRINT", value_delimiter = ',')]
    pub moved_to: Vec<Fingerprint>,
    /// Takes a backup at the start, without waiting for the daily one
    #[arg(long)]
    pub new_backup: bool,
}

/// Where a restore stops. By default, that is the end.
#[derive(Args, Default)]
pub struct Point {
    /// Restores an archive to this time, such as "2027-01-05 14:04:59" in the local zone,
    /// 2027-01-05T13:04:59Z or "10min ago"
    #[arg(long, value_parser = Moment::parse)]
    pub time: Option<Moment>,
    /// Restores the entries up to and including this one; mako-raft log show finds it
    #[arg(long, value_name = "INDEX", conflicts_with = "time")]
    pub entry: Option<u64>,
    /// Chooses a chain of an archive by its number or its directory; for a cluster, one for each shard
    #[arg(long, value_delimiter = ',')]
    pub chain: Vec<ChainChoice>,
}
