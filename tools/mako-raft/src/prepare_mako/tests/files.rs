//! What happens to the files: modes, repetition, undo and failures.

use std::fs::{self, Permissions};
use std::os::unix::fs::{symlink, MetadataExt, PermissionsExt};

use super::super::tree::{Change, Tree};
use super::super::Mode::{Failover, ReplicationOnly, Undo};
use super::super::{diff, record, run_with, undo};
use super::{sources, Model, BUILD, BUILD_FILE, PLACES};

#[test]
fn every_edit_is_made_and_a_second_run_touches_nothing() {
    let model = Model::unedited();
    model.run(Failover);
    for (path, expected) in sources('-') {
        assert_eq!(model.read(&path), expected, "{path}");
    }
    assert!(model.read(BUILD).contains("mako_raft_add_examples()"));
    let identities = || -> Vec<_> {
        let files = model.contents().into_keys().map(|it| model.path(&it).metadata().unwrap());
        files.map(|file| (file.ino(), file.modified().unwrap())).collect()
    };
    let before = identities();
    model.run(Failover);
    assert_eq!(identities(), before);
}

#[test]
fn the_result_depends_only_on_the_last_mode() {
    let model = Model::unedited();
    for mode in [ReplicationOnly, Failover, ReplicationOnly, Undo] {
        let direct = Model::unedited();
        direct.run(mode);
        model.run(mode);
        assert_eq!(model.contents(), direct.contents());
        assert_eq!(model.read("dbtest.cc").contains("run_dbtest"), mode == Failover);
    }
}

#[test]
fn line_endings_encodings_permissions_and_links_are_kept() {
    let model = Model::unedited();
    for path in model.contents().keys() {
        model.write(path, model.read(path).trim_end().replace('\n', "\r\n").as_str());
    }
    model.replace("dbtest.cc", "everything", "caf\u{e9}");
    fs::set_permissions(model.path("dbtest.cc"), Permissions::from_mode(0o550)).unwrap();
    fs::rename(model.path(BUILD), model.path("real")).unwrap();
    symlink("real", model.path(BUILD)).unwrap();
    for name in [BUILD, "dbtest.cc"] {
        assert!(!model.round_trip(Failover, name).replace("\r\n", "").contains(['\r', '\n']));
    }
    assert_eq!(model.path("dbtest.cc").metadata().unwrap().mode() & 0o777, 0o550);
    assert!(model.path(BUILD).is_symlink());
}

#[test]
fn everything_that_does_not_fit_is_named() {
    let (model, other) = (Model::unedited(), Model::unedited());
    model.replace(BUILD, "m txlog", "m");
    model.replace("masstree_remove.hh", "last", "different");
    model.replace("masstree_remove.hh", "collapse", "renamed");
    fs::remove_file(model.path("tpcc.cc")).unwrap();
    fs::remove_file(model.path("common.h")).unwrap();
    symlink(other.path("common.h"), model.path("common.h")).unwrap();
    let function = "masstree_remove.hh: line 1: `tcursor<P>::gc_layer` differs";
    model.refuses(Failover, &["links neither", function, "collapse", "tpcc.cc", "inside the tree"]);
}

#[test]
fn a_failed_write_changes_nothing() {
    let model = Model::unedited();
    // The record, the build file and `mako.hh` come first, so this blocks the last source.
    let temporary = format!("src/mako/masstree/.mako-raft-new-{}", PLACES.len() + 2);
    fs::create_dir(model.path(&temporary)).unwrap();
    model.refuses(Failover, &["cannot write src/mako/masstree/nodeversion.hh"]);
}

#[test]
fn a_failed_rename_restores_the_earlier_files() {
    let model = Model::unedited();
    let changes = [("new", None), (BUILD, Some(BUILD_FILE.to_owned())), ("src", None)]
        .map(|(path, old)| Change { path: path.to_owned(), old, new: Some(String::new()) });
    let error = Tree::open(model.0.path()).unwrap().write(&changes).unwrap_err();
    assert!(error.contains("cannot write src"), "{error}");
    assert_eq!(model.contents(), Model::unedited().contents());
}

#[test]
fn an_interrupted_run_can_be_finished_or_undone() {
    for modes in [&[Undo][..], &[Failover, Undo]] {
        let (model, original) = (Model::unedited(), Model::unedited());
        model.run(Failover);
        model.write("kvthread.cc", &original.read("kvthread.cc"));
        for &mode in modes {
            assert_eq!(
                model.run(mode).contains("Changed src/mako/masstree/kvthread.cc"),
                modes.len() == 2
            );
        }
        // The absent edit could also be in a stash, so its entry stays.
        fs::remove_file(model.path(record::PATH)).unwrap();
        assert_eq!(model.contents(), original.contents());
    }
}

#[test]
fn undo_keeps_later_changes() {
    for modes in [&[Undo][..], &[Failover, ReplicationOnly, Undo]] {
        let (model, expected) = (Model::unedited(), Model::unedited());
        model.write(BUILD, BUILD_FILE.trim_end());
        model.run(Failover);
        for tree in [&model, &expected] {
            tree.write(
                BUILD,
                &(tree.read(BUILD) + "if(MAKO_USE_RAFT)\n  add_apps(a b)\nendif()\n"),
            );
            tree.replace("dbtest.cc", "init_env()", "init_env(1)");
        }
        for &mode in modes {
            model.run(mode);
        }
        assert_eq!(model.contents(), expected.contents());
    }
}

#[test]
fn undo_refuses_to_lose_a_change_to_an_edited_line() {
    let model = Model::unedited();
    model.run(Failover);
    model.replace("common.h", "48;", "48; /* mine */");
    model.run(Failover);
    for mode in [Undo, ReplicationOnly] {
        model.refuses(mode, &["common.h: line 1: a later change"]);
    }
}

#[test]
fn a_file_that_was_restored_from_version_control_starts_afresh() {
    let (model, original) = (Model::edited_by_hand(), Model::unedited());
    model.replace("multiversion.hh", " else\n", "\n");
    model.run(Failover);
    model.write("multiversion.hh", &original.read("multiversion.hh"));
    model.run(Failover);
    model.run(Undo);
    assert_eq!(model.read("multiversion.hh"), original.read("multiversion.hh"));
}

#[test]
fn a_truncated_record_is_refused() {
    let model = Model::unedited();
    model.run(ReplicationOnly);
    let whole = model.read(record::PATH);
    assert!((0..whole.len()).all(|length| record::parse(&whole[..length]).is_none()));
    model.write(record::PATH, &whole[..100]);
    model.refuses(Undo, &[".mako-raft-undo: it is damaged"]);
}

#[test]
fn a_dry_run_prints_a_diff_and_writes_nothing() {
    let model = Model::unedited();
    let output = run_with(&PLACES, model.0.path(), Failover, true).unwrap();
    assert_eq!(output.matches("\n+++ b/").count(), PLACES.len() + 2);
    assert_eq!(model.contents(), Model::unedited().contents());
    assert_eq!(
        diff::unified("f", "1\n2\n3\n4\n5\n6\n7\n8", "0\n1\n2\n3\n4\n5\n6\n7\n9\n"),
        "--- a/f\n+++ b/f\n@@ -1,3 +1,4 @@\n+0\n 1\n 2\n 3\n\
         @@ -5,4 +6,4 @@\n 5\n 6\n 7\n-8\n\\ No newline at end of file\n+9\n"
    );
}

#[test]
fn the_difference_between_any_two_short_texts_can_be_reverted() {
    let line = |bits: u32, index: u32| if bits & (1 << index) == 0 { "a\n" } else { "b\n" };
    let text = |bits: u32| (0..bits.ilog2()).map(|index| line(bits, index)).collect();
    let texts: Vec<String> = (1..64).map(text).collect();
    for original in &texts {
        for prepared in &texts {
            let versions =
                record::Versions { original: original.clone(), prepared: prepared.clone() };
            for current in [prepared, original] {
                assert_eq!(undo::revert(&versions, current).as_ref(), Ok(original));
            }
        }
    }
}
