//! The result of a bounded amount of I/O.

/// Whether a socket has more to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    /// The socket would block, or nothing is queued: an event will come.
    Waiting,
    /// The turn is over but work is left: no event will come.
    More,
}

impl Progress {
    /// [`Self::More`] if work is left.
    pub fn more_if(is_work_left: bool) -> Self {
        if is_work_left {
            Self::More
        } else {
            Self::Waiting
        }
    }
}
