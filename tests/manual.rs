//! The pages in `docs/` quote the library's own words and name its files and tests. What they name is there.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

fn read(path: impl AsRef<Path>) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// All Rust files below `folder`.
fn sources(folder: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                found.push(path);
            }
        }
    }
    found
}

/// Their text, with each string that goes on in the next line in one piece.
fn text_of(folder: &str) -> String {
    let joined = |path: &PathBuf| {
        let text = read(path).replace("\\\"", "\"");
        text.split("\\\n").map(str::trim_start).collect::<String>()
    };
    sources(folder).iter().map(joined).collect()
}

/// What stands between backticks.
fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// Between what varies: `N`, `M` and `...`.
fn fixed_parts(quote: &str) -> Vec<String> {
    let quote = quote.replace("...", " N ");
    let words: Vec<&str> = quote.split(' ').collect();
    let parts = words.split(|word| matches!(*word, "N" | "M"));
    parts.map(|part| part.join(" ").trim().to_owned()).filter(|part| !part.is_empty()).collect()
}

#[test]
fn the_troubleshooting_page_quotes_messages_that_the_library_writes() {
    let (page, source) = (read("docs/troubleshooting.md"), text_of("src"));
    let rows = page.lines().filter(|line| line.starts_with("| `"));
    let first_cells = rows.filter_map(|row| row.split(" | ").next());
    let mut quotes = 0;
    for quote in first_cells.flat_map(quoted) {
        quotes += 1;
        for part in fixed_parts(quote) {
            assert!(source.contains(&part), "the library never writes {part:?} (of `{quote}`)");
        }
    }
    assert!(quotes > 50, "found only {quotes}: the test looks for the wrong thing");
}

#[test]
fn every_word_for_what_a_replica_waits_for_is_explained() {
    let (page, source) = (read("docs/monitoring.md"), read("src/replica/output.rs"));
    let (_, words) = source.split_once("impl fmt::Display for WaitsFor").expect("it has words");
    let (words, _) = words.split_once("\n}\n").expect("it ends");
    let words: Vec<&str> = words.split('"').skip(1).step_by(2).collect();
    assert!(words.len() > 10, "{words:?}");
    for word in words {
        assert!(page.contains(&format!("\n| `{word}` | ")), "`waits for {word}` has no row");
    }
}

#[test]
fn every_file_that_the_architecture_page_names_is_there() {
    let page = read("docs/architecture.md");
    let sources = ["src", "tests", "tools"].map(sources).concat();
    let files: Vec<&str> = quoted(&page).filter(|quote| quote.ends_with(".rs")).collect();
    assert!(files.len() > 30, "{files:?}");
    for file in files {
        assert!(sources.iter().any(|path| path.ends_with(file)), "there is no {file}");
    }
}

/// The functions and modules of a folder.
fn declared(folder: &str) -> BTreeSet<String> {
    let text = text_of(folder);
    let names = ["fn ", "mod "].into_iter().flat_map(|keyword| text.split(keyword).skip(1));
    names.filter_map(|rest| rest.split(['(', ';', ' ', '<']).next()).map(str::to_owned).collect()
}

#[test]
fn every_rust_test_that_the_contract_page_names_is_there() {
    let (page, library, tests) = (read("docs/contract.md"), declared("src"), declared("tests"));
    let mut named = 0;
    for quote in quoted(&page) {
        let (declared, name) = match (quote.strip_prefix("lib "), quote.split_once(": ")) {
            (Some(path), _) => (&library, path.rsplit("::").next().unwrap_or(path)),
            (None, Some((_, name))) => (&tests, name),
            _ => continue,
        };
        // Others are keys of a file, or stand for any test.
        if name.contains('_') && !name.contains(' ') {
            named += 1;
            assert!(declared.contains(name), "there is no test {name}");
        }
    }
    assert!(named > 70, "found only {named}: the test looks for the wrong thing");
}

/// The README and the pages in `docs/`.
fn pages() -> impl Iterator<Item = PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let docs = std::fs::read_dir(root.join("docs")).unwrap().map(|entry| entry.unwrap().path());
    let pages = docs.filter(|path| path.extension().is_some_and(|extension| extension == "md"));
    pages.chain([root.join("README.md")])
}

/// The pages, with the text of each of their blocks of shell commands.
fn shell_blocks() -> Vec<(PathBuf, String)> {
    let blocks = |page: PathBuf| {
        let text = read(&page);
        let found = text.split("```sh\n").skip(1).filter_map(|rest| rest.split_once("```"));
        found.map(|(block, _)| (page.clone(), block.to_owned())).collect::<Vec<_>>()
    };
    pages().flat_map(blocks).collect()
}

#[test]
fn commands_of_the_pages_can_be_read_by_the_shell_and_name_scripts_that_are_there() {
    let blocks = shell_blocks();
    assert!(blocks.len() >= 3, "{blocks:?}");
    for (page, block) in blocks {
        let read = std::process::Command::new("bash").args(["-n", "-c", &block]).output().unwrap();
        let said = String::from_utf8_lossy(&read.stderr).into_owned();
        assert!(read.status.success(), "{}: {said}\n{block}", page.display());
        let is_ours = |word: &&str| word.starts_with("scripts/") || word.starts_with("configs/");
        for word in block.split_whitespace().filter(is_ours) {
            let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(word);
            assert!(file.exists(), "{}: there is no {word}", page.display());
        }
    }
}

/// The others take minutes. `scripts/test.sh` runs the demo.
#[test]
fn quick_commands_of_the_pages_do_what_is_said() {
    let is_quick = |line: &&str| line.starts_with("scripts/simulate.sh --seed ");
    let blocks = shell_blocks();
    let quick: Vec<&str> =
        blocks.iter().flat_map(|(_, block)| block.lines()).filter(is_quick).collect();
    assert!(!quick.is_empty());
    let folder = tempfile::tempdir().unwrap();
    // The script would build it anew: beside the rest of the workspace, crates have other features.
    let folders = std::env::current_exe().unwrap();
    let built = folders.ancestors().nth(2).unwrap().join("examples/simulate");
    for line in quick {
        let mut line = line.replace("story.txt", folder.path().join("story.txt").to_str().unwrap());
        if built.exists() {
            line = line.replace("scripts/simulate.sh", built.to_str().unwrap());
        }
        let mut shell = std::process::Command::new("bash");
        let ran = shell.args(["-c", &line]).current_dir(env!("CARGO_MANIFEST_DIR")).output();
        let ran = ran.unwrap();
        let said = String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()).into_owned();
        assert!(ran.status.success() && said.contains("all invariants hold"), "{line}: {said}");
    }
    assert!(std::fs::metadata(folder.path().join("story.txt")).unwrap().len() > 1000);
}
