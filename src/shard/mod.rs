//! One replica of one shard, as an owned value. A program may hold any number of them.

// - `handle.rs`: `Shard`, and everything that a host can ask of it. Read this first
// - `host.rs`, `adapter.rs`: the trait that the host implements, and its connection to the runtime
// - `saver.rs`: calls the host to save, on an apply worker or beside it
// - `own_files.rs`, `files_id.rs`: the slots of a host's own files, and their tie to the data directory
// - `tester/`: runs a host without a shard, to find what would make its replicas differ
// - `pending.rs`, `receipts.rs`, `state.rs`: results that arrive later
// - `instance.rs`, `lifecycle.rs`: what a running replica consists of, and how it starts and ends
// - `search.rs`: how a process that its files do not list finds itself in the member table
// - `launch.rs`: lets a handle work during that search
// - `commands/`: the commands of the host and the operator
// - `runtime_config.rs`, `memory_plan.rs`, `certificates.rs`: from a configuration to the runtime's
// - `plaintext.rs`: the addresses that a replica without certificates refuses
// - `backup/`, `last_backup.rs`: backups for the command, for the host and for a cluster
// - `live_configuration.rs`, `save_queue.rs`: the configuration as membership changes leave it
// - `report/`: the types of the full status
// - `status/`: the status endpoint and the control socket
// - `verdict/`: what the reports of all replicas say about the shard

mod adapter;
mod backup;
#[doc(hidden)]
pub mod certificates;
#[doc(hidden)]
pub mod commands;
mod error;
#[doc(hidden)]
pub mod files_id;
mod handle;
mod host;
mod instance;
mod last_backup;
mod launch;
mod lifecycle;
mod live_configuration;
mod memory_plan;
mod own_files;
mod pending;
#[doc(hidden)]
pub mod plaintext;
mod receipts;
pub mod report;
mod run_id;
mod runtime_config;
mod save_queue;
mod saver;
mod search;
mod state;
#[doc(hidden)]
pub mod status;
mod tester;
mod usable_memory;
#[doc(hidden)]
pub mod verdict;

#[doc(inline)]
pub use crate::runtime::Cancellation;
#[doc(inline)]
pub use crate::runtime::{Cluster, Declarations, ExecutionStart, Worker, WorkerGate};
#[doc(inline)]
pub use crate::transport::{Channel, ChannelError};
pub use crate::types::cluster::{RunningEpoch, ShardMember};
#[doc(inline)]
pub use crate::types::digest::Digest;
#[doc(inline)]
pub use crate::types::members::{Address, MemberChange, MemberRecord, MemberTable};
#[doc(inline)]
pub use crate::types::snapshot::{DatabaseState, OnStepDown, SaveMode};
#[doc(inline)]
pub use crate::types::status::Role;
pub use error::Error;
pub use handle::{Shard, Status};
pub use host::{Batch, Execution, Host, HostError, Log};
pub use pending::Pending;
pub use receipts::Applied;
pub use report::Report;
pub use state::State;
pub use tester::{test_host, Coverage, HostFault, Stage};

pub(crate) use commands::unanswered;
pub(crate) use instance::{check_start, Instance, Prepared};
pub(crate) use launch::IfUnlisted;
pub(crate) use lifecycle::Lifecycle;
pub(crate) use live_configuration::LiveConfiguration;
pub(crate) use search::prepare;
