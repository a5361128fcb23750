//! The member table in configuration files.
//!
//! - `resolve.rs`: whether the files or a table describe the shard. Read this first
//! - `topology.rs`: a table as a topology, and the reverse
//! - `render.rs`: a table as YAML
//! - `saved.rs`: the files in which a process keeps its table and the record of its lineage

#[doc(hidden)]
pub mod other_shards;
mod render;
mod resolve;
mod saved;
#[cfg(test)]
mod tests;
mod topology;

pub(super) use render::quote;
pub use render::{render, rewrite, Rewritten};
pub(super) use resolve::{drop_removed_preference, embedded, resolve};
pub use saved::{
    read_history, read_lineage, remove_others, replace_file, save, save_named, shard_name_in,
    verify_directory,
};

#[doc(inline)]
pub use crate::types::members::{
    Address, MemberChange, MemberRecord, MemberRequest, MemberTable, ShardId, ShardName,
    SiteRecord, Version,
};

/// The members in the sections `site`, `process` and `host` of these files.
///
/// # Errors
/// The first mistake in those sections.
#[doc(hidden)]
pub fn written_in(files: &[String]) -> Result<std::sync::Arc<MemberTable>, super::ConfigError> {
    let (topology, _) = super::shard::topology(&super::sections::Sections::read(files)?, None)?;
    Ok(topology.member_table())
}

/// Checks the name and the address of a change that was not parsed from text.
#[doc(hidden)]
pub fn check(change: &MemberChange) -> Result<(), String> {
    if !super::sections::is_name(change.name()) || change.name().len() > 255 {
        let name = super::error::quoted(change.name());
        return Err(format!(
            "{name} is not a valid process name; expected 1 to 255 bytes without whitespace"
        ));
    }
    match change {
        MemberChange::Add(_, to) | MemberChange::Update(_, to) => {
            parse_address(&to.to_string()).map(drop)
        }
        MemberChange::Remove(_) => Ok(()),
    }
}

/// Parses `HOST:PORT`, where an IPv6 host is in brackets.
///
/// # Errors
/// What is wrong, and what would be right.
pub fn parse_address(text: &str) -> Result<Address, String> {
    let expected = || format!("{} is not HOST:PORT", super::error::quoted(text));
    let (host, port) = text.rsplit_once(':').ok_or_else(expected)?;
    let host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(host) => host,
        None if host.contains(':') => return Err(expected() + "; put an IPv6 address in brackets"),
        None => host,
    };
    let port = port.parse().ok().filter(|&port| port > 0);
    let port = port.ok_or_else(|| expected() + " with a port from 1 to 65535")?;
    super::host::check(host).map_err(|(found, right)| format!("{found}; expected {right}"))?;
    Ok(Address { host: host.to_owned(), port })
}
