//! What a peer on the replication port may be: a process of this shard, or only of the cluster.
//!
//! A TLS handshake accepts the CAs of all shards, and the certificates of operators and status
//! clients. This second verification is what keeps those from joining the shard. It runs on the
//! thread that completes the handshake, and again on the one that loads new CAs, so the event loop
//! only reads the result.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::KeyUsage;

use super::authorities::Authorities;
use super::cache::ChainCache;
use super::certificate::Certificate;
use super::identity;
use crate::types::tls::Subject;

/// The chain that a peer has presented in a successful handshake.
#[derive(Clone, Debug)]
pub struct PeerCertificate(Arc<Peer>);

#[derive(Debug)]
struct Peer {
    leaf: CertificateDer<'static>,
    intermediates: Vec<CertificateDer<'static>>,
    parsed: Result<Certificate, String>,
    presented_at: UnixTime,
    verdict: Mutex<Verdict>,
}

#[derive(Debug)]
struct Verdict {
    in_shard: Result<(), String>,
    in_cluster: Result<(), String>,
}

impl PeerCertificate {
    /// For the status port, whose peers are never trusted as replicas. `None` if the chain is empty.
    pub(super) fn untrusted(chain: &[CertificateDer<'static>], now: UnixTime) -> Option<Self> {
        let (leaf, intermediates) = chain.split_first()?;
        let refusal = Err("its certificate was not presented on the replication port".to_owned());
        Some(Self(Arc::new(Peer {
            leaf: leaf.clone(),
            intermediates: intermediates.to_vec(),
            parsed: Certificate::parse(leaf),
            presented_at: now,
            verdict: Mutex::new(Verdict { in_shard: refusal.clone(), in_cluster: refusal }),
        })))
    }

    /// Whether the present CAs would have accepted it for a process of this shard. Expiry since the
    /// handshake does not count.
    pub fn check_trust(&self) -> Result<(), String> {
        self.0.verdict.lock().in_shard.clone()
    }

    /// The same for a process of another shard.
    pub fn check_cluster_trust(&self) -> Result<(), String> {
        self.0.verdict.lock().in_cluster.clone()
    }

    /// Whether both have the same chain.
    pub fn is_same(&self, other: &Self) -> bool {
        (&self.0.leaf, &self.0.intermediates) == (&other.0.leaf, &other.0.intermediates)
    }

    /// Says why the certificate is not valid for `subject`, if it is not.
    pub fn check_name(&self, subject: &Subject) -> Result<(), String> {
        identity::check_parsed_name(&self.0.leaf, self.0.parsed.as_ref()?, subject)
    }

    /// Its names, or else its subject, for a log message.
    pub fn describe(&self) -> String {
        let parsed = self.0.parsed.clone().unwrap_or_default();
        parsed
            .describe_names()
            .unwrap_or_else(|| format!("{:.80}", parsed.subject).escape_debug().to_string())
    }

    /// The first of these operators that it names. One that also names a process is valid for none.
    pub fn operator<'a>(&self, operators: &'a [String]) -> Option<&'a str> {
        identity::operator(self.0.parsed.as_ref().ok()?, operators)
    }
}

/// The CAs for the two kinds of peers.
#[derive(Clone)]
pub struct PeerAuthorities {
    /// For the processes of this shard.
    pub shard: Arc<Authorities>,
    /// Those and the CAs of other shards.
    pub cluster: Arc<Authorities>,
}

impl PeerAuthorities {
    fn judge(&self, peer: &Peer, now: UnixTime) {
        let verify = |authorities: &Authorities| -> Result<(), String> {
            identity::refuse_operator(peer.parsed.as_ref()?)?;
            // The certificate of a status client lacks this usage.
            let (usage, times) = (KeyUsage::server_auth(), (peer.presented_at, now));
            let verified = authorities.verify(&peer.leaf, &peer.intermediates, usage, times);
            verified.map(drop).map_err(|error| format!("its certificate {error}"))
        };
        let in_shard = verify(&self.shard);
        let in_cluster = in_shard.clone().or_else(|_| verify(&self.cluster));
        *peer.verdict.lock() = Verdict { in_shard, in_cluster };
    }
}

/// Keeps the verdicts of all peers up to date. Because of its lock, a handshake that overlaps a
/// reload is judged by the new CAs in either order.
pub struct Trust(Mutex<State>);

struct State {
    authorities: PeerAuthorities,
    cache: ChainCache<PeerCertificate>,
    peers: Vec<Weak<Peer>>,
}

impl Trust {
    pub fn new(authorities: PeerAuthorities) -> Self {
        Self(Mutex::new(State { authorities, cache: ChainCache::default(), peers: Vec::new() }))
    }

    /// Judges the chain of a complete handshake. `None` if it is empty.
    pub fn judge(
        &self,
        chain: &[CertificateDer<'static>],
        now: UnixTime,
    ) -> Option<PeerCertificate> {
        let State { authorities, cache, peers } = &mut *self.0.lock();
        let judge = || {
            let certificate = PeerCertificate::untrusted(chain, now).ok_or(())?;
            authorities.judge(&certificate.0, now);
            peers.retain(|it| it.strong_count() > 0);
            peers.push(Arc::downgrade(&certificate.0));
            Ok::<_, ()>(certificate)
        };
        cache.get_or_check(chain.split_first()?, &authorities.cluster, now, judge).ok()
    }

    /// Judges the peers of all existing connections again.
    pub fn replace(&self, authorities: PeerAuthorities, now: UnixTime) {
        let mut state = self.0.lock();
        (state.authorities, state.cache) = (authorities, ChainCache::default());
        for peer in state.peers.iter().filter_map(Weak::upgrade) {
            state.authorities.judge(&peer, now);
        }
    }
}
