//! The long runs of `scripts/soak.sh`. Each prints its figures, and fails if one is out of bounds.

pub mod backup_faults;
pub mod backup_releases;
pub mod backups;
pub mod bank;
pub mod cluster_figures;
pub mod faults;
pub mod kv;
pub mod recovery;
pub mod recovery_times;
pub mod shards;
pub mod table;
pub mod tls_transfers;
pub mod upgrade;
