//! Inquiries: short connections on which two processes of a shard exchange one message each.
//!
//! Unlike a link, an inquiry may be dialled by either side, and is answered even if the asker is
//! unknown. Its handshake names no receiver, so earlier releases refuse it and keep their links.
//! `outgoing.rs` asks one peer, `call.rs` is one connection, and `exchange.rs` its messages.

mod call;
mod context;
mod exchange;
mod outgoing;

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

use bytes::Bytes;

use super::half_open::HalfOpen;
use super::handshake::Greeting;
use crate::ids::ProcessId;
use crate::types::tls::Subject;
use call::{Call, Outcome};
pub(super) use context::Context;
pub use outgoing::InquiryEvent;
use outgoing::Outgoing;

/// With more unfinished inquiries of other processes, the oldest is dropped.
const INCOMING_MAX: usize = 32;

#[derive(Default)]
pub(super) struct Inquiries {
    outgoing: BTreeMap<ProcessId, Outgoing>,
    incoming: VecDeque<Call>,
    is_due: bool,
}

impl Inquiries {
    pub fn begin(&mut self, peer: ProcessId) {
        self.outgoing.entry(peer).or_insert_with(|| Outgoing::new(peer)).begin();
    }

    pub fn needs_addresses(&self, peer: ProcessId) -> bool {
        self.outgoing.get(&peer).is_some_and(Outgoing::needs_addresses)
    }

    pub fn dial(
        &mut self,
        peer: ProcessId,
        addresses: &[SocketAddr],
        subject: &Subject,
        context: &Context,
    ) {
        if let Some(inquiry) = self.outgoing.get_mut(&peer) {
            inquiry.dial(addresses, subject, context);
        }
    }

    /// The peer has been removed or moved, or has a link now.
    pub fn cancel(&mut self, peer: ProcessId) {
        self.outgoing.remove(&peer);
    }

    pub fn answer(&mut self, half: Box<HalfOpen>, hello: &Greeting, context: &Context) {
        if self.incoming.len() == INCOMING_MAX {
            self.incoming.pop_front();
        }
        self.incoming.extend(Call::answer(half, hello, context));
        self.wake();
    }

    /// A socket is ready, or time has passed.
    pub fn wake(&mut self) {
        self.is_due = !self.outgoing.is_empty() || !self.incoming.is_empty();
    }

    pub fn poll(&mut self, context: &Context, ours: &dyn Fn() -> Bytes) -> Vec<InquiryEvent> {
        let mut events = Vec::new();
        if !std::mem::take(&mut self.is_due) {
            return events;
        }
        self.incoming.retain_mut(|call| match call.step(context, ours) {
            Some(Outcome::Introduced(from, body)) => {
                events.push(InquiryEvent::Introduced(from, body));
                false
            }
            outcome => outcome.is_none() && !call.is_overdue(context.now),
        });
        for inquiry in self.outgoing.values_mut() {
            inquiry.poll(context, ours, &mut events);
        }
        events
    }
}
