//! The source folders form layers, and no import points up.
//!
//! Cargo enforces that between crates, and these tests also within one. Every crate names a folder
//! by the same path, so they are read as one tree.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// From the ground up, each with what it may import.
const LAYERS: [(&str, &[&str]); 13] = [
    ("types", &[]),
    ("sys", &[]),
    ("memory", &["sys"]),
    ("storage", &["types", "sys"]),
    ("tls", &["types", "sys"]),
    ("transport", &["types", "sys", "memory", "tls"]),
    ("config", &["types", "sys"]),
    ("backup", &["types", "sys", "storage", "config"]),
    ("replica", &["types", "storage"]),
    ("runtime", &["types", "sys", "memory", "tls", "storage", "transport", "replica"]),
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
        ],
    ),
    ("helper", &["types", "sys", "transport", "replica", "runtime", "config", "shard"]),
    ("ffi", &["types", "sys", "config", "shard", "helper"]),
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

/// The segments of a path from the root of the crate.
type ItemPath = Vec<String>;

/// The files of the library: each one's path below the `src` of its crate, and its code.
fn sources() -> Vec<(PathBuf, String)> {
    let root = harness::repository().to_owned();
    let crates = std::fs::read_dir(root.join("crates")).unwrap().map(|it| it.unwrap().path());
    let mut sources = Vec::new();
    for folder in crates.chain([root]).map(|it| it.join("src")) {
        for file in rust_files(&folder) {
            sources.push((file.strip_prefix(&folder).unwrap().to_owned(), code_of(&file)));
        }
    }
    sources
}

fn is_word(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

/// Adds each path of a tree such as `a::{b, c::d as e}` to `paths`, and returns the text after it.
fn expand<'a>(text: &'a str, mut path: ItemPath, paths: &mut Vec<ItemPath>) -> &'a str {
    let mut text = text.trim_start();
    if text.starts_with('{') {
        while !text.starts_with('}') {
            text = expand(&text[1..], path.clone(), paths)
                .trim_start_matches(|it| it != ',' && it != '}');
        }
        return &text[1..];
    }
    let (name, rest) = text.split_at(text.find(|it| !is_word(it)).unwrap_or(text.len()));
    match name {
        "" if text.starts_with('}') => return text,
        "crate" => path.clear(),
        "super" => drop(path.pop()),
        "self" | "" => {}
        name => path.push(name.to_owned()),
    }
    if let Some(rest) = rest.strip_prefix("::") {
        return expand(rest, path, paths);
    }
    paths.push(path);
    rest
}

/// The paths in the `use` items of `module`, and its other paths from `crate` or `super`.
fn paths_in(code: &str, module: &[String]) -> Vec<ItemPath> {
    let mut paths = Vec::new();
    for (start, skipped) in [("use ", 4), ("crate::", 0), ("super::", 0)] {
        for (at, _) in code.match_indices(start) {
            let before = &code[..at];
            let is_visibility = before.ends_with("pub(in ");
            if !is_visibility && !before.ends_with(|it| is_word(it) || it == ':') {
                expand(&code[at + skipped..], module.to_vec(), &mut paths);
            }
        }
    }
    paths
}

/// The paths that each module names.
struct Modules(BTreeMap<ItemPath, Vec<ItemPath>>);

impl Modules {
    /// Takes file names below `src`, with their code.
    fn new<C: AsRef<str>>(files: impl IntoIterator<Item = (PathBuf, C)>) -> Self {
        let mut modules = BTreeMap::<_, Vec<_>>::new();
        for (file, code) in files {
            let mut module: ItemPath =
                file.with_extension("").iter().map(|it| it.to_str().unwrap().to_owned()).collect();
            module.retain(|name| name != "mod" && name != "lib");
            let paths = paths_in(code.as_ref(), &module);
            modules.entry(module).or_default().extend(paths);
        }
        Self(modules)
    }

    fn of_the_library() -> Self {
        Self::new(sources().into_iter().filter(|(name, _)| !is_of_tests(name)))
    }

    /// The child of `parent` that `path` leads into, directly or through a re-export.
    fn child<'a>(&'a self, parent: &[String], path: &'a [String]) -> Option<&'a str> {
        let direct = |path: &'a [String]| {
            let name = path.strip_prefix(parent)?.first()?;
            self.0.contains_key(&path[..=parent.len()]).then_some(name.as_str())
        };
        let name = path.strip_prefix(parent)?.first()?;
        let mut exports = self.0[parent].iter().filter(|export| export.last() == Some(name));
        direct(path).or_else(|| exports.find_map(|export| direct(export)))
    }

    /// Which child of `parent` imports which other one, and a module in which it does so.
    fn imports(&self, parent: &[String]) -> BTreeMap<(&str, &str), String> {
        let mut imports = BTreeMap::new();
        for (module, paths) in &self.0 {
            let Some(from) = self.child(parent, module) else { continue };
            for to in
                paths.iter().filter_map(|path| self.child(parent, path)).filter(|&to| to != from)
            {
                imports.insert((from, to), module.join("::"));
            }
        }
        imports
    }

    /// The imports that remain after repeatedly removing the children that import nothing.
    fn cycles(&self, parent: &[String]) -> Vec<(&str, &str)> {
        let mut imports: Vec<_> = self.imports(parent).into_keys().collect();
        while let Some(at) =
            imports.iter().position(|(_, to)| imports.iter().all(|(from, _)| from != to))
        {
            imports.remove(at);
        }
        imports
    }
}

#[test]
fn imports_are_found_through_re_exports_groups_and_relative_paths() {
    for import in [
        "use crate::Shard;",
        "use crate::{\n    runtime::{self as own},\n    Shard as Handle,\n};",
        "fn start() { super::super::shard::Shard::start() }",
        "use crate::shard::*;",
    ] {
        let files = [
            ("lib.rs", "pub use shard::{Error, Shard};"),
            ("shard/mod.rs", "use crate::runtime::Runtime;"),
            ("runtime/mod.rs", ""),
            ("runtime/handle.rs", import),
        ];
        let modules = Modules::new(files.map(|(name, code)| (name.into(), code)));
        assert_eq!(modules.cycles(&[]), [("runtime", "shard"), ("shard", "runtime")], "{import}");
    }
}

#[test]
fn no_import_points_up() {
    let layers: BTreeMap<&str, &[&str]> = LAYERS.into_iter().collect();
    let modules = Modules::of_the_library();
    let seen = modules.imports(&[]);
    for ((layer, target), module) in &seen {
        assert!(layers[layer].contains(target), "{module}: {layer} may not import {target}");
    }
    assert!(seen.contains_key(&("replica", "storage")), "it finds imports: {seen:?}");
    let folders = modules.0.keys().filter(|path| path.len() > 1).map(|path| path[0].as_str());
    assert_eq!(folders.collect::<BTreeSet<_>>(), layers.into_keys().collect());
}

#[test]
fn only_two_folders_have_unsafe_code() {
    for (file, code) in sources() {
        let is_allowed = ["ffi", "sys"].iter().any(|folder| file.starts_with(folder));
        let has_it =
            code.contains("unsafe {") || code.contains("unsafe fn") || code.contains("unsafe impl");
        assert!(is_allowed || !has_it, "{}", file.display());
    }
}

#[test]
fn the_transport_the_replica_the_runtime_and_its_hosts_have_no_import_cycle() {
    let modules = Modules::of_the_library();
    for (folder, import) in [
        ("replica", ("router", "bootstrap")),
        ("runtime", ("handle", "startup")),
        ("transport", ("link", "settings")),
    ] {
        assert!(modules.imports(&[folder.into()]).contains_key(&import), "it finds imports");
    }
    let folders = ["replica", "shard", "shard/commands", "shard/report", "helper", "helper/host"];
    let mut cycles = BTreeMap::new();
    for module in modules.0.keys() {
        let name = module.join("/");
        let is_transport = name.starts_with("transport");
        if name.starts_with("runtime") || is_transport || folders.contains(&&*name) {
            cycles.insert(name, modules.cycles(module));
        }
    }
    cycles.retain(|_, imports| !imports.is_empty());
    assert!(cycles.is_empty(), "{cycles:?}");
}

/// A host may close its standard error and keep printing. See `crates/base/src/sys/descriptors.rs`.
#[test]
fn every_descriptor_is_opened_through_the_guard_for_the_standard_ones() {
    let opens = [
        " File::open(",
        "::File::open(",
        "(File::open(",
        "&File::open(",
        " File::create(",
        "::File::create(",
        "(File::create(",
        "File::options(",
        "OpenOptions::new(",
        "fs::read(",
        "fs::read_to_string(",
        "fs::read_dir",
        "fs::write(",
        "fs::copy(",
        "fs::open(",
        "openat(",
        "socket_with(",
        "TcpListener::bind(",
        "UnixListener::bind(",
        "Stream::connect(",
        "Poll::new(",
        "Waker::new(",
        "available_parallelism",
        ".look_up(port)",
        "Dir::read_from(",
        "eventfd(",
        " pipe(",
        "::pipe(",
    ];
    // The callers of these functions hold the guard.
    let guarded = [
        ("sys/descriptors.rs", ""),
        ("storage/disk/directory/ownership.rs", ""),
        ("storage/disk/files.rs", "let open = || rustix::fs::openat("),
        ("storage/snapshot/temporary.rs", "retry_on_intr(|| rustix::fs::openat("),
    ];
    let mut unguarded = Vec::new();
    for (file, code) in sources().into_iter().filter(|(file, _)| !is_of_tests(file)) {
        let code = without_guarded_calls(&code);
        for line in code.lines().filter(|line| opens.iter().any(|call| line.contains(call))) {
            if !guarded.iter().any(|(name, text)| file.ends_with(name) && line.contains(text)) {
                unguarded.push(format!("{}: {}", file.display(), line.trim()));
            }
        }
    }
    assert!(unguarded.is_empty(), "{unguarded:#?}");
}

/// Removes the arguments of every call into `descriptors`.
fn without_guarded_calls(code: &str) -> String {
    let (mut kept, mut depth) = (String::new(), 0);
    for character in code.chars() {
        match character {
            '(' if depth > 0 => depth += 1,
            ')' if depth > 0 => depth -= 1,
            _ if depth > 0 => {}
            '(' if ["descriptors::open", "with_standard_taken"]
                .iter()
                .any(|it| kept.ends_with(it)) =>
            {
                depth = 1;
            }
            _ => kept.push(character),
        }
    }
    kept
}
