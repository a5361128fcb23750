//! Which processes may have a link, as far as their greetings decide it.

use super::failure::Failure;
use super::greeting::{Claims, Greeting, Identity, Refusal, Refused, ANYONE, PROTOCOL_VERSION};
use crate::ids::{Level, ProcessId};
use crate::types::introduction::Presence;

/// Whether the sender was started with the same configuration files.
pub fn has_same_files(hello: &Greeting, ours: Identity) -> bool {
    hello.files() == ours.fingerprint
}

/// A shard gains its name one process at a time, so a process without the name is accepted if it may
/// belong to the shard already. An empty one could as well come from a copy of the files.
pub fn may_mix(ours: Claims, theirs: Claims) -> bool {
    let nameless = if ours.is_named { theirs } else { ours };
    ours.is_named == theirs.is_named || nameless.has_lineage != Some(false)
}

/// What the refusal of an inquiry says about the process that has sent it.
pub fn presence_after_refusal(refusal: &Greeting, ours: Identity) -> Presence {
    let is_same_shard = has_same_files(refusal, ours);
    match (refusal.refusal, refusal.claims.has_lineage) {
        (Some(Refusal::Fingerprint | Refusal::Name), Some(true)) => Presence::OtherShard,
        (Some(Refusal::Name), _) => Presence::Absent,
        _ if is_same_shard => Presence::EarlierRelease,
        (Some(Refusal::Fingerprint), None) => Presence::OtherFiles,
        _ => Presence::Absent,
    }
}

/// The process that has dialled with this shard's files, if it was refused as unknown. It is
/// [`ANYONE`] for a process that may have a lineage of this shard under other files.
pub fn stranger(failure: &Failure, ours: Identity) -> Option<ProcessId> {
    let Failure::Refused(refused, Some(hello)) = failure else { return None };
    match refused.reason {
        Refusal::UnknownProcess => has_same_files(hello, ours).then_some(hello.sender),
        Refusal::Fingerprint | Refusal::Name => {
            (hello.claims.has_lineage != Some(false)).then_some(ANYONE)
        }
        _ => None,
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
    } else if !has_same_files(hello, ours) {
        Refusal::Fingerprint
    } else if !known {
        Refusal::UnknownProcess
    } else if hello.receiver != ours.me || dialled.is_some_and(|process| process != hello.sender) {
        Refusal::WrongReceiver
    } else if dialled.is_none() && hello.sender < ours.me {
        Refusal::WrongDirection
    } else if !hello.has_current_protocol() || unsupported_level(ours, hello).is_some() {
        Refusal::Version
    } else {
        return Ok(());
    };
    Err(reason.into())
}

/// The shard's level, if one of the two sides does not support it.
pub(super) fn unsupported_level(ours: Identity, theirs: &Greeting) -> Option<Level> {
    let they_lack = Some(ours.required).filter(|level| !theirs.levels.contains(*level));
    they_lack.or_else(|| Some(theirs.required()).filter(|level| !ours.levels.contains(*level)))
}
