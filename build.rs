//! Generates the C headers from `src/ffi` with cbindgen, into cargo's output directory.
//!
//! Hosts use the committed copies in `include/`. `tools/header` compares the two, and
//! `MAKO_RAFT_ACCEPT=1 cargo test --workspace --test header` updates the committed ones.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};

use cbindgen::{Bindings, Config};

/// The functions and constants of `mako_raft_shard.h` begin with one of these. It also gets the
/// types that they need.
const SHARD_PREFIXES: &[&str] = &[
    "mako_raft_shard_",
    "mako_raft_test_",
    "mako_raft_receipt_",
    "mako_raft_cluster_",
    "mako_raft_channel_",
    "mako_raft_gate_",
    "mako_raft_output_",
    "mako_raft_input_",
    "mako_raft_digest_",
    "mako_raft_text_free",
    "mako_raft_state_free",
    "mako_raft_published_free",
    "mako_raft_last_error",
    "mako_raft_version",
    "mako_raft_log",
    "mako_raft_set_log_sink",
    "mako_raft_withdraw_module",
    "MAKO_RAFT_SAVE_",
    "MAKO_RAFT_STEP_DOWN_",
];

fn main() {
    let package = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets it"));
    let root = package.join("../..");
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    for input in ["build.rs", "cbindgen.toml", "src/ffi", "tools/header"] {
        println!("cargo:rerun-if-changed=../../{input}");
    }
    let is_for_shards = |name: &str| SHARD_PREFIXES.iter().any(|it| name.starts_with(it));

    let mut global = generate(&root, config(&root, "mako_raft", "MAKO_RAFT_H"));
    global.functions.retain(|it| !is_for_shards(it.path.name()));
    global.constants.retain(|it| !is_for_shards(it.path.name()));

    // `mako_raft/shard.h` has the guard without "ABI".
    let mut shard_config = config(&root, "mako_raft_shard", "MAKO_RAFT_SHARD_ABI_H");
    let functions = global.functions.iter().map(|it| &it.path);
    let others = functions.chain(global.constants.iter().map(|it| &it.path));
    shard_config.export.exclude.extend(others.map(ToString::to_string));
    let shard = generate(&root, shard_config);
    shard.write_to_file(out.join("mako_raft_shard.h"));

    let types = Vec::from_iter(shard.items.iter().map(|it| it.deref().path()));
    global.items.retain(|it| !types.contains(&it.deref().path()));
    global.config.after_includes = Some("\n#include \"mako_raft_shard.h\"".to_owned());
    global.write_to_file(out.join("mako_raft.h"));
}

fn config(root: &Path, header: &str, guard: &str) -> Config {
    let preamble = fs::read_to_string(root.join(format!("tools/header/{header}.txt")));
    let mut config = Config::from_file(root.join("cbindgen.toml")).expect("cbindgen.toml parses");
    config.header = Some(preamble.expect("each header has a preamble"));
    config.include_guard = Some(guard.to_owned());
    config
}

/// Parses only the files of `src/ffi`, so that nothing else can become part of the ABI.
fn generate(root: &Path, config: Config) -> Bindings {
    let mut builder = cbindgen::Builder::new().with_config(config);
    for source in ffi_sources(root) {
        builder = builder.with_src(source);
    }
    builder.generate().expect("src/ffi has C-compatible signatures")
}

/// The modules in the order in which `src/ffi/mod.rs` declares them. The header keeps that order.
fn ffi_sources(root: &Path) -> Vec<PathBuf> {
    let folder = root.join("src/ffi");
    let declarations = fs::read_to_string(folder.join("mod.rs")).expect("src/ffi/mod.rs exists");
    declarations
        .lines()
        .filter_map(|line| line.strip_prefix("pub mod ").or_else(|| line.strip_prefix("mod ")))
        .filter_map(|rest| rest.strip_suffix(';'))
        .flat_map(|module| [format!("{module}.rs"), format!("{module}/mod.rs")])
        .map(|file| folder.join(file))
        .filter(|file| file.exists())
        .collect()
}
