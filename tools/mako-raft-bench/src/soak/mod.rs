//! Kills and freezes the followers of a shard in memory under load, for `scripts/soak.sh --returns` and `--volume`.
//! Read `comeback.rs` first.

pub mod comeback;
mod gaps;
mod progress;
pub mod volume;
