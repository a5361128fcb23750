//! The time (`clock.rs`), and the measurements that timeouts depend on: round trips to peers
//! (`round_trips.rs`), the pace of logs (`pace.rs`), and stalls of the disk (`disk_monitor.rs`).

pub(super) mod clock;
pub(super) mod disk_monitor;
mod pace;
pub(super) mod round_trips;
