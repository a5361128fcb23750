//! Trees that were edited as earlier manuals said, more or less.

use super::super::build_file::Source;
use super::super::tokens::fingerprint;
use super::super::Mode::{Failover, ReplicationOnly};
use super::super::{build_file, cmake};
use super::{Model, BUILD, BUILD_FILE};

const RECLAIM: &str = "if (reclaim) reclaim(e, header); else\n    lazyReclaim();";

#[test]
fn a_correct_edit_keeps_its_layout() {
    let model = Model::edited_by_hand();
    let braced = "if(reclaim) { // mine\n\treclaim( e,header );\n} else { lazyReclaim(); }";
    model.replace("multiversion.hh", RECLAIM, braced);
    model.replace("masstree_scan.hh", "helper.found();", "/* } */ {\nhelper.found();\n}");
    model.replace("masstree_remove.hh", "] = 0", "]=nullptr");
    model.replace("Transaction.cc", "* pending_batch", " *pending_batch");
    assert!(!model.run(Failover).contains("src/mako"));
}

#[test]
fn slips_are_repaired() {
    for (name, old, new) in [
        ("multiversion.hh", " else\n", "\n"),
        ("multiversion.hh", RECLAIM, "lazyReclaim(); if (reclaim != NULL) { reclaim(e, header); }"),
        ("masstree_remove.hh", "child->unlock();", "// child->unlock();"),
        ("masstree_remove.hh", "child->unlock();\n  last();", "last(); child->unlock();"),
        ("masstree_remove.hh", "in->unlock();", ""),
        ("masstree_remove.hh", "if (!child->try_lock()) { in->unlock(); continue; }", ""),
        ("masstree_get.hh", "if (a) {\n    n_->unlock();", "n_->unlock(); if (a) {"),
        ("masstree_scan.hh", "if (!n_) ", ""),
        ("kvthread.cc", "if (lb", "else if (lb"),
        ("kvthread.cc", ">=", "<"),
        ("common.h", " : 48", ""),
    ] {
        let model = Model::edited_by_hand();
        let expected = fingerprint(&model.read(name));
        model.replace(name, old, new);
        let repaired = model.round_trip(Failover, name);
        assert_eq!(fingerprint(&repaired), expected, "{repaired}");
    }
}

#[test]
fn other_differences_are_refused() {
    for (name, old, new) in [
        ("masstree_remove.hh", "!child", "child"),
        ("masstree_remove.hh", "{ in->unlock(); continue; }", "in->unlock(); continue;"),
        ("masstree_remove.hh", "child->unlock();", "in->unlock();"),
        ("masstree_remove.hh", "child->unlock();", "\n#if 0\nchild->unlock();\n#endif"),
        ("masstree_get.hh", "{\n  n_->unlock();", "{"),
        ("nodeversion.hh", "x | P", "x & P"),
        ("common.h", "48", "40"),
        ("sync_util.hh", "int64_t", "int32_t"),
        ("tpcc.cc", "31", "30"),
        ("Transaction.cc", "pending_batch =", "if (a) pending_batch ="),
        ("dbtest.cc", "return *status", "*status"),
    ] {
        let model = Model::edited_by_hand();
        model.replace(name, old, new);
        model.refuses(Failover, &[name]);
    }
}

#[test]
fn braces_count_if_they_change_the_meaning() {
    assert_ne!(
        fingerprint("if (a) { if (b) c; } else d;"),
        fingerprint("if (a) if (b) c; else d;")
    );
    assert_ne!(fingerprint("a; { Lock b; } c;"), fingerprint("a; Lock b; c;"));
}

#[test]
fn dbtest_gets_its_guards_in_either_mode() {
    for mode in [Failover, ReplicationOnly] {
        let model = Model::unedited();
        model.replace("dbtest.cc", "int main", "# include \"mako_raft/dbtest.h\"\nint main");
        let call = "  if (is_replicated) {\n    return mako_raft::run_dbtest();\n  }\n  first";
        model.replace("dbtest.cc", "  first", call);
        assert_eq!(model.round_trip(mode, "dbtest.cc"), Model::edited_by_hand().read("dbtest.cc"));
        assert_eq!(model.run(mode).contains("edits for failover remain"), mode == ReplicationOnly);
    }
}

#[test]
fn the_build_file_gets_its_guards() {
    for libraries in
        ["rrr MakoRaft::helper", "\"MakoRaft::helper\" # )\n rrr", "txlog MakoRaft::helper"]
    {
        let model = Model::unedited();
        model.write("mine.cc", "#include <mako_raft/worker.h>\n");
        model.replace(BUILD, "m txlog", &format!("m {libraries}"));
        model.replace(BUILD, "OFF)\n", "OFF)\nFIND_PACKAGE (MakoRaft 0.5\n  REQUIRED) # mine\n");
        let applications = "add_apps(mako_bank /elsewhere.cc)\n#[[\nendif(\n]]\n\
                            add_apps(mine ${ROOT}/mine.cc)\ntarget_link_libraries(mine z)";
        model.write(BUILD, &(model.read(BUILD) + applications));
        let file = model.round_trip(Failover, BUILD);
        let commands = cmake::parse(&file).unwrap();
        let guarded = commands.iter().filter(|it| it.is_guarded && it.name != "endif");
        let guarded: Vec<_> = guarded.map(cmake::Command::first).collect();
        assert_eq!(guarded, ["MakoRaft", "${ARGV0}", "mako_bank", "mine", "mine", ""], "{file}");
        let link = commands.iter().find(|it| it.name == "target_link_libraries").unwrap();
        let linked: Vec<_> = link.arguments.iter().map(|(word, _)| *word).collect();
        assert_eq!(linked, ["${program}", "m", "${replication_libraries}"]);
    }
}

#[test]
fn failover_turns_off_the_disk_unless_the_user_has_set_it() {
    let test = "if(DISABLE_DISK)\nendif()\n";
    let prepare = |file: &str, mode| build_file::prepare(file, mode, &|_| Source::Other).unwrap();
    let model = Model::unedited();
    model.replace(BUILD, "OFF)\n", &format!("OFF)\n{test}"));
    let file = model.round_trip(Failover, BUILD);
    let commands = cmake::parse(&file).unwrap();
    let first = commands.iter().find(|it| it.has("DISABLE_DISK")).unwrap();
    assert!(first.name == "set" && first.has("ON") && first.is_guarded, "{file}");
    assert_eq!(prepare(&file, ReplicationOnly), model.round_trip(ReplicationOnly, BUILD));

    let own = format!("if(MAKO_USE_RAFT)\nset(DISABLE_DISK OFF)\nendif()\n{test}");
    for mode in [Failover, ReplicationOnly] {
        assert!(prepare(&format!("{BUILD_FILE}{own}"), mode).contains(&own));
    }
}

#[test]
fn a_build_file_that_cannot_select_is_refused() {
    let in_else = "if(MAKO_USE_RAFT)\nelse()\nlink_libraries(MakoRaft::helper)\nendif()\nproject";
    for (old, new, problem) in [
        ("project(", &*format!("{in_else}("), "line 5: put this use"),
        ("option(", "set(", "no option"),
        ("endfunction()", "endfunction(", "complete command"),
        ("program source)", "program source) #[[\n]]", "no effect"),
    ] {
        let misfits =
            build_file::prepare(&BUILD_FILE.replace(old, new), Failover, &|_| Source::Other);
        assert!(misfits.unwrap_err().concat().contains(problem), "{problem}");
    }
}

#[test]
fn uses_of_an_application_are_guarded_or_named() {
    let prepare = |line: &str| {
        let file = format!("{BUILD_FILE}add_apps(shop shop.cc)\n{line}\n");
        build_file::prepare(&file, Failover, &|path| match path {
            "shop.cc" => Source::NeedsLibrary,
            _ => Source::Other,
        })
    };
    for line in [
        "set_property(TARGET shop PROPERTY A b)",
        "install(TARGETS shop DESTINATION bin)",
        "add_dependencies(dbtest shop)",
        "add_custom_command(TARGET shop POST_BUILD COMMAND strip $<TARGET_FILE:shop>)",
    ] {
        assert!(prepare(line).unwrap().contains(&format!("RAFT)\n  {line}\nendif()")), "{line}");
    }
    let misfit = format!("line {}: put this use of `shop`", BUILD_FILE.lines().count() + 2);
    for line in [
        "install(TARGETS shop dbtest)",
        "set_target_properties(shop dbtest PROPERTIES A b)",
        "add_dependencies(dbtest other shop)",
        "add_test(NAME a COMMAND $<TARGET_FILE:shop>)",
    ] {
        assert!(prepare(line).unwrap_err()[0].starts_with(&misfit), "{line}");
        let tested = format!("\nif(TARGET shop)\n{line}\nendif()");
        assert!(prepare(&tested).unwrap().contains(&tested), "{line}");
    }
}

#[test]
fn a_refusal_gives_the_expected_code_and_its_place() {
    let model = Model::unedited();
    model.replace("dbtest.cc", "init_env", "start");
    model.replace("Transaction.cc", "void", "StringAllocator* pending_batch;\nvoid");
    model.replace("sync_util.hh", "int", "long");
    let parts = [
        "run_dbtest(mako_raft::kTimed)) return *status;`, `}`, `#endif` before `init_env`",
        "`thread_local StringAllocator* pending_batch;` after the includes",
        "`int64_t local_replica_id` instead of `int local_replica_id`",
    ];
    model.refuses(Failover, &parts);
}

#[test]
fn other_forms_of_the_directives_are_accepted() {
    let model = Model::edited_by_hand();
    model.replace("dbtest.cc", "<mako.hh>", "\"mako.hh\"");
    model.replace("dbtest.cc", "#ifdef MAKO_USE_RAFT", "#if defined(MAKO_USE_RAFT)");
    assert_eq!(model.round_trip(Failover, "dbtest.cc"), model.read("dbtest.cc"));
    let call = "return *status;";
    model.replace("dbtest.cc", call, &format!("{{ {call} }}"));
    assert_eq!(model.round_trip(Failover, "dbtest.cc").matches("#endif").count(), 2);
}

#[test]
fn the_pending_batch_follows_all_includes() {
    for includes in ["#include \"Transaction.hh\"\n", "#if A\n#include <a>\n#endif\n"] {
        for model in [Model::unedited(), Model::edited_by_hand()] {
            model.replace("Transaction.cc", "void", &format!("{includes}void"));
            let file = model.round_trip(Failover, "Transaction.cc");
            assert!(file.contains(&format!("{includes}thread_local")), "{file}");
        }
    }
}
