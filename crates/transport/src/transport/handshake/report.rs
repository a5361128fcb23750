//! Chooses the log message and the rate limit for a failed handshake.

use std::net::SocketAddr;

use super::driver::Context;
use super::explain::explain_failure;
use super::failure::Failure;
use super::policy::{Dial, Purpose};
use crate::transport::events::NoticeLevel::{Info, Warning};
use crate::transport::events::{EventQueue, Topic};

pub struct FailedHandshake {
    /// The address of the other side.
    pub address: SocketAddr,
    /// `None` for an accepted connection.
    pub dial: Option<Dial>,
    pub failure: Failure,
}

impl FailedHandshake {
    pub fn log(&self, events: &mut EventQueue, context: &Context) {
        let Some(cause) = explain_failure(&self.failure, context.policy) else { return };
        match self.dial {
            Some(dial) => self.log_dialled(dial, &cause, events, context),
            None => self.log_accepted(&cause, events, context),
        }
    }

    fn log_accepted(&self, cause: &str, events: &mut EventQueue, context: &Context) {
        let peer = match self.failure {
            Failure::Refused(_, Some(hello)) => context.peers.get(hello.sender),
            _ => None,
        };
        let (address, is_refusal) = (self.address, self.failure.is_refusal());
        let topic = peer.map_or(Topic::Stranger, |peer| Topic::Refused(peer.id()));
        let level = if is_refusal { Warning } else { Info };
        events.log_cause(topic, cause, level, context.now, || match peer {
            Some(peer) => format!("refused a connection from {address}, {peer}: {cause}"),
            None if is_refusal => format!("refused a connection from {address}: {cause}"),
            None => format!("a connection from {address} ended during the handshake: {cause}"),
        });
    }

    fn log_dialled(&self, dial: Dial, cause: &str, events: &mut EventQueue, context: &Context) {
        let (address, id, now) = (self.address, dial.peer, context.now);
        let Some(peer) = context.peers.get(id) else { return };
        if let Purpose::Bulk { .. } = dial.purpose {
            return events.log(Topic::BulkConnectionFailed(id), Info, now, || {
                format!(
                    "cannot open another connection to {peer}: {cause}; if this persists, \
                     throughput is limited. Check connection limits of firewalls and proxies, and \
                     ulimit -n"
                )
            });
        }
        let text = match self.failure {
            // The next attempt is expected to succeed.
            Failure::NeedsPlaintext => return,
            Failure::Refused(..) => format!("refused a connection to {address}, {peer}: {cause}"),
            Failure::RefusedByPeer(..) => {
                format!("{peer} refused our connection: {cause}; trying again")
            }
            Failure::Unauthenticated(_) | Failure::OtherName(..) => {
                format!("cannot connect to {peer}: {cause}; trying again")
            }
            // The link that this connection was to replace is still up.
            _ if context.links.state(id, now).is_some() => return,
            _ => {
                return events.log(Topic::Unreachable(id), Info, now, || {
                    format!(
                        "no connection to {peer} yet: {cause} (at {address}); trying again. \
                         Start that process, or check its entry in `host`"
                    )
                });
            }
        };
        events.log_cause(Topic::Refused(id), cause, Warning, now, || text);
    }
}
