//! The tests of the `mako-raft` command. `replicas` is their shard of real processes.

mod archive;
mod backups;
mod convert;
mod damage;
mod moving;
mod operator;
mod page;
mod prepare_mako;
mod released_backup;
mod remote;
mod replicas;
mod snapshots;
mod storage_choice;
mod tls;
mod without_files;
