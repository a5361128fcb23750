//! Notices that the event loop hangs in a write of its own.

/// The number of looks in a row that must find the same write, which makes half a second.
const LOOKS: u32 = 6;

/// Counts looks instead of time, so that a pause of the whole process is not taken for a hang.
#[derive(Debug, Default)]
pub struct Watchdog {
    writing_after: Option<u64>,
    looks: u32,
}

impl Watchdog {
    /// `writing_after` is the last write that is on disk, if the loop is making the next one.
    pub fn is_hung(&mut self, writing_after: Option<u64>) -> bool {
        let is_same = std::mem::replace(&mut self.writing_after, writing_after) == writing_after;
        self.looks = if is_same { self.looks.saturating_add(1) } else { 1 };
        writing_after.is_some() && self.looks >= LOOKS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_write_that_lasts_is_a_hang() {
        let mut watchdog = Watchdog::default();
        assert!(!(0..100).any(|_| watchdog.is_hung(None)));
        assert!(!(0..100).any(|write| watchdog.is_hung(Some(write))));
        assert_eq!((0..100).position(|_| watchdog.is_hung(Some(100))), Some(5));
    }
}
