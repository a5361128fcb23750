//! The vocabulary of the status.
//!
//! - `role.rs`: [`Role`]
//! - `word.rs`: how enums are written in the status, and read from that of another release

mod role;
mod word;

pub use role::Role;
pub(crate) use word::words;
pub use word::Word;
