//! Why a process of another shard is refused, in words for the operators of both sides.

use super::targets::Key;
use crate::types::cluster::{ChannelRequest, Directory, Hello, Place, ShardMember};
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

/// The caller's epoch runs only after this shard has opened it, so a wrong epoch is not a race.
pub fn check_channel(
    ours: &Place,
    directory: &Directory,
    request: &ChannelRequest,
) -> Result<(), String> {
    let &ChannelRequest { ref from, lineage, to_shard, epoch, .. } = request;
    check_place(ours, from, None)?;
    if to_shard != ours.shard {
        Err(format!("the channel is for shard {to_shard}, and has reached shard {}", ours.shard))
    } else if !directory.lists(from.shard, lineage) {
        Err(format!("the lineage {lineage:016x} is not that of shard {}", from.shard))
    } else if epoch != directory.opening().epoch {
        Err(format!("shard {to_shard} is in epoch {}, not {epoch}", directory.opening().epoch))
    } else {
        Ok(())
    }
}

pub fn describe((shard, ShardMember { name, host, port, .. }): &Key) -> String {
    format!("process {name} of shard {shard} ({})", HostAddress::parse(host).with_port(*port))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::cluster::{Listing, Opening, Participant, ShardIdentity};

    fn place(name: &str, shard: u16) -> Place {
        Place { name: name.to_owned(), shard, shards: 3 }
    }

    fn directory() -> Directory {
        let listing = Listing { name: Some("east".to_owned()), voters: Vec::new() };
        let mut directory = Directory::new(vec![listing; 3], Vec::new());
        let shards = [5, 6, 7].map(|lineage| Participant { lineage, seal: 0 }).into();
        directory.set_opening(Opening { epoch: 9, shards, ..Opening::default() });
        directory
    }

    #[test]
    fn only_a_shard_of_the_running_epoch_gets_a_channel() {
        let check = |name, lineage, to_shard, epoch| {
            let request = ChannelRequest { from: place(name, 1), lineage, to_shard, epoch, tag: 0 };
            check_channel(&place("production", 0), &directory(), &request)
        };
        assert_eq!(check("production", 6, 0, 9), Ok(()));
        assert!(check("staging", 6, 0, 9).unwrap_err().contains("named \"staging\""));
        assert!(check("production", 7, 0, 9).unwrap_err().contains("lineage"));
        assert!(check("production", 6, 2, 9).unwrap_err().contains("for shard 2"));
        assert!(check("production", 6, 0, 8).unwrap_err().contains("epoch 9, not 8"));
    }

    #[test]
    fn names_are_compared_only_if_both_are_known() {
        for (name, is_refused) in [(None, false), (Some("east"), false), (Some("west"), true)] {
            let identity = Some(ShardIdentity { name: name.map(Into::into), lineage: None });
            let hello = Hello { place: place("production", 1), voters: Vec::new(), identity };
            assert_eq!(objection(&directory(), &hello).is_some(), is_refused);
        }
    }
}
