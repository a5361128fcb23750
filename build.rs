//! Generates the C header from `src/ffi` with cbindgen, into cargo's output directory.
//!
//! Hosts use the committed copy, `include/mako_raft.h`. `tools/header` compares the two, and
//! `MAKO_RAFT_ACCEPT=1 cargo test --workspace --test header` updates the committed one.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};

fn main() {
    let package = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets it"));
    let root = package.join("../..");
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    for input in ["build.rs", "cbindgen.toml", "src/ffi"] {
        println!("cargo:rerun-if-changed=../../{input}");
    }

    let generated = out.join("mako_raft.h");
    generate_header(&root, &generated);
    println!("cargo:rustc-env=MAKO_RAFT_GENERATED_HEADER={}", generated.display());
}

/// Parses only the files of `src/ffi`, so that nothing else can become part of the ABI.
fn generate_header(root: &Path, to: &Path) {
    let config =
        cbindgen::Config::from_file(root.join("cbindgen.toml")).expect("cbindgen.toml parses");
    let mut builder = cbindgen::Builder::new().with_config(config);
    for source in ffi_sources(root) {
        builder = builder.with_src(source);
    }
    let bindings = builder.generate().expect("src/ffi has C-compatible signatures");
    bindings.write_to_file(to);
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
