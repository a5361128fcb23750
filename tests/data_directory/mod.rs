//! The directory of a durable log (`raft.data_dir`): what happens to it, and what the host is told.

mod held_disk;
mod operators_acts;
mod rights;
mod room;
