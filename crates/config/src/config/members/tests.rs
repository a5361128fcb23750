use std::assert_matches;
use std::path::Path;

use super::*;
use crate::config::settings::PreferredLeader;
use crate::config::tests::{Files, SHARD};
use crate::config::Configuration;
use crate::ids::{PartitionId, ProcessId, SiteId};

fn change(
    table: &MemberTable,
    verb: fn(String, Address) -> MemberChange,
    name: &str,
    at: &str,
) -> MemberTable {
    verb(name.into(), parse_address(at).unwrap()).apply(table).unwrap()
}

fn seed() -> MemberTable {
    (*Files::with(SHARD).load(&[]).unwrap().topology.member_table()).clone()
}

/// p1 has been removed, and p3 added.
fn changed() -> MemberTable {
    let table = change(&seed(), MemberChange::Add, "p3", "[::5]:7301");
    MemberChange::Remove("p1".into()).apply(&table).unwrap().without(ProcessId(1))
}

fn with_saved(text: &str, table: &MemberTable) -> Files {
    let files = Files::with(text);
    let state = files.path("state");
    let files = files.variable("STATE_DIRECTORY", &state);
    let name = format!("{:016x}-0.members.yml", table.shard.fingerprint);
    save(&Path::new(&state).join(name), table).unwrap();
    files
}

fn table_of(configuration: &Configuration) -> MemberTable {
    (*configuration.topology.member_table()).clone()
}

#[test]
fn a_rendered_table_keeps_the_shard_and_every_id() {
    let original = Files::with(SHARD).load(&["-P", "p2"]).unwrap().topology;
    let loaded = Files::with(&render(&changed())).load(&["-P", "p2"]).unwrap();
    assert_eq!((table_of(&loaded), &loaded.warnings), (changed(), &Vec::new()));
    let topology = loaded.topology;
    assert_eq!(topology.greeted_fingerprint(), original.greeted_fingerprint());
    assert_eq!((topology.me, topology.my_site_names()), (original.me, original.my_site_names()));
    let site = |process| topology.site_of(PartitionId(1), ProcessId(process));
    assert_eq!([0, 1, 2, 3].map(site), [Some(SiteId(3)), None, Some(SiteId(5)), Some(SiteId(7))]);
    assert_eq!(topology.process_of_site(SiteId(1)), None);
}

#[test]
fn a_preference_for_a_removed_member_is_ignored_with_a_warning() {
    let site = seed().named("p1").unwrap().sites[0].name.clone();
    let text = format!("raft:\n  preferred_leader: {site}\n{}", render(&changed()));
    let loaded = Files::with(&text).load(&[]).unwrap();
    assert_eq!(loaded.settings.preferred_leader, PreferredLeader::Designated);
    assert!(loaded.warnings.iter().any(|it| it.contains(&site)), "{:?}", loaded.warnings);
}

#[test]
fn the_saved_table_wins_over_the_original_and_over_edited_files() {
    let moved = change(&seed(), MemberChange::Update, "p2", "10.0.0.9:7201");
    let latest = change(&moved, MemberChange::Add, "p3", "10.0.0.3:1");
    for text in [SHARD, &SHARD.replace("10.0.0.2", "10.0.0.9"), &render(&moved)] {
        let loaded = with_saved(text, &latest).load(&[]).unwrap();
        assert_eq!(table_of(&loaded), latest);
        assert!(
            loaded.warnings.iter().any(|it| it.contains("version 0.2")),
            "{:?}",
            loaded.warnings
        );
    }
}

#[test]
fn a_named_shard_says_that_further_rows_have_no_effect() {
    let longer = SHARD
        .replace(
            "process: {",
            "    - [s103:7003, s203:7103, s303:7203]\nprocess: {s103: localhost, ",
        )
        .replace("s302: p2", "s302: p2, s203: p1, s303: p2");
    for (text, warns) in [(SHARD, false), (&longer, true)] {
        let files = Files::with(&format!("{text}raft: {{shard_name: orders}}\n"));
        let state = files.path("state");
        let files = files.variable("STATE_DIRECTORY", &state);
        let loaded = files.load(&[]).unwrap();
        let path = loaded.members_file.unwrap();
        save_named(&path, &changed(), loaded.settings.shard_name.as_ref()).unwrap();
        let loaded = files.load(&[]).unwrap();
        assert_eq!(loaded.topology.partitions.len(), 2);
        assert_eq!(loaded.warnings.iter().any(|it| it.contains("restore --grow")), warns);
    }
}

#[test]
fn a_newer_file_wins_over_the_saved_table() {
    let older = change(&seed(), MemberChange::Add, "p3", "[::5]:7301");
    assert_eq!(table_of(&with_saved(&render(&changed()), &older).load(&[]).unwrap()), changed());
}

#[test]
fn another_shard_with_the_same_names_ignores_the_saved_table() {
    let other = with_saved(&SHARD.replace(":7", ":8"), &changed()).load(&[]).unwrap();
    assert_eq!(other.topology.table, None);
}

#[test]
fn a_removed_process_does_not_start() {
    let error = with_saved(SHARD, &changed()).load(&["-P", "p1"]).unwrap_err();
    assert!(error.contains("\"p1\" is not a member") && error.contains(".members.yml"), "{error}");
}

#[test]
fn a_damaged_table_is_refused_with_the_remedy() {
    let text = render(&changed());
    let cut = &text[..text.len() - 9];
    let error = Files::with(cut).load(&[]).unwrap_err();
    assert!(error.contains("membership.table") && error.contains("cut off"), "{error}");

    let files = with_saved(SHARD, &changed());
    std::fs::write(files.load(&[]).unwrap().members_file.unwrap(), cut).unwrap();
    let error = files.load(&[]).unwrap_err();
    assert!(error.contains("members.yml") && error.contains("member list --yaml"), "{error}");
}

#[test]
fn the_preferred_leader_is_matched_by_name() {
    let prefer = |text: &str, site: &str| {
        let files = with_saved(&format!("{text}raft: {{preferred_leader: {site}}}\n"), &changed());
        files.load(&[]).unwrap().settings.preferred_leader
    };
    assert_eq!(prefer(&render(&changed()), "s301"), PreferredLeader::Site(SiteId(2)));
    assert_eq!(prefer(SHARD, "s201"), PreferredLeader::Nobody);
}

#[test]
fn moved_from_becomes_a_table_change_exactly_once() {
    let former = render(&changed());
    let edited = former.replace("10.0.0.2", "10.0.0.9") + "raft: {moved_from: former.yml}\n";
    let load = |saved: &MemberTable| {
        let files = with_saved(&edited, saved);
        std::fs::write(files.path("former.yml"), &former).unwrap();
        table_of(&files.load(&[]).unwrap())
    };
    let moved = change(&changed(), MemberChange::Update, "p2", "10.0.0.9:7201");
    assert_eq!((load(&changed()), load(&moved)), (moved.clone(), moved.clone()));
    let later = change(&moved, MemberChange::Update, "p2", "10.0.0.7:7201");
    assert_eq!(load(&later), later);
    let reverted = change(&moved, MemberChange::Update, "p2", "10.0.0.2:7201");
    assert_eq!(load(&reverted), reverted);
}

#[test]
fn a_data_directory_that_is_taken_over_by_fingerprint_becomes_another_shard() {
    let table = change(&seed(), MemberChange::Update, "p2", "10.0.0.9:7201");
    let setting = format!("raft: {{moved_from: \"{:016x}\"}}\n", table.shard.fingerprint);
    let files = Files::with(&(SHARD.replace(":7", ":8") + &setting));
    let data = files.path("data");
    save(&Path::new(&data).join(MemberTable::FILE_NAME), &table).unwrap();
    let taken = table_of(&files.load(&["-r", &data]).unwrap());
    assert!(taken.supersedes(&table) && taken.shard.handshake != table.shard.handshake);
    assert_eq!(taken.named("p2").unwrap().address.to_string(), "10.0.0.2:8201");
}

#[test]
fn rewriting_keeps_the_other_sections_and_their_comments() {
    let text =
        format!("---\n# Tuning.\nraft:\n  # Slow link.\n  tick_ms: 20\n{SHARD}mode: {{ab: raft}}");
    let files =
        Files::with(&format!("\u{feff}{}", text.replace('\n', "\r\n"))).and("b.yml", b"bench: {}");
    let names = [files.path("a.yml"), files.path("b.yml")];
    let rewritten = rewrite(&names, &changed()).unwrap();
    assert_eq!((&rewritten.replaces[..], rewritten.omitted.len()), (&names[..1], 0));
    assert!(rewritten.text.starts_with("# Tuning.\nraft:\n  # Slow link.\n  tick_ms: 20\nmode:"));
    let loaded = Files::with(&rewritten.text).load(&[]).unwrap();
    assert_eq!((table_of(&loaded), loaded.settings.tick_ms), (changed(), 20));
}

#[test]
fn a_section_that_cannot_be_copied_is_reported() {
    let files = Files::with("{site: {server: [['a:1']]}, host: {a: h}, raft: {tick_ms: 20}}");
    let rewritten = rewrite(&[files.path("a.yml")], &changed()).unwrap();
    assert_matches!(&rewritten.omitted[..], [only] if only.starts_with("raft of"));
    assert_eq!(rewritten.text, render(&changed()));
}

#[test]
fn an_address_needs_a_host_and_a_port() {
    for text in ["h", "h:", "h:0", "h:65536", ":1", "::1:1", "http://h:1", "a b:1"] {
        assert!(parse_address(text).is_err(), "{text}");
    }
}

#[test]
fn a_data_directory_keeps_its_table_if_another_lineage_has_written_the_files() {
    let (ours, theirs) = (seed().next_version().owned_by(1), changed().owned_by(2));
    for (written, expected) in
        [(theirs, ours.clone()), (changed().owned_by(1), changed().owned_by(1))]
    {
        let files = Files::with(&render(&written));
        let data = files.path("data");
        save(&Path::new(&data).join(MemberTable::FILE_NAME), &ours).unwrap();
        assert_eq!(table_of(&files.load(&["-r", &data]).unwrap()), expected);
    }
}

#[test]
fn localhost_is_designated_again_under_a_new_id() {
    let table = change(&seed().without(ProcessId(0)), MemberChange::Add, "localhost", "10.0.0.3:1");
    let topology = Files::with(&render(&table)).load(&["-P", "p1"]).unwrap().topology;
    assert_eq!(topology.groups()[0].designated, table.named("localhost").map(|it| it.id));
}
