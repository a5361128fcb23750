//! Keeps the configuration of a running process in line with the member table, and stores the table.

use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::thread::JoinHandle;

use crate::config::members::{self, MemberTable};
use crate::config::Configuration;
use crate::runtime::MemberObserver;
use crate::types::names::{Names, Scope};

/// The configuration with the present members.
pub(crate) struct LiveConfiguration {
    current: RwLock<(Arc<Configuration>, Arc<MemberTable>)>,
    /// The thread of the last save, which first waits for the one before it.
    saver: Mutex<Option<JoinHandle<()>>>,
    names: Names,
    has_one_group: bool,
}

impl LiveConfiguration {
    pub fn new(configuration: Configuration) -> Self {
        let (topology, names) = (&configuration.topology, Names::new());
        let processes = topology.processes.iter().chain(&topology.taken_out);
        names.extend(processes.map(|process| (process.id, process.name.clone())));
        let (table, has_one_group) = (topology.member_table(), topology.groups().len() == 1);
        let current = RwLock::new((Arc::new(configuration), table));
        Self { current, saver: Mutex::default(), names, has_one_group }
    }

    /// The scope in which messages use the names of this shard's processes.
    pub fn names(&self) -> Scope {
        self.names.scope()
    }

    /// All partitions have the same voters.
    pub fn has_one_group(&self) -> bool {
        self.has_one_group
    }

    /// A removed process keeps the last configuration that had it as a member.
    pub fn get(&self) -> Arc<Configuration> {
        self.current.read().unwrap_or_else(PoisonError::into_inner).0.clone()
    }

    /// The newest member table.
    pub fn table(&self) -> Arc<MemberTable> {
        self.current.read().unwrap_or_else(PoisonError::into_inner).1.clone()
    }

    /// Returns once the newest table has been stored.
    pub fn wait_until_saved(&self) {
        let saver = self.saver.lock().unwrap_or_else(PoisonError::into_inner).take();
        saver.into_iter().for_each(|saver| drop(saver.join()));
    }

    /// The event loop must not wait for a disk, and changes are too rare for a permanent thread.
    fn save_in_background(&self, path: &Path, table: &Arc<MemberTable>) {
        let mut saver = self.saver.lock().unwrap_or_else(PoisonError::into_inner);
        let (previous, own_path, own_table) = (saver.take(), path.to_owned(), table.clone());
        let spawned = std::thread::Builder::new().name("mako-raft-table".into()).spawn(move || {
            previous.into_iter().for_each(|previous| drop(previous.join()));
            save(&own_path, &own_table);
        });
        *saver = spawned.inspect_err(|_| save(path, table)).ok();
    }
}

impl MemberObserver for LiveConfiguration {
    fn members_changed(&self, table: &Arc<MemberTable>) {
        self.names.extend(table.members.iter().map(|member| (member.id, member.name.clone())));
        let list = table.members.iter().map(|member| {
            let leaving = if member.is_leaving { " (leaving)" } else { "" };
            format!("{} at {}{leaving}", member.name, member.address)
        });
        log::info!("members, version {}: {}", table.version, list.collect::<Vec<_>>().join(", "));

        let mut configuration = self.get();
        let before = configuration.topology.process(configuration.topology.me).clone();
        if let Some(me) = table.get(before.id) {
            if (&me.address.host, me.address.port) != (&before.host, before.listen_port) {
                log::warn!(
                    "this process now belongs at {}; stop it and start it there",
                    me.address
                );
            }
            configuration = Arc::new(configuration.with_members(table.clone(), me.id));
        }
        match &configuration.members_file {
            Some(path) => self.save_in_background(path, table),
            None => log::error!(
                "cannot store the member table: set raft.state_dir. Until then, restart this \
                 process only with the output of mako-raft member list --yaml"
            ),
        }
        *self.current.write().unwrap_or_else(PoisonError::into_inner) =
            (configuration, table.clone());
    }
}

fn save(path: &Path, table: &MemberTable) {
    if let Err(error) = members::save(path, table) {
        log::error!(
            "cannot store the member table in {}: {error}. Restart this process only with the \
             output of mako-raft member list --yaml",
            path.display()
        );
    }
}
