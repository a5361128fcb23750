//! What these tests share. Nothing here uses the library, so it compiles with every release.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::address::own_address;

/// The longest wait for an event, generous enough for a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(30);
/// A port for status endpoints, below the range of ephemeral ports.
pub const STATUS_PORT: u16 = 31_001;

/// Held by a test that calls `helper::setup`, since the global functions serve one shard.
pub fn lock_library() -> MutexGuard<'static, ()> {
    static LIBRARY: Mutex<()> = Mutex::new(());
    LIBRARY.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The configuration file of a shard with two partitions and one process, `localhost`.
pub struct ShardFile {
    directory: tempfile::TempDir,
    pub host: String,
}

impl ShardFile {
    /// `raft` is the content of the `raft` section.
    pub fn new(raft: &str) -> Self {
        let file = Self { directory: tempfile::tempdir().unwrap(), host: own_address() };
        let text = format!(
            "site:\n  server:\n    - [\"s101:21001\"]\n    - [\"s201:21002\"]\n\
             process: {{s101: localhost, s201: localhost}}\n\
             host: {{localhost: {}}}\nmode: {{ab: raft}}\nraft: {{{raft}}}\n",
            file.host
        );
        std::fs::write(file.path(), text).unwrap();
        file
    }

    pub fn path(&self) -> String {
        self.directory.path().join("shard.yml").display().to_string()
    }

    pub fn arguments(&self) -> Vec<String> {
        ["host", "-f", &self.path(), "-P", "localhost"].map(String::from).to_vec()
    }
}

/// Sends `request` to the status port of `host` and returns the whole response.
pub fn ask(host: &str, request: &str) -> String {
    let mut client = TcpStream::connect((host, STATUS_PORT)).unwrap();
    client.set_read_timeout(Some(TIMEOUT)).unwrap();
    client.write_all(request.as_bytes()).unwrap();
    client.shutdown(Shutdown::Write).unwrap();
    let mut response = String::new();
    client.read_to_string(&mut response).unwrap();
    response
}

/// Copies a recorded data directory. Its segments have 1 MiB each, mostly of padding, so they are
/// checked in compressed.
pub fn unpack(from: &Path, to: &Path) {
    for entry in fs::read_dir(from).unwrap() {
        let source = entry.unwrap().path();
        let target = to.join(source.file_name().unwrap());
        if source.is_dir() {
            fs::create_dir(&target).unwrap();
            unpack(&source, &target);
        } else if source.extension().is_some_and(|extension| extension == "zst") {
            let bytes = zstd::decode_all(File::open(source).unwrap()).unwrap();
            fs::write(target.with_extension(""), bytes).unwrap();
        } else {
            fs::write(target, fs::read(source).unwrap()).unwrap();
        }
    }
}

/// Checks how variants are spelled in the status. The caller imports `Word`.
macro_rules! words {
    ($($type:ident { $($variant:ident: $word:literal),+ })*) => {$($(
        assert_eq!([$type::$variant.as_str(), &$type::$variant.to_string()], [$word; 2]);
        let read: Word<$type> = serde_json::from_value($word.into()).unwrap();
        assert_eq!(read.known(), Some($type::$variant));
    )+)*};
}
pub(super) use words;

/// Compiles only if the structures have these fields.
macro_rules! fields {
    ($($type:ty { $($($field:ident),+: $field_type:ty;)* })*) => {$(
        let _ = |value: &$type| { $($(let _: &$field_type = &value.$field;)+)* };
    )*};
}
pub(super) use fields;
