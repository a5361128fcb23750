//! One network namespace.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsFd as _;
use std::process::Command;

use rustix::thread::{move_into_link_name_space, LinkNameSpaceType};

use crate::harness::sandbox::run_tool;

/// A TCP connection, as one of its ends sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Connection {
    pub local: SocketAddr,
    pub remote: SocketAddr,
}

#[derive(Clone)]
pub struct Host {
    namespace: String,
}

impl Host {
    pub(super) fn new(namespace: &str) -> Self {
        Self { namespace: namespace.to_owned() }
    }

    /// `nsenter` does not fork, so the child process is the program itself.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", self.namespace)).arg(program);
        command
    }

    /// Runs a program that must succeed, and returns its output.
    #[track_caller]
    pub(super) fn run(&self, program: &str, arguments: &str) -> String {
        run_tool(self.command(program).args(arguments.split(' ')))
            .unwrap_or_else(|error| panic!("{program} {arguments}: {error}"))
    }

    /// Connects from this host.
    pub fn connect(&self, address: SocketAddr) -> io::Result<TcpStream> {
        self.within(|| TcpStream::connect(address))
    }

    /// A socket stays in the namespace of the thread that created it.
    pub(super) fn within<T: Send>(&self, open: impl FnOnce() -> T + Send) -> T {
        let namespace = File::open(&self.namespace).expect("the link emulator runs");
        let enter = || {
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
            open()
        };
        std::thread::scope(|scope| scope.spawn(enter).join().unwrap())
    }

    /// Its established connections with other hosts.
    pub fn connections(&self) -> Vec<Connection> {
        let all = Connection::list(self.command("ss")).into_iter();
        all.filter(|it| it.local.ip() != it.remote.ip()).collect()
    }
}

impl Connection {
    /// The established connections in the namespace in which the command `ss` runs.
    pub fn list(mut ss: Command) -> Vec<Self> {
        let parse = |line: &str| {
            // The first two columns are the lengths of the queues.
            let mut ends = line.split_whitespace().skip(2).map(|end| end.parse().expect(line));
            Connection { local: ends.next().expect(line), remote: ends.next().expect(line) }
        };
        let lines =
            run_tool(ss.args("--no-header --tcp --ipv4 --numeric state established".split(' ')))
                .unwrap();
        lines.lines().map(parse).collect()
    }
}
