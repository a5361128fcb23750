//! The command line. Its help, the manual page and the completions of shells are made of it.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};
use mako_raft::config::members::{parse_address, Address};
use mako_raft::types::tls::{is_operator_name, OPERATOR_RULE};

use crate::prepare_mako::Mode;

/// Inspects and operates a mako-raft shard and the files of its replicas.
#[derive(Parser)]
#[command(name = "mako-raft", version, disable_help_subcommand = true, max_term_width = 100)]
#[command(
    after_help = "Exit status: 0 success; 1 failure; 2 invalid arguments; 3 another step is \
                        needed first, or a replica is missing; 4 a replica's database has \
                        diverged; 5 the shard is split."
)]
pub struct Arguments {
    #[command(subcommand)]
    pub command: Command,
    #[command(flatten)]
    pub access: Access,
}

#[derive(Args)]
pub struct Access {
    /// Reaches the replicas from any machine, with the certificate of this operator (raft.tls.operators)
    #[arg(long, global = true, value_name = "NAME", value_parser = operator)]
    pub operator: Option<String>,
    /// Reads ca.pem and your certificate from this directory instead of the paths in raft.tls
    #[arg(long, global = true, value_name = "DIRECTORY")]
    pub certs: Option<PathBuf>,
    /// Where this machine reaches a replica's status port, such as a port forward; repeat it for each
    /// replica. In a cluster, put the shard's number first, as in 0/p1=127.0.0.1:9001
    #[arg(long = "address", global = true, value_name = "PROCESS=HOST:PORT", value_parser = address)]
    pub addresses: Vec<GivenAddress>,
}

/// One value of `--address`.
#[derive(Clone)]
pub struct GivenAddress {
    pub shard: Option<usize>,
    pub process: String,
    pub address: Address,
}

#[derive(Subcommand)]
pub enum Command {
    /// Shows the status of every replica, including unreachable ones
    Status(Status),
    /// Creates a new, empty shard from running processes; needed once if they have data directories
    Init(Init),
    /// Lets a halted shard or an excluded replica continue, after the other side has been stopped
    Resume(Resume),
    /// Transfers leadership to a process and makes it the preferred leader
    Transfer(Transfer),
    /// Moves leadership away from this machine, and waits until its replicas can be stopped
    Drain(Drain),
    /// Lists, adds, moves and removes the processes of a running shard
    #[command(subcommand, after_help = "Example:  mako-raft member list -f shard.yml")]
    Member(Member),
    /// Compares the databases of all replicas; the leader pauses while it hashes its own
    Check(CheckDatabases),
    /// Takes a snapshot of the database now, and waits until it is stored
    Snapshot(Snapshot),
    /// Writes a snapshot and the committed log after it into one file
    Backup(Backup),
    /// Keeps and inspects an archive, from which a shard can be restored to any second
    #[command(subcommand, after_help = "Example:  mako-raft archive run -f shard.yml /archive")]
    Archive(crate::archive::Command),
    /// Creates the data directory of a new shard's first replica from a backup or an archive
    Restore(Restore),
    /// Creates the data directory of a new shard's first replica, whose host already has its own files
    Import(Import),
    /// Recovers a shard from one survivor after a majority of its voters is permanently lost
    ForceNewCluster(ForceNewCluster),
    /// Lets a halted cluster continue although one of its shards has lost data
    AcceptLoss(AcceptLoss),
    /// Inspects the Raft log in a data directory, a backup or an archive without changing it
    #[command(subcommand, after_help = "Example:  mako-raft log verify /data/p1")]
    Log(Log),
    /// Validates a shard's configuration files
    #[command(subcommand, after_help = "Example:  mako-raft config check shard.yml")]
    Config(Config),
    /// Creates a CA and a TLS certificate for each process
    Certs(Certs),
    /// Converts a data directory with several Raft groups (raft.grouping: partition) to one group
    #[command(disable_help_flag = true)]
    Convert {
        /// See `mako-raft convert --help`
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "REPLICA")]
        words: Vec<String>,
    },
    /// Edits Mako's source tree so that -DMAKO_USE_RAFT=ON builds it with this library
    PrepareMako(PrepareMako),
    /// Prints the manual page or shell completions
    #[command(subcommand, hide = true)]
    Generate(Generate),
}

/// The shard, as its processes get it.
#[derive(Args)]
pub struct Shard {
    /// A configuration file of the shard; repeat -f for several. For a shard without files, a
    /// replica's data directory or control socket. Some commands also take a cluster file
    #[arg(short = 'f', long = "file", value_name = "FILE.yml|DIR|SOCKET", required = true)]
    pub files: Vec<String>,
}

#[derive(Args)]
#[command(after_help = "Example:  mako-raft status -f shard.yml --can-stop p1 --wait 600\n\n\
    The processes need a status port: start them with -b, as Mako does, or set \
    raft.control_port.\n\n\
    Exit status: 0 the shard accepts logs, every replica is running with a complete database, and \
    every voter counts towards the failure tolerance; 3 it accepts logs, but is degraded; 4 it \
    accepts logs, and a replica's database has diverged or a check has found a difference; 1 it \
    accepts none, or no replica could be asked; 5 it is split into lineages that do not replicate to each other. With \
    --can-stop: 0 the process can be stopped; 3 the shard needs it, or it has rejected its TLS \
    files; 1 and 5 as before.\n\n\
    With a cluster file, it shows one row for each shard, and exits with the worst status: 5, 1, 4 \
    and then 3.")]
pub struct Status {
    #[command(flatten)]
    pub shard: Shard,
    /// Refreshes the status every two seconds, until Ctrl-C
    #[arg(long)]
    pub watch: bool,
    /// Exits with 0 only if the shard keeps its quorum, a usable database and every committed log without this process
    #[arg(long, value_name = "PROCESS", conflicts_with = "watch")]
    pub can_stop: Option<String>,
    /// Retries until the exit status is 0, for at most this many seconds, and prints the last
    /// result
    #[arg(long, value_name = "SECONDS", conflicts_with = "watch", value_parser = seconds)]
    pub wait: Option<Duration>,
    /// Prints each replica's status as JSON
    #[arg(long)]
    pub json: bool,
    /// How long to wait for the replicas, in seconds; one that takes longer is shown as not reached
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = positive_seconds)]
    pub timeout: Duration,
}

#[derive(Args)]
#[command(after_help = "Example:  mako-raft init -f shard.yml\n\n\
    A shard with data directories needs this once. Run it on the machine of any voter, as the user that the replica runs \
    as. It waits until all voters are running, and is refused if one of them belongs to a shard. Do not put it into a \
    start script: if all voters have started without their data, it creates an empty shard. With a cluster file, it \
    creates every shard.\n\n\
    Exit status: 0 the new shard has a leader; 1 it failed or was refused; 3 it is still waiting at the timeout.")]
pub struct Init {
    #[command(flatten)]
    pub shard: Shard,
    /// The voter to ask; by default, the first that runs on this machine
    #[arg(short = 'P', long, value_name = "PROCESS")]
    pub process: Option<String>,
    /// Also exits with 0 if the shard exists already
    #[arg(long)]
    pub if_not_exists: bool,
    /// How long to wait for the voters and the first leader, in seconds
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = seconds)]
    pub timeout: Duration,
}

#[derive(Args)]
#[command(after_help = "Example:  mako-raft resume -f shard.yml -P p1\n\n\
    A shard that was bootstrapped by accident halts when it meets the older one. To keep the halted shard instead, stop \
    the older one permanently. Then run this on any halted replica's machine, as the user that the replica runs as.\n\n\
    A replica is excluded if its history contradicts a leader's. To keep its history, back up both sides, stop the other \
    side, and run this with -P for each excluded replica of that history. See docs/recovery.md.")]
pub struct Resume {
    #[command(flatten)]
    pub shard: Shard,
    /// The halted or excluded replica; by default, the first halted one on this machine
    #[arg(short = 'P', long, value_name = "PROCESS")]
    pub process: Option<String>,
}

#[derive(Args)]
#[command(after_help = "Example:  mako-raft transfer -f shard.yml --to p1\n\n\
    Run it on the machine of any replica of the shard, as the user that the replica runs as: the \
    command is sent over its control socket (raft.control_socket). No log is lost. The preference \
    lasts until another one is set or the Raft log is lost; set raft.preferred_leader to \
    make it permanent.\n\n\
    The command is refused if the process's callbacks hang, if it makes no progress, or if its \
    data directory is not recoverable.\n\n\
    In a cluster, it moves the leaders of all shards to the processes of that name, once.")]
pub struct Transfer {
    #[command(flatten)]
    pub shard: Shard,
    /// The new leader
    #[arg(long, value_name = "PROCESS")]
    pub to: String,
    /// How long to wait for the transfer, in seconds
    #[arg(long, value_name = "SECONDS", default_value = "30", value_parser = seconds)]
    pub timeout: Duration,
}

#[derive(Args)]
#[command(after_help = "Example:  mako-raft drain -f cluster.yml\n\n\
    Run it on the machine that you want to stop, as root or as the user that its replicas run as. It first waits until \
    every shard can do without them. They then avoid leadership until they are restarted, and the preferred leader \
    stays as it is. No log is lost.\n\n\
    Exit status: 0 the replicas can be stopped; 3 a shard still needs one at the timeout; 1 it failed, or a shard accepts \
    no logs.")]
pub struct Drain {
    #[command(flatten)]
    pub shard: Shard,
    /// Drains only the process of this name; by default, all that run on this machine. --operator needs it
    #[arg(short = 'P', long, value_name = "PROCESS")]
    pub process: Option<String>,
    /// Lets the replicas lead again without a restart
    #[arg(long)]
    pub cancel: bool,
    /// How long to wait, in seconds
    #[arg(long, value_name = "SECONDS", default_value = "600", value_parser = seconds)]
    pub timeout: Duration,
}

#[derive(Args)]
#[command(after_help = "Example:  mako-raft check -f shard.yml\n\n\
    Run it on the machine of any replica, as the user that the replica runs as. The host must \
    have a digest callback. A follower is rebuilt if the leader and a majority agree and its \
    database differs from theirs. After the first check, versions without this command can no \
    longer join the shard.\n\n\
    Exit status: 0 every configured voter was compared and all agree; 4 two databases differ; 3 a \
    voter was not compared, or the timeout has passed; 1 it failed, or an election cancelled it.\n\n\
    With a cluster file, it checks every shard, and exits with the worst status. A shard without a \
    replica on this machine gives 3.")]
pub struct CheckDatabases {
    #[command(flatten)]
    pub shard: Shard,
    /// The replica to ask; by default, the first that runs on this machine
    #[arg(short = 'P', long, value_name = "PROCESS")]
    pub process: Option<String>,
    /// Prints the result as JSON
    #[arg(long)]
    pub json: bool,
    /// How long to wait, in seconds; the check is cancelled after that
    #[arg(long, value_name = "SECONDS", default_value = "600", value_parser = positive_seconds)]
    pub timeout: Duration,
}

#[derive(Args)]
#[command(after_help = "Example:  mako-raft snapshot -f shard.yml -P p1\n\n\
    Run it on the replica's machine, as the user that the replica runs as. The leader chooses which replica saves, and \
    the named one fetches the result if necessary. The host must have snapshot callbacks.\n\n\
    Use --adopt only if mako-raft status reports that no snapshot source is left, or if mako-raft check has found a \
    difference. Without --yes it changes nothing and says what would happen.\n\n\
    Exit status: 0 the snapshot is stored; 1 it failed or was refused; 3 it is still running at the timeout, or --adopt \
    needs --yes.")]
pub struct Snapshot {
    #[command(flatten)]
    pub shard: Shard,
    /// The replica that is to store the snapshot; by default, the first that runs on this machine
    #[arg(short = 'P', long, value_name = "PROCESS")]
    pub process: Option<String>,
    /// Declares this replica's database correct, and replaces all others with it; needs -P
    #[arg(long, requires = "process")]
    pub adopt: bool,
    /// Confirms --adopt: uncommitted transactions in that database become permanent
    #[arg(long, requires = "adopt")]
    pub yes: bool,
    /// How long to wait, in seconds; the snapshot continues after that
    #[arg(long, value_name = "SECONDS", default_value = "600", value_parser = seconds)]
    pub timeout: Duration,
}

#[derive(Args)]
#[command(after_help = "Example:  mako-raft force-new-cluster -f shard.yml -P p2\n\n\
    Run it on the survivor's machine, as the user that the process runs as. Without --yes it \
    changes nothing and says what would happen. See docs/recovery.md for how to choose the \
    survivor.")]
pub struct ForceNewCluster {
    #[command(flatten)]
    pub shard: Shard,
    /// The survivor
    #[arg(short = 'P', long, value_name = "PROCESS")]
    pub process: String,
    /// Confirms that the other replicas are permanently stopped, and that logs which only they had
    /// may be lost
    #[arg(long)]
    pub yes: bool,
}

#[derive(Args)]
#[command(after_help = "Example:  mako-raft accept-loss -f cluster.yml\n\n\
    Run it on the machine of any leader, as the user that the replica runs as. Without --yes it changes nothing and says \
    what would happen. Prefer restoring all shards from a backup of the cluster; see docs/cluster.md.")]
pub struct AcceptLoss {
    /// The cluster file
    #[arg(short = 'f', long = "file", value_name = "FILE.yml")]
    pub file: String,
    /// Confirms that transactions across shards may be partial
    #[arg(long)]
    pub yes: bool,
    /// How long to wait until the cluster serves, in seconds
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = seconds)]
    pub timeout: Duration,
}

#[derive(Args)]
#[command(after_help = "Example:  mako-raft backup -f shard.yml -P p1 -o monday.backup\n\n\
    Run it on the replica's machine, as the user that the replica runs as. Commits continue meanwhile. A replica in \
    memory may first take a snapshot. With -r instead of -f, it reads the data directory of a stopped replica.\n\n\
    With a cluster file, run it on the machine of any leader. The cluster pauses once, and the directory after -o gets a \
    file for each shard, and then a manifest. Without --operator, if a shard's leader is on another machine, it \
    exits with 3 and prints the command to run there.\n\n\
    Exit status: 0 the backup has every log that was committed when it began, or with -r, every log that this replica knew \
    to be committed; 3 the backup was written but may be stale, the replica has not caught up, or parts are missing; 1 it failed.")]
pub struct Backup {
    /// A configuration file of the shard; repeat -f for several. For a shard without files, a
    /// replica's data directory or control socket
    #[arg(
        short = 'f',
        long = "file",
        value_name = "FILE.yml|DIR|SOCKET",
        required_unless_present = "data_dir"
    )]
    pub files: Vec<String>,
    /// The replica to back up, which first catches up; by default, one that is up to date
    #[arg(short = 'P', long, value_name = "PROCESS")]
    pub process: Option<String>,
    /// Reads this data directory instead of contacting a replica
    #[arg(short = 'r', long, value_name = "DIRECTORY")]
    pub data_dir: Option<PathBuf>,
    /// The backup, which must not exist yet; - for standard output. For a cluster, a directory
    #[arg(short, long, value_name = "FILE")]
    pub output: PathBuf,
    /// Continues the backup of a cluster that has printed this epoch on another machine
    #[arg(long, value_name = "NUMBER", conflicts_with = "data_dir")]
    pub epoch: Option<u64>,
    /// How long to wait for a replica to catch up, to take a snapshot if it is in memory, and to
    /// prepare a backup for a cluster or an operator, in seconds
    #[arg(long, value_name = "SECONDS", default_value = "600", value_parser = seconds)]
    pub timeout: Duration,
}

// The first replica of a shard that a restore or an import creates.
#[derive(Args)]
pub struct NewShard {
    /// A configuration file of the new shard; repeat -f for several
    #[arg(
        short = 'f',
        long = "file",
        value_name = "FILE.yml",
        required_unless_present = "members"
    )]
    pub files: Vec<String>,
    /// For a shard without files, each member as the program gives it to the Builder, in the same order
    #[arg(long = "member", value_name = "NAME=HOST:PORT", value_parser = member)]
    #[arg(conflicts_with = "files", requires = "data_dir")]
    pub members: Vec<(String, String)>,
    /// With --member, the number of partitions
    #[arg(long, value_name = "COUNT", default_value_t = 1, conflicts_with = "files")]
    pub partitions: u32,
    /// The voting process that receives the data
    #[arg(short = 'P', long, value_name = "PROCESS")]
    pub process: String,
    /// Its data directory, which must be empty or missing; by default, raft.data_dir
    #[arg(short = 'r', long, value_name = "DIRECTORY")]
    pub data_dir: Option<PathBuf>,
}

#[derive(Args)]
#[command(after_help = "Example:  mako-raft import -f shard.yml -P p1 --slots 1\n\n\
    Use it for a host that keeps its database in its own files: to replicate an existing database, or to \
    revive a shard whose data directories are lost. It does not touch those files.")]
pub struct Import {
    #[command(flatten)]
    pub shard: NewShard,
    /// The slot in the host's files for each partition, at least 1. A start without a Raft log prints them
    #[arg(long, value_name = "SLOT,...", value_delimiter = ',', required = true)]
    pub slots: Vec<u64>,
}

#[derive(Args)]
#[command(after_help = "Example:  mako-raft restore -f shard.yml -P localhost -r /data/localhost \
    monday.backup\n\n\
    Run it for one process only, as the user that the replica will run as. Start that replica, \
    and the others without data, in any order. Do not run mako-raft init. \
    The new shard may have any addresses and size, but needs the same \
    partitions unless --grow is given.")]
pub struct Restore {
    #[command(flatten)]
    pub shard: NewShard,
    /// Allows a backup of a shard with another name than raft.shard_name, or of a cluster with another name
    #[arg(long)]
    pub rename: bool,
    /// Allows more partitions than the backup has, and further shards at the end of the cluster file. It needs a
    /// host with a watermark, such as Mako. Give an added shard the same backup as shard 0
    #[arg(long)]
    pub grow: bool,
    /// Chooses among several backups of a cluster in one directory
    #[arg(long, value_name = "NUMBER")]
    pub epoch: Option<u64>,
    #[command(flatten)]
    pub point: crate::archive::Point,
    /// A backup (- for standard input), an archive, or a stopped replica's data directory. For a
    /// shard of a cluster, also the directory of all parts
    pub backup: PathBuf,
}

#[derive(Subcommand)]
pub enum Member {
    /// Shows the members, or prints the shard's file with the current members
    #[command(after_help = "Example:  mako-raft member list -f shard.yml --yaml")]
    List(MemberList),
    /// Adds a process, which joins as a learner and votes once it has caught up
    #[command(
        after_help = "Example:  mako-raft member add -f shard.yml p3 10.0.0.4:17301 -o shard.yml\n\n\
        Run it on the machine of any member, as the user that the replica runs as. Then start the new process with the \
        output file. A process whose name begins with \"learner\" never votes."
    )]
    Add(Placement),
    /// Gives a process a new address, to move it or to replace its machine
    #[command(
        after_help = "Example:  mako-raft member update -f shard.yml p2 10.0.0.9:17201 -o shard.yml\n\n\
        Run it on the machine of any member, as the user that the replica runs as. Then start the process at the new \
        address with the output file."
    )]
    Update(Placement),
    /// Removes a process; a leader transfers leadership first
    #[command(after_help = "Example:  mako-raft member remove -f shard.yml p3\n\n\
        Run it on the machine of any member, as the user that the replica runs as. Then stop the removed process.")]
    Remove(Removal),
}

#[derive(Args)]
pub struct MemberList {
    #[command(flatten)]
    pub shard: Shard,
    /// Prints the shard's file with the current members
    #[arg(long)]
    pub yaml: bool,
    /// Writes the configuration with the current members to this file, which may be the input file
    #[arg(short, long, value_name = "FILE.yml")]
    pub output: Option<PathBuf>,
}

#[derive(Args)]
pub struct Placement {
    /// The name of the process, as in its -P
    #[arg(value_name = "PROCESS")]
    pub name: String,
    /// The address at which the other replicas reach it
    #[arg(value_name = "HOST:PORT", value_parser = parse_address)]
    pub address: Address,
    #[command(flatten)]
    pub options: ChangeOptions,
}

#[derive(Args)]
pub struct Removal {
    /// The name of the process
    #[arg(value_name = "PROCESS")]
    pub name: String,
    #[command(flatten)]
    pub options: ChangeOptions,
}

#[derive(Args)]
pub struct ChangeOptions {
    #[command(flatten)]
    pub shard: Shard,
    /// Writes the configuration with the new members to this file, which may be the input file
    #[arg(short, long, value_name = "FILE.yml")]
    pub output: Option<PathBuf>,
    /// How long to wait for the change, in seconds
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = seconds)]
    pub timeout: Duration,
}

#[derive(Subcommand)]
pub enum Log {
    /// Lists the files of the Raft log and summarizes their contents
    List {
        /// A data directory (raft.data_dir), or a group's folder in it
        directory: PathBuf,
    },
    /// Prints entries, one per line
    Show(Show),
    /// Reads the whole log and the snapshot, and reports damage or a gap between them
    Verify {
        /// A data directory (raft.data_dir), a group's folder in it, a backup (- for standard input),
        /// the directory of a cluster's backups, or an archive
        #[arg(value_name = "PATH")]
        directory: PathBuf,
    },
}

#[derive(Args)]
#[command(after_help = "Example:  mako-raft log show /archive --find FLUSHALL\n\n\
    To undo a bad write, restore with --entry and the index before it. See docs/archive.md.")]
pub struct Show {
    /// A data directory (raft.data_dir), a group's folder in it, a backup, or a shard's archive
    #[arg(value_name = "PATH")]
    pub directory: PathBuf,
    /// The first entry to print; by default, the last twenty are printed
    #[arg(long, value_name = "INDEX")]
    pub from: Option<u64>,
    /// In an archive, begins with the first entry that a restore to this time leaves out
    #[arg(long, conflicts_with = "from", value_parser = crate::archive::time::Moment::parse)]
    pub time: Option<crate::archive::time::Moment>,
    /// Prints only the entries with a log that contains this text, from the first on
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub find: Option<String>,
    /// The chain of an archive; by default, the newest, or with --find all of them
    #[arg(long)]
    pub chain: Option<crate::archive::ChainChoice>,
    /// The number of entries to print [default: 20]
    #[arg(long)]
    pub count: Option<u64>,
}

impl Show {
    pub fn count(&self) -> u64 {
        self.count.unwrap_or(20)
    }
}

#[derive(Subcommand)]
pub enum Config {
    /// Loads the files as a replica does, and prints the resulting configuration or the first error
    Check(Check),
}

#[derive(Args)]
pub struct Check {
    /// All configuration files of the shard, in the order in which the replicas load them
    #[arg(value_name = "FILE.yml", required_unless_present = "file")]
    pub files: Vec<String>,
    /// A configuration file of the shard, as for the other commands; repeat -f for several
    #[arg(short = 'f', long, value_name = "FILE.yml", conflicts_with = "files")]
    pub file: Vec<String>,
    /// Checks the TLS files of this process; by default, all that are on this machine
    #[arg(short = 'P', long, value_name = "PROCESS")]
    pub process: Option<String>,
}

#[derive(Args)]
#[command(after_help = "Example:  mako-raft certs -f shard.yml\n\n\
    Writes ca.pem and ca.key, PROCESS.pem and PROCESS.key for each process, and client.pem and client.key for clients of \
    the status port. It writes operator-NAME.pem and operator-NAME.key for each name in raft.tls.operators or after \
    --operator. Existing files are never changed. If the directory already has a CA, that CA issues the missing \
    certificates, so to renew a certificate, move its two files away and run the command again.\n\n\
    Each shard needs a CA and a directory of its own. With a cluster file, it creates a subdirectory for each shard, and \
    cluster-ca.pem with all their CAs.")]
pub struct Certs {
    #[command(flatten)]
    pub shard: Shard,
    /// The directory for the files; by default, certs beside the first file of the shard, or certs-FILE if another shard has that
    #[arg(short, long, value_name = "DIRECTORY")]
    pub out: Option<PathBuf>,
    /// How long the certificates are valid; a new CA is valid for at least twenty years
    #[arg(long, default_value_t = 1_826, value_parser = clap::value_parser!(u32).range(1..=36_500))]
    pub days: u32,
}

#[derive(Args)]
#[command(after_help = "Example:  mako-raft prepare-mako path/to/mako\n\n\
    By default it makes all edits for failover, including those of dbtest. It checks every place \
    first, and changes nothing unless all fit. It can be repeated, and recognises edits that were \
    made by hand. It neither fetches nor builds Mako. See docs/mako.md.\n\n\
    Exit status: 0 the tree is as requested, or with --dry-run can be made so; 1 a place does not \
    fit, or a file cannot be written.")]
pub struct PrepareMako {
    /// The root of Mako's source tree
    #[arg(value_name = "DIR")]
    pub directory: PathBuf,
    /// Only links the library and edits Mako's startup, and takes back any edits for failover that this command has made
    #[arg(long, conflicts_with = "undo")]
    replication_only: bool,
    /// Takes back all edits that this command has made, and keeps your later changes
    #[arg(long)]
    undo: bool,
    /// Prints the changes as a diff instead of making them
    #[arg(long)]
    pub dry_run: bool,
}

impl PrepareMako {
    pub fn mode(&self) -> Mode {
        match (self.undo, self.replication_only) {
            (true, _) => Mode::Undo,
            (false, true) => Mode::ReplicationOnly,
            (false, false) => Mode::Failover,
        }
    }
}

#[derive(Subcommand)]
pub enum Generate {
    /// The manual page
    Man,
    /// The completion script for a shell
    Completions { shell: Shell },
}

#[derive(Clone, Copy, ValueEnum)]
pub enum Shell {
    Bash,
    Fish,
    Zsh,
}

fn member(text: &str) -> Result<(String, String), String> {
    let (name, address) = text.rsplit_once('=').ok_or("expected NAME=HOST:PORT")?;
    Ok((name.to_owned(), address.to_owned()))
}

fn address(text: &str) -> Result<GivenAddress, String> {
    let expected = "expected PROCESS=HOST:PORT, or SHARD/PROCESS=HOST:PORT";
    let (name, address) = text.rsplit_once('=').ok_or(expected)?;
    let numbered = name.split_once('/').and_then(|(it, name)| Some((Some(it.parse().ok()?), name)));
    let (shard, process) = numbered.unwrap_or((None, name));
    if process.is_empty() || process.contains(char::is_whitespace) {
        return Err(expected.to_owned());
    }
    Ok(GivenAddress { shard, process: process.to_owned(), address: parse_address(address)? })
}

fn operator(text: &str) -> Result<String, String> {
    is_operator_name(text).then(|| text.to_owned()).ok_or(format!("expected {OPERATOR_RULE}"))
}

fn seconds(text: &str) -> Result<Duration, String> {
    // 32 bits, so that adding it to the current time cannot overflow.
    let expected = |_| format!("expected a whole number of seconds up to {}", u32::MAX);
    Ok(Duration::from_secs(text.parse::<u32>().map_err(expected)?.into()))
}

fn positive_seconds(text: &str) -> Result<Duration, String> {
    Some(seconds(text)?).filter(|time| !time.is_zero()).ok_or("expected at least 1".to_owned())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    #[test]
    fn the_command_line_has_no_contradictions() {
        super::Arguments::command().debug_assert();
    }
}
