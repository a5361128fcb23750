//! Drives rustls through a handshake, and takes the traffic keys from it.

use std::io;
use std::os::fd::BorrowedFd;
use std::sync::Arc;

use bytes::BytesMut;
use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, UnbufferedStatus};
use rustls::{ClientConfig, CommonState, Error, InvalidMessage, ServerConfig};

use super::record::{self, Key, KeySchedule, Reader, Writer};
use crate::sys::tcp;

const READ_BYTES: usize = 4 << 10;
/// The most that an unauthenticated peer can make this process keep, apart from one read.
const RECEIVED_BYTES_MAX: usize = 64 << 10;

enum Side {
    Client(UnbufferedClientConnection),
    Server(UnbufferedServerConnection),
}

/// A connection whose peer is not authenticated yet.
pub struct Handshake {
    side: Side,
    received: Vec<u8>,
    /// The length of the complete records in `received` that rustls has seen and still needs.
    offered: usize,
}

impl Handshake {
    pub fn client(config: Arc<ClientConfig>, name: ServerName<'static>) -> io::Result<Self> {
        let client = UnbufferedClientConnection::new(config, name).map_err(io::Error::other)?;
        Ok(Self { side: Side::Client(client), received: Vec::new(), offered: 0 })
    }

    pub fn server(config: Arc<ServerConfig>) -> io::Result<Self> {
        let server = UnbufferedServerConnection::new(config).map_err(io::Error::other)?;
        Ok(Self { side: Side::Server(server), received: Vec::new(), offered: 0 })
    }

    fn state(&self) -> &CommonState {
        match &self.side {
            Side::Client(client) => client,
            Side::Server(server) => server,
        }
    }

    pub fn is_complete(&self) -> bool {
        !self.state().is_handshaking()
    }

    /// Empty for a client that was not asked for a certificate.
    pub fn peer_chain(&self) -> &[CertificateDer<'static>] {
        self.state().peer_certificates().unwrap_or_default()
    }

    /// Receives bytes for [`Self::process`]. Returns 0 at the end of the stream.
    pub fn read(&mut self, socket: BorrowedFd<'_>) -> io::Result<usize> {
        let mut bytes = [0; READ_BYTES];
        let count = tcp::receive(socket, &mut BytesMut::new(), &mut bytes)?;
        self.received.extend_from_slice(&bytes[..count]);
        Ok(count)
    }

    /// Handles what has been received, and appends the answer or the alert to `output`.
    ///
    /// rustls gets one record at a time, because those after the handshake belong to the reader.
    pub fn process(&mut self, output: &mut Vec<u8>) -> Result<(), Error> {
        while !self.is_complete() {
            let rest = &self.received[self.offered..];
            let Some(length) = record::length(rest).filter(|&length| length <= rest.len()) else {
                // rustls refuses a bad header without waiting for the rest of its record.
                self.offer(rest.len(), output)?;
                if self.received.len() > RECEIVED_BYTES_MAX {
                    return Err(InvalidMessage::HandshakePayloadTooLarge.into());
                }
                break;
            };
            self.offered += length;
            self.offer(0, output)?;
        }
        Ok(())
    }

    /// Runs rustls on the offered records and `extra` more bytes, until it needs more.
    fn offer(&mut self, extra: usize, output: &mut Vec<u8>) -> Result<(), Error> {
        loop {
            match self.step(extra, output) {
                Ok(true) => {}
                Ok(false) => return Ok(()),
                Err(error) => {
                    // This collects the alert.
                    while self.state().wants_write() && self.step(extra, output) == Ok(true) {}
                    return Err(error);
                }
            }
        }
    }

    fn step(&mut self, extra: usize, output: &mut Vec<u8>) -> Result<bool, Error> {
        let input = &mut self.received[..self.offered + extra];
        let (consumed, has_more) = match &mut self.side {
            Side::Client(client) => follow(client.process_tls_records(input), output)?,
            Side::Server(server) => follow(server.process_tls_records(input), output)?,
        };
        self.received.drain(..consumed);
        self.offered -= consumed;
        Ok(has_more)
    }

    /// Turns a complete handshake into the record layer.
    pub fn finish(self) -> Result<(KeySchedule, Reader, Writer), Error> {
        let (secrets, schedule) = match self.side {
            Side::Client(client) => {
                let (secrets, client) = client.dangerous_into_kernel_connection()?;
                (secrets, KeySchedule::Client(client))
            }
            Side::Server(server) => {
                let (secrets, server) = server.dangerous_into_kernel_connection()?;
                (secrets, KeySchedule::Server(server))
            }
        };
        let reader = Reader::new(Key::new(secrets.rx)?, &schedule, self.received);
        let writer = Writer::new(Key::new(secrets.tx)?, schedule.confidentiality_limit());
        Ok((schedule, reader, writer))
    }
}

/// Does what rustls asks for. Returns the bytes that it has consumed, and whether it can continue.
fn follow<Data>(
    status: UnbufferedStatus<'_, '_, Data>,
    output: &mut Vec<u8>,
) -> Result<(usize, bool), Error> {
    match status.state? {
        ConnectionState::EncodeTlsData(mut data) => {
            let start = output.len();
            while let Err(EncodeError::InsufficientSize(size)) = data.encode(&mut output[start..]) {
                output.resize(start + size.required_size, 0);
            }
        }
        ConnectionState::TransmitTlsData(data) => data.done(),
        ConnectionState::BlockedHandshake | ConnectionState::WriteTraffic(_) => {
            return Ok((status.discard, false));
        }
        _ => return Err(Error::HandshakeNotComplete),
    }
    Ok((status.discard, true))
}
