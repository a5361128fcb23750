//! The other processes of the shard, and the addresses to which their hosts resolve.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::time::Instant;

use super::resolve::{Resolved, Resolver};
use super::settings::{PeerAddress, TransportConfig, TransportError};
use crate::ids::{ProcessId, Time};
use crate::types::members::HostAddress;
use crate::types::tls::Subject;

/// The shortest time between two lookups of a name. A process that restarts at a new address is
/// found after this time.
const LOOKUP_INTERVAL_MS: u64 = 750;

/// A lookup for this peer has ended. The error is the resolver's message.
pub type LookupResult = (ProcessId, Result<(), String>);

/// One of the other processes. It displays as its name and address.
pub struct Peer {
    configured: PeerAddress,
    /// The result of the last successful lookup.
    addresses: Vec<SocketAddr>,
    needs_lookup: bool,
    /// The number of the lookup in progress.
    lookup: Option<usize>,
    looked_up_at: Option<Time>,
}

impl Peer {
    fn new(configured: PeerAddress) -> Self {
        let addresses = Vec::new();
        Self { configured, addresses, needs_lookup: false, lookup: None, looked_up_at: None }
    }

    pub fn id(&self) -> ProcessId {
        self.configured.id
    }

    pub fn host(&self) -> &str {
        &self.configured.host
    }

    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// A lookup has ended, with or without success.
    pub fn was_looked_up(&self) -> bool {
        self.looked_up_at.is_some()
    }

    /// Returns false if a lookup is in progress or has just ended.
    fn begin_lookup(&mut self, number: usize, now: Time) -> bool {
        let is_recent = |at: Time| now < at.plus_millis(LOOKUP_INTERVAL_MS);
        if self.lookup.is_some() || self.looked_up_at.is_some_and(is_recent) {
            return false;
        }
        (self.lookup, self.needs_lookup) = (Some(number), false);
        true
    }

    fn end_lookup(&mut self, answer: Resolved, now: Time) -> LookupResult {
        (self.lookup, self.looked_up_at) = (None, Some(now));
        (self.id(), answer.map(|addresses| self.addresses = addresses))
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PeerAddress { host, port, name, .. } = &self.configured;
        write!(f, "process {name} ({})", HostAddress::parse(host).with_port(*port))
    }
}

pub struct Peers {
    peers: BTreeMap<ProcessId, Peer>,
    resolver: Resolver,
    /// Lookups are numbered, so that the answer for a peer's previous host is ignored.
    next_lookup: usize,
}

impl Peers {
    pub fn new(config: &TransportConfig) -> Result<Self, TransportError> {
        let mut peers = BTreeMap::new();
        for address in &config.peers {
            let PeerAddress { id, name, .. } = address;
            if *id == config.me {
                return Err(TransportError::Peers(format!(
                    "{id} ({name}) is listed as its own peer"
                )));
            }
            if let Some(first) = peers.insert(*id, Peer::new(address.clone())) {
                let first = first.configured.name;
                let text = format!("{id} is listed twice, as {first} and as {name}");
                return Err(TransportError::Peers(text));
            }
        }
        Ok(Self { peers, resolver: Resolver::new(), next_lookup: 0 })
    }

    pub fn get(&self, id: ProcessId) -> Option<&Peer> {
        self.peers.get(&id)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Peer> {
        self.peers.values()
    }

    /// Adds a peer or changes its address. Returns false if nothing has changed.
    pub fn insert(&mut self, address: PeerAddress) -> bool {
        let is_new = self.get(address.id).is_none_or(|peer| peer.configured != address);
        if is_new {
            self.peers.insert(address.id, Peer::new(address));
        }
        is_new
    }

    pub fn remove(&mut self, id: ProcessId) {
        self.peers.remove(&id);
    }

    /// What the certificate of a peer must name. `own_name` is the name of this process.
    pub fn subject(&self, id: ProcessId, own_name: &str) -> Option<Subject> {
        let peer = self.get(id)?;
        let others = self.iter().filter(|it| it.id() != id).map(|it| it.configured.name.as_str());
        Some(Subject {
            process: peer.configured.name.clone(),
            hosts: vec![peer.host().to_owned()],
            others: others.chain([own_name]).map(str::to_owned).collect(),
        })
    }

    /// Has the peer looked up once more, as soon as the interval allows.
    pub fn refresh(&mut self, id: ProcessId) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.needs_lookup = true;
        }
    }

    /// Starts the lookups that are due, and returns those that have ended.
    pub fn look_up(
        &mut self,
        now: Time,
        is_needed: impl Fn(ProcessId) -> bool,
    ) -> Vec<LookupResult> {
        let mut results = Vec::new();
        while let Some(answer) = self.resolver.answer() {
            results.extend(self.record(answer, now));
        }
        for (&id, peer) in &mut self.peers {
            if (peer.needs_lookup || is_needed(id)) && peer.begin_lookup(self.next_lookup, now) {
                let answer = self.resolver.ask(self.next_lookup, peer.host(), peer.configured.port);
                results.extend(answer.map(|answer| peer.end_lookup(answer, now)));
                self.next_lookup += 1;
            }
        }
        results
    }

    /// Blocks until a lookup ends. `None` if none is in progress, or at the deadline.
    pub fn wait_for_lookup(&mut self, deadline: Instant, now: Time) -> Option<LookupResult> {
        self.iter().find(|peer| peer.lookup.is_some())?;
        let answer = self.resolver.wait(deadline.saturating_duration_since(Instant::now()))?;
        self.record(answer, now)
    }

    fn record(&mut self, (number, answer): (usize, Resolved), now: Time) -> Option<LookupResult> {
        let peer = self.peers.values_mut().find(|peer| peer.lookup == Some(number))?;
        Some(peer.end_lookup(answer, now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_lookup_is_repeated_later_and_keeps_the_known_addresses() {
        let address = PeerAddress { id: ProcessId(1), host: "h".into(), port: 1, name: "p".into() };
        let mut peer = Peer::new(address);
        assert!(peer.begin_lookup(0, Time(0)));
        assert!(peer.end_lookup(Ok(vec!["127.0.0.1:1".parse().unwrap()]), Time(0)).1.is_ok());
        let now = Time(0).plus_millis(LOOKUP_INTERVAL_MS);
        assert!(peer.begin_lookup(1, now));
        assert!(!peer.begin_lookup(2, now), "one at a time");
        assert!(peer.end_lookup(Err("no such name".into()), now).1.is_err());
        assert!(!peer.begin_lookup(2, now));
        assert_eq!(peer.addresses().len(), 1);
    }
}
