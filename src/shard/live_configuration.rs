//! Keeps the configuration of a running process in line with the member table, and stores the table
//! and the record of the lineage.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use super::save_queue::SaveQueue;
use crate::config::members::{self, other_shards, Address, MemberTable};
use crate::config::{description, Configuration};
use crate::ids::ProcessId;
use crate::runtime::{MemberObserver, MemberTexts};
use crate::sys::descriptors;
use crate::types::cluster::{Place, ShardMember};
use crate::types::introduction::LineageRecord;
use crate::types::lineage::history::HistoryRecord;
use crate::types::names::{Names, Scope};

/// The configuration with the present members.
pub(crate) struct LiveConfiguration {
    current: RwLock<(Arc<Configuration>, Arc<MemberTable>)>,
    /// The table with which this process was started, or from which it has taken its id.
    first: Mutex<Arc<MemberTable>>,
    saves: SaveQueue,
    names: Names,
    has_one_group: bool,
}

impl LiveConfiguration {
    pub fn new(configuration: Configuration) -> Self {
        let (topology, names) = (&configuration.topology, Names::new());
        let processes = topology.processes.iter();
        names.extend(processes.map(|process| (process.id, process.name.clone())));
        let (table, has_one_group) = (topology.member_table(), topology.groups().len() == 1);
        let current = RwLock::new((Arc::new(configuration), table.clone()));
        Self {
            current,
            first: Mutex::new(table),
            saves: SaveQueue::default(),
            names,
            has_one_group,
        }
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

    /// Continues as if the process had been started with `configuration`.
    pub fn replace(&self, configuration: Configuration) {
        let table = configuration.topology.member_table();
        self.names.replace(table.members.iter().map(|member| (member.id, member.name.clone())));
        *self.first.lock().unwrap_or_else(PoisonError::into_inner) = table.clone();
        *self.current.write().unwrap_or_else(PoisonError::into_inner) =
            (Arc::new(configuration), table);
    }

    /// The texts of the current members, by name.
    pub fn name_texts(&self, texts: &MemberTexts) -> BTreeMap<String, String> {
        let (own, table) = ((self.get().topology.me, texts.own.clone()), self.table());
        let all = texts.peers.iter().chain([&own]).filter(|(_, text)| !text.is_empty());
        all.filter_map(|(id, text)| Some((table.get(*id)?.name.clone(), text.as_str().to_owned())))
            .collect()
    }

    fn first(&self) -> Arc<MemberTable> {
        self.first.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns once the newest table has been stored.
    pub fn wait_until_saved(&self) {
        self.saves.flush();
    }

    /// Lets the command find this replica by its data directory. The replica can run without that.
    pub fn save_description(&self, data_dir: &Path) {
        let store = || description::store(&self.get(), data_dir);
        if let Err(error) = descriptors::with_standard_taken(store) {
            log::warn!(
                "cannot describe this replica in {}: {error}; give the mako-raft command the \
                 control socket instead of this directory",
                data_dir.display()
            );
        }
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
        if let Some(me) = table.get(before.id).filter(|me| me.name == before.name) {
            if (&me.address.host, me.address.port) != (&before.host, before.listen_port) {
                log::warn!(
                    "this process has been moved to {}; stop it and start it there",
                    me.address
                );
            }
            configuration = Arc::new(configuration.with_members(table.clone(), me.id));
        }
        *self.current.write().unwrap_or_else(PoisonError::into_inner) =
            (configuration, table.clone());

        // An empty process stores no table otherwise. This one gives it its new id at the next start.
        let first = self.first();
        let started_at = first.get(before.id).map(|me| &me.address);
        let successor = table.named(&before.name).filter(|it| it.id > before.id);
        if successor.zip(started_at).is_some_and(|(it, address)| it.address.is_same(address)) {
            self.save_members(table);
        }
    }

    fn renumbered(&self, table: &Arc<MemberTable>, me: ProcessId) {
        log::info!("the member table of the shard takes precedence over the files");
        self.replace(self.get().with_members(table.clone(), me));
    }

    fn store_members(&self) -> Result<Arc<MemberTable>, String> {
        let (configuration, table) = (self.get(), self.table());
        if let Some(path) = &configuration.members_file {
            let name = configuration.settings.shard_name.as_ref();
            self.saves.run(|| members::save_named(path, &table, name)).map_err(|error| {
                format!("cannot store the member table in {}: {error}", path.display())
            })?;
        }
        Ok(table)
    }

    fn save_members(&self, table: &Arc<MemberTable>) {
        let configuration = self.get();
        let Some(path) = configuration.members_file.clone() else {
            return log::error!(
                "cannot store the member table: set raft.state_dir. Until then, restart this \
                 process only with the output of mako-raft member list --yaml"
            );
        };
        // With this table, the old machine would claim the new address after a restart.
        let host = |table: &MemberTable| {
            Some(Address::comparable_host(&table.get(configuration.topology.me)?.address.host))
        };
        if host(table).is_some() && host(table) != host(&self.first()) {
            return;
        }
        let (table, is_other_lineage) = (table.clone(), self.first().supersedes(table));
        self.saves.submit(move || {
            let name = configuration.settings.shard_name.as_ref();
            let cleared =
                if is_other_lineage { members::remove_others(&path, &table, name) } else { Ok(()) };
            if let Err(error) = members::save_named(&path, &table, name).and(cleared) {
                log::error!(
                    "cannot store the member table in {}: {error}. Restart this process only with \
                     the output of mako-raft member list --yaml",
                    path.display()
                );
            }
        });
    }

    fn save_history(&self, record: &HistoryRecord) {
        let Some(beside) = self.get().members_file.clone() else { return };
        let (path, text) = (beside.with_file_name(HistoryRecord::FILE_NAME), record.to_string());
        self.saves.submit(move || {
            if let Err(error) = members::replace_file(&path, &text) {
                log::warn!("cannot store the history of terms in {}: {error}", path.display());
            }
        });
    }

    fn save_other_shards(&self, place: &Place, voters: &[Vec<ShardMember>]) {
        let Some(path) = self.get().members_file.as_deref().map(other_shards::path) else {
            return log::warn!("cannot store the members of the other shards: set raft.state_dir");
        };
        let (place, voters) = (place.clone(), voters.to_vec());
        self.saves.submit(move || {
            if let Err(error) = other_shards::save(&path, &place, &voters) {
                log::warn!(
                    "cannot store the members of the other shards in {}: {error}; update their \
                     files before this process restarts",
                    path.display()
                );
            }
        });
    }

    fn save_lineage(&self, record: LineageRecord) {
        let Some(beside) = self.get().members_file.clone() else { return };
        let path = beside.with_file_name(LineageRecord::FILE_NAME);
        self.saves.submit(move || {
            if let Err(error) = members::replace_file(&path, &record.to_string()) {
                log::warn!(
                    "cannot store the age and state of the lineage in {}: {error}",
                    path.display()
                );
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::mpsc;

    use super::*;
    use crate::config::Builder;

    #[test]
    fn saves_stay_in_order_and_are_awaited_while_another_thread_waits_too() {
        let configuration = Builder::new("a").member("a", "127.0.0.1:7001").build().unwrap();
        let (live, place) = (LiveConfiguration::new(configuration), tempfile::tempdir().unwrap());
        let (is_done, (sender, results)) = (AtomicBool::new(false), mpsc::channel());
        let saved: Vec<_> = std::thread::scope(|scope| {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    live.wait_until_saved();
                    std::thread::yield_now();
                }
            });
            for number in 0..200 {
                let (path, sender) = (place.path().join("file"), sender.clone());
                live.saves.submit(move || {
                    let result = members::replace_file(&path, "text");
                    sender.send(result.map(|()| number).map_err(|error| error.kind())).unwrap();
                });
            }
            live.wait_until_saved();
            is_done.store(true, Ordering::Relaxed);
            results.try_iter().collect()
        });
        assert_eq!(saved, Vec::from_iter((0..200).map(Ok)));
    }
}
