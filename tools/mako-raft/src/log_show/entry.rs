//! Describes one entry in words.

use mako_raft::replica::control::Control;
use mako_raft::replica::payload::{Body, Payload};
use mako_raft::types::cluster::{ClusterEntry, Opening};
use mako_raft::types::digest;
use mako_raft::types::link::Compression;
use raft::eraftpb::{Entry, EntryType};

fn up_to(timestamp: u64) -> String {
    match timestamp {
        0 => String::new(),
        _ => format!(", up to timestamp {timestamp}"),
    }
}

fn compressed(body: &Body) -> String {
    match body.codec() {
        Compression::Off => String::new(),
        Compression::Lz4 => format!(" ({} with lz4)", body.stored().len()),
        Compression::Zstd => format!(" ({} with zstd)", body.stored().len()),
    }
}

/// `excerpt` is inserted into the description of logs.
pub fn content(entry: &Entry, excerpt: &str) -> String {
    if entry.entry_type != EntryType::EntryNormal {
        return "a membership change".to_owned();
    }
    if entry.data.is_empty() {
        return "the beginning of a term".to_owned();
    }
    match Payload::parse(&entry.data) {
        Ok(Payload::Logs { partition, logs, origin }) => {
            let bytes: usize = match logs.decompressed() {
                Ok(logs) => logs.iter().flatten().map(|log| log.bytes().len()).sum(),
                Err(error) => return format!("partition {partition}: {error}"),
            };
            format!(
                "partition {partition}: {} logs, {bytes} bytes{}, from {}{excerpt}{}",
                logs.count(),
                compressed(logs.body()),
                origin.process,
                up_to(logs.timestamp())
            )
        }
        Ok(Payload::Fragment { partition, fragment, origin }) => format!(
            "partition {partition}: bytes {} to {} of a log of {} bytes{}, from {}{excerpt}{}",
            fragment.offset,
            fragment.offset + fragment.bytes.len() as u64,
            fragment.total,
            compressed(&fragment.bytes),
            origin.process,
            up_to(fragment.timestamp)
        ),
        Ok(Payload::Promise { partition, timestamp }) => {
            format!("partition {partition}: a promise up to timestamp {timestamp}")
        }
        Ok(Payload::Control(control)) => match Control::decode(&control) {
            Ok(Control::Prefer(_)) => "a change of the preferred leader".to_owned(),
            Ok(Control::Takeover) => "a takeover".to_owned(),
            Ok(Control::CleanStop) => "a clean stop".to_owned(),
            Ok(Control::Cluster(entry)) => {
                match entry {
                    ClusterEntry::Join(place) => format!("the end of the initial load of {place}"),
                    ClusterEntry::Open(Opening { epoch, cut, floor, .. }) => {
                        format!("the opening of cluster epoch {epoch}, with cut {cut} and floor {floor}")
                    }
                    ClusterEntry::Release { released, .. } => {
                        format!("a release up to timestamp {released}")
                    }
                }
            }
            Ok(Control::Void) => "nothing".to_owned(),
            Ok(Control::Check(_)) => "the replicas hash their databases".to_owned(),
            Ok(Control::Finding(finding)) => match finding {
                digest::Finding::Equal(index, _) => format!("the digests agree at entry {index}"),
                digest::Finding::Different(index, _) => {
                    format!("the digests differ at entry {index}")
                }
                digest::Finding::Confirmed(index, process) => {
                    format!("{process} is confirmed at entry {index}")
                }
                digest::Finding::Outvoted(index, process) => {
                    format!("{process} is outvoted at entry {index}")
                }
            },
            Ok(Control::Level(level)) => format!("the shard is upgraded to {level}"),
            Ok(Control::Members(table)) => {
                let members = table.staying().map(|it| format!("{} at {}", it.name, it.address));
                format!(
                    "members, version {}: {}",
                    table.version,
                    members.collect::<Vec<_>>().join(", ")
                )
            }
            Ok(Control::AdoptSnapshot(id)) => {
                format!("the snapshot {:016x} through entry {} is adopted", id.digest, id.index)
            }
            Ok(Control::Adopt(index)) => format!("the snapshot through entry {index} is adopted"),
            Err(error) => format!("unknown: {error}"),
        },
        Err(error) => format!("unknown: {error}"),
    }
}
