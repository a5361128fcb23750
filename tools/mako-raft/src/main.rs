//! `mako-raft`: how an operator looks at a shard and its files, and gives it orders.
//!
//! `arguments.rs` has the command line. Most commands have a module of their name.

mod archive;
mod arguments;
mod ask;
mod backup;
mod bootstrap;
mod certificate_check;
#[cfg(feature = "tls")]
mod certs;
mod check;
mod cluster;
mod config_check;
mod convert;
mod drain;
mod force_new_cluster;
mod generate;
mod log_files;
mod log_show;
mod member;
mod operator;
mod prepare_mako;
mod replicas;
mod reported;
mod shard_source;
mod snapshot;
mod status;
mod table;
mod transfer;

use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

use clap::Parser;

use mako_raft::backup::SourceError;

use arguments::{Arguments, Command, Config};

/// Why a command has not done what it is there for.
#[derive(Debug)]
enum Unfinished {
    /// The arguments are wrong.
    Arguments(String),
    /// It could not be done, and what was there is as it was.
    Failed(String),
    /// Something else has to be done first, or elsewhere.
    NotYet(String),
    /// The database of a replica has diverged from the log.
    Diverged(String),
    /// The replicas belong to more than one lineage.
    Split(String),
}

impl Unfinished {
    fn text(&self) -> &str {
        let (Self::Arguments(text)
        | Self::Failed(text)
        | Self::NotYet(text)
        | Self::Diverged(text)
        | Self::Split(text)) = self;
        text
    }

    fn status(&self) -> u8 {
        match self {
            Self::Failed(_) => 1,
            Self::Arguments(_) => 2,
            Self::NotYet(_) => 3,
            Self::Diverged(_) => 4,
            Self::Split(_) => 5,
        }
    }

    /// The same exit status with another text.
    fn saying(&self, text: String) -> Self {
        match self {
            Self::Failed(_) => Self::Failed(text),
            Self::Arguments(_) => Self::Arguments(text),
            Self::NotYet(_) => Self::NotYet(text),
            Self::Diverged(_) => Self::Diverged(text),
            Self::Split(_) => Self::Split(text),
        }
    }
}

impl From<SourceError> for Unfinished {
    fn from(error: SourceError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<String> for Unfinished {
    fn from(what: String) -> Self {
        Self::Failed(what)
    }
}

fn main() -> ExitCode {
    let level = env_logger::Env::default().default_filter_or("info");
    env_logger::Builder::from_env(level).format_target(false).format_timestamp(None).init();
    let Arguments { command, access } = Arguments::parse();
    // If a global option is on both sides of a subcommand, clap drops the earlier values.
    let words = std::env::args_os().take_while(|it| it != "--");
    let given = words.filter(|it| it.to_string_lossy().split('=').next() == Some("--address"));
    if given.count() > access.addresses.len() {
        complain("--address: give all addresses on the same side of the subcommand");
        return ExitCode::from(2);
    }
    operator::set(access);
    let done = match command {
        Command::Status(wish) => status::run(&wish),
        Command::Init(arguments) => bootstrap::init(&arguments),
        Command::Resume(arguments) => bootstrap::resume(&arguments),
        Command::Transfer(wish) => transfer::run(&wish),
        Command::Drain(arguments) => drain::run(&arguments),
        Command::Member(command) => member::run(command),
        Command::Check(arguments) => check::run(&arguments),
        Command::Snapshot(arguments) => snapshot::run(&arguments),
        Command::ForceNewCluster(wish) => force_new_cluster::run(&wish),
        Command::AcceptLoss(arguments) => cluster::accept_loss::run(&arguments),
        Command::Backup(arguments) => backup::create(&arguments),
        Command::Archive(command) => archive::run(&command),
        Command::Restore(arguments) => backup::restore(&arguments),
        Command::Import(arguments) => backup::import(&arguments),
        Command::Log(wish) => log_files::run(&wish),
        Command::Config(Config::Check(arguments)) => config_check::run(&arguments),
        #[cfg(feature = "tls")]
        Command::Certs(arguments) => certs::run(&arguments),
        #[cfg(not(feature = "tls"))]
        Command::Certs(_) => Err("this build has no TLS (-DMAKO_RAFT_TLS=OFF)".to_owned().into()),
        Command::Convert { words } => convert::run(&words),
        Command::PrepareMako(arguments) => {
            prepare_mako::run(&arguments.directory, arguments.mode(), arguments.dry_run)
                .map_err(Unfinished::Failed)
        }
        Command::Generate(wish) => generate::run(&wish),
    };
    match done {
        Ok(text) => {
            print(&text);
            if IS_OUTPUT_LOST.load(Ordering::Relaxed) {
                ExitCode::FAILURE
            } else {
                ExitCode::SUCCESS
            }
        }
        Err(problem) => {
            let hint = if problem.status() == 2 { "; see mako-raft --help" } else { "" };
            complain(&format!("{}{hint}", problem.text()));
            ExitCode::from(problem.status())
        }
    }
}

/// Unlike `eprintln!`, this does not panic if standard error is a closed pipe.
fn complain(text: &str) {
    let _ = writeln!(io::stderr(), "{text}");
}

/// Whether a write to standard output has failed, so that the command must not report success.
static IS_OUTPUT_LOST: AtomicBool = AtomicBool::new(false);

/// Returns whether the text was written. A closed pipe does not fail the command, because a reader
/// such as `head` has what it wants.
fn print(text: &str) -> bool {
    let mut out = io::stdout().lock();
    let written = out.write_all(text.as_bytes()).and_then(|()| out.flush());
    if let Err(error) = &written
        && error.kind() != io::ErrorKind::BrokenPipe
        && !IS_OUTPUT_LOST.swap(true, Ordering::Relaxed)
    {
        complain(&format!("cannot write the output: {error}"));
    }
    written.is_ok()
}
