//! Undoing after version control, a formatter or the user has changed the prepared tree.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs;
use std::hash::{Hash, Hasher};

use super::super::edits::SOURCES;
use super::super::Mode::{Failover, ReplicationOnly, Undo};
use super::super::{diff, record};
use super::{Model, BUILD};

fn prepared() -> Model {
    let model = Model::unedited();
    model.run(Failover);
    model
}

fn tracked(model: &Model) -> BTreeMap<String, String> {
    model.contents().into_iter().filter(|(path, _)| path != record::PATH).collect()
}

fn check_out(model: &Model, branch: &Model) {
    for (path, text) in tracked(branch) {
        model.write(&path, &text);
    }
}

#[test]
fn the_record_survives_runs_while_the_edits_are_stashed() {
    let (original, stash) = (Model::unedited(), prepared());
    for modes in [&[Undo][..], &[ReplicationOnly], &[ReplicationOnly, Undo], &[Failover, Undo]] {
        let model = prepared();
        check_out(&model, &original);
        for &mode in modes {
            assert_eq!(model.run(mode).contains("Kept .mako-raft-undo"), mode == Undo);
        }
        check_out(&model, &stash);
        model.run(Undo);
        assert_eq!(tracked(&model), original.contents());
    }
}

#[test]
fn without_the_record_undo_fails_and_replication_only_drops_the_examples() {
    let model = prepared();
    fs::remove_file(model.path(record::PATH)).unwrap();
    model.refuses(Undo, &[".mako-raft-undo is missing"]);
    assert!(model.run(ReplicationOnly).contains("edits for failover remain"));
    assert_eq!(model.read(BUILD), Model::unedited().round_trip(ReplicationOnly, BUILD));
    model.refuses(Undo, &[".mako-raft-undo does not cover"]);
}

#[test]
fn a_record_of_another_branch_blocks_nothing() {
    let (model, branch) = (Model::unedited(), Model::unedited());
    model.replace(BUILD, "OFF)\n", "OFF)\nfind_package(MakoRaft)\n");
    model.run(Failover);
    branch.replace(BUILD, "OFF)\n", "OFF)\nif(MAKO_USE_RAFT)\n  set(other)\nendif()\n");
    branch.replace("common2.h", "isNoops()", "isNoops(int other)");
    branch.replace("dbtest.cc", "init_env()", "init_env(1)");
    branch.replace(BUILD, "m txlog", "z m txlog");
    check_out(&model, &branch);
    for mode in [Undo, ReplicationOnly, Failover] {
        model.run(mode);
        model.run(Undo);
        assert_eq!(tracked(&model), branch.contents());
    }
}

#[test]
fn a_reformatted_or_altered_edit_is_not_taken_for_absent() {
    let model = prepared();
    for (path, _) in SOURCES {
        let text = &model.read(path);
        model.write(path, &text.replace(';', "\n;").replace(' ', "\n"));
        model.refuses(Undo, &[path, "a later change"]);
        model.write(path, text);
    }
    model.replace("masstree_scan.hh", "helper.found();", "{ helper.found(); }");
    model.replace("nodeversion.hh", "x = v_", "x = load()");
    let declaration = "thread_local StringAllocator* pending_batch;\n";
    model.write(
        "Transaction.cc",
        &(model.read("Transaction.cc").replace(declaration, "") + declaration),
    );
    model.refuses(Undo, &["Transaction.cc", "masstree_scan.hh", "nodeversion.hh"]);
}

#[test]
fn undo_keeps_new_line_endings_and_indentation() {
    let (model, expected) = (prepared(), Model::unedited());
    for tree in [&model, &expected] {
        for (path, text) in tracked(tree) {
            tree.write(&path, &text.replace("\n  ", "\n\t").replace('\n', "\r\n"));
        }
    }
    model.replace(record::PATH, "\n", "\r\n");
    model.run(Undo);
    assert_eq!(model.contents(), expected.contents());
}

#[test]
fn a_rewritten_file_needs_few_comparisons() {
    #[derive(Eq)]
    struct Line<'a>(usize, &'a Cell<usize>);

    impl PartialEq for Line<'_> {
        fn eq(&self, other: &Self) -> bool {
            self.1.set(self.1.get() + 1);
            self.0 == other.0
        }
    }

    impl Hash for Line<'_> {
        fn hash<H: Hasher>(&self, state: &mut H) {
            self.0.hash(state);
        }
    }

    let comparisons = Cell::new(0);
    let lines: Vec<_> = (0..2000).map(|number| Line(number, &comparisons)).collect();
    assert_eq!(diff::hunks(&lines[..1000], &lines[1000..]).len(), 1);
    assert!(comparisons.get() < 10 * lines.len());
}
