//! Finds damage that reading the log at a start would miss, or would find too late.
//!
//! - `mark.rs`: how far the log was synced, recorded outside the log
//! - `scrub.rs`: reads the full segments again in the background

mod mark;
mod scrub;
#[cfg(test)]
mod tests;

pub(super) use mark::{Mark, MarkFile};
pub(super) use scrub::Scrubber;
