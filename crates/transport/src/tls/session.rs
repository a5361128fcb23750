//! The TLS state of one connection. The caller owns the socket, which does not block.

use std::io::{self, ErrorKind, IoSlice};
use std::os::fd::AsFd;
use std::sync::Arc;

use bytes::BytesMut;
use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, Error};

use super::handshake::Handshake;
use super::record::{KeySchedule, Reader, Unsent, Writer};
use super::trust::Trust;
use super::{explain, PeerCertificate};

struct Traffic {
    schedule: KeySchedule,
    reader: Reader,
    /// `None` after an alert has been queued.
    writer: Option<Writer>,
}

enum Phase {
    Handshake(Box<Handshake>),
    Traffic(Box<Traffic>),
    /// The keys are gone, and only the alert can still be sent.
    Failed(Error),
}

/// Encrypts and decrypts. Every method returns `WouldBlock` if the socket does.
pub struct Session {
    phase: Phase,
    unsent: Unsent,
    is_handshaking: bool,
    peer: Option<PeerCertificate>,
    /// `None` on the status port.
    trust: Option<Arc<Trust>>,
}

impl Session {
    pub(super) fn new(handshake: Handshake, trust: Option<Arc<Trust>>) -> io::Result<Self> {
        let phase = Phase::Handshake(Box::new(handshake));
        let mut session =
            Self { phase, unsent: Unsent::default(), is_handshaking: true, peer: None, trust };
        // This queues a client's first message.
        session.process()?;
        Ok(session)
    }

    /// The peer has not been authenticated yet.
    pub fn is_handshaking(&self) -> bool {
        self.is_handshaking
    }

    /// Receives part of the handshake for [`Self::process`]. Returns 0 at the end of the stream.
    pub fn read_handshake(&mut self, socket: impl AsFd) -> io::Result<usize> {
        match &mut self.phase {
            Phase::Handshake(handshake) => handshake.read(socket.as_fd()),
            Phase::Traffic(_) => Err(ErrorKind::WouldBlock.into()),
            Phase::Failed(error) => Err(explained(error)),
        }
    }

    /// Handles the received part of the handshake, which can take milliseconds. After an error,
    /// [`Self::flush`] sends the alert.
    pub fn process(&mut self) -> io::Result<()> {
        let phase = std::mem::replace(&mut self.phase, Phase::Failed(Error::HandshakeNotComplete));
        self.phase = match phase {
            Phase::Handshake(handshake) => self.advance(handshake).unwrap_or_else(Phase::Failed),
            other => other,
        };
        match &self.phase {
            Phase::Failed(error) => Err(explained(error)),
            _ => Ok(()),
        }
    }

    fn advance(&mut self, mut handshake: Box<Handshake>) -> Result<Phase, Error> {
        handshake.process(self.unsent.buffer())?;
        if !handshake.is_complete() {
            return Ok(Phase::Handshake(handshake));
        }
        let chain = handshake.peer_chain().to_vec();
        let (schedule, reader, writer) = handshake.finish()?;
        self.peer = match &self.trust {
            Some(trust) => trust.judge(&chain, UnixTime::now()),
            None => PeerCertificate::untrusted(&chain, UnixTime::now()),
        };
        self.is_handshaking = false;
        Ok(Phase::Traffic(Box::new(Traffic { schedule, reader, writer: Some(writer) })))
    }

    /// `None` before the end of the handshake, and for a client that was not asked for one.
    pub fn peer_certificate(&self) -> Option<PeerCertificate> {
        self.peer.clone()
    }

    /// Fills the spare capacity of `buffer` and then `rest`, and returns the number of bytes. As
    /// with a plain socket, a short count means that nothing more has arrived.
    ///
    /// The end of the stream gives 0 even without `close_notify`, because a killed process sends
    /// none. The callers' messages carry their lengths, so none can be truncated unnoticed.
    pub fn receive(
        &mut self,
        socket: impl AsFd,
        buffer: &mut BytesMut,
        rest: &mut [u8],
    ) -> io::Result<usize> {
        while self.is_handshaking() {
            match self.read_handshake(&socket) {
                Ok(0) => return Ok(0),
                Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
                _ => self.process()?,
            }
        }
        let Traffic { schedule, reader, .. } = self.phase.traffic()?;
        reader.read(socket.as_fd(), (buffer, rest), schedule).map_err(|error| self.fail(error))?
    }

    /// Encrypts the beginning of `slices`, and returns its length. What the socket does not take
    /// at once waits for [`Self::flush`] or the next call. The handshake must be complete.
    pub fn send(&mut self, socket: impl AsFd, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.flush(&socket)?;
        let Traffic { schedule, reader, writer } = self.phase.traffic()?;
        let writer = writer.as_mut().ok_or(ErrorKind::BrokenPipe)?;
        if reader.take_update_request() {
            writer.request_update();
        }
        let written = writer.write(slices, schedule, self.unsent.buffer());
        let count = written.map_err(|error| self.fail(error))?;
        match self.flush(&socket) {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(count),
        }
    }

    /// Sends the ciphertext that waits.
    pub fn flush(&mut self, socket: impl AsFd) -> io::Result<()> {
        self.unsent.flush(socket.as_fd())
    }

    /// Ciphertext waits for the socket.
    pub fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Queues `close_notify`, once, if the handshake is complete.
    pub fn close(&mut self) {
        self.queue_alert(AlertDescription::CloseNotify);
    }

    fn queue_alert(&mut self, alert: AlertDescription) {
        if let Some(writer) = self.phase.traffic().ok().and_then(|it| it.writer.take()) {
            writer.close(alert, self.unsent.buffer());
        }
    }

    fn fail(&mut self, error: Error) -> io::Error {
        match &error {
            Error::AlertReceived(_) => {}
            Error::DecryptError => self.queue_alert(AlertDescription::BadRecordMac),
            Error::PeerSentOversizedRecord => self.queue_alert(AlertDescription::RecordOverflow),
            Error::InvalidMessage(_) => self.queue_alert(AlertDescription::IllegalParameter),
            _ => self.queue_alert(AlertDescription::UnexpectedMessage),
        }
        let result = explained(&error);
        self.phase = Phase::Failed(error);
        result
    }

    #[cfg(test)]
    pub(super) fn writer(&mut self) -> &mut Writer {
        self.phase.traffic().unwrap().writer.as_mut().unwrap()
    }
}

impl Phase {
    fn traffic(&mut self) -> io::Result<&mut Traffic> {
        match self {
            Self::Handshake(_) => Err(ErrorKind::WouldBlock.into()),
            Self::Traffic(traffic) => Ok(traffic),
            Self::Failed(error) => Err(explained(error)),
        }
    }
}

fn explained(error: &Error) -> io::Error {
    io::Error::other(explain::connection_error(error))
}
