//! Writes a member table as the YAML that a process is started with.

use std::fmt::Write as _;

use crate::config::sections;
use crate::config::yaml::{self, Value};
use crate::config::ConfigError;
use crate::types::members::MemberTable;

/// The sections that [`render`] writes.
const RENDERED: [&str; 4] = ["site", "process", "host", "membership"];
const LINE_DIGITS: usize = 96;

/// `text` as a YAML scalar. Any JSON string is one.
pub fn quote(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// The sections `site`, `process`, `host` and `membership`. Members that are leaving appear only in
/// the last.
pub fn render(table: &MemberTable) -> String {
    let mut sites = Vec::new();
    for member in table.staying() {
        sites.extend(member.sites.iter().map(|site| (site, member)));
    }
    sites.sort_by_key(|(site, _)| (site.partition, site.id));

    let mut text = "site:\n  server:\n".to_owned();
    for row in sites.chunk_by(|(a, _), (b, _)| a.partition == b.partition) {
        let entries =
            row.iter().map(|(site, it)| quote(&format!("{}:{}", site.name, it.address.port)));
        let _ = writeln!(text, "    - [{}]", entries.collect::<Vec<_>>().join(", "));
    }
    text += "process:\n";
    sites.sort_by_key(|(site, member)| (member.id, &site.name));
    sites.dedup_by_key(|(site, _)| &site.name);
    for (site, member) in sites {
        let _ = writeln!(text, "  {}: {}", quote(&site.name), quote(&member.name));
    }
    text += "host:\n";
    for member in table.staying() {
        let _ = writeln!(text, "  {}: {}", quote(&member.name), quote(&member.address.host));
    }
    let _ = writeln!(
        text,
        "membership:\n  # Version {}. Change it with mako-raft member.",
        table.version
    );
    text += "  table: |\n";
    for line in table.to_text().as_bytes().chunks(LINE_DIGITS) {
        let _ = writeln!(text, "    {}", String::from_utf8_lossy(line));
    }
    text
}

/// A replacement for those of `files` that describe the members. Returns the text, and the files
/// that it replaces. Their other sections are copied with their comments.
///
/// # Errors
/// A file cannot be read.
#[doc(hidden)]
pub fn rewrite(files: &[String], table: &MemberTable) -> Result<Rewritten, ConfigError> {
    let mut rewritten = Rewritten::default();
    let mut copied = String::new();
    for file in files {
        let (text, entries) = sections::read_file(file)?;
        let is_rendered = |key: &String| RENDERED.contains(&key.as_str());
        if !entries.iter().any(|entry| is_rendered(&entry.key)) {
            continue;
        }
        rewritten.replaces.push(file.clone());
        let lines: Vec<&str> = text.lines().collect();
        // Unindented comments belong to the section that follows them.
        let start = |line: usize| {
            let above = lines[..(line - 1).min(lines.len())].iter().rev();
            (line - 1).min(lines.len()) - above.take_while(|line| line.starts_with('#')).count()
        };
        let starts: Vec<usize> = entries.iter().map(|entry| start(entry.line)).collect();
        let ends = starts.iter().skip(1).copied().chain([lines.len()]);
        for ((entry, &start), end) in entries.iter().zip(&starts).zip(ends) {
            if is_rendered(&entry.key) {
                continue;
            }
            let section = lines.get(start..end).unwrap_or_default().iter();
            let section = section.take_while(|line| !line.starts_with("..."));
            let candidate = section.fold(copied.clone(), |text, line| text + line + "\n");
            // Flow style, an alias, or a key that two files have cannot be copied line by line.
            match last_key(&(render(table) + &candidate)) {
                Some(key) if key == entry.key && candidate != copied => copied = candidate,
                _ => rewritten.omitted.push(format!("{} of {file}", entry.key)),
            }
        }
    }
    rewritten.text = copied + &render(table);
    Ok(rewritten)
}

/// The result of [`rewrite`].
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct Rewritten {
    /// The new file.
    pub text: String,
    /// The files that it replaces.
    pub replaces: Vec<String>,
    /// The sections that the operator has to copy by hand.
    pub omitted: Vec<String>,
}

fn last_key(text: &str) -> Option<String> {
    match &yaml::parse(text).ok()?.value {
        Value::Mapping(entries) => Some(entries.last()?.key.clone()),
        _ => None,
    }
}
