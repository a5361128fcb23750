//! The file in which a replica keeps the voters that it has learned of the other shards.
//!
//! Without it, a cluster whose files are stale would not find its shards after a restart. It lies
//! beside the member table, and earlier releases ignore it.

use std::fs::DirBuilder;
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::replace_file;
use crate::sys::descriptors;
use crate::types::cluster::{Place, ShardMember};

#[derive(Serialize, Deserialize)]
struct Stored {
    cluster: String,
    /// By shard: the name, the host and the port of each voter.
    voters: Vec<Vec<(String, String, u16)>>,
}

pub fn path(members_file: &Path) -> PathBuf {
    members_file.with_extension("cluster")
}

/// Empty if nothing is stored for this cluster.
pub fn read(path: &Path, place: &Place) -> io::Result<Vec<Vec<ShardMember>>> {
    let stored: Stored = match descriptors::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        text => serde_json::from_str(&text?)?,
    };
    if (&stored.cluster, stored.voters.len()) != (&place.name, place.shards.into()) {
        return Ok(Vec::new());
    }
    let member = |(name, host, port): (String, String, u16)| ShardMember::new(&name, &host, port);
    Ok(stored.voters.into_iter().map(|it| it.into_iter().map(member).collect()).collect())
}

pub fn save(path: &Path, place: &Place, voters: &[Vec<ShardMember>]) -> io::Result<()> {
    let fields = |it: &ShardMember| (it.name.clone(), it.host.clone(), it.port);
    let voters = voters.iter().map(|it| it.iter().map(fields).collect()).collect();
    let text = serde_json::to_string(&Stored { cluster: place.name.clone(), voters })? + "\n";
    let directory = path.parent().ok_or(ErrorKind::InvalidInput)?;
    DirBuilder::new().mode(0o700).recursive(true).create(directory)?;
    replace_file(path, &text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_cluster_finds_the_voters_again() {
        let directory = tempfile::tempdir().unwrap();
        let path = path(&directory.path().join("new/members.yml"));
        let place = |name: &str| Place { name: name.to_owned(), shard: 0, shards: 2 };
        let voters = [vec![], vec![ShardMember::new("p1", "::1", 7)]];
        assert!(read(&path, &place("a")).unwrap().is_empty());
        save(&path, &place("a"), &voters).unwrap();
        assert_eq!(read(&path, &place("a")).unwrap(), voters);
        assert!(read(&path, &place("b")).unwrap().is_empty());
    }
}
