//! A blocking TLS client, with which the command line asks a replica's status port.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use rustls::pki_types::UnixTime;
use rustls::{ClientConfig, ClientConnection, Error, StreamOwned};
use webpki::KeyUsage;

use super::authorities::ChainError;
use super::certificate::{date, Certificate};
use super::credentials::client_config;
use super::key::certified_key;
use super::overlap::OwnCertificates;
use super::pem::PemFile;
use super::verifier::{read_authorities, ChainVerifier};
use super::{explain, identity, PeerCertificate, TlsError};
use crate::types::tls::{Subject, TlsFiles};

/// The trusted CAs, and optionally a client certificate.
pub struct StatusClient {
    config: Arc<ClientConfig>,
    expires_at: Option<u64>,
    /// What is wrong with the client's certificate, which a TLS alert cannot say.
    defect: Option<String>,
}

impl StatusClient {
    /// Reads only the CA file unless `presents_certificate` is set.
    pub fn load(files: &TlsFiles, presents_certificate: bool) -> Result<Self, TlsError> {
        let authorities = read_authorities(&PemFile::read("ca", &files.ca)?)?;
        let own = presents_certificate.then(|| {
            certified_key(&PemFile::read("cert", &files.cert)?, &PemFile::read("key", &files.key)?)
        });
        let own = own.transpose()?;
        let leaf = own.as_ref().and_then(|own| Certificate::parse(own.cert.first()?).ok());
        let expires_at = leaf.map(|it| it.validity.not_after);
        let defect = own.as_ref().and_then(|own| {
            let ((leaf, intermediates), now) = (own.cert.split_first()?, UnixTime::now());
            match authorities.verify(leaf, intermediates, KeyUsage::client_auth(), (now, now)) {
                // The server may trust other CAs, so it decides.
                Ok(_) | Err(ChainError::UnknownIssuer) => None,
                Err(error) => Some(format!("{} {error}", files.cert.display())),
            }
        });
        let verifier = ChainVerifier::new(Arc::new(authorities), None);
        let own = own.map(|own| OwnCertificates::new(Arc::new(own), None));
        Ok(Self { config: client_config(verifier, own), expires_at, defect })
    }

    /// When the client's certificate expires, in seconds since 1970 and as a date.
    pub fn expiry(&self) -> Option<(u64, String)> {
        self.expires_at.map(|at| (at, date(at)))
    }

    /// Checks that the server is `subject`, sends `request`, and returns up to `bytes_max` bytes of
    /// the response.
    pub fn exchange(
        &self,
        socket: TcpStream,
        subject: &Subject,
        request: &[u8],
        bytes_max: u64,
    ) -> io::Result<Vec<u8>> {
        let mut response = Vec::new();
        self.send(socket, subject, request)?.take(bytes_max).read_to_end(&mut response)?;
        Ok(response)
    }

    /// The same with the response as a stream.
    pub fn send(
        &self,
        mut socket: TcpStream,
        subject: &Subject,
        request: &[u8],
    ) -> io::Result<Box<dyn Read>> {
        let name = subject.hosts.first().and_then(|host| identity::server_name(host));
        let name = name.unwrap_or(socket.peer_addr()?.ip().into());
        let connection = ClientConnection::new(self.config.clone(), name);
        let mut connection = connection.map_err(io::Error::other)?;
        let explained = |error| explained(error, self.defect.as_deref());
        while connection.is_handshaking() {
            connection.complete_io(&mut socket).map_err(explained)?;
        }
        let server = connection
            .peer_certificates()
            .and_then(|it| PeerCertificate::untrusted(it, UnixTime::now()));
        let server = server.ok_or_else(|| io::Error::other("it presented no certificate"))?;
        server.check_name(subject).map_err(io::Error::other)?;
        let mut stream = StreamOwned::new(connection, socket);
        stream.write_all(request).map_err(explained)?;
        Ok(Box::new(Response { stream, defect: self.defect.clone() }))
    }
}

struct Response {
    stream: StreamOwned<ClientConnection, TcpStream>,
    defect: Option<String>,
}

impl Read for Response {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.stream.read(bytes).map_err(|error| explained(error, self.defect.as_deref()))
    }
}

fn explained(error: io::Error, defect: Option<&str>) -> io::Error {
    let cause = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    if let (Some(Error::AlertReceived(_)), Some(defect)) = (cause, defect) {
        return io::Error::other(format!("it refuses our certificate: {defect}"));
    }
    match cause {
        Some(Error::InvalidMessage(_)) => io::Error::other(
            "it does not speak TLS; check raft.tls.status there, or raft.tls.operators",
        ),
        Some(inner) => io::Error::other(explain::connection_error(inner)),
        None => error,
    }
}
