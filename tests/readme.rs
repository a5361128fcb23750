//! Checks the manual's links and its generated table of settings.

use std::path::Path;

use mako_raft::config::settings::markdown_table;

fn read(page: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(page);
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{page}: {error}"))
}

#[test]
fn the_table_of_settings_is_the_code_s_own_list() {
    let page = read("docs/configuration.md");
    let (_, rest) = page.split_once("<!-- settings -->\n").expect("the table's begin mark");
    let (table, _) = rest.split_once("<!-- /settings -->").expect("the table's end mark");
    let expected = markdown_table();
    assert!(table == expected, "put this between the marks in docs/configuration.md:\n{expected}");
}

/// The fragment that links to a heading.
fn anchor(heading: &str) -> String {
    let kept = heading.trim_start_matches('#').trim().to_lowercase();
    kept.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c)).collect::<String>().replace(' ', "-")
}

#[test]
fn every_link_of_the_pages_leads_somewhere() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let pages = std::fs::read_dir(root.join("docs")).unwrap().map(|entry| entry.unwrap().path());
    let pages = pages.filter(|path| path.extension().is_some_and(|extension| extension == "md"));
    let mut links = 0;
    let guides = ["README.md", "CONTRIBUTING.md", "tests/README.md", "ctest/README.md", "fuzz/README.md", "tools/mako-raft-bench/README.md"];
    for page in pages.chain(guides.map(|page| root.join(page))) {
        let (text, folder) = (std::fs::read_to_string(&page).unwrap(), page.parent().unwrap());
        // A C++ lambda in a code block looks like a link.
        let text: String = text.split("```").step_by(2).collect();
        let targets = text.split("](").skip(1).filter_map(|rest| rest.split_once(')'));
        for link in targets.map(|(link, _)| link).filter(|link| !link.contains("://")) {
            let (file, heading) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { folder.join(file) };
            assert!(target.exists(), "{} links to {link}, which is not there", page.display());
            let headings = || std::fs::read_to_string(&target).unwrap();
            let is_there = heading.is_empty()
                || headings().lines().any(|line| line.starts_with('#') && anchor(line) == heading);
            assert!(is_there, "{} links to {link}: no such heading", page.display());
            links += 1;
        }
    }
    assert!(links > 0, "found no links");
}
