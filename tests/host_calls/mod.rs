//! The functions that a host calls, on a shard of one process.

mod callbacks;
mod counters;
mod life_cycle;
mod members;
mod network_clients;
mod no_ops_and_microbenchmark;
mod status_pages;
