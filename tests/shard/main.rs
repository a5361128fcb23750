//! The `Shard` API, as a Rust host uses it, with several replicas in one process.

#[path = "../harness/mod.rs"]
mod harness;

mod administration;
mod bootstrap;
mod check;
mod cluster;
mod compression;
mod early_logs;
mod example;
mod features;
mod fixture;
mod golden;
mod host_control;
mod lifecycle;
mod linearizability;
mod network;
mod outcomes;
mod own_files;
mod recovery;
mod replay_floor;
mod report;
mod restarts;
mod saving;
mod several_groups;
mod snapshot_requests;
mod state;
mod submission;
mod two_shards;
mod watermark;
