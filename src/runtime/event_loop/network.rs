//! The transport, with the encoding of messages and the log messages about peers.

use raft::eraftpb::Entry;

use super::connection_log::ConnectionLog;
use crate::ids::{GroupId, ProcessId};
use crate::replica::message::PeerMessage;
use crate::replica::{wire, Replica};
use crate::runtime::threads::clock;
use crate::transport::{NoticeLevel, SendOutcome, Transport, TransportEvent};
use crate::types::rate_limiter::RateLimiter;

pub struct Network {
    transport: Transport,
    encoder: wire::Encoder,
    bad_frames: RateLimiter,
    connection_log: ConnectionLog,
}

impl Network {
    pub fn new(transport: Transport) -> Self {
        Self {
            transport,
            encoder: wire::Encoder::default(),
            bad_frames: RateLimiter::every(1_000),
            connection_log: ConnectionLog::default(),
        }
    }

    pub fn transport(&self) -> &Transport {
        &self.transport
    }

    pub fn transport_mut(&mut self) -> &mut Transport {
        &mut self.transport
    }

    pub fn handle(&mut self, events: &mio::Events) {
        for event in events {
            if self.transport.owns(event.token()) {
                self.transport.handle(event);
            }
        }
    }

    /// Queues the messages, and tells `replica` about those that were dropped.
    pub fn send(
        &mut self,
        group: GroupId,
        replica: &mut Replica,
        messages: &mut Vec<(ProcessId, PeerMessage)>,
    ) {
        for (to, message) in messages.drain(..) {
            let checksum_of = |entry: &Entry| replica.checksum_of(entry);
            let frame = self.encoder.encode(group, &message, &checksum_of);
            if self.transport.send(to, frame) == SendOutcome::Dropped {
                replica.not_sent(to, &message);
            }
        }
        self.encoder.clear();
    }

    /// Disconnects a peer that has sent nonsense, because its other messages cannot be trusted.
    pub fn reject(&mut self, from: ProcessId, what: &str) {
        if let Some(suppressed) = self.bad_frames.admit(clock::now()) {
            log::warn!("{from} sent an invalid message: {what}{suppressed}");
        }
        self.transport.reject(from, format!("it sent an invalid message: {what}"));
    }

    pub fn log_bad_introduction(&mut self, from: ProcessId, what: &str) {
        if self.bad_frames.admit(clock::now()).is_some() {
            log::warn!("cannot read the introduction of {from}: {what}");
        }
    }

    pub fn log_event(&mut self, event: &TransportEvent) {
        let (peer, change) = match event {
            TransportEvent::Up { peer, run, .. } => {
                (peer, format!("is connected (incarnation {run})"))
            }
            TransportEvent::Down { peer, reason } => (peer, format!("is disconnected: {reason}")),
            TransportEvent::Notice(NoticeLevel::Info, text) => return log::info!("{text}"),
            TransportEvent::Notice(NoticeLevel::Warning, text) => return log::warn!("{text}"),
            _ => return,
        };
        if let Some(line) = self.connection_log.changed(*peer, change, clock::now()) {
            log::info!("{line}");
        }
    }

    /// Logs the changes of connections that the rate limit has delayed.
    pub fn log_delayed(&mut self) {
        for line in self.connection_log.take_due(clock::now()) {
            log::info!("{line}");
        }
    }
}
