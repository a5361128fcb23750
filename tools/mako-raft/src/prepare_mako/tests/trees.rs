//! The differences between Mako's trees, and trees that an earlier release has prepared.

use std::fs;
use std::path::Path;

use super::super::edits::DBTEST_FILE;
use super::super::requirements::NAMES;
use super::super::Mode::{Failover, ReplicationOnly, Undo};
use super::super::{cmake, record, run_with, startup, tokens};
use super::{sources, Model, BUILD, PLACES};

#[test]
fn a_tree_with_only_paxos_gets_the_option_before_its_first_use() {
    for mode in [Failover, ReplicationOnly] {
        let model = Model::unedited();
        let option =
            model.read(BUILD).lines().find(|it| it.starts_with("option")).unwrap().to_owned();
        model.replace(BUILD, &option, "if(DISABLE_DISK)\nendif()");
        let file = model.round_trip(mode, BUILD);
        let commands = cmake::parse(&file).unwrap();
        let first = commands.iter().find(|it| it.has(cmake::OPTION)).unwrap();
        assert!(first.name == "option" && first.has("OFF"), "{file}");
    }
}

#[test]
fn only_an_example_that_nothing_provides_is_guarded() {
    let model = Model::unedited();
    model.write("examples/present.cc", "");
    let programs = "add_apps(a examples/present.cc)\nadd_apps(b examples/missing.cc)\n\
                    configure_file(c.in examples/made.cc)\nadd_apps(c examples/made.cc)\n";
    model.write(BUILD, &(model.read(BUILD) + programs));
    let file = model.round_trip(Failover, BUILD);
    let commands = cmake::parse(&file).unwrap();
    let guards = commands.windows(2).filter(|it| it[0].is("if", "EXISTS"));
    assert_eq!(guards.map(|it| it[1].first()).collect::<Vec<_>>(), ["b"], "{file}");
}

#[test]
fn a_tree_that_lacks_a_required_name_is_offered_replication_only() {
    let model = Model::unedited();
    model.replace("src/mako/benchmarks/benchmark_config.h", "getRuntime", "/* getRuntime */");
    model.refuses(Failover, &["benchmark_config.h: it lacks `getRuntime`,", "--replication-only"]);
    model.round_trip(ReplicationOnly, BUILD);

    model.replace(BUILD, "m txlog", "m");
    let error = run_with(&PLACES, model.0.path(), Failover, false).unwrap_err();
    assert!(!error.contains("--replication-only"), "{error}");
}

#[test]
fn a_tree_that_declares_the_helper_twice_is_refused() {
    let model = Model::unedited();
    let include = "#include \"deptran/raft_main_helper.h\"\n";
    model.write(startup::PATH, &(model.read(startup::PATH) + include));
    model.write("src/deptran/s_main.h", "int setup2(int action = 0);\n");
    model.refuses(Failover, &["s_main.h"]);
    model.refuses(ReplicationOnly, &["s_main.h"]);
    model.write("src/deptran/s_main.h", "#include \"raft_main_helper.h\"\n");
    model.round_trip(Failover, BUILD);
}

#[test]
fn the_startup_gets_the_election_codes_that_its_callback_needs() {
    for mode in [Failover, ReplicationOnly] {
        let model = Model::unedited();
        assert_eq!(model.round_trip(mode, startup::PATH), sources('-')[startup::PATH]);

        // The guards of the edit itself are outside the callback, and must not count.
        model.replace(startup::PATH, " && !defined(MAKO_USE_RAFT)", "");
        let file = model.round_trip(mode, startup::PATH);
        assert!(file.contains(r#"executor("{first: null, gained: null, lost: null}");"#), "{file}");

        model.run(mode);
        model.replace(startup::PATH, "#if A", "#if A && !defined(MAKO_USE_RAFT)");
        model.run(mode);
        assert_eq!(model.read(startup::PATH), sources('-')[startup::PATH]);
        model.run(Undo);
        assert_eq!(model.contents(), Model::unedited().contents());
    }
}

#[test]
fn a_tree_whose_startup_cannot_be_edited_is_refused_in_both_modes() {
    let model = Model::unedited();
    model.replace(startup::PATH, "setup(1)", "renamed(1)");
    for mode in [Failover, ReplicationOnly] {
        model.refuses(mode, &["mako.hh: line 6: `init_env` has no single place"]);
    }
}

#[test]
fn dbtest_does_not_free_the_database_under_its_detached_threads() {
    for mode in [Failover, ReplicationOnly] {
        let model = Model::unedited();
        let workers = "void run_workers() {\n  delete db;\n  delete ctx->db;\n}\n";
        model.write(DBTEST_FILE, &(model.read(DBTEST_FILE) + workers));
        let file = model.round_trip(mode, DBTEST_FILE);
        assert!(!file.contains("delete db") && file.contains("delete ctx->db;"), "{file}");
    }
}

/// Release 0.7.0 made all the other edits.
#[test]
fn a_tree_without_the_edit_of_the_startup_gains_only_that() {
    for mode in [Failover, ReplicationOnly] {
        let model = Model::unedited();
        model.run(mode);
        let expected = model.contents();
        let mut files = record::parse(&model.read(record::PATH)).unwrap();
        model.write(startup::PATH, &files.remove(startup::PATH).unwrap()[0].original);
        model.write(record::PATH, &record::format(&files).unwrap());
        assert_eq!(model.run(mode).matches("Changed ").count(), 1);
        assert_eq!(model.contents(), expected);
    }
}

fn text_below(path: &Path) -> String {
    match path.read_dir() {
        Ok(entries) => entries.map(|entry| text_below(&entry.unwrap().path())).collect(),
        Err(_) => fs::read_to_string(path).unwrap(),
    }
}

/// A member of Mako that the headers begin to use must be detected by them, or be required.
#[test]
fn the_required_names_follow_the_headers() {
    let headers =
        text_below(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../include/mako_raft"));
    let tokens = tokens::tokenize(&headers);
    let words: Vec<&str> = tokens.iter().map(|token| &*token.spelling).collect();
    let required: Vec<&str> = NAMES.iter().flat_map(|(_, names)| names.split(' ')).collect();
    for name in &required {
        assert!(words.contains(name), "no header uses {name}");
    }
    for (index, &name) in words.iter().enumerate() {
        let is_of_mako = match words[..index] {
            [.., "mako" | "TThread" | "sync_logger", "::"] => true,
            [.., "getInstance", "(", ")", "."] | [.., "getConfig", "(", ")", "->"] => true,
            [.., "settings", "."] => words[index + 1] == "(",
            _ => false,
        };
        if is_of_mako && !required.contains(&name) {
            let detection = format!("decltype(settings.{name}(");
            assert!(headers.contains(&detection), "{name} is neither required nor detected");
        }
    }
}
