//! The former place of `shard::commands::membership`.

use crate::types::members::MemberRequest;

/// The path for a request.
#[deprecated(note = "use `shard::commands::membership::path`")]
pub fn path(request: &MemberRequest) -> String {
    crate::shard::commands::membership::path(request)
}
