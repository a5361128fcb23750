//! The bodies of the fuzz targets: each takes bytes and panics on a find. `fuzz_targets/` hands them libFuzzer's
//! bytes, `tests/fuzz_corpus.rs` those of the corpus.

pub mod arguments;
pub mod c_abi;
pub mod cluster;
pub mod compressed;
pub mod disk;
pub mod frame;
pub mod handshake;
pub mod handshake_machine;
pub mod link;
pub mod meta;
pub mod network_client;
pub mod payload;
pub mod room;
pub mod status;
pub mod synced;
#[cfg(feature = "tls")]
pub mod tls_record;
pub mod wire;
pub mod yaml;
mod said;

/// One target.
pub type Target = fn(&[u8]);

/// Every target by its name, which is also the name of its file in `corpus/`.
pub const TARGETS: &[(&str, Target)] = &[
    ("arguments", arguments::run),
    ("c_abi", c_abi::run),
    ("cluster", cluster::run),
    ("compressed", compressed::run),
    ("disk", disk::run),
    ("frame", frame::run),
    ("handshake", handshake::run),
    ("handshake_machine", handshake_machine::run),
    ("link", link::run),
    ("meta", meta::run),
    ("network_client", network_client::run),
    ("payload", payload::run),
    ("room", room::run),
    ("status", status::run),
    ("synced", synced::run),
    #[cfg(feature = "tls")]
    ("tls_record", tls_record::run),
    ("wire", wire::run),
    ("yaml", yaml::run),
];
