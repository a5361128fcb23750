//! A backup that a replica writes to a temporary file, and keeps until this command has fetched it.

use std::io::{Read as _, Write as _};

use bytes::{Buf as _, Bytes};
use mako_raft::backup::Output as _;

use super::streams::Output;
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
        let number = ask::fetch(socket, "/backup/retain")?.try_get_u64_le();
        let number = number.map_err(|error| error.to_string())?;
        Ok(Self { socket, route: format!("/backup/retained/{number}") })
    }

    /// `None` if the replica has no such backup, and 0 until it is written.
    pub fn length(&self) -> Result<Option<u64>, String> {
        Ok(ask::fetch(self.socket, &self.route)?.try_get_u64_le().ok())
    }

    /// Copies and commits it. A request for each piece would be slow over a network, but release
    /// 0.4.0 knows no other way.
    pub fn copy(&self, length: u64, output: &mut Output, name: &str) -> Result<(), String> {
        let unwritable = |error| format!("cannot write {name}: {error}");
        let open = || ask::download(self.socket, &format!("{}/all", self.route));
        let (mut stream, mut offset) = (self.socket.is_remote().then(open).transpose()?, 0);
        while offset < length {
            let piece = match &mut stream {
                Some(stream) => {
                    let mut piece = Vec::new();
                    let read = stream.take((length - offset).min(1 << 20)).read_to_end(&mut piece);
                    read.map_err(|error| format!("the transfer has failed: {error}"))?;
                    Bytes::from(piece)
                }
                None => ask::fetch(self.socket, &format!("{}/{offset}", self.route))?,
            };
            if piece.is_empty() {
                return Err(GONE.to_owned());
            }
            output.write_all(&piece).map_err(unwritable)?;
            offset += piece.len() as u64;
        }
        output.commit().map_err(unwritable)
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
