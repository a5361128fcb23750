//! The simulated clock, and the events that are to come.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::network::{ConnId, Side};
use super::LifeId;
use crate::sim::process::Thread;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    /// A thread takes its next step.
    Step(LifeId, Thread),
    /// Frames for this side of a connection are due.
    Arrive(ConnId, Side),
    /// This side learns that the connection is up.
    Up(ConnId, Side),
    /// This side learns that the connection is gone.
    Down(ConnId, Side),
    /// Two incarnations try to connect.
    Dial(LifeId, LifeId),
    /// The closure with this number runs.
    Task(usize),
}

#[derive(Debug, Default)]
pub struct Schedule {
    /// Microseconds since the run began.
    pub now: u64,
    order: u64,
    heap: BinaryHeap<Reverse<(u64, u64, Event)>>,
}

impl Schedule {
    /// Events of the same moment keep their order.
    pub fn after(&mut self, delay_us: u64, event: Event) {
        self.order += 1;
        self.heap.push(Reverse((self.now + delay_us, self.order, event)));
    }

    /// Moves the clock to the next event, or to `until` if there is none before that.
    pub fn next(&mut self, until: u64) -> Option<Event> {
        let next = self.heap.peek().map(|it| it.0).filter(|&(at, ..)| at <= until);
        self.now = next.map_or(until.max(self.now), |(at, ..)| at);
        next.and_then(|_| self.heap.pop()).map(|Reverse((.., event))| event)
    }
}
