//! The vocabulary of the status.
//!
//! - `role.rs`: [`Role`]
//! - `watermark.rs`: [`WatermarkStatus`]
//! - `word.rs`: how enums are written in the status, and read from that of another release

mod role;
mod watermark;
mod word;

pub use role::Role;
pub use watermark::{TimestampLimit, WatermarkStatus};
pub(crate) use word::words;
pub use word::Word;
