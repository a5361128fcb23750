//! The CPU time of the library's TLS record layer, beside that of rustls's unbuffered API.
//!
//! One thread sends frames over loopback and receives each into a buffer of its own, as the transport
//! does. The variants take turns, so that they meet the same noise.

use std::error::Error;
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;

use bytes::BytesMut;
use mako_raft::tls::{Session, Tls};
use mako_raft::types::tls::{Subject, TlsFiles};
use rustix::time::{clock_gettime, ClockId};
use rustls::client::UnbufferedClientConnection;
use rustls::crypto::{ring, CryptoProvider};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, UnbufferedStatus};
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use crate::figures::Spread;
use crate::scratch::Scratch;
use crate::wan::{create_certificates, PROCESSES};

/// Mako's logs under TPC-C.
const FRAME_BYTES: usize = 286_208;
const FRAMES_PER_ROUND: usize = 2_000;
/// The plaintext of one system call, as in the library.
const BATCH_BYTES: usize = 192 << 10;
const BUFFER_BYTES: usize = 256 << 10;

type Outcome<T> = Result<T, Box<dyn Error>>;

/// Both ends of a connection. Neither call blocks.
trait Pipe {
    /// Returns how many bytes it has taken.
    fn send(&mut self, bytes: &[u8]) -> Outcome<usize>;
    fn receive(&mut self, frame: &mut BytesMut) -> Outcome<()>;
}

fn or_zero(result: io::Result<usize>) -> Outcome<usize> {
    match result {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(0),
        result => Ok(result?),
    }
}

fn sockets() -> Outcome<[TcpStream; 2]> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let pair = [TcpStream::connect(listener.local_addr()?)?, listener.accept()?.0];
    for socket in &pair {
        socket.set_nonblocking(true)?;
        socket.set_nodelay(true)?;
    }
    Ok(pair)
}

struct Ours {
    sockets: [TcpStream; 2],
    sessions: [Session; 2],
}

impl Ours {
    fn connect(files: TlsFiles) -> Outcome<Self> {
        let subject =
            Subject { process: PROCESSES[0].into(), hosts: Vec::new(), others: Vec::new() };
        let tls = Tls::load(files, subject)?;
        let (sockets, mut sessions) = (sockets()?, [tls.connect(PROCESSES[0])?, tls.accept(true)?]);
        while sessions.iter().any(Session::is_handshaking) {
            for (session, socket) in sessions.iter_mut().zip(&sockets) {
                or_zero(session.receive(socket, &mut BytesMut::new(), &mut [0]))?;
                or_zero(session.flush(socket).map(|()| 0))?;
            }
        }
        Ok(Self { sockets, sessions })
    }
}

impl Pipe for Ours {
    fn send(&mut self, bytes: &[u8]) -> Outcome<usize> {
        or_zero(self.sessions[0].send(&self.sockets[0], &[IoSlice::new(bytes)]))
    }

    fn receive(&mut self, frame: &mut BytesMut) -> Outcome<()> {
        or_zero(self.sessions[1].receive(&self.sockets[1], frame, &mut [])).map(drop)
    }
}

/// The socket and the buffers that the unbuffered API leaves to its user.
struct End {
    socket: TcpStream,
    incoming: Vec<u8>,
    received: usize,
    outgoing: Vec<u8>,
    unsent: std::ops::Range<usize>,
}

impl End {
    fn new(socket: TcpStream) -> Self {
        let buffer = || vec![0; BUFFER_BYTES];
        Self { socket, incoming: buffer(), received: 0, outgoing: buffer(), unsent: 0..0 }
    }

    fn flush(&mut self) -> Outcome<bool> {
        if !self.unsent.is_empty() {
            self.unsent.start += or_zero(self.socket.write(&self.outgoing[self.unsent.clone()]))?;
        }
        Ok(self.unsent.is_empty())
    }

    /// Reads the socket, and handles all complete records. Returns whether the handshake is over.
    fn process<Side>(
        &mut self,
        connection: &mut impl Connection<Side>,
        frame: &mut BytesMut,
    ) -> Outcome<bool> {
        self.received += or_zero(self.socket.read(&mut self.incoming[self.received..]))?;
        let (mut start, mut result) = (0, None);
        while result.is_none() {
            let UnbufferedStatus { discard, state } =
                connection.process(&mut self.incoming[start..self.received]);
            start += discard;
            match state? {
                ConnectionState::ReadTraffic(mut records) => {
                    while let Some(record) = records.next_record().transpose()? {
                        frame.extend_from_slice(record.payload);
                        start += record.discard;
                    }
                }
                ConnectionState::EncodeTlsData(mut data) => {
                    let length = data.encode(&mut self.outgoing)?;
                    self.socket.write_all(&self.outgoing[..length])?;
                }
                ConnectionState::TransmitTlsData(data) => data.done(),
                ConnectionState::BlockedHandshake => result = Some(false),
                ConnectionState::WriteTraffic(_) => result = Some(true),
                _ => return Err("rustls has closed the connection".into()),
            }
        }
        self.incoming.copy_within(start..self.received, 0);
        self.received -= start;
        Ok(result == Some(true))
    }
}

/// rustls has this method twice, and no trait for it.
trait Connection<Side> {
    fn process<'c, 'i>(&'c mut self, incoming: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Side>;
}

impl Connection<rustls::client::ClientConnectionData> for UnbufferedClientConnection {
    fn process<'c, 'i>(
        &'c mut self,
        incoming: &'i mut [u8],
    ) -> UnbufferedStatus<'c, 'i, rustls::client::ClientConnectionData> {
        self.process_tls_records(incoming)
    }
}

impl Connection<rustls::server::ServerConnectionData> for UnbufferedServerConnection {
    fn process<'c, 'i>(
        &'c mut self,
        incoming: &'i mut [u8],
    ) -> UnbufferedStatus<'c, 'i, rustls::server::ServerConnectionData> {
        self.process_tls_records(incoming)
    }
}

struct Unbuffered {
    client: (UnbufferedClientConnection, End),
    server: (UnbufferedServerConnection, End),
}

impl Unbuffered {
    fn connect(files: &TlsFiles) -> Outcome<Self> {
        // The library prefers this cipher too.
        let cipher_suites = vec![ring::cipher_suite::TLS13_AES_128_GCM_SHA256];
        #[allow(deprecated, reason = "the library uses ring too")]
        let provider = Arc::new(CryptoProvider { cipher_suites, ..ring::default_provider() });
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(&files.ca)?)?;
        let client = ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let server = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(
                vec![CertificateDer::from_pem_file(&files.cert)?],
                PrivateKeyDer::from_pem_file(&files.key)?,
            )?;
        let [near, far] = sockets()?.map(End::new);
        let mut client =
            (UnbufferedClientConnection::new(Arc::new(client), PROCESSES[0].try_into()?)?, near);
        let mut server = (UnbufferedServerConnection::new(Arc::new(server))?, far);
        let unused = &mut BytesMut::new();
        while !(client.1.process(&mut client.0, unused)?
            & server.1.process(&mut server.0, unused)?)
        {}
        Ok(Self { client, server })
    }
}

impl Pipe for Unbuffered {
    fn send(&mut self, bytes: &[u8]) -> Outcome<usize> {
        let ((connection, end), bytes) = (&mut self.client, &bytes[..bytes.len().min(BATCH_BYTES)]);
        if !end.flush()? || bytes.is_empty() {
            return Ok(0);
        }
        let ConnectionState::WriteTraffic(mut writer) = connection.process(&mut []).state? else {
            return Err("rustls is not ready to send".into());
        };
        end.unsent = 0..writer.encrypt(bytes, &mut end.outgoing)?;
        end.flush().map(|_| bytes.len())
    }

    fn receive(&mut self, frame: &mut BytesMut) -> Outcome<()> {
        self.server.1.process(&mut self.server.0, frame).map(drop)
    }
}

fn cpu_seconds() -> f64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

/// CPU seconds per GB, for sending and receiving.
fn measure(pipe: &mut dyn Pipe) -> Outcome<f64> {
    let sent: Vec<u8> = (0..=250).cycle().take(FRAME_BYTES).collect();
    let (mut frame, start) = (BytesMut::with_capacity(FRAME_BYTES), cpu_seconds());
    for _ in 0..FRAMES_PER_ROUND {
        let mut rest = &sent[..];
        frame.clear();
        while frame.len() < FRAME_BYTES {
            rest = &rest[pipe.send(rest)?..];
            pipe.receive(&mut frame)?;
        }
    }
    let seconds = cpu_seconds() - start;
    if frame != sent {
        return Err("a frame has changed on its way".into());
    }
    Ok(seconds / (FRAMES_PER_ROUND * FRAME_BYTES) as f64 * 1e9)
}

fn compare(directory: &Path, rounds: usize) -> Outcome<()> {
    let file = |name: &str, extension: &str| directory.join(format!("{name}.{extension}"));
    let files = TlsFiles {
        ca: file("ca", "pem"),
        cert: file(PROCESSES[0], "pem"),
        key: file(PROCESSES[0], "key"),
    };
    let (mut theirs, mut ours) = (Unbuffered::connect(&files)?, Ours::connect(files)?);
    let mut ratios = Vec::new();
    for round in 1..=rounds {
        let (ours, theirs) = (measure(&mut ours)?, measure(&mut theirs)?);
        say!("round {round}: mako-raft {ours:.2} s/GB, rustls unbuffered {theirs:.2} s/GB");
        ratios.push(theirs / ours);
    }
    let Spread { median, min, max, .. } = Spread::of(ratios).ok_or("no round was run")?;
    say!("rustls needs {median:.2} times the CPU time ({min:.2} to {max:.2})");
    Ok(())
}

/// Prints the figures of each round, and their median ratio.
pub fn run(rounds: usize) -> Result<(), String> {
    let scratch = Scratch::new(None)?;
    create_certificates(scratch.path()).map_err(|error| format!("openssl failed: {error}"))?;
    compare(scratch.path(), rounds).map_err(|error| error.to_string())
}
