//! Why a process of another shard is refused, in words for the operators of both sides.

use super::targets::Key;
use crate::types::cluster::{Directory, Hello, Place, ShardMember};
use crate::types::members::HostAddress;

/// `expected` is the shard in which the cluster file lists the dialled process.
pub fn check_place(ours: &Place, theirs: &Place, expected: Option<u16>) -> Result<(), String> {
    let difference = match expected {
        _ if theirs.name != ours.name => {
            format!("its cluster is named {:?}, and this one {:?}", theirs.name, ours.name)
        }
        _ if theirs.shards != ours.shards => {
            format!("its cluster file lists {} shards, and this one {}", theirs.shards, ours.shards)
        }
        Some(expected) if theirs.shard != expected => {
            format!(
                "its cluster file makes it shard {}, and this one shard {expected}",
                theirs.shard
            )
        }
        _ if theirs.shard == ours.shard => format!("it is shard {} too", ours.shard),
        _ => return Ok(()),
    };
    Err(format!("{difference}; give all processes the same cluster file"))
}

/// The place in `hello` must have been checked.
pub fn check_name(directory: &Directory, hello: &Hello) -> Result<(), String> {
    let theirs = hello.identity.as_ref().and_then(|it| it.name.as_deref());
    match theirs.zip(directory.name(hello.place.shard)) {
        Some((theirs, listed)) if theirs != listed => Err(format!(
            "shard {} is listed under the name {listed:?}, and not \"{theirs:.255}\"",
            hello.place.shard
        )),
        _ => Ok(()),
    }
}

/// Why a process that has dialled this one is not believed. `None` if it has no lineage yet.
pub fn objection(directory: &Directory, hello: &Hello) -> Option<String> {
    let shard = hello.place.shard;
    let cause = match check_name(directory, hello) {
        Err(cause) => cause,
        Ok(()) => format!(
            "the lineage {:016x} is not the one that the cluster knows for shard {shard}, and was \
             not found at that shard's addresses",
            hello.identity.as_ref()?.lineage?
        ),
    };
    Some(format!(
        "{cause}. If it is a copy, give it a cluster file of its own. If it has really replaced \
         shard {shard}, update that shard's files on the machines of the other shards, and restart \
         their replicas"
    ))
}

pub fn describe((shard, ShardMember { name, host, port }): &Key) -> String {
    format!("process {name} of shard {shard} ({})", HostAddress::parse(host).with_port(*port))
}
