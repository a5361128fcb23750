//! Finds a process in the member table of a named shard, if its files do not list it.
//!
//! Such a process does not know where to listen. A temporary replica, which stores nothing and gets
//! no link, therefore asks the listed members until one of them has the process in its table.

use std::io::{self, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use super::adapter::Adapter;
use super::state::StateWatch;
use super::{Error, Host, Lifecycle, Log, Prepared};
use crate::config::members::{Address, MemberChange, MemberTable, ShardId, Version};
use crate::config::settings::BootstrapMode;
use crate::config::Configuration;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// This blocks while the process is missing from both the files and the member table.
pub(crate) fn prepare(configuration: Configuration) -> Result<Prepared, Error> {
    match configuration.is_unlisted() {
        true => Prepared::of_listed(await_listing(&configuration)?),
        false => Prepared::of_listed(configuration),
    }
}

/// Blocks until the process is a member, and returns its configuration as that member.
fn await_listing(configuration: &Configuration) -> Result<Configuration, Error> {
    let mut prepared = Prepared::of_unlisted(stand_in(configuration)?)?;
    let (live, partitions) = (prepared.live.clone(), configuration.topology.partitions.len());
    let state = Arc::new(StateWatch::new(live.clone()));
    let host = Adapter::new(Arc::new(NoDatabase), partitions as u32, state);
    let (lifecycle, threads) = Lifecycle::bind(&mut prepared, Arc::new(host))?;
    lifecycle.start(threads)?;
    let runtime = &lifecycle.instance().runtime;
    while live.table().shard == ShardId::default() && runtime.failure().is_none() {
        std::thread::sleep(POLL_INTERVAL);
    }
    let found = live.get();
    lifecycle.end()?;
    match runtime.failure() {
        None => Ok(configuration.with_members(found.topology.member_table(), found.topology.me)),
        reason => Err(Error::ended(reason)),
    }
}

/// The configuration of the temporary replica. It keeps a fixed status port, for the probes.
fn stand_in(configuration: &Configuration) -> Result<Configuration, Error> {
    let name = &configuration.arguments.process;
    let addition = MemberChange::Add(name.clone(), Address { host: name.clone(), port: 1 });
    let table = addition.apply(&configuration.topology.member_table()).map_err(Error::Invalid)?;
    let table = MemberTable { shard: ShardId::default(), version: Version::default(), ..table };
    let me = table.members[table.members.len() - 1].id;

    let mut own = configuration.with_members(Arc::new(table), me);
    (own.members_file, own.arguments.data_dir, own.arguments.control) = (None, None, false);
    let settings = &mut own.settings;
    let places = std::mem::replace(&mut settings.listen, vec![("127.0.0.1".to_owned(), Some(0))]);
    if settings.status_listen.is_none() && settings.control_port.is_some() {
        let host = places.into_iter().next().map_or("*".to_owned(), |(host, _)| host);
        settings.status_listen = Some(vec![(host, None)]);
    }
    (settings.data_dir, settings.spill_bytes, settings.cluster) = (None, 0, None);
    (settings.restore, settings.bootstrap) = (None, BootstrapMode::Manual);
    Ok(own)
}

struct NoDatabase;

impl Host for NoDatabase {
    fn apply(&self, _log: Log<'_>) -> Vec<u8> {
        Vec::new()
    }

    fn save(&self, _partition: u32, _output: &mut dyn Write) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn load(&self, _partition: u32, _input: &mut dyn Read) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn has_snapshots(&self) -> bool {
        false
    }
}
