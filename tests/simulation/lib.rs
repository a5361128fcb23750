//! The simulator as a library, so that its tests and its command share one build.

pub mod sim;
