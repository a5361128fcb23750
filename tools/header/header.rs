//! Compares the committed C header with the one that `build.rs` generates from `src/ffi`.

use std::fs;

const GENERATED: &str = include_str!(env!("MAKO_RAFT_GENERATED_HEADER"));
const COMMITTED_PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../include/mako_raft.h");

#[test]
fn the_committed_header_matches_the_source() {
    let committed = fs::read_to_string(COMMITTED_PATH).unwrap_or_default();
    if committed == GENERATED {
        return;
    }
    if std::env::var_os("MAKO_RAFT_ACCEPT").is_some() {
        fs::write(COMMITTED_PATH, GENERATED).expect("include/mako_raft.h is writable");
        return;
    }
    let equal = committed.lines().zip(GENERATED.lines()).take_while(|(old, new)| old == new);
    panic!(
        "include/mako_raft.h does not match src/ffi, starting at line {}. \
         Update it with: MAKO_RAFT_ACCEPT=1 cargo test --workspace --test header",
        equal.count() + 1
    );
}

#[test]
fn every_function_of_the_header_is_documented() {
    let lines: Vec<&str> = GENERATED.lines().collect();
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
