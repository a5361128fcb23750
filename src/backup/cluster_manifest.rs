//! The manifest of the backup of a cluster, in JSON. It exists only once all parts are stored.

use serde::{Deserialize, Serialize};

use super::error::ReadError;
use crate::types::cluster::{Opening, Place};

const FORMAT: u64 = 1;

/// Every part of one backup yields the same manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterManifest {
    format: u64,
    cluster: String,
    epoch: u64,
    /// The checksum of the opening with which each part ends, in hexadecimal.
    opening: String,
    /// The names of the files, by shard.
    parts: Vec<String>,
}

#[derive(Deserialize)]
struct Version {
    format: u64,
}

impl ClusterManifest {
    /// Enough for the most shards.
    pub const BYTES_MAX: usize = 64 << 10;

    /// For the backup that has a part with this place and this last entry.
    pub fn new(place: &Place, opening: &Opening) -> Self {
        Self {
            format: FORMAT,
            cluster: place.name.clone(),
            epoch: opening.epoch,
            opening: format!("{:016x}", opening.checksum()),
            parts: (0..place.shards.into()).map(|it| Self::part_name(opening.epoch, it)).collect(),
        }
    }

    /// The name of one shard's file.
    pub fn part_name(epoch: u64, shard: usize) -> String {
        format!("epoch{epoch}-shard{shard}.backup")
    }

    /// The number of parts.
    pub fn shards(&self) -> usize {
        self.parts.len()
    }

    /// The text of the file.
    pub fn to_json(&self) -> String {
        serde_json::to_string_pretty(self).expect("a manifest has only string keys") + "\n"
    }

    /// The reverse of [`Self::to_json`].
    pub fn parse(bytes: &[u8]) -> Result<Self, ReadError> {
        if bytes.len() > Self::BYTES_MAX {
            return Err(ReadError::Unfit(format!(
                "a manifest has at most {} bytes",
                Self::BYTES_MAX
            )));
        }
        let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
        let damaged = |error| ReadError::Unfit(format!("the manifest is damaged: {error}"));
        match serde_json::from_slice::<Version>(bytes).map_err(damaged)?.format {
            FORMAT => serde_json::from_slice(bytes).map_err(damaged),
            format => Err(ReadError::Unfit(format!(
                "the manifest has format {format}, and needs a later version"
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest(cut: u64) -> ClusterManifest {
        let place = Place { name: "orders".to_owned(), shard: 0, shards: 256 };
        ClusterManifest::new(&place, &Opening { epoch: u64::MAX / 2, cut, ..Opening::default() })
    }

    #[test]
    fn a_manifest_names_one_opening_however_it_was_saved() {
        let text = format!("\u{feff}{}", manifest(1).to_json().replace('\n', "\r\n"));
        assert_eq!(ClusterManifest::parse(text.as_bytes()).unwrap(), manifest(1));
        assert_ne!(manifest(1), manifest(2));
    }

    #[test]
    fn a_file_that_is_no_manifest_is_refused_with_the_cause() {
        for (text, cause) in [
            (&manifest(1).to_json()[..100], "damaged"),
            ("{\"format\": 2}", "format 2"),
            (&"[".repeat(60_000), "damaged"),
            (&" ".repeat(70_000), "at most"),
        ] {
            assert!(ClusterManifest::parse(text.as_bytes())
                .unwrap_err()
                .to_string()
                .contains(cause));
        }
    }
}
