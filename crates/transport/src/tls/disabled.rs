//! The interface of this module without the feature `tls`. Loading fails, so no value can exist.
#![allow(missing_docs)]

use std::convert::Infallible;
use std::io::{self, IoSlice};
use std::net::TcpStream;
use std::os::fd::AsFd;
use std::time::Duration;

use bytes::BytesMut;

use super::TlsError;
use crate::types::tls::{CertificateStatus, Subject, TlsFiles};

const MISSING: &str = "this build has no TLS; build with -DMAKO_RAFT_TLS=ON (the cargo feature \
                       \"tls\"), or remove the raft.tls settings";

#[derive(Debug)]
pub struct Tls(Infallible);

impl Tls {
    pub fn load(files: TlsFiles, _: Subject) -> Result<Self, TlsError> {
        Err(TlsError::new("cert", &files.cert, MISSING))
    }

    pub fn load_with_overlap(
        files: TlsFiles,
        subject: Subject,
        _: Duration,
    ) -> Result<Self, TlsError> {
        Self::load(files, subject)
    }

    pub fn load_for_cluster(
        files: TlsFiles,
        _: Option<std::path::PathBuf>,
        subject: Subject,
        _: Duration,
    ) -> Result<Self, TlsError> {
        Self::load(files, subject)
    }

    pub fn accept_status(&self, _: bool) -> io::Result<Session> {
        match self.0 {}
    }

    pub fn accept_optional_certificate(&self) -> io::Result<Session> {
        match self.0 {}
    }

    pub fn accept(&self, _: bool) -> io::Result<Session> {
        match self.0 {}
    }

    pub fn connect(&self, _: &str) -> io::Result<Session> {
        match self.0 {}
    }

    pub fn reloads(&self) -> u64 {
        match self.0 {}
    }

    pub fn status(&self) -> CertificateStatus {
        match self.0 {}
    }

    pub fn refresh(&self) {
        match self.0 {}
    }
}

#[derive(Debug)]
pub struct PeerCertificate(Infallible);

impl PeerCertificate {
    pub fn check_trust(&self) -> Result<(), String> {
        match self.0 {}
    }

    pub fn check_cluster_trust(&self) -> Result<(), String> {
        match self.0 {}
    }

    pub fn is_same(&self, _: &Self) -> bool {
        match self.0 {}
    }

    pub fn describe(&self) -> String {
        match self.0 {}
    }

    pub fn operator<'a>(&self, _: &'a [String]) -> Option<&'a str> {
        match self.0 {}
    }

    pub fn check_name(&self, _: &Subject) -> Result<(), String> {
        match self.0 {}
    }
}

pub struct Session(Infallible);

impl Session {
    pub fn is_handshaking(&self) -> bool {
        match self.0 {}
    }

    pub fn read_handshake(&mut self, _: impl AsFd) -> io::Result<usize> {
        match self.0 {}
    }

    pub fn process(&mut self) -> io::Result<()> {
        match self.0 {}
    }

    pub fn peer_certificate(&self) -> Option<PeerCertificate> {
        match self.0 {}
    }

    pub fn receive(&mut self, _: impl AsFd, _: &mut BytesMut, _: &mut [u8]) -> io::Result<usize> {
        match self.0 {}
    }

    pub fn send(&mut self, _: impl AsFd, _: &[IoSlice<'_>]) -> io::Result<usize> {
        match self.0 {}
    }

    pub fn flush(&mut self, _: impl AsFd) -> io::Result<()> {
        match self.0 {}
    }

    pub fn has_unsent(&self) -> bool {
        match self.0 {}
    }

    pub fn close(&mut self) {
        match self.0 {}
    }
}

pub struct StatusClient(Infallible);

impl StatusClient {
    pub fn load(files: &TlsFiles, _: bool) -> Result<Self, TlsError> {
        Err(TlsError::new("ca", &files.ca, MISSING))
    }

    pub fn expiry(&self) -> Option<(u64, String)> {
        match self.0 {}
    }

    pub fn send(&self, _: TcpStream, _: &Subject, _: &[u8]) -> io::Result<Box<dyn io::Read>> {
        match self.0 {}
    }

    pub fn exchange(&self, _: TcpStream, _: &Subject, _: &[u8], _: u64) -> io::Result<Vec<u8>> {
        match self.0 {}
    }
}
