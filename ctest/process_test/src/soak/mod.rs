//! The long runs of `scripts/soak.sh`. Each prints its figures, and fails if one is out of bounds.

pub mod backups;
pub mod bank;
pub mod faults;
pub mod recovery;
pub mod upgrade;
