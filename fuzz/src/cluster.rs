//! What other shards and the backup of a cluster supply: messages, and the manifest.

use bytes::Bytes;
use mako_raft::backup::ClusterManifest;
use mako_raft::types::cluster::ClusterMessage;

/// Whatever parses must survive being written again.
pub fn run(bytes: &[u8]) {
    if let Ok(message) = ClusterMessage::decode(Bytes::copy_from_slice(bytes)) {
        assert_eq!(message.encode(), bytes);
    }
    if let Ok(manifest) = ClusterManifest::parse(bytes) {
        let text = manifest.to_json();
        let fits = text.len() <= ClusterManifest::BYTES_MAX;
        assert_eq!(ClusterManifest::parse(text.as_bytes()).ok(), fits.then_some(manifest));
    }
}
