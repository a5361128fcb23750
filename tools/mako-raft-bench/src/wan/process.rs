//! Child processes that cannot outlive the benchmark.

use std::ffi::{OsStr, OsString};
use std::io::{self, BufRead, BufReader, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command};
use std::time::{Duration, Instant};
use std::{env, thread};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A program, and the Debian package that contains it.
pub type Tool = (&'static str, &'static str);

/// An ordinary user's `PATH` may lack the directory of `ip`.
fn search_path() -> OsString {
    let mut path = env::var_os("PATH").unwrap_or_default();
    path.push(":/usr/sbin:/sbin");
    path
}

/// Fails unless all `tools` are installed.
pub fn require(tools: impl Iterator<Item = Tool>) -> Result<(), String> {
    for (program, package) in tools {
        if !env::split_paths(&search_path()).any(|directory| directory.join(program).is_file()) {
            return Err(format!("{program} is not installed (Debian: {package})"));
        }
    }
    Ok(())
}

/// A command whose process the kernel kills when the thread that started it ends, for whatever reason.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("setpriv");
    command.env("PATH", search_path()).args(["--pdeathsig", "KILL"]).arg(program);
    command
}

/// Runs `command` to its end. The error is what it wrote to standard error.
pub fn execute(command: &mut Command) -> Result<(), String> {
    let output = command.output().map_err(|error| error.to_string())?;
    if output.status.success() {
        return Ok(());
    }
    Err(String::from_utf8_lossy(&output.stderr).trim().to_owned())
}

/// Polls `has_happened`, and fails after `seconds`.
pub fn wait_for(
    event: &str,
    seconds: u64,
    mut has_happened: impl FnMut() -> Result<bool, String>,
) -> Result<(), String> {
    let start = Instant::now();
    while !has_happened()? {
        if start.elapsed().as_secs() >= seconds {
            return Err(format!("timed out after {seconds} s waiting for {event}"));
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// A process that is killed when it is dropped.
pub struct Process(Child);

impl Process {
    pub fn spawn(command: &mut Command) -> Result<Self, String> {
        command.spawn().map(Self).map_err(|error| format!("cannot start {command:?}: {error}"))
    }

    pub fn has_exited(&mut self) -> bool {
        !matches!(self.0.try_wait(), Ok(None))
    }

    fn kill(&mut self) {
        // It may have exited already.
        let _ = self.0.kill();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        let _ = self.0.wait();
    }
}

/// A process that answers each line of its input with a line of output.
pub struct Coprocess {
    name: &'static str,
    process: Process,
    /// A socket, because a pipe has no read timeout.
    socket: BufReader<UnixStream>,
}

impl Coprocess {
    pub fn spawn(name: &'static str, mut command: Command) -> Result<Self, String> {
        let mut connect = || -> io::Result<UnixStream> {
            let (ours, theirs) = UnixStream::pair()?;
            ours.set_read_timeout(Some(ANSWER_TIMEOUT))?;
            command.stdin(OwnedFd::from(theirs.try_clone()?)).stdout(OwnedFd::from(theirs));
            Ok(ours)
        };
        let socket = connect().map_err(|error| format!("cannot start {name}: {error}"))?;
        Ok(Self { name, process: Process::spawn(&mut command)?, socket: BufReader::new(socket) })
    }

    pub fn id(&self) -> u32 {
        self.process.0.id()
    }

    /// Sends SIGKILL, and does not wait for the exit.
    pub fn kill(&mut self) {
        self.process.kill();
    }

    pub fn ask(&mut self, request: &str) -> Result<String, String> {
        let sent = self.socket.get_mut().write_all(format!("{request}\n").as_bytes());
        sent.map_err(|_| format!("{} has exited", self.name))?;
        self.read_line()
    }

    pub fn read_line(&mut self) -> Result<String, String> {
        let mut line = String::new();
        match self.socket.read_line(&mut line) {
            Ok(_) if line.ends_with('\n') => Ok(line),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                Err(format!("{} did not answer within {ANSWER_TIMEOUT:?}", self.name))
            }
            _ => Err(format!("{} has exited", self.name)),
        }
    }
}
