//! Summaries of measured values, and their formats for people and for files.

pub mod json;
pub mod latency;
mod spread;
pub mod text;

pub use spread::Spread;
