//! The way of logs from their leader to every callback.

mod backup;
mod far_replicas;
mod flow;
mod log_in_memory;
mod order;
mod slow_lines;
mod streams;
mod tolerance;
mod trimming;
mod turn;
