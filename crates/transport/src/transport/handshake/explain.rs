//! Describes the cause of a failed handshake to the operator.

use super::failure::{AuthenticationError, Failure};
use super::greeting::{Greeting, Identity, Refusal, Refused, PROTOCOL_VERSION};
use super::policy::Policy;
use super::rules::unsupported_level;
use crate::ids::{Level, Levels, ProcessId};

const OTHER_PROTOCOL: &str = "it does not use the mako-raft protocol";
const TLS_REQUIRED: &str = "it does not use TLS, which is required here";
pub const EARLIER_RELEASE: &str =
    "it runs a release before 0.7.0; upgrade every replica to 0.7.0 before any runs a later one";
const MIGRATION: &str = "to change a running shard, use raft.tls.mode: optional";

/// `None` if the failure is of no interest to the operator.
pub fn explain_failure(failure: &Failure, policy: &Policy) -> Option<String> {
    Some(match failure {
        Failure::Abandoned => return None,
        Failure::Io(error) => error.to_string(),
        Failure::ClosedDuringTls => "it closed the connection during the TLS handshake".into(),
        Failure::ClosedBeforeGreeting => {
            "it closed the connection before it identified itself".into()
        }
        Failure::ConnectTimeout { ms } => format!("no answer for {ms} ms"),
        Failure::GreetingTimeout { ms } => format!("it did not identify itself within {ms} ms"),
        Failure::NeedsPlaintext => "it does not use TLS".into(),
        Failure::Unauthenticated(error) => match error {
            AuthenticationError::TlsOff => format!("it uses TLS, which is off here; {MIGRATION}"),
            AuthenticationError::TlsRequired => format!("{TLS_REQUIRED}; {MIGRATION}"),
            AuthenticationError::OtherProtocol => format!("{OTHER_PROTOCOL}, and {TLS_REQUIRED}"),
            AuthenticationError::NotLocal(reason) | AuthenticationError::Tls(reason) => {
                reason.clone()
            }
        },
        Failure::OtherName(theirs, _) => format!(
            "it belongs to the shard {theirs}, and this process to {}; check raft.shard_name, and \
             the address or its DNS record",
            policy.name?
        ),
        Failure::Refused(refused, theirs) => {
            explain_refusing(*refused, policy.identity, theirs.as_ref(), policy.claim_ms)
        }
        Failure::RefusedByPeer(reason, theirs) => explain_refused(*reason, policy.identity, theirs),
    })
}

/// The mismatch with a process of the same shard name and another fingerprint.
pub const OTHER_MEMBERS: &str =
    "it lists the members in another order, or has other members, addresses or partitions";

/// How the configuration of the process at the address of `peer` differs, if that is the failure.
pub fn explain_mismatch(failure: &Failure, peer: ProcessId, policy: &Policy) -> Option<String> {
    match failure {
        Failure::RefusedByPeer(Refusal::Fingerprint, theirs) if theirs.sender != peer => {
            let [its, ours] = [theirs.sender, peer].map(|it| u32::from(it.0) + 1);
            Some(format!("it lists itself as member {its}, but is member {ours} here"))
        }
        Failure::RefusedByPeer(Refusal::Fingerprint, _) => Some(OTHER_MEMBERS.to_owned()),
        Failure::RefusedByPeer(Refusal::Name | Refusal::Plaintext | Refusal::Certificate, _)
        | Failure::OtherName(..)
        | Failure::Unauthenticated(_) => explain_failure(failure, policy),
        _ => None,
    }
}

/// Explains that only one side supports the shard's `level`.
pub fn explain_levels(ours: Levels, theirs: Levels, level: Level) -> String {
    let (who, speaks) =
        if theirs.contains(level) { ("this process", ours) } else { ("it", theirs) };
    let remedy = if speaks.max < Level::CURRENT {
        format!("remove raft.level_max from {who}, and restart it")
    } else if speaks.max < level {
        format!("upgrade {who}, or raise its raft.level_max")
    } else {
        format!("{who} is too new, so upgrade the shard's other processes first")
    };
    format!("it speaks {theirs}, this process {ours}, and {level} is required: {remedy}")
}

fn explain_versions(ours: Identity, theirs: &Greeting) -> String {
    match unsupported_level(ours, theirs) {
        _ if !theirs.claims.is_current => EARLIER_RELEASE.to_owned(),
        Some(level) => explain_levels(ours.levels, theirs.levels, level),
        None => format!(
            "it speaks protocol version {}, this process version {PROTOCOL_VERSION}",
            theirs.version
        ),
    }
}

/// Explains a refusal by this process. `theirs` is the other side's greeting, if it was readable.
pub fn explain_refusing(
    refused: Refused,
    ours: Identity,
    theirs: Option<&Greeting>,
    claim_ms: u64,
) -> String {
    let Some(theirs) = theirs else {
        return match refused.reason {
            Refusal::Damaged => "its handshake was corrupted in transit".into(),
            _ => OTHER_PROTOCOL.into(),
        };
    };
    match refused.reason {
        Refusal::Version => explain_versions(ours, theirs),
        Refusal::Fingerprint => fingerprints(ours, theirs),
        Refusal::Name => missing_name(ours),
        Refusal::UnknownProcess => {
            format!("it identifies itself as {}, which this topology does not have", theirs.sender)
        }
        Refusal::WrongReceiver => format!(
            "{} was looking for {} here, but this is {}: two addresses are mixed up",
            theirs.sender, theirs.receiver, ours.me
        ),
        Refusal::WrongDirection => {
            format!(
                "{} opened the connection, but the process with the higher id must do so",
                theirs.sender
            )
        }
        Refusal::Claimed => format!(
            "two processes claim to be {}: incarnation {} was refused, because incarnation {} \
             was heard within the last {claim_ms} ms; stop one of them",
            theirs.sender,
            theirs.run,
            refused.holder.map_or_else(|| "unknown".into(), |run| run.to_string())
        ),
        Refusal::NotAGreeting | Refusal::Damaged => OTHER_PROTOCOL.into(),
        Refusal::Plaintext => TLS_REQUIRED.into(),
        Refusal::Certificate => "its certificate is for another process".into(),
    }
}

/// Explains a refusal by the other side.
pub fn explain_refused(reason: Refusal, ours: Identity, theirs: &Greeting) -> String {
    match reason {
        Refusal::NotAGreeting | Refusal::Damaged => {
            "our handshake was corrupted in transit; check proxies between the two".into()
        }
        Refusal::Plaintext => "it requires TLS; set raft.tls here. If it has no certificates either, \
            it accepts only its own user, over loopback".into(),
        Refusal::Certificate => {
            format!("by its files, our certificate is not valid for {}", ours.me)
        }
        Refusal::Version => explain_versions(ours, theirs),
        Refusal::Fingerprint => fingerprints(ours, theirs),
        Refusal::Name => missing_name(ours),
        Refusal::UnknownProcess => format!(
            "its topology has no {}, so this process was removed, or was added again under a new id; \
             start it with the output of mako-raft member list --yaml if that lists its name",
            ours.me
        ),
        Refusal::WrongReceiver => {
            format!("that address belongs to {}: two addresses are mixed up", theirs.sender)
        }
        Refusal::WrongDirection => "the process with the higher id must open the connection".into(),
        Refusal::Claimed => format!(
            "two processes claim to be {}: this is incarnation {}, but incarnation {:016x} is \
             connected there and alive; stop one of them",
            ours.me, ours.run, theirs.holder
        ),
    }
}

fn missing_name(ours: Identity) -> String {
    let (named, nameless) =
        if ours.claims.is_named { ("this process", "it") } else { ("it", "this process") };
    format!(
        "{named} has a shard name, and {nameless} has neither a name nor data; if both belong to \
         one shard, give them the same raft.shard_name"
    )
}

fn fingerprints(ours: Identity, theirs: &Greeting) -> String {
    if ours.claims.is_named && theirs.claims.is_named {
        return "the two were started with files that list different members. An empty process \
                joins by itself once mako-raft member add has added it; see mako-raft status"
            .to_owned();
    }
    format!(
        "our topology has fingerprint {:016x}, theirs has {:016x}: the two processes were \
         started with different configuration files, or belong to different shards. Give both the \
         same files, with the members in the same order. \
         After mako-raft member, start a new process with the output of mako-raft member list \
         --yaml",
        ours.fingerprint,
        theirs.files()
    )
}
