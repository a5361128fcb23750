//! What the library promises to say in the log.

mod events;
mod hung_collector;
mod targets;
mod waits;
