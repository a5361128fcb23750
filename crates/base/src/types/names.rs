//! The names by which messages call processes.
//!
//! A [`ProcessId`] prints its name without being given a topology. Several shards may share a
//! program, so each has a table of names, and each thread knows which shard it works for.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{PoisonError, RwLock};

use super::ids::ProcessId;

type Table = BTreeMap<ProcessId, String>;

static TABLES: RwLock<BTreeMap<Scope, Table>> = RwLock::new(BTreeMap::new());

thread_local! {
    /// It has no destructor, because it may be read in a C++ `thread_local` destructor.
    static CURRENT: Cell<Scope> = const { Cell::new(Scope::NONE) };
}

/// Selects a table of names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Scope(u64);

/// Restores the thread's earlier scope when dropped.
pub struct Entered(Scope);

impl Scope {
    const NONE: Self = Self(0);

    pub fn current() -> Self {
        CURRENT.get()
    }

    #[must_use]
    pub fn enter(self) -> Entered {
        Entered(CURRENT.replace(self))
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(self.0);
    }
}

/// The table of one shard.
pub struct Names(Scope);

impl Default for Names {
    fn default() -> Self {
        Self::new()
    }
}

impl Names {
    pub fn new() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        Self(Scope(NEXT.fetch_add(1, Ordering::Relaxed)))
    }

    pub fn scope(&self) -> Scope {
        self.0
    }

    /// The names of removed processes stay, for messages about them.
    pub fn extend(&self, names: impl Iterator<Item = (ProcessId, String)>) {
        let mut tables = TABLES.write().unwrap_or_else(PoisonError::into_inner);
        tables.entry(self.0).or_default().extend(names);
    }

    /// The ids have another meaning from now on.
    pub fn replace(&self, names: impl Iterator<Item = (ProcessId, String)>) {
        TABLES.write().unwrap_or_else(PoisonError::into_inner).insert(self.0, names.collect());
    }
}

impl Drop for Names {
    fn drop(&mut self) {
        TABLES.write().unwrap_or_else(PoisonError::into_inner).remove(&self.0);
    }
}

/// Sets the names for threads that work for no shard.
pub(super) fn set_fallback(table: Table) {
    TABLES.write().unwrap_or_else(PoisonError::into_inner).insert(Scope::NONE, table);
}

pub fn lookup(process: ProcessId) -> Option<String> {
    let tables = TABLES.read().unwrap_or_else(PoisonError::into_inner);
    tables.get(&Scope::current())?.get(&process).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_shard_has_its_own_names() {
        let shards = ["east", "west"].map(|name| {
            let names = Names::new();
            names.extend([(ProcessId(900), name.to_owned())].into_iter());
            names
        });
        let east = shards[0].scope().enter();
        let west = shards[1].scope().enter();
        assert_eq!(ProcessId(900).to_string(), "process west");
        drop(west);
        assert_eq!(ProcessId(900).to_string(), "process east");
        drop(east);
        assert_eq!(ProcessId(900).to_string(), "process 900");
    }
}
