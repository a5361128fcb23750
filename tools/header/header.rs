//! Compares the committed C headers with those that `build.rs` generates from `src/ffi`.

use std::fs;
use std::path::Path;

const GLOBAL: &str = include_str!(concat!(env!("OUT_DIR"), "/mako_raft.h"));
const SHARD: &str = include_str!(concat!(env!("OUT_DIR"), "/mako_raft_shard.h"));

#[test]
fn the_committed_headers_match_the_source() {
    for (name, generated) in [("mako_raft.h", GLOBAL), ("mako_raft_shard.h", SHARD)] {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../include").join(name);
        if std::env::var_os("MAKO_RAFT_ACCEPT").is_some() {
            fs::write(&path, generated).expect("the header is writable");
        }
        let committed = fs::read_to_string(path).unwrap_or_default();
        let equal = committed.lines().zip(generated.lines()).take_while(|(old, new)| old == new);
        assert!(
            committed == generated,
            "include/{name} does not match src/ffi, starting at line {}. \
             Update it with: MAKO_RAFT_ACCEPT=1 cargo test --workspace --test header",
            equal.count() + 1
        );
    }
}

#[test]
fn every_function_of_the_header_is_documented() {
    let lines: Vec<&str> = GLOBAL.lines().chain(SHARD.lines()).collect();
    let mut functions = 0;
    for (at, line) in lines.iter().enumerate() {
        let declares = line.contains(" mako_raft_") || line.contains("*mako_raft_");
        if declares && line.contains('(') && !line.starts_with([' ', '/', 't']) {
            assert!(lines[at - 1].starts_with("//"), "no comment above: {line}");
            functions += 1;
        }
    }
    assert!(functions > 30, "found only {functions} functions: the test looks for the wrong thing");
}
