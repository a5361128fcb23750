//! Starts, signals and reaps the successive incarnations of one process.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{ChildStdout, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::sync::Mutex;
use std::time::Duration;

use rustix::process::{kill_process, set_parent_process_death_signal, Pid, Signal};

use super::process::Process;
use super::wait;

/// The driver's internal subcommand that calls [`exec`].
pub const EXEC: &str = "exec-child";

/// Dropping it kills the process.
pub struct Launcher {
    name: String,
    log_file: PathBuf,
    running: Option<Running>,
}

struct Running {
    child: Process,
    output: Mutex<Receiver<String>>,
    is_frozen: bool,
}

impl Launcher {
    /// Standard error is appended to `NAME.log` in the directory.
    pub fn new(name: &str, directory: &Path) -> Self {
        let log_file = directory.join(format!("{name}.log"));
        Self { name: name.to_owned(), log_file, running: None }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Uses the command's program, arguments, variables and directory. The kernel kills the process
    /// when the calling thread ends, so that not even a frozen one outlives a driver that is killed.
    #[track_caller]
    pub fn start(&mut self, command: &Command) {
        assert!(!self.is_running(), "{} is already running", self.name);
        let mut wrapper = Command::new("/proc/self/exe");
        wrapper.arg(EXEC).arg(command.get_program()).args(command.get_args());
        for (key, value) in command.get_envs() {
            match value {
                Some(value) => wrapper.env(key, value),
                None => wrapper.env_remove(key),
            };
        }
        if let Some(directory) = command.get_current_dir() {
            wrapper.current_dir(directory);
        }
        let log = File::options().create(true).append(true).open(&self.log_file).unwrap();
        let mut child =
            Process::spawn(wrapper.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log));
        let output = Mutex::new(collect_lines(child.stdout.take().unwrap()));
        self.running = Some(Running { child, output, is_frozen: false });
    }

    /// Whether it was started and has not been reaped.
    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Whether it is running and not frozen.
    pub fn is_up(&self) -> bool {
        self.running.as_ref().is_some_and(|it| !it.is_frozen)
    }

    #[track_caller]
    pub fn pid(&self) -> u32 {
        let Some(running) = &self.running else { panic!("{} is not running", self.name) };
        running.child.id()
    }

    /// A size from `/proc/PID/status`, such as `VmHWM` for the peak of its resident memory.
    #[track_caller]
    pub fn memory_bytes(&self, field: &str) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid())).unwrap();
        let mut words =
            status.split_whitespace().skip_while(|it| it.strip_suffix(':') != Some(field));
        words.nth(1).expect("the process is alive").parse::<u64>().unwrap() * 1024
    }

    /// Writes a line to its standard input. Returns false if the process has ended.
    #[must_use]
    pub fn send(&self, line: &str) -> bool {
        let input = self.running.as_ref().and_then(|it| it.child.stdin.as_ref());
        input.is_some_and(|mut input| input.write_all(format!("{line}\n").as_bytes()).is_ok())
    }

    /// The next line of its standard output. `Disconnected` means that the process has ended.
    pub fn read_line(&self, timeout: Duration) -> Result<String, RecvTimeoutError> {
        let running = self.running.as_ref().ok_or(RecvTimeoutError::Disconnected)?;
        running.output.lock().unwrap().recv_timeout(timeout)
    }

    /// The hosts shut down at the end of their input.
    #[track_caller]
    pub fn close_input(&mut self) {
        self.running_mut().child.stdin = None;
    }

    #[track_caller]
    pub fn signal(&mut self, signal: Signal) {
        kill_process(Pid::from_child(&self.running_mut().child), signal).unwrap();
    }

    /// Stops the process and waits for that, or sends SIGCONT.
    #[track_caller]
    pub fn set_frozen(&mut self, is_frozen: bool) {
        if is_frozen {
            self.running_mut().child.freeze();
        } else {
            self.signal(Signal::CONT);
        }
        self.running_mut().is_frozen = is_frozen;
    }

    /// Sends SIGKILL and reaps the process. Fails if it has already exited.
    #[track_caller]
    pub fn kill(&mut self) {
        if let Some(status) = self.try_reap() {
            panic!("{} had already ended with {status}", self.name);
        }
        assert!(self.running.take().is_some(), "{} is not running", self.name);
    }

    /// Reaps the process if it has exited, and discards its unread output.
    pub fn try_reap(&mut self) -> Option<ExitStatus> {
        let status = self.running.as_mut()?.child.try_wait().unwrap()?;
        self.running = None;
        Some(status)
    }

    #[track_caller]
    pub fn await_exit(&mut self, timeout: Duration) -> ExitStatus {
        wait::for_value(&format!("{} to exit", self.name), timeout, || self.try_reap())
    }

    /// Closes its input, and requires it to exit with status 0.
    #[track_caller]
    pub fn shut_down(&mut self, timeout: Duration) {
        self.close_input();
        let status = self.await_exit(timeout);
        assert!(status.success(), "{} shut down with {status}", self.name);
    }

    /// The standard error of all its incarnations.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log_file).unwrap_or_default()).into_owned()
    }

    #[track_caller]
    pub fn await_log(&self, text: &str, timeout: Duration) {
        let what = format!("{} to log {text:?}", self.name);
        wait::until(&what, timeout, || self.log().contains(text));
    }

    #[track_caller]
    fn running_mut(&mut self) -> &mut Running {
        let Some(running) = &mut self.running else { panic!("{} is not running", self.name) };
        running
    }
}

/// Reads on a thread, so that the process never blocks on its output.
fn collect_lines(output: ChildStdout) -> Receiver<String> {
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        let mut lines = BufReader::new(output).split(b'\n').map_while(Result::ok);
        lines.try_for_each(|line| sender.send(String::from_utf8_lossy(&line).into_owned()))
    });
    receiver
}

/// Runs in the child, and replaces it with the program. Unlike `pre_exec`, this needs no `unsafe`.
pub fn exec(program: &str, arguments: &[&str]) -> ! {
    set_parent_process_death_signal(Some(Signal::KILL)).unwrap();
    let error = Command::new(program).args(arguments).exec();
    panic!("cannot start {program}: {error}")
}
