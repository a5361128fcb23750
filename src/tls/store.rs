//! The credentials that a process uses, and their replacement when the files change.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;
use std::{fmt, io};

use parking_lot::{Mutex, RwLock};
use rustls::pki_types::UnixTime;
use rustls::{ClientConnection, ServerConnection};

use super::certificate::date;
use super::credentials::{Contents, Credentials};
use super::{explain, identity, PeerCertificate, Session, TlsError};
use crate::types::tls::{CertificateStatus, Subject, TlsFiles};

/// A warning about an expiry, or about files that are not in use, is repeated at this interval.
const REMINDER_S: u64 = 60 * 60;

/// The certificates of one process, for any thread.
pub struct Tls {
    files: TlsFiles,
    subject: Subject,
    current: RwLock<Arc<Credentials>>,
    reloads: AtomicU64,
    /// Reported once it has been seen twice: three files cannot be replaced at the same instant.
    reload_error: Mutex<Option<TlsError>>,
    watch: Mutex<Watch>,
}

/// What [`Tls::refresh`] remembers.
struct Watch {
    loaded: Contents,
    last_error: Option<TlsError>,
    reminded_at: u64,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.files.fmt(f)
    }
}

impl Tls {
    /// Reads the files, and checks that peers will accept them for `subject`.
    pub fn load(files: TlsFiles, subject: Subject) -> Result<Self, TlsError> {
        let loaded = Contents::read(&files)?;
        let credentials = Credentials::new(&loaded, &subject, UnixTime::now())?;
        Ok(Self {
            files,
            subject,
            current: RwLock::new(Arc::new(credentials)),
            reloads: AtomicU64::new(0),
            reload_error: Mutex::new(None),
            watch: Mutex::new(Watch { loaded, last_error: None, reminded_at: 0 }),
        })
    }

    fn current(&self) -> Arc<Credentials> {
        self.current.read().clone()
    }

    /// The server's side of a new connection.
    pub fn accept(&self, requires_certificate: bool) -> io::Result<Session> {
        let (reloads, current) = (self.reloads(), self.current());
        let config = if requires_certificate { &current.server } else { &current.public_server };
        let connection = ServerConnection::new(config.clone()).map_err(io::Error::other)?;
        Ok(Session::new(connection.into(), reloads))
    }

    /// The client's side of a new connection. Check the server's name after the handshake.
    pub fn connect(&self, host: &str) -> io::Result<Session> {
        let name = identity::server_name(host);
        // An address in place of a name only means that no SNI is sent.
        let name = name.unwrap_or_else(|| std::net::Ipv4Addr::UNSPECIFIED.into());
        let reloads = self.reloads();
        let connection = ClientConnection::new(self.current().client.clone(), name);
        Ok(Session::new(connection.map_err(io::Error::other)?.into(), reloads))
    }

    /// Whether the present CAs would have accepted the peer. Expiry since then does not count.
    pub fn check_trust(&self, peer: &PeerCertificate) -> Result<(), String> {
        if peer.reloads == self.reloads() {
            return Ok(());
        }
        let verifier = &self.current().verifier;
        let verified = verifier.verify(&peer.leaf, &peer.intermediates, peer.verified_at);
        verified.map_err(|error| explain::connection_error(&error))
    }

    /// How often the credentials have been replaced.
    pub fn reloads(&self) -> u64 {
        self.reloads.load(Ordering::Acquire)
    }

    /// Never waits for a file.
    pub fn status(&self) -> CertificateStatus {
        self.status_at(UnixTime::now())
    }

    pub(super) fn status_at(&self, now: UnixTime) -> CertificateStatus {
        let current = self.current();
        let expiries = [Some(&current.expiry), current.ca_expiry.as_ref()].into_iter().flatten();
        let warnings = expiries.filter_map(|expiry| expiry.warning(now.as_secs()));
        CertificateStatus {
            expires_at: current.expiry.at,
            ca_expires_at: current.ca_expiry.as_ref().map(|expiry| expiry.at),
            reloads: self.reloads(),
            reload_error: self.reload_error.lock().as_ref().map(TlsError::to_string),
            warnings: warnings.chain(current.name_warning.clone()).collect(),
        }
    }

    /// Loads the files if they have changed, and logs what is due. Call it about once a second.
    /// It compares contents, so it does not matter how a file or a symbolic link was replaced.
    pub fn refresh(&self) {
        let (mut watch, now) = (self.watch.lock(), UnixTime::now());
        let error = self.reload(&mut watch, now).err();
        let is_settled = error.is_none() || error == watch.last_error;
        if is_settled && *self.reload_error.lock() != error {
            (*self.reload_error.lock(), watch.reminded_at) = (error.clone(), 0);
        }
        watch.last_error = error;
        let status = self.status_at(now);
        let error = status.reload_error.map(|it| format!("keeping the previous TLS files: {it}"));
        let warnings: Vec<String> = status.warnings.into_iter().chain(error).collect();
        if !warnings.is_empty() && now.as_secs().abs_diff(watch.reminded_at) >= REMINDER_S {
            watch.reminded_at = now.as_secs();
            warnings.iter().for_each(|warning| log::warn!("{warning}"));
        }
    }

    fn reload(&self, watch: &mut Watch, now: UnixTime) -> Result<(), TlsError> {
        let contents = Contents::read(&self.files)?;
        if contents != watch.loaded {
            let credentials = Credentials::new(&contents, &self.subject, now)?;
            let expiry = date(credentials.expiry.at);
            *self.current.write() = Arc::new(credentials);
            self.reloads.fetch_add(1, Ordering::Release);
            (watch.loaded, watch.reminded_at) = (contents, 0);
            log::info!("loaded new TLS files; the certificate expires on {expiry}");
        }
        Ok(())
    }
}
