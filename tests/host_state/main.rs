//! A process that comes back when the log was cut gets its database from another one's host.

#[path = "../harness/mod.rs"]
mod harness;

mod failed_saves;
mod hosts;
mod on_disk;
mod transfers;
