//! Decides which members a starting process assumes.
//!
//! The files are the authority until the first membership change. After that, the newest table wins,
//! whether it is in the files' `membership` section or was saved by an earlier run. A data directory
//! keeps the table of its own lineage, whatever another one has written into the files. That of a
//! named shard has a table from the start, and so opens with any files that have the name.

use std::ffi::OsString;
use std::sync::Arc;

use super::saved::{read_lineage, Location, Saved};
use crate::config::error::quoted;
use crate::config::sections::Sections;
use crate::config::settings::{BootstrapMode, MovedFrom};
use crate::config::topology::Topology;
use crate::config::yaml::Value;
use crate::config::{ConfigError, Configuration, Place};
use crate::types::members::{MemberTable, ShardId, ShardName};

const KEY: &str = "membership.table";
const PRINT: &str = "mako-raft member list --yaml";

/// The table in the `membership` section.
pub fn embedded(sections: &Sections) -> Result<Option<MemberTable>, ConfigError> {
    let Some(given) = sections.membership.get("table") else { return Ok(None) };
    let table = match &given.node.value {
        Value::Scalar(text) => MemberTable::from_text(text).map_err(str::to_owned),
        _ => Err(given.node.described()),
    };
    let expected = format!("the section as {PRINT} prints it");
    table.map(Some).map_err(|found| ConfigError::new(given.place(), KEY, found, expected))
}

/// A file that `mako-raft member remove` has written must load, even if `raft.preferred_leader` still
/// names a site of that member. Takes such a setting out, and returns the warning.
pub fn drop_removed_preference(sections: &mut Sections, topology: &Topology) -> Option<String> {
    let given = sections.raft.get("preferred_leader")?;
    let Value::Scalar(name) = &given.node.value else { return None };
    let is_word = ["designated", "none"].iter().any(|word| name.eq_ignore_ascii_case(word));
    if is_word || topology.sites.iter().any(|site| site.name == *name) {
        return None;
    }
    let (place, name) = (given.place(), quoted(name));
    sections.raft.remove("preferred_leader");
    Some(format!(
        "{place}: raft.preferred_leader: no member has the site {name}, so the setting is ignored"
    ))
}

/// Returns `files` with the members of the newest table, or unchanged if there is none.
/// `is_process`: the caller is the process `files.topology.me`, and not an observer.
pub fn resolve(
    mut files: Configuration,
    embedded: Option<MemberTable>,
    is_process: bool,
    environment: &dyn Fn(&str) -> Option<OsString>,
) -> Result<Configuration, ConfigError> {
    let seed = files.topology.member_table();
    let location = Location::of(&files.settings, environment);
    let shard = embedded.as_ref().map_or(seed.shard, |table| table.shard);
    let saved = location.as_ref().map_or(Ok(Vec::new()), |it| it.tables(shard.fingerprint));
    // An observer may lack the right to read them, and can ask a replica instead.
    let saved = if is_process { saved? } else { saved.unwrap_or_default() };

    let shard_name = files.settings.shard_name.clone();
    let is_durable = files.settings.data_dir.is_some();
    if let Some(found) = saved.first()
        && is_process
        && is_durable
    {
        check_name(found, shard_name.as_ref())?;
    }

    let layouts = [seed.layout()].into_iter().chain(former_layout(&files)).collect::<Vec<_>>();
    let belongs = |Saved { table, shard_name: its_name, .. }: &Saved| match its_name {
        Some(_) => *its_name == shard_name,
        None => {
            table.shard == shard
                || embedded.is_none() && layouts.iter().any(|&layout| table.has_had(layout))
                || is_taken_over(&files, table)
        }
    };
    // The lineage that has removed this process may be gone, and the files cannot start another.
    let may_ask_again =
        is_process && !is_durable && files.settings.bootstrap == Some(BootstrapMode::Manual);
    let name = files.arguments.process.clone();
    let applies = |Saved { table, shard_name, .. }: &Saved| match table.is_seed() {
        // It was saved only to override other files.
        true => embedded.is_some() || shard_name.is_some() && *table != *seed,
        false => !may_ask_again || table.named(&name).is_some(),
    };
    let saved: Vec<_> = saved.into_iter().filter(|it| belongs(it) && applies(it)).collect();
    let (lineage, named_shard) = match (&location, saved.first()) {
        (Some(Location::DataDir(directory)), Some(Saved { table, shard_name, .. })) => {
            let record = read_lineage(directory).ok().flatten();
            let lineage = record.map(|record| record.lineage as u32).or(table.owner());
            (lineage, shard_name.as_ref().map(|_| table.shard))
        }
        _ => (None, None),
    };
    let is_ours = |table: &MemberTable| {
        table.owner().zip(lineage).is_none_or(|(its, ours)| its == ours)
            && named_shard.is_none_or(|ours| table.shard == ours)
    };
    let candidates = embedded.clone().filter(is_ours).map(|table| (None, table)).into_iter();
    let candidates = candidates.chain(saved.into_iter().map(|it| (Some(it.path), it.table)));
    let newest =
        candidates.reduce(|best, next| if next.1.supersedes(&best.1) { next } else { best });
    let Some((source, mut table)) = newest else {
        files.members_file = location.map(|location| location.file(&files));
        return Ok(files);
    };
    let source = source.map_or("the membership section".into(), |path| path.display().to_string());

    if let Some(moved) = translate_move(&files, &seed, &table, embedded.is_some())? {
        table = moved;
    } else if table.layout() != seed.layout() && shard_name.is_none() {
        files.warnings.push(format!(
            "the sections site, process and host differ from version {} of the member table in \
             {source}, which takes precedence; replace them with the output of {PRINT}. To start \
             a new shard instead, delete that table",
            table.version
        ));
    }
    let name = if is_process { &name } else { files.topology.name_of(files.topology.me) };
    let me = match table.named(name) {
        Some(member) => member.id,
        // Without data, a process of a named shard waits until it has been added.
        None if !is_process || shard_name.is_some() && lineage.is_none() => table.members[0].id,
        None => {
            let found =
                format!("{} is not a member of the shard, according to {source}", quoted(name));
            let start = match shard_name {
                Some(_) => "an empty data directory".to_owned(),
                None => format!("the output of {PRINT}"),
            };
            let expected =
                format!("a member; add it with mako-raft member add, and start it with {start}");
            return Err(ConfigError::new(Place::CommandLine, "-P", found, expected));
        }
    };
    let mut resolved = files.with_members(Arc::new(table), me);
    let [listed, actual] = [&files, &resolved].map(|it| it.topology.partitions.len());
    if listed > actual {
        resolved.warnings.push(format!(
            "site.server has {listed} rows, but the shard keeps the {actual} partitions in {source}, \
             so the others have no effect; to add partitions, use mako-raft restore --grow"
        ));
    }
    resolved.members_file = location.map(|location| location.file(&resolved));
    Ok(resolved)
}

/// A data directory may gain a name, but never loses or changes it.
fn check_name(saved: &Saved, configured: Option<&ShardName>) -> Result<(), ConfigError> {
    let Some(name) = saved.shard_name.as_ref().filter(|&name| Some(name) != configured) else {
        return Ok(());
    };
    let configured = configured.map_or("no name".to_owned(), |it| quoted(it.as_str()));
    let name = quoted(name.as_str());
    Err(ConfigError::new(
        Place::whole(&saved.path.display().to_string()),
        "raft.shard_name",
        format!("this data directory belongs to the shard {name}, but {configured} is configured"),
        format!("{name}, or another data directory. To rename a shard, restore its backup"),
    ))
}

fn former_layout(files: &Configuration) -> Option<u64> {
    files.former.as_ref().map(|former| former.member_table().layout())
}

/// `raft.moved_from` gives the fingerprint of the data directory that has this table.
fn is_taken_over(files: &Configuration, table: &MemberTable) -> bool {
    files.settings.data_dir.is_some()
        && files.settings.moved_from == Some(MovedFrom::Fingerprint(table.shard.fingerprint))
}

/// The next version of `table`, if `raft.moved_from` says that `wanted` follows it. Every process
/// with these files computes the same version, and the leader commits it.
fn translate_move(
    files: &Configuration,
    wanted: &MemberTable,
    table: &MemberTable,
    names_its_shard: bool,
) -> Result<Option<MemberTable>, ConfigError> {
    let takes_over = is_taken_over(files, table);
    let follows = former_layout(files) == Some(table.layout());
    // A forgotten setting must not repeat its change after a command has reverted it.
    if table.has_had(wanted.layout()) || !takes_over && !follows {
        return Ok(None);
    }
    let mut next = table.next_version();
    for known in &mut next.members {
        if let Some(member) = wanted.named(&known.name) {
            known.address = member.address.clone();
        }
    }
    if next.layout() != wanted.layout() {
        return Err(ConfigError::new(
            Place::whole(&files.arguments.files.join(", ")),
            "raft.moved_from",
            "other processes or partitions than the member table has",
            "only other hosts and ports; use mako-raft member to add or remove a process",
        ));
    }
    // However much changes, it must not outrank a version that the shard has committed meanwhile.
    next.version = table.next_version().version;
    if takes_over && !names_its_shard {
        // The directories may be copies of a shard that still runs, so this becomes another one.
        next = MemberTable { shard: ShardId { names: table.shard.names, ..wanted.shard }, ..next };
        next.earlier_layouts.clear();
    }
    Ok(Some(next))
}
