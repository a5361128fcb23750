//! The commands of the host and the operator.
//!
//! - `operations.rs`: the commands that both can give
//! - `routes.rs`: the path of each command. Read this first
//! - `membership.rs`: the paths of membership changes
//! - `reply.rs`: the answer to a command
//! - `audit.rs`: the log of the commands from other machines
//!
//! The control socket also serves the status pages, so its listener is in `status/`.

mod audit;
pub mod membership;
mod operations;
mod reply;
mod routes;

pub(super) use audit::AuditLog;
pub(crate) use operations::unanswered;
pub(super) use reply::Reply;
pub(super) use routes::{execute, is_for_backups};
