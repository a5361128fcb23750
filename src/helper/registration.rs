//! Registering callbacks: before, between and after `setup` and `setup2`, and while running.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};

use crate::config::Configuration;
use crate::ids::{PartitionId, Slot};
use super::host::{
    CallbackRole, Callbacks, DigestCallback, ElectionCallback, ElectionSlot, FailoverHost, HostDatabase, LogCallback, OutcomeCallback, OutcomeSlot,
    PartitionCallbacks, PauseCallbacks, StepDownSlot,
};
use crate::types::snapshot::{OnStepDown, SaveMode};

use super::{directory, sole_executor, HelperError};

/// There are no more partitions than sites, and sites are numbered with 16 bits.
const PARTITIONS_MAX: u32 = 1 << 16;

/// Partition callbacks are forgotten at shutdown; the others are kept across lives.
static PARTITIONS: Mutex<BTreeMap<PartitionId, Arc<PartitionCallbacks>>> = Mutex::new(BTreeMap::new());
static ELECTION: LazyLock<Arc<ElectionSlot>> = LazyLock::new(Arc::default);
static OUTCOME: LazyLock<Arc<OutcomeSlot>> = LazyLock::new(Arc::default);
/// Forgotten at shutdown, with the partition callbacks.
static STEP_DOWN: Mutex<Option<Arc<StepDownSlot>>> = Mutex::new(None);
/// Forgotten at shutdown too.
static FAILOVER: Mutex<Option<Arc<dyn FailoverHost>>> = Mutex::new(None);
static HAS_READ_ONLY_LOGS: AtomicBool = AtomicBool::new(false);

/// Declares, until the shutdown, whether a C host's callbacks only read their logs. Rust's types show that by themselves.
pub(crate) fn set_read_only_logs(read_only: bool) {
    HAS_READ_ONLY_LOGS.store(read_only, Ordering::Release);
}

pub(crate) fn has_read_only_logs() -> bool {
    HAS_READ_ONLY_LOGS.load(Ordering::Acquire)
}

pub(super) fn step_down() -> Arc<StepDownSlot> {
    STEP_DOWN.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert_with(Arc::default).clone()
}

fn registered() -> MutexGuard<'static, BTreeMap<PartitionId, Arc<PartitionCallbacks>>> {
    PARTITIONS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Registers the callback of one role for one partition; the last one wins. While the partition is being
/// delivered it is used from the next log on, and the one that it replaces is dropped after the call that
/// is running. Any thread, also inside a callback.
///
/// # Errors
/// `Invalid` for a partition that the shard does not have.
pub fn register_log(role: CallbackRole, partition: u32, callback: LogCallback) -> Result<(), HelperError> {
    slot_of(partition)?.register(role, callback);
    Ok(())
}

/// Registers what saves and loads the database of a partition, or the whole one; the last one wins. Any thread, also inside a
/// callback.
///
/// # Errors
/// `Invalid` for a partition that the shard does not have.
pub fn register_database(partition: u32, database: Arc<dyn HostDatabase>) -> Result<(), HelperError> {
    slot_of(partition)?.register_database(database);
    Ok(())
}

/// Declares, until the shutdown, how every [`HostDatabase::save`] works. Unless the mode is `Blocking`, `save` passes its writer
/// to another thread and returns. A load and a shutdown then wait until that writer is finished or dropped, and after a live
/// scan so does the host's execution.
///
/// # Errors
/// `Order` if a database has already been registered under another mode.
pub fn set_save_mode(mode: SaveMode) -> Result<(), HelperError> {
    let (partitions, declarations) = (registered(), step_down());
    let before = declarations.save_mode();
    if mode != before && partitions.values().any(|slot| slot.has_database()) {
        return Err(HelperError::Order(format!(
            "set_save_mode: snapshot callbacks are already registered with the mode {before:?}; set one mode for all \
             partitions before the first registration"
        )));
    }
    declarations.set_save_mode(mode);
    Ok(())
}

/// Registers or removes the callback that hashes the database of a partition, or the whole database. Any thread, also inside a
/// callback.
///
/// # Errors
/// `Invalid` for a partition that the shard does not have.
pub fn register_digest(partition: u32, callback: Option<DigestCallback>) -> Result<(), HelperError> {
    slot_of(partition)?.register_digest(callback);
    Ok(())
}

/// The host keeps its database in files of its own, which have all logs of the partition through `slot`. Any thread, also inside a
/// callback.
///
/// # Errors
/// `Invalid` for a partition that the shard does not have, and after `setup2` for a slot that this process has not reached.
pub fn set_persisted(partition: u32, slot: u64) -> Result<(), HelperError> {
    if let Some(Err(reason)) = directory::running_port(partition).map(|port| port.check_persisted(Slot(slot))) {
        return Err(HelperError::Invalid(format!("mako_raft_set_persisted: {reason}")));
    }
    slot_of(partition)?.set_persisted(Slot(slot));
    Ok(())
}

/// Declares what the host does when it steps down, overriding `raft.on_step_down` until the shutdown. Any thread, also
/// inside a callback.
pub fn set_on_step_down(declaration: OnStepDown) {
    step_down().declare(declaration);
}

/// Registers the pause and resume callbacks until the shutdown, or removes them. Any thread, also inside a callback.
pub fn register_pause(callbacks: Option<Arc<dyn PauseCallbacks>>) {
    step_down().register_pause(callbacks);
}

/// Returns the host that was registered before.
pub(super) fn replace_failover(host: Option<Arc<dyn FailoverHost>>) -> Option<Arc<dyn FailoverHost>> {
    std::mem::replace(&mut *FAILOVER.lock().unwrap_or_else(PoisonError::into_inner), host)
}

fn slot_of(partition: u32) -> Result<Arc<PartitionCallbacks>, HelperError> {
    let count = directory::known_partitions().unwrap_or(PARTITIONS_MAX);
    if partition >= count {
        return Err(HelperError::Invalid(format!(
            "registering a callback: partition {partition} does not exist; the shard has partitions 0 to {}",
            count.saturating_sub(1)
        )));
    }
    Ok(registered().entry(PartitionId(partition)).or_default().clone())
}

/// Registers the election callback, or removes it. Kept across lives. Any thread, also inside a callback.
///
/// # Errors
/// None today.
pub fn register_election(callback: Option<ElectionCallback>) -> Result<(), HelperError> {
    ELECTION.register(callback);
    Ok(())
}

/// Registers the outcome callback, or removes it. Kept across lives. Any thread, also inside a callback.
///
/// # Errors
/// None today.
pub fn register_outcome(callback: Option<OutcomeCallback>) -> Result<(), HelperError> {
    OUTCOME.register(callback);
    Ok(())
}

/// Callbacks that nobody will call any more. Dropping it runs the host's destructors, which may wait for another
/// thread's call: not while the library's life is changing.
#[must_use]
pub(super) struct Forgotten(Vec<Arc<PartitionCallbacks>>, Option<Arc<StepDownSlot>>, Option<Arc<dyn FailoverHost>>);

impl Drop for Forgotten {
    fn drop(&mut self) {
        // An apply worker that was left alone may hold the slot as well.
        self.0.iter().for_each(|slot| slot.forget());
        self.1.iter().for_each(|slot| slot.register_pause(None));
        drop(self.2.take());
    }
}

/// Takes away, with a warning, what was registered for partitions that turn out not to exist.
pub(super) fn keep_below(partitions: u32) -> Forgotten {
    let beyond = registered().split_off(&PartitionId(partitions));
    if !beyond.is_empty() {
        let numbers: Vec<String> = beyond.keys().map(|partition| partition.to_string()).collect();
        log::warn!(
            "callbacks were registered for partitions {}, but the shard has {partitions} partitions",
            numbers.join(", ")
        );
    }
    Forgotten(beyond.into_values().collect(), None, None)
}

/// The slots that a new life's apply workers read, one per partition, so that later registrations reach them.
pub(super) fn callbacks(configuration: &Configuration) -> Callbacks {
    let mut registered = registered();
    let slots = (0..configuration.topology.partitions.len() as u32).map(PartitionId);
    Callbacks {
        partitions: slots.map(|p| (p, registered.entry(p).or_default().clone())).collect(),
        election: ELECTION.clone(),
        election_codes: sole_executor::election_codes(&configuration.settings),
        outcome: OUTCOME.clone(),
        step_down: step_down(),
        failover: FAILOVER.lock().unwrap_or_else(PoisonError::into_inner).clone(),
    }
}

/// Takes the partition callbacks away (contract section 3.8), with the pause callbacks and the declaration.
pub(super) fn forget_partitions() -> Forgotten {
    set_read_only_logs(false);
    let step_down = STEP_DOWN.lock().unwrap_or_else(PoisonError::into_inner).take();
    Forgotten(std::mem::take(&mut *registered()).into_values().collect(), step_down, replace_failover(None))
}
