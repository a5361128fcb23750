//! The integration tests of the library, with one module for each topic. See `README.md`.

mod data_directory;
mod host_calls;
mod hostile_peers;
mod layers;
mod leadership;
mod log_lines;
mod manual;
mod readme;
mod releases;
mod replication;
mod restart;
mod scripts;
mod shard;
mod shutdown;
mod snapshots;
