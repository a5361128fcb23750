//! Which processes may have a link, as far as their greetings decide it.

use super::greeting::{Greeting, Identity, Refusal, Refused, PROTOCOL_VERSION};
use crate::ids::{Files, Level, ProcessId};

/// How the sender's configuration files relate to ours, or `None` if it belongs to another shard.
/// Equal former files are not enough, because each side may have replaced the same process
/// differently.
pub fn compare_files(hello: &Greeting, ours: Identity) -> Option<Files> {
    let theirs = hello.files();
    if theirs == ours.fingerprint {
        Some(Files::Same)
    } else if Some(theirs) == ours.former {
        Some(Files::Former)
    } else if hello.refusal.is_none() && hello.fingerprint == ours.fingerprint {
        Some(Files::Later)
    } else {
        None
    }
}

/// Checks the greeting for a link. `dialled` is the process that this one has dialled, if any, and
/// `known` says whether the sender is a peer.
pub fn judge(
    hello: &Greeting,
    ours: Identity,
    dialled: Option<ProcessId>,
    known: bool,
) -> Result<(), Refused> {
    let reason = if hello.version < PROTOCOL_VERSION {
        Refusal::Version
    } else if compare_files(hello, ours).is_none() {
        Refusal::Fingerprint
    } else if !known {
        Refusal::UnknownProcess
    } else if hello.receiver != ours.me || dialled.is_some_and(|process| process != hello.sender) {
        Refusal::WrongReceiver
    } else if dialled.is_none() && hello.sender < ours.me {
        Refusal::WrongDirection
    } else if unsupported_level(ours, hello).is_some() {
        Refusal::Version
    } else {
        return Ok(());
    };
    Err(reason.into())
}

/// The shard's level, if one of the two sides does not support it.
pub(super) fn unsupported_level(ours: Identity, theirs: &Greeting) -> Option<Level> {
    let they_lack = ours.required.filter(|level| !theirs.levels.contains(*level));
    they_lack.or_else(|| theirs.required().filter(|level| !ours.levels.contains(*level)))
}
