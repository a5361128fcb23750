//! The integration tests of the library, with one module for each topic. See `README.md`.

mod data_directory;
mod host_calls;
mod hostile_peers;
mod leadership;
mod log_lines;
mod releases;
mod replication;
mod restart;
mod shard;
mod shutdown;
mod snapshots;
