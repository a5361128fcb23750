//! Inquiries: short connections on which two processes of a shard exchange one message each.
//!
//! Unlike a link, an inquiry may be dialled by either side, and is answered even if the asker is
//! unknown. Its handshake names no receiver, so earlier releases refuse it and keep their links.
//! `outgoing.rs` asks one peer, `call.rs` is one connection, and `exchange.rs` its messages.

mod call;
mod exchange;
mod outgoing;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::handshake::{Context, Handshake};
use crate::ids::ProcessId;
use call::{Call, Outcome};
pub use outgoing::InquiryEvent;
use outgoing::Outgoing;

/// With more unfinished inquiries of other processes, the oldest is dropped.
const INCOMING_MAX: usize = 32;

#[derive(Default)]
pub(super) struct Inquiries {
    outgoing: BTreeMap<ProcessId, Outgoing>,
    incoming: VecDeque<Call>,
    /// The highest unknown process that has asked for a link since the last poll.
    stranger: Option<ProcessId>,
    is_due: bool,
}

impl Inquiries {
    pub fn begin(&mut self, peer: ProcessId) {
        self.outgoing.entry(peer).or_insert_with(|| Outgoing::new(peer)).begin();
    }

    pub fn needs_addresses(&self, peer: ProcessId) -> bool {
        self.outgoing.get(&peer).is_some_and(Outgoing::needs_addresses)
    }

    pub fn mismatch(&self, peer: ProcessId) -> Option<&str> {
        self.outgoing.get(&peer)?.mismatch()
    }

    /// Dials the inquiries whose peers have been looked up.
    pub fn tick(&mut self, context: &Context) {
        for (&id, inquiry) in self.outgoing.iter_mut().filter(|(_, it)| it.needs_addresses()) {
            if let Some(peer) = context.peers.get(id).filter(|peer| peer.was_looked_up()) {
                inquiry.dial(peer.addresses(), context);
            }
        }
        self.wake();
    }

    /// The peer has been removed or moved, or has a link now.
    pub fn cancel(&mut self, peer: ProcessId) {
        self.outgoing.remove(&peer);
    }

    pub fn answer(&mut self, handshake: Handshake, from: ProcessId, context: &Context) {
        if self.incoming.len() == INCOMING_MAX {
            self.incoming.pop_front();
        }
        self.incoming.extend(Call::answer(handshake, from, context));
        self.wake();
    }

    /// A process that may have a lineage of this shard was refused, because it is not a peer.
    pub fn stranger_refused(&mut self, process: ProcessId) {
        self.stranger = self.stranger.max(Some(process));
    }

    /// A socket is ready, or time has passed.
    pub fn wake(&mut self) {
        self.is_due = !self.outgoing.is_empty() || !self.incoming.is_empty();
    }

    pub fn poll(&mut self, context: &Context, ours: &dyn Fn() -> Bytes) -> Vec<InquiryEvent> {
        let mut events = Vec::from_iter(self.stranger.take().map(InquiryEvent::Stranger));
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
