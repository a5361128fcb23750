//! The arguments and exit statuses of `prepare-mako`. Its edits are tested in its module.

use std::fs;

use crate::replicas::{said, tool};

const BUILD_FILE: &str = include_str!("../../../ctest/foreign/mako_tree/CMakeLists.txt");

#[test]
fn the_options_select_what_happens_to_the_tree() {
    let tree = tempfile::tempdir().unwrap();
    let file = tree.path().join("CMakeLists.txt");
    fs::write(&file, BUILD_FILE).unwrap();
    let expect = |options: &str, status: i32, text: &str, is_edited: bool| {
        let mut command = tool();
        command.arg("prepare-mako").arg(tree.path()).args(options.split_whitespace());
        let output = command.output().unwrap();
        assert_eq!(output.status.code(), Some(status), "{options}: {}", said(&output));
        assert!(said(&output).contains(text), "{options}: {}", said(&output));
        assert_eq!(fs::read_to_string(&file).unwrap() != BUILD_FILE, is_edited, "{options}");
    };
    expect("--undo", 1, "not the root of Mako's source tree", false);
    fs::create_dir_all(tree.path().join("src/mako")).unwrap();
    expect("--replication-only", 1, "mako.hh: cannot read it", false);
    fs::write(tree.path().join("src/mako/mako.hh"), "void init_env() {\n  setup();\n}\n").unwrap();
    expect("", 1, "kvthread.cc: cannot read it", false);
    expect("--dry-run", 1, "kvthread.cc: cannot read it", false);
    expect("--replication-only --dry-run", 0, "+  find_package(MakoRaft", false);
    expect("--replication-only", 0, "is prepared for replication only", true);
    expect("--replication-only --undo", 2, "cannot be used with", true);
    expect("--undo --dry-run", 0, "-  find_package(MakoRaft", true);
    expect("--undo", 0, "Changed CMakeLists.txt", false);
    expect("--undo", 0, "no recorded edits", false);
}

#[test]
fn the_manual_page_and_the_completions_have_the_command() {
    for kind in ["man", "completions bash", "completions fish", "completions zsh"] {
        let output = tool().arg("generate").args(kind.split(' ')).output().unwrap();
        assert!(said(&output).replace('\\', "").contains("replication-only"), "{kind}");
    }
}
