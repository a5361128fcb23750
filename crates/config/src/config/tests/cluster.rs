//! The cluster file.

use super::Files;
use crate::config::cluster::ClusterFile;

fn shard(port: u16) -> String {
    format!(
        "mode: {{cc: none, ab: raft}}\nsite: {{server: [[\"s1:{port}\"]]}}\nprocess: {{s1: \
         localhost}}\nhost: {{localhost: 127.0.0.1}}\nraft: {{cluster: cluster.yml}}\n"
    )
}

/// The place of the shard with this port, in a cluster of `b.yml` and `c.yml`.
fn place(port: u16, cluster: &str) -> Result<String, String> {
    let files = Files::with(&shard(port));
    for (name, text) in
        [("b.yml", &*shard(7001)), ("c.yml", &shard(7002)), ("cluster.yml", cluster)]
    {
        std::fs::write(files.path(name), text).unwrap();
    }
    let found = ClusterFile::of(&files.load(&["-P", "localhost"])?);
    Ok(found.map_err(|error| files.shortened(error.to_string()))?.unwrap().1.to_string())
}

#[test]
fn a_shard_finds_its_place_however_the_file_was_saved() {
    let text = "cluster:\n  name: orders\n  shards:\n    - b.yml\n    - [c.yml]\n";
    for text in [text.to_owned(), format!("\u{feff}{}", text.replace('\n', "\r\n"))] {
        assert_eq!(place(7002, &text).unwrap(), "shard 1 of 2 in the cluster \"orders\"");
    }
}

#[test]
fn a_mistake_is_named() {
    let many = format!("cluster: {{name: a, shards: [{}]}}", ["b.yml"; 257].join(", "));
    for (text, complaint) in [
        ("clusters: {}", "a section `cluster`"),
        ("cluster: orders", "a section `cluster`"),
        ("cluster: {shards: [b.yml, c.yml]}", "cluster.name"),
        ("cluster: {name: a, shard: [b.yml, c.yml]}", "the closest match is shards"),
        ("cluster: {name: a, shards: [b.yml]}", "a list of 1"),
        (&many, "a list of 257"),
        ("cluster: {name: a, shards: [b.yml, b.yml]}", "both have a process at 127.0.0.1:7001"),
        ("cluster: {name: a, shards: [b.yml, d.yml]}", "d.yml"),
        ("cluster: {name: a, shards: [b.yml, {c: d}]}", "the name of a file"),
        ("cluster: {name: a, shards: [b.yml, c.yml]}", "no shard has a process at 127.0.0.1:7003"),
    ] {
        let error = place(7003, text).unwrap_err();
        assert!(error.contains(complaint), "{text}: {error}");
    }
}

#[test]
fn a_listed_file_may_be_from_before_a_change_of_members() {
    let grown = shard(7002)
        .replace("\"]]", "\", \"s2:7009\"]]")
        .replace("localhost}", "localhost, s2: p1}");
    let files = Files::with(&grown.replace("127.0.0.1}", "127.0.0.1, p1: 127.0.0.1}"));
    let cluster = "cluster: {name: a, shards: [b.yml, c.yml]}";
    for (name, text) in
        [("b.yml", &*shard(7001)), ("c.yml", &shard(7002)), ("cluster.yml", cluster)]
    {
        std::fs::write(files.path(name), text).unwrap();
    }
    let (_, place) = ClusterFile::of(&files.load(&["-P", "p1"]).unwrap()).unwrap().unwrap();
    assert_eq!(place.shard, 1);
}

#[test]
fn a_cluster_section_of_the_host_does_not_make_a_cluster_file() {
    let files = Files::with(&shard(7001));
    for (text, expected) in [("cluster: {name: a}", true), ("cluster: east\nraft: {}", false)] {
        std::fs::write(files.path("other.yml"), text).unwrap();
        assert_eq!(ClusterFile::is_one(&files.path("other.yml")), expected, "{text}");
    }
}
