//! Finds a process in the member table of a named shard, if its files do not list it.
//!
//! Such a process does not know where to listen. A stand-in, which is a replica that stores nothing
//! and gets no link, therefore asks the listed members until one of them has the process in its table.

use std::io::{self, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use super::adapter::Adapter;
use super::state::StateWatch;
use super::{Error, Host, Lifecycle, Log, Prepared};
use crate::config::members::{Address, MemberChange, MemberTable, ShardId, Version};
use crate::config::settings::{BootstrapMode, Durability};
use crate::config::Configuration;
use crate::runtime::Threads;
use crate::sys::joining::rest;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// This blocks while the process is missing from both the files and the member table.
pub(crate) fn prepare(configuration: Configuration) -> Result<Prepared, Error> {
    if !configuration.is_unlisted() {
        return Prepared::of_listed(configuration);
    }
    let (search, threads) = Search::bind(configuration, None)?;
    search.stand_in.start(threads)?;
    let found = search.wait(|| false);
    search.stand_in.end()?;
    Prepared::of_listed(found?)
}

/// The owner starts and ends the stand-in.
pub(super) struct Search {
    configuration: Configuration,
    stand_in: Arc<Lifecycle>,
}

impl Search {
    /// `host` is only told of a failure.
    pub fn bind(
        mut configuration: Configuration,
        host: Option<Arc<dyn Host>>,
    ) -> Result<(Self, Threads), Error> {
        make_paths_absolute(&mut configuration);
        let mut prepared = Prepared::of_unlisted(stand_in(&configuration)?)?;
        let partitions = configuration.topology.partitions.len() as u32;
        let state = Arc::new(StateWatch::new(prepared.live.clone()));
        let host = Adapter::new(Arc::new(NoDatabase(host)), partitions, state);
        let (stand_in, threads) = Lifecycle::bind(&mut prepared, Arc::new(host))?;
        Ok((Self { configuration, stand_in }, threads))
    }

    pub fn configuration(&self) -> &Configuration {
        &self.configuration
    }

    pub fn stand_in(&self) -> &Arc<Lifecycle> {
        &self.stand_in
    }

    /// Blocks until the process is a member, and returns its configuration as that member.
    pub fn wait(&self, is_cancelled: impl Fn() -> bool) -> Result<Configuration, Error> {
        let Configuration { topology, arguments, .. } = &self.configuration;
        let listed: Vec<&str> = topology.processes.iter().map(|it| it.name.as_str()).collect();
        log::warn!(
            "the configuration lists {}, but not this process, {:?}; waiting until the shard has \
             a member with that name. If the name is mistyped, correct it and restart",
            listed.join(", "),
            arguments.process
        );
        let instance = self.stand_in.instance();
        while !is_cancelled() && instance.runtime.failure().is_none() {
            if instance.live.table().shard != ShardId::default() {
                let found = &instance.live.get().topology;
                return Ok(self.configuration.with_members(found.member_table(), found.me));
            }
            rest(POLL_INTERVAL);
        }
        Err(Error::ended(instance.runtime.failure()))
    }
}

/// The host may change its working directory during the search.
fn make_paths_absolute(Configuration { settings, arguments, .. }: &mut Configuration) {
    let paths = [
        &mut arguments.data_dir,
        &mut settings.data_dir,
        &mut settings.spill_dir,
        &mut settings.cluster,
        &mut settings.cluster_ca,
        &mut settings.tls.ca,
        &mut settings.tls.cert,
        &mut settings.tls.key,
    ];
    for path in paths.into_iter().flatten() {
        if let Ok(absolute) = std::path::absolute(&*path) {
            *path = absolute;
        }
    }
}

/// The configuration of the stand-in. It keeps a fixed status port, for the probes.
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
    settings.durability = Durability::Memory;
    settings.bootstrap = Some(BootstrapMode::Manual);
    Ok(own)
}

struct NoDatabase(Option<Arc<dyn Host>>);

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

    fn replica_failed(&self, reason: &str) {
        if let Some(host) = &self.0 {
            host.replica_failed(reason);
        }
    }

    fn has_snapshots(&self) -> bool {
        false
    }
}
