//! Files as editors save them and as people write them by hand.

use std::assert_matches;

use super::{Files, SHARD};
use crate::config::hosts;
use crate::config::topology::Topology;
use crate::config::yaml::{self, Value};

const COMMENT: &str = "# Standort München\n";

fn topology(content: &[u8]) -> Result<Topology, String> {
    Files::with("").and("a.yml", content).load(&[]).map(|configuration| configuration.topology)
}

fn utf_16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

#[test]
fn a_file_reads_the_same_in_every_encoding_with_every_line_end_and_with_blanks_where_they_mean_nothing(
) {
    let text = format!("{COMMENT}{SHARD}");
    let expected = topology(text.as_bytes()).unwrap();
    let with_mark = format!("\u{feff}{text}");
    let files = [
        ("UTF-8 with a mark", with_mark.clone().into_bytes()),
        ("UTF-16, little endian", utf_16(&with_mark, u16::to_le_bytes)),
        ("UTF-16, big endian", utf_16(&with_mark, u16::to_be_bytes)),
        ("a comment in Windows-1252", text.chars().map(|c| u8::try_from(c).unwrap()).collect()),
        ("Windows line ends", text.replace('\n', "\r\n").into_bytes()),
        ("old Mac line ends", text.replace('\n', "\r").into_bytes()),
        ("blank lines and blanks at line ends", text.replace('\n', "  \n\n \t\n").into_bytes()),
        ("tabs after colons", text.replace(": ", ":\t").into_bytes()),
        (
            "tabs after dashes and at line ends",
            text.replace("- ", "-\t").replace('\n', "\t\n").into_bytes(),
        ),
        ("blanks around ports", text.replace(":7", ": 7").replace("02\"", "02 \"").into_bytes()),
    ];
    for (how, content) in files {
        assert_eq!(topology(&content).as_ref(), Ok(&expected), "{how}");
    }
}

#[test]
fn a_tab_may_stand_between_a_key_and_its_plain_value() {
    let lines =
        "process:\n  s1:\tlocalhost\n  s2:\t\tp1\n  s3:\t p2\nhost:\n  p1:\t10.0.0.1\n  p2:\t-\n";
    let text = format!("site: {{server: [[s1:1, s2:2, s3:3]]}}\n{lines}");
    assert!(
        topology(text.as_bytes()).unwrap_err().starts_with("a.yml:8: not YAML: "),
        "a dash would begin a list"
    );
    let found = topology(text.replace("\t-", "\t::1").as_bytes()).unwrap();
    let found: Vec<_> =
        found.processes.iter().map(|process| (&process.name[..], &process.host[..])).collect();
    assert_eq!(found, [("localhost", "localhost"), ("p1", "10.0.0.1"), ("p2", "::1")]);
}

#[test]
fn a_tab_as_indentation_is_refused_by_name() {
    for text in [
        SHARD.replacen(", ", ",\n\t", 1),
        SHARD.replace("  server", "\tserver"),
        SHARD.replace("    - ", "\t- "),
        format!("{SHARD}raft:\n  tick_ms: 5\n\tdrain_ms: 5\n"),
    ] {
        let message = topology(text.as_bytes()).unwrap_err();
        assert!(message.contains(": not YAML: ") && message.contains("tab"), "{message}");
    }
}

#[test]
fn a_list_may_have_the_layout_of_json() {
    let plain = "site:\n  server: [[s1:1, s2:2]]\nprocess: {s1: localhost, s2: p1}\n";
    let spread = plain.replace("[[", "[\n    [").replace("]]", "]\n  ]");
    assert_eq!(topology(spread.as_bytes()), Ok(topology(plain.as_bytes()).unwrap()));
}

#[test]
fn a_scalar_keeps_its_spelling() {
    for word in ["007", "0x1F", "1.10", "1e3", "1_000", "+5", "-0", ".inf", "yes", "Off", "TRUE"] {
        let text =
            format!("{COMMENT}a: &a {word}\nb: *a\nc: &c {{d: {word} }}\n<<: *c\n{word}: {word}\n");
        let root = yaml::parse(&text).unwrap();
        let Value::Mapping(entries) = &root.value else { panic!("{root:?}") };
        for key in ["a", "b", "d", word] {
            let value = &entries.iter().find(|it| it.key == key).expect(key).value.value;
            assert_matches!(value, Value::Scalar(it) if it == word, "{word}: {value:?}");
        }
    }
}

#[test]
fn another_encoding_in_a_key_or_value_is_refused_with_its_line() {
    let refused = |key: &str| {
        Err(format!(
            "a.yml:2: {key}a character that is not UTF-8; expected a file saved as UTF-8; only comments may have \
             another encoding"
        ))
    };
    assert_eq!(topology(b"host:\n  p1: m\xfcnchen\n").map(|_| ()), refused("p1: "));
    assert_eq!(topology(b"host:\n  m\xfcnchen: 10.0.0.1\n").map(|_| ()), refused(""));
    assert_eq!(topology(b"\r\n- \"m\x81\"\n").map(|_| ()), refused(""));
}

#[test]
fn an_unprintable_character_is_refused_with_its_line_wherever_it_stands() {
    for (line, from, to) in
        [(5, "process", "\0process"), (7, "Z", "# \x1b"), (4, "s102:7002", "s102\0:7002")]
    {
        let text = format!("{SHARD}Z\n").replacen(from, to, 1);
        for text in [text.clone(), text.replace('\n', "\r\n"), text.replace('\n', "\r")] {
            let message = topology(text.as_bytes()).unwrap_err();
            assert!(message.starts_with(&format!("a.yml:{line}: not YAML: ")), "{message}");
            assert!(!message.contains(char::is_control), "{message:?}");
        }
    }
    let without_mark = topology(&utf_16(SHARD, u16::to_le_bytes)).unwrap_err();
    assert!(without_mark.ends_with("expected a YAML file in UTF-8"), "{without_mark}");
}

#[test]
fn a_no_break_space_is_named_where_the_file_is_no_yaml_for_it() {
    let text = "site: {server: [[s1:1]]}\nprocess:\n  s1:\u{a0}localhost\n  s2: p1\n";
    let message = topology(text.as_bytes()).unwrap_err();
    assert!(
        message.contains(", with a no-break space on line 3; expected a YAML file"),
        "{message}"
    );
}

#[test]
fn letter_case_means_nothing_in_an_ending_a_mode_and_a_keyword() {
    let raft = "raft: {durability: OS, preferred_leader: None, queue_bytes: 1 mib}\n";
    let plain = Files::with(&format!("{SHARD}mode: {{ab: raft}}\n{}", raft.to_lowercase()))
        .load(&[])
        .unwrap();
    let files =
        Files::with("").and("b.YML", format!("{SHARD}mode: {{ab: Raft}}\n{raft}").as_bytes());
    let other = files.load(&[]).unwrap();
    assert_eq!(
        (other.topology, other.settings, other.warnings),
        (plain.topology, plain.settings, Vec::new())
    );
}

/// What every process says of this host of p1.
fn refused(host: &str) -> String {
    let files = Files::with(&SHARD.replace("10.0.0.1", &format!("\"{host}\"")));
    let addresses = hosts(&files.path("a.yml")).unwrap();
    assert_eq!(addresses["p1"], host, "the map has what the file says");
    let error = files.load(&["-P", "p1"]).unwrap_err();
    assert_eq!(files.load(&[]).unwrap_err(), error);
    error
}

#[test]
fn a_host_that_can_not_be_dialled_is_refused_with_the_right_form() {
    for text in ["10.0.0.1:5000", "http://10.0.0.1", "http://10.0.0.1:5000/"] {
        let more = format!(
            "a.yml:6: host.p1: {text:?}, which is not a plain host name or address; expected only the host, here 10.0.0.1; \
             ports belong in site.server"
        );
        assert_eq!(refused(text), more);
    }
    let impossible = "a.yml:6: host.p1: \"127.0.0.300\", which is not a valid host; expected an IPv4 or IPv6 address, or a name";
    assert_eq!(refused("127.0.0.300"), impossible);
    assert_eq!(
        Files::with("site: {server: [[a:1]]}\nprocess: {a: \"p:1\"}\n").load(&["-P", "p:1"]).unwrap_err(),
        "a.yml:1: site.server[0][0]: process \"p:1\" has no host, and its name is not a valid host name; expected a line \"p:1: ADDRESS\" in \
         the section host"
    );
}

#[test]
fn a_mistyped_process_that_nobody_would_find_is_a_warning() {
    let text = SHARD.replace("s301: p2", "s301: P2").replace("s302: p2", "s302: P2");
    assert_eq!(
        Files::with(&text).load(&[]).unwrap().warnings,
        ["host: process \"P2\" has no entry, so its name is used as its host; the closest match is p2"]
    );
    let (without_hosts, _) = text.split_once("host:").unwrap();
    assert_eq!(
        Files::with(without_hosts).load(&[]).unwrap().warnings,
        Vec::<String>::new(),
        "all names are hosts"
    );
}
