//! The credentials that a process uses, and their replacement when the files change.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use parking_lot::{Mutex, RwLock};
use rustls::pki_types::UnixTime;
use rustls::ServerConfig;

use super::certificate::date;
use super::credentials::{CheckedFiles, Contents, Credentials, Overlap};
use super::handshake::Handshake;
use super::trust::Trust;
use super::{identity, Session, TlsError};
use crate::types::tls::{CertificateStatus, Subject, TlsFiles};

/// A warning about an expiry, or about files that are not in use, is repeated at this interval.
const REMINDER_S: u64 = 60 * 60;

/// The certificates of one process, for any thread.
pub struct Tls {
    files: TlsFiles,
    cluster_ca: Option<PathBuf>,
    subject: Subject,
    /// `raft.tls.ca_overlap_ms`.
    ca_overlap: Duration,
    current: RwLock<Arc<Credentials>>,
    trust: Arc<Trust>,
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
        Self::load_with_overlap(files, subject, Duration::ZERO)
    }

    /// The same, but if a new CA and its certificate arrive together, the previous ones stay in use
    /// beside them for `ca_overlap`.
    pub fn load_with_overlap(
        files: TlsFiles,
        subject: Subject,
        ca_overlap: Duration,
    ) -> Result<Self, TlsError> {
        Self::load_for_cluster(files, None, subject, ca_overlap)
    }

    /// The same, with further CAs whose processes may exchange reports, but cannot join the shard.
    pub fn load_for_cluster(
        files: TlsFiles,
        cluster_ca: Option<PathBuf>,
        subject: Subject,
        ca_overlap: Duration,
    ) -> Result<Self, TlsError> {
        let loaded = Contents::read(&files, cluster_ca.as_deref())?;
        let checked = Arc::new(CheckedFiles::new(&loaded, &subject, UnixTime::now())?);
        let credentials = Credentials::new(checked, None, !ca_overlap.is_zero());
        Ok(Self {
            files,
            cluster_ca,
            subject,
            ca_overlap,
            trust: Arc::new(Trust::new(credentials.authorities.clone())),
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
        let current = self.current();
        let config = if requires_certificate { &current.server } else { &current.public_server };
        Session::new(Handshake::server(config.clone())?, Some(self.trust.clone()))
    }

    /// The same on the status port.
    pub fn accept_status(&self, requires_certificate: bool) -> io::Result<Session> {
        self.accept_status_with(|it| {
            if requires_certificate {
                &it.status_server
            } else {
                &it.public_server
            }
        })
    }

    /// The same for a status port that serves any client, and takes commands from operators.
    pub fn accept_optional_certificate(&self) -> io::Result<Session> {
        self.accept_status_with(|it| &it.optional_server)
    }

    fn accept_status_with(
        &self,
        select: impl Fn(&Credentials) -> &Arc<ServerConfig>,
    ) -> io::Result<Session> {
        Session::new(Handshake::server(select(&self.current()).clone())?, None)
    }

    /// The client's side of a new connection. Check the server's name after the handshake.
    pub fn connect(&self, host: &str) -> io::Result<Session> {
        let name = identity::server_name(host);
        // An address in place of a name only means that no SNI is sent.
        let name = name.unwrap_or_else(|| std::net::Ipv4Addr::UNSPECIFIED.into());
        let handshake = Handshake::client(self.current().client.clone(), name)?;
        Session::new(handshake, Some(self.trust.clone()))
    }

    /// How often the credentials have been replaced. When it rises, the certificates of all peers
    /// have been judged again.
    pub fn reloads(&self) -> u64 {
        self.reloads.load(Ordering::Acquire)
    }

    /// Never waits for a file.
    pub fn status(&self) -> CertificateStatus {
        self.status_at(UnixTime::now())
    }

    pub(super) fn status_at(&self, now: UnixTime) -> CertificateStatus {
        let current = self.current();
        let CheckedFiles { expiry, ca_expiry, name_warning, .. } = &*current.files;
        let warnings = [expiry, ca_expiry].into_iter().filter_map(|it| it.warning(now.as_secs()));
        let overlap = current.overlap.as_ref().map(|it| {
            format!(
                "the previous CA is still trusted until {} (raft.tls.ca_overlap_ms); all replicas \
                 need the new TLS files by then",
                date(it.ends_at)
            )
        });
        CertificateStatus {
            expires_at: expiry.at,
            ca_expires_at: Some(ca_expiry.at),
            warns_from: expiry.warns_from,
            ca_warns_from: ca_expiry.warns_from,
            reloads: self.reloads(),
            reload_error: self.reload_error.lock().as_ref().map(TlsError::to_string),
            warnings: warnings.chain(name_warning.clone()).chain(overlap).collect(),
        }
    }

    /// Loads the files if they have changed, and logs what is due. Call it about once a second.
    /// It compares contents, so it does not matter how a file or a symbolic link was replaced.
    pub fn refresh(&self) {
        self.refresh_at(UnixTime::now());
    }

    pub(super) fn refresh_at(&self, now: UnixTime) {
        let mut watch = self.watch.lock();
        let current = self.current();
        if current.overlap.as_ref().is_some_and(|it| now.as_secs() >= it.ends_at) {
            self.install(current.files.clone(), None);
            log::info!("raft.tls.ca_overlap_ms has passed; only the present TLS files are in use");
        }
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
        let contents = Contents::read(&self.files, self.cluster_ca.as_deref())?;
        if contents != watch.loaded {
            let files = Arc::new(CheckedFiles::new(&contents, &self.subject, now)?);
            let expiry = date(files.expiry.at);
            let overlap = self.overlap_for(&files, contents.has_same_cas(&watch.loaded), now);
            self.install(files, overlap);
            (watch.loaded, watch.reminded_at) = (contents, 0);
            log::info!("loaded new TLS files; the certificate expires on {expiry}");
        }
        Ok(())
    }

    /// Only a certificate from a CA that was not trusted before begins an overlap. Any other change
    /// of the CA file applies at once and ends an overlap, so that a CA can always be revoked.
    fn overlap_for(
        &self,
        next: &CheckedFiles,
        has_same_cas: bool,
        now: UnixTime,
    ) -> Option<Overlap> {
        let current = self.current();
        if current.files.trusts(next) {
            return current.overlap.clone().filter(|_| has_same_cas);
        }
        if self.ca_overlap.is_zero() {
            log::warn!(
                "the CA and the certificate have changed together, so replicas that lack the new \
                 CA cannot connect; update them now, and see raft.tls.ca_overlap_ms"
            );
            return None;
        }
        let ends_at = now.as_secs() + self.ca_overlap.as_secs() + 1;
        Some(Overlap { previous: current.files.clone(), ends_at })
    }

    fn install(&self, files: Arc<CheckedFiles>, overlap: Option<Overlap>) {
        let credentials = Credentials::new(files, overlap, !self.ca_overlap.is_zero());
        self.trust.replace(credentials.authorities.clone(), UnixTime::now());
        *self.current.write() = Arc::new(credentials);
        self.reloads.fetch_add(1, Ordering::Release);
    }
}
