//! The one message that the two ends of a link exchange about the link itself.
//!
//! It travels on the control connection and always carries the sender's whole state.

use bytes::{Buf, BufMut};

use crate::ids::Time;

/// The length of an encoded message. A later version may append fields.
const FEEDBACK_BYTES: usize = 72;

/// A place in the sequence of a stream's frames.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The number of whole frames before it.
    pub frames: u64,
    /// The bytes of the next frame.
    pub bytes: u64,
}

/// The state of one end of a link.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Feedback {
    /// The sender's clock.
    pub sent_at: Time,
    /// The `sent_at` of the last message in the other direction, plus the time since its arrival.
    pub echo: Option<Time>,
    /// Identifies the link in the handshake of a bulk connection.
    pub token: u64,
    /// How many bulk connections the sender has asked the dialling side for, in total.
    pub requested: u64,
    /// The bytes of each stream that may be on their way, or wait to be put in order.
    pub credit: u64,
    /// What the sender has received in order, by stream.
    pub received: [Position; 2],
}

impl Feedback {
    /// Nine little-endian 64-bit numbers.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(FEEDBACK_BYTES);
        let echo = self.echo.map_or(u64::MAX, |echo| echo.0);
        let head = [self.sent_at.0, echo, self.token, self.requested, self.credit];
        let positions = self.received.iter().flat_map(|at| [at.frames, at.bytes]);
        head.into_iter().chain(positions).for_each(|number| bytes.put_u64_le(number));
        bytes
    }

    /// The inverse of [`Self::encode`].
    pub fn decode(mut bytes: &[u8]) -> Result<Self, &'static str> {
        if bytes.len() < FEEDBACK_BYTES {
            return Err("a link message is too short");
        }
        let [sent_at, echo, token, requested, credit] = [(); 5].map(|()| bytes.get_u64_le());
        let received =
            [(); 2].map(|()| Position { frames: bytes.get_u64_le(), bytes: bytes.get_u64_le() });
        let echo = (echo != u64::MAX).then_some(Time(echo));
        Ok(Self { sent_at: Time(sent_at), echo, token, requested, credit, received })
    }
}
