//! The folders of `src` stand on each other, and no import points up.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// From the ground up, each with what it may import. Names that `lib.rs` passes on stand for `types`.
const LAYERS: [(&str, &[&str]); 14] = [
    ("types", &[]),
    ("sys", &[]),
    ("memory", &["sys"]),
    ("storage", &["types", "sys", "compat"]),
    ("tls", &["types", "sys"]),
    ("transport", &["types", "sys", "memory", "tls"]),
    ("config", &["types", "compat"]),
    ("backup", &["types", "sys", "storage", "config"]),
    ("replica", &["types", "storage", "compat"]),
    ("runtime", &["types", "sys", "memory", "tls", "storage", "transport", "replica", "compat"]),
    (
        "shard",
        &[
            "types",
            "sys",
            "memory",
            "tls",
            "storage",
            "transport",
            "replica",
            "runtime",
            "config",
            "backup",
            "compat",
        ],
    ),
    ("helper", &["types", "sys", "transport", "replica", "runtime", "config", "shard", "compat"]),
    ("ffi", &["types", "sys", "config", "shard", "helper", "compat"]),
    // Deprecated aliases. The folders above import them only to re-export them at their old paths.
    ("compat", &["types", "config", "runtime", "storage", "replica", "shard", "helper", "ffi"]),
];

fn rust_files(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let files = entries.flat_map(|path| if path.is_dir() { rust_files(&path) } else { vec![path] });
    files.filter(|path| path.extension().is_some_and(|extension| extension == "rs")).collect()
}

/// Without comments, and without the tests behind it.
fn code_of(file: &Path) -> String {
    let text = std::fs::read_to_string(file).unwrap();
    let code = text.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
    let lines = code.lines().filter(|line| !line.trim_start().starts_with("//"));
    lines.collect::<Vec<_>>().join("\n")
}

fn is_of_tests(file: &Path) -> bool {
    file.components().any(|part| part.as_os_str().to_string_lossy().contains("tests"))
}

#[test]
fn no_import_points_up() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let layers: BTreeMap<&str, &[&str]> = LAYERS.into_iter().collect();
    let mut seen = BTreeSet::new();
    for (layer, below) in LAYERS {
        for file in rust_files(&source.join(layer)).into_iter().filter(|file| !is_of_tests(file)) {
            let code = code_of(&file);
            for rest in code.split("crate::").skip(1) {
                let name = rest.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap();
                let target = if name == "ids" { "types" } else { name };
                let is_allowed =
                    target == layer || below.contains(&target) || !layers.contains_key(target);
                assert!(is_allowed, "{}: {layer} may not import {target}", file.display());
                seen.insert((layer, target.to_owned()));
            }
        }
    }
    assert!(seen.contains(&("replica", "storage".to_owned())), "it finds imports: {seen:?}");
    let folders = std::fs::read_dir(&source).unwrap().map(|entry| entry.unwrap().path());
    let folders = folders.filter(|path| path.is_dir());
    let names = folders.map(|path| path.file_name().unwrap().to_string_lossy().into_owned());
    assert_eq!(
        names.collect::<BTreeSet<_>>(),
        layers.keys().map(|&name| name.to_owned()).collect()
    );
}

/// Who looks for a file reads the names in its folder.
#[test]
fn no_folder_has_more_than_twenty_files() {
    fn check(folder: &Path) {
        let entries: Vec<PathBuf> =
            std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
        let files = entries.iter().filter(|path| path.is_file()).count();
        assert!(files <= 20, "{}: {files} files", folder.display());
        entries.iter().filter(|path| path.is_dir()).for_each(|path| check(path));
    }
    check(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"));
}

#[test]
fn only_two_folders_have_unsafe_code() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    for file in rust_files(&source) {
        let is_allowed = ["ffi", "sys"].iter().any(|folder| file.starts_with(source.join(folder)));
        let code = code_of(&file);
        let has_it =
            code.contains("unsafe {") || code.contains("unsafe fn") || code.contains("unsafe impl");
        assert!(is_allowed || !has_it, "{}", file.display());
    }
}

/// The modules of `src/replica` that each of them imports.
fn imports_in_replica() -> BTreeMap<String, BTreeSet<String>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/replica");
    let mut imports: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for file in rust_files(&folder) {
        let path = file.strip_prefix(&folder).unwrap().with_extension("");
        let parts: Vec<&str> =
            path.iter().filter_map(|it| it.to_str()).filter(|&it| it != "mod").collect();
        let Some(&module) = parts.first().filter(|_| !is_of_tests(&path)) else { continue };
        let code = code_of(&file).replace(&"super::".repeat(parts.len()), "crate::replica::");
        let paths =
            code.split("crate::replica::").skip(1).flat_map(|rest| match rest.strip_prefix('{') {
                Some(list) => list.split(';').next().unwrap().split(',').collect(),
                None => vec![rest],
            });
        let names = paths
            .map(|it| it.trim().split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap());
        imports
            .entry(module.to_owned())
            .or_default()
            .extend(names.filter(|&it| it != module).map(str::to_owned));
    }
    imports
}

#[test]
fn the_modules_of_the_replica_have_no_import_cycle() {
    let mut imports = imports_in_replica();
    assert!(imports["router"].contains("bootstrap"), "it finds imports: {imports:?}");
    // Removes modules that import none of the remaining ones. Those on a cycle stay.
    while let Some(leaf) =
        imports.keys().find(|it| imports[*it].iter().all(|it| !imports.contains_key(it)))
    {
        imports.remove(&leaf.clone());
    }
    assert!(imports.is_empty(), "{imports:#?}");
}
