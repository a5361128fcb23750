//! A backup that a replica prepares, and keeps until this command has fetched it.

use std::io::{self, Read, Write};

use bytes::{Buf as _, Bytes};
use mako_raft::backup::{Reader, Summary};

use crate::ask::{self, Socket};

const GONE: &str = "The replica has restarted, or a newer backup has replaced this one.";

pub struct Retained<'a> {
    socket: &'a Socket,
    route: String,
}

impl<'a> Retained<'a> {
    /// This replica's part of the backup of a cluster.
    pub fn of_epoch(socket: &'a Socket, epoch: u64) -> Self {
        Self { socket, route: format!("/cluster/backup/{epoch}") }
    }

    /// Begins the backup of a single shard.
    pub fn begin(socket: &'a Socket) -> Result<Self, String> {
        Self::numbered(socket, ask::fetch(socket, "/backup/prepare")?)
    }

    /// The backup that a replica has begun with this answer.
    pub fn numbered(socket: &'a Socket, mut answer: Bytes) -> Result<Self, String> {
        let number = answer.try_get_u64_le().map_err(|error| error.to_string())?;
        Ok(Self { socket, route: format!("/backup/retained/{number}") })
    }

    /// `None` if the replica has no such backup, and 0 until it is prepared.
    pub fn length(&self) -> Result<Option<u64>, String> {
        Ok(ask::fetch(self.socket, &self.route)?.try_get_u64_le().ok())
    }

    /// Copies and verifies it. Unless the command `may_repeat` that, the replica releases each file
    /// that it has sent.
    pub fn copy(
        &self,
        length: u64,
        may_repeat: bool,
        output: &mut dyn Write,
        name: &str,
    ) -> Result<Summary, String> {
        let request = if may_repeat { "all" } else { "take" };
        let input = ask::download(self.socket, &format!("{}/{request}", self.route))
            .map_err(|cause| self.transfer_failed(cause))?;
        let mut tee = Tee { input: input.take(length), output, failure: None };
        let verified = Reader::new(&mut tee).and_then(|mut reader| {
            while reader.next_item()?.is_some() {}
            Ok(reader.summary().clone())
        });
        verified.map_err(|damage| match tee.failure {
            Some(Failure::Output(error)) => format!("cannot write {name}: {error}"),
            Some(Failure::Input(cause)) => self.transfer_failed(cause),
            None => damage.to_string(),
        })
    }

    /// The replica knows the cause better, if it still runs.
    fn transfer_failed(&self, cause: String) -> String {
        format!("the transfer has failed: {}", self.length().err().unwrap_or(cause))
    }

    /// Like [`Self::length`], for a backup that the replica must have.
    pub fn known_length(&self) -> Result<u64, String> {
        Ok(self.length()?.ok_or(GONE)?)
    }

    /// It has been fetched.
    pub fn release(&self) {
        self.notify("end");
    }

    pub fn cancel(&self) {
        self.notify("cancel");
    }

    /// The whole backup is stored, so the status should count it.
    pub fn confirm(&self) {
        self.notify("done");
    }

    /// After a failure the backup expires, or the status shows an older one.
    fn notify(&self, request: &str) {
        let _ = ask::fetch(self.socket, &format!("{}/{request}", self.route));
    }
}

enum Failure {
    Input(String),
    Output(io::Error),
}

/// Writes everything that is read, and remembers which end has failed.
struct Tee<'a, R> {
    input: io::Take<R>,
    output: &'a mut dyn Write,
    failure: Option<Failure>,
}

impl<R: Read> Read for Tee<'_, R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let copied = match self.input.read(bytes) {
            Ok(0) if self.input.limit() > 0 => {
                Err(Failure::Input("the connection was closed".to_owned()))
            }
            Ok(count) => {
                self.output.write_all(&bytes[..count]).map(|()| count).map_err(Failure::Output)
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Err(error),
            Err(error) => Err(Failure::Input(error.to_string())),
        };
        copied.map_err(|failure| {
            self.failure = Some(failure);
            io::ErrorKind::Other.into()
        })
    }
}
