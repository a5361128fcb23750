//! The vocabulary of the status.
//!
//! - `host_format.rs`: [`HostFormatStatus`]
//! - `role.rs`: [`Role`]
//! - `watermark.rs`: [`WatermarkStatus`]
//! - `word.rs`: how enums are written in the status, and read from that of another release

mod host_format;
mod role;
mod watermark;
mod word;

pub use host_format::{FormatObstacle, HostFormatStatus};
pub use role::Role;
pub use watermark::{TimestampLimit, WatermarkStatus};
pub use word::words;
pub use word::Word;
