//! What these tests share. Nothing here uses the library, so it compiles with every release.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, Instant};

/// The longest wait for an event, generous enough for a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// Replicas dial each other at their recorded addresses, so the tests that use `host` on one machine
/// must take turns. A test has its turn while it holds the result.
pub fn reserve_host(host: &str) -> TcpListener {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match TcpListener::bind((host, 7000)) {
            Ok(listener) => return listener,
            Err(error) => assert!(Instant::now() < deadline, "cannot reserve {host}: {error}"),
        }
        std::thread::sleep(Duration::from_millis(10));
    }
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
