//! The commands of the host and the operator.
//!
//! - `operations.rs`: the commands that both can give
//! - `routes.rs`: the paths that the control socket accepts. Read this first
//! - `membership.rs`: the paths of membership changes
//! - `reply.rs`: the answer to a command
//!
//! The control socket also serves the status pages, so its listener is in `status/`.

pub mod membership;
mod operations;
mod reply;
mod routes;

pub(crate) use operations::unanswered;
pub(super) use reply::Reply;
pub(super) use routes::execute;
