//! Checks the links and the shell commands in the manual, and runs the quick commands.

use std::path::{Path, PathBuf};

use harness::repository;

fn read(path: impl AsRef<Path>) -> String {
    let path = repository().join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The README, the contributors' guides and the pages in `docs/`.
fn pages() -> impl Iterator<Item = PathBuf> {
    let root = repository();
    let docs = std::fs::read_dir(root.join("docs")).unwrap().map(|entry| entry.unwrap().path());
    let pages = docs.filter(|path| path.extension().is_some_and(|extension| extension == "md"));
    let guides = [
        "README.md",
        "CONTRIBUTING.md",
        "tests/README.md",
        "ctest/README.md",
        "fuzz/README.md",
        "tools/mako-raft-bench/README.md",
    ];
    pages.chain(guides.map(|page| root.join(page)))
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
fn shell_blocks_parse_and_name_existing_files() {
    let blocks = shell_blocks();
    assert!(!blocks.is_empty(), "found no shell blocks");
    for (page, block) in blocks {
        let read = std::process::Command::new("bash").args(["-n", "-c", &block]).output().unwrap();
        let said = String::from_utf8_lossy(&read.stderr).into_owned();
        assert!(read.status.success(), "{}: {said}\n{block}", page.display());
        let is_ours = |word: &&str| word.starts_with("scripts/") || word.starts_with("configs/");
        for word in block.split_whitespace().filter(is_ours) {
            let file = repository().join(word);
            assert!(file.exists(), "{}: there is no {word}", page.display());
        }
    }
}

/// The other commands take minutes. `scripts/test.sh --full` runs the demo.
#[test]
fn the_documented_simulator_commands_run() {
    let is_quick = |line: &&str| line.starts_with("scripts/simulate.sh --seed ");
    let blocks = shell_blocks();
    let quick: Vec<&str> =
        blocks.iter().flat_map(|(_, block)| block.lines()).filter(is_quick).collect();
    assert!(!quick.is_empty());
    let folder = tempfile::tempdir().unwrap();
    // The script would build it again if the tests use another profile or fewer packages.
    let this = std::env::current_exe().unwrap();
    let built = this.ancestors().map(|folder| folder.join("simulate")).find(|it| it.is_file());
    for line in quick {
        let mut line = line.replace("story.txt", folder.path().join("story.txt").to_str().unwrap());
        if let Some(built) = &built {
            line = line.replace("scripts/simulate.sh", built.to_str().unwrap());
        }
        let mut shell = std::process::Command::new("bash");
        let ran = shell.args(["-c", &line]).current_dir(repository()).output();
        let ran = ran.unwrap();
        let said = String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()).into_owned();
        assert!(ran.status.success() && said.contains("all invariants hold"), "{line}: {said}");
    }
    assert!(std::fs::metadata(folder.path().join("story.txt")).unwrap().len() > 1000);
}

/// The fragment that links to a heading.
fn anchor(heading: &str) -> String {
    let kept = heading.trim_start_matches('#').trim().to_lowercase();
    kept.chars()
        .filter(|c| c.is_alphanumeric() || " -_".contains(*c))
        .collect::<String>()
        .replace(' ', "-")
}

#[test]
fn every_link_of_the_pages_leads_somewhere() {
    let mut links = 0;
    for page in pages() {
        let (text, folder) = (read(&page), page.parent().unwrap());
        // A C++ lambda in a code block looks like a link.
        let text: String = text.split("```").step_by(2).collect();
        let targets = text.split("](").skip(1).filter_map(|rest| rest.split_once(')'));
        for link in targets.map(|(link, _)| link).filter(|link| !link.contains("://")) {
            let (file, heading) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { folder.join(file) };
            assert!(target.exists(), "{} links to {link}, which is not there", page.display());
            let is_there = heading.is_empty()
                || read(&target)
                    .lines()
                    .any(|line| line.starts_with('#') && anchor(line) == heading);
            assert!(is_there, "{} links to {link}: no such heading", page.display());
            links += 1;
        }
    }
    assert!(links > 0, "found no links");
}
