//! One connection of an inquiry, from either side.

use std::io;
use std::net::SocketAddr;

use bytes::Bytes;

use super::exchange::Exchange;
use crate::ids::{ProcessId, Time};
use crate::transport::handshake::{
    self, presence_after_refusal, Context, Dial, Established, Failure, Handshake, Purpose,
};
use crate::transport::poller::Source;
use crate::transport::socket;
use crate::types::introduction::Presence;

/// How a call ended.
pub enum Outcome {
    Introduced(ProcessId, Bytes),
    Absent,
    /// The handshake has failed.
    Failed(Presence, Failure),
    /// The peer has no TLS, which is allowed here.
    NeedsPlaintext,
}

enum Stage {
    Handshake,
    Established(ProcessId),
    Exchange(ProcessId, Exchange),
}

pub struct Call {
    connection: Handshake,
    stage: Stage,
}

impl Call {
    pub fn dial(
        peer: ProcessId,
        address: SocketAddr,
        prefers_tls: bool,
        context: &Context,
    ) -> io::Result<Self> {
        let mut stream = context.connect(address)?;
        // An unanswered call stays open.
        socket::keep_alive(&stream)?;
        context.poller.register(&mut stream, Source::Inquiries)?;
        let connect_ms = context.policy.timeout_ms;
        let dial = Dial { peer, purpose: Purpose::Inquiry, prefers_tls, connect_ms };
        let connection = Handshake::new(stream, address, Some(dial), context);
        Ok(Self { connection, stage: Stage::Handshake })
    }

    /// Continues an accepted connection whose handshake is complete.
    pub fn answer(
        mut connection: Handshake,
        from: ProcessId,
        context: &Context,
    ) -> io::Result<Self> {
        context.poller.reassign(connection.channel_mut().socket_mut(), Source::Inquiries)?;
        Ok(Self { connection, stage: Stage::Established(from) })
    }

    /// `None` while the call continues.
    pub fn step(&mut self, context: &Context, ours: &dyn Fn() -> Bytes) -> Option<Outcome> {
        // All calls share one token, so any of them may be the one that is ready.
        self.connection.wake();
        let outcome = self.advance(context, ours);
        let is_connecting = self.connection.stage() == handshake::Stage::Connecting;
        outcome.or((is_connecting && self.is_overdue(context.now)).then_some(Outcome::Absent))
    }

    pub fn is_overdue(&self, now: Time) -> bool {
        self.connection.timeout(now).is_some()
    }

    fn advance(&mut self, context: &Context, ours: &dyn Fn() -> Bytes) -> Option<Outcome> {
        loop {
            self.stage = match &mut self.stage {
                Stage::Handshake => match self.connection.advance(context)? {
                    Ok(Established::Inquiry(from)) => Stage::Established(from),
                    Err(Failure::NeedsPlaintext) => return Some(Outcome::NeedsPlaintext),
                    Err(failure) => {
                        let presence = match &failure {
                            Failure::RefusedByPeer(_, answer) | Failure::OtherName(_, answer) => {
                                presence_after_refusal(answer, context.policy.identity)
                            }
                            _ => Presence::Absent,
                        };
                        return Some(Outcome::Failed(presence, failure));
                    }
                    Ok(_) => return Some(Outcome::Absent),
                },
                Stage::Established(from) => {
                    self.connection.restart_timer(context.now);
                    Stage::Exchange(*from, Exchange::new(&ours()))
                }
                Stage::Exchange(from, exchange) => {
                    let theirs = exchange.step(self.connection.channel_mut()).transpose()?;
                    return Some(
                        theirs.map_or(Outcome::Absent, |body| Outcome::Introduced(*from, body)),
                    );
                }
            };
        }
    }
}
