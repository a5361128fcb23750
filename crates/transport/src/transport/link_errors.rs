//! Why each peer has no link, for the status.

use std::collections::BTreeMap;

use super::handshake::{explain_failure, Context, FailedHandshake, Failure, Purpose, ANYONE};
use super::handshake::{Refusal, Refused};
use crate::ids::{ProcessId, Time};
use crate::types::link::{LinkError, LinkTarget, REFUSAL_MS};

struct RecentRefusal {
    cause: String,
    at: Time,
    /// It concerns a message, so a successful handshake does not disprove it.
    outlasts_handshake: bool,
}

#[derive(Default)]
pub(super) struct LinkErrors {
    /// Why the last link or attempt to each peer has ended, until another one succeeds.
    last: BTreeMap<ProcessId, String>,
    /// A refusal in either direction. It takes precedence, because the other errors follow from it.
    refusals: BTreeMap<ProcessId, RecentRefusal>,
}

impl LinkErrors {
    pub fn handshake_failed(&mut self, failed: &FailedHandshake, context: &Context) {
        let Some(cause) = explain_failure(&failed.failure, context.policy) else { return };
        let (peer, cause) = match failed.dial {
            Some(dial) if matches!(dial.purpose, Purpose::Link) => {
                self.last.insert(dial.peer, cause.clone());
                (dial.peer, cause)
            }
            Some(_) => return,
            None => match refused_peer(&failed.failure, context) {
                Some(peer) => (peer, format!("{cause} (it dialled from {})", failed.address.ip())),
                None => return,
            },
        };
        if failed.failure.is_refusal() {
            let refusal = RecentRefusal { cause, at: context.now, outlasts_handshake: false };
            self.refusals.insert(peer, refusal);
        }
    }

    pub fn message_refused(&mut self, peer: ProcessId, cause: String, now: Time) {
        self.refusals.insert(peer, RecentRefusal { cause, at: now, outlasts_handshake: true });
    }

    pub fn link_lost(&mut self, peer: ProcessId, reason: String) {
        self.last.insert(peer, reason);
    }

    pub fn link_opened(&mut self, peer: ProcessId) {
        self.last.remove(&peer);
        self.refusals.retain(|&other, refusal| other != peer || refusal.outlasts_handshake);
    }

    pub fn remove(&mut self, peer: ProcessId) {
        self.last.remove(&peer);
        self.refusals.remove(&peer);
    }

    pub fn get(&self, peer: ProcessId, has_link: bool, now: Time) -> Option<LinkError> {
        let refusal =
            self.refusals.get(&peer).filter(|refusal| now.millis_since(refusal.at) < REFUSAL_MS);
        Some(LinkError {
            to: LinkTarget::Peer(peer),
            cause: refusal.map(|refusal| &refusal.cause).or(self.last.get(&peer))?.clone(),
            has_old_connection: has_link,
            is_refusal: refusal.is_some(),
        })
    }
}

/// The peer whose link an accepted connection has asked for. While that peer is connected, only a
/// second process with its identity concerns it: other files may use its id for another process.
fn refused_peer(failure: &Failure, context: &Context) -> Option<ProcessId> {
    let (Failure::Refused(_, Some(hello)) | Failure::OtherName(_, hello)) = failure else {
        return None;
    };
    let peer = context.peers.get(hello.sender)?.id();
    let is_twin = matches!(failure, Failure::Refused(Refused { reason: Refusal::Claimed, .. }, _));
    let is_linked = context.links.state(peer, context.now).is_some();
    (hello.receiver != ANYONE && (is_twin || !is_linked)).then_some(peer)
}
