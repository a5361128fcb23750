//! `setup`, `setup2`, `pre_shutdown_step`, `shutdown`: one life after the other.
//!
//! The states own what exists in them: only [`Life::Ready`] holds something that can be started, only
//! [`Life::Running`] something that can be drained or shut down. A transition takes the value out and
//! leaves [`Life::Changing`]; others that need the outcome wait for it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::config::{self, settings::WithoutChoice};
use crate::shard::{Instance, Lifecycle, Prepared};

use super::registration::Forgotten;
use super::{directory, epoch, network_client, refuse_in_callback, registration, sole_executor, submission, HelperError};

/// `action` of `setup2` for a process that leaves forming and the first campaign to others.
const ACTION_DO_NOT_CAMPAIGN: i32 = 1;
/// For callbacks that run when the process exits. Most take microseconds; one that waits for ever should not hold up the exit for long.
pub(crate) const EXIT_PATIENCE: Duration = Duration::from_secs(2);

const MORE_SHARDS: &str = "To run several shards in one process, start each with mako_raft_shard_start, or in Rust with Shard::start";

enum Life {
    /// Never set up, or cleanly shut down.
    Down,
    /// `setup` succeeded.
    Ready(Box<Prepared>),
    /// `setup2` starts the threads and the endpoint. Everything can be asked of it: a callback may run already.
    Starting(Arc<Lifecycle>),
    /// `setup2` succeeded.
    Running(Arc<Lifecycle>),
    /// Shutdown waits for what it ends. Nothing can be asked of it any more; its numbers can be read.
    Ending(Arc<Lifecycle>),
    /// A call is on its way between two of the others.
    Changing,
    /// Shutdown left a thread of the host's running: nothing can be started any more.
    Broken(String),
}

impl Life {
    /// A call has taken it, and leaves another.
    fn is_changing(&self) -> bool {
        matches!(self, Life::Changing | Life::Starting(_) | Life::Ending(_))
    }
}

static LIFE: Mutex<Life> = Mutex::new(Life::Down);
static CHANGED: Condvar = Condvar::new();
/// Set before the exit looks at [`LIFE`].
static EXITING: AtomicBool = AtomicBool::new(false);

/// The present state, once no other call is changing it.
fn settled_life() -> MutexGuard<'static, Life> {
    let life = LIFE.lock().unwrap_or_else(PoisonError::into_inner);
    CHANGED.wait_while(life, |life| life.is_changing()).unwrap_or_else(PoisonError::into_inner)
}

/// A transition under way; dropped without [`Transition::to`], it restores `Down` (a panic was caught).
struct Transition;

impl Transition {
    /// Takes the present state out.
    fn from(mut life: MutexGuard<'static, Life>) -> (Life, Transition) {
        (std::mem::replace(&mut *life, Life::Changing), Transition)
    }

    /// The same for the end of a life, which may take seconds: others see what is ending.
    fn to_the_end_of(mut life: MutexGuard<'static, Life>) -> (Life, Transition) {
        let meanwhile = match &*life {
            Life::Running(shard) => Life::Ending(shard.clone()),
            _ => Life::Changing,
        };
        (std::mem::replace(&mut *life, meanwhile), Transition)
    }

    /// What others see until it is over.
    fn meanwhile(&self, life: Life) {
        let former = std::mem::replace(&mut *LIFE.lock().unwrap_or_else(PoisonError::into_inner), life);
        // Outside the lock: it may be the last of a process that could not start.
        drop(former);
    }

    fn to(self, next: Life) {
        self.meanwhile(next);
    }
}

impl Drop for Transition {
    fn drop(&mut self) {
        let mut life = LIFE.lock().unwrap_or_else(PoisonError::into_inner);
        if life.is_changing() {
            *life = Life::Down;
        }
        drop(life);
        CHANGED.notify_all();
    }
}

/// The running library.
///
/// # Errors
/// `Order` before `setup2`, `ShutDown` from the beginning of shutdown on; the text names `call`.
pub(super) fn running(call: &str) -> Result<Arc<Instance>, HelperError> {
    match &*LIFE.lock().unwrap_or_else(PoisonError::into_inner) {
        Life::Starting(shard) | Life::Running(shard) => Ok(shard.instance().clone()),
        Life::Ending(_) => Err(HelperError::ShutDown),
        _ => Err(directory::not_running(call)),
    }
}

/// Runs `action`, and keeps `setup2` from starting meanwhile.
///
/// # Errors
/// `Order` if the replica has been started; the text names `call`.
pub(super) fn before_start<T>(call: &str, action: impl FnOnce() -> T) -> Result<T, HelperError> {
    refuse_in_callback(call)?;
    match *settled_life() {
        Life::Down | Life::Ready(_) => Ok(action()),
        _ => Err(HelperError::Order(format!("{call} must be called before setup2"))),
    }
}

/// The cluster of the replica, from `setup` until the shutdown.
pub(super) fn cluster() -> Option<crate::runtime::Cluster> {
    match &*LIFE.lock().unwrap_or_else(PoisonError::into_inner) {
        Life::Ready(prepared) => prepared.cluster(),
        Life::Starting(shard) | Life::Running(shard) | Life::Ending(shard) => shard.instance().cluster.clone(),
        Life::Down | Life::Changing | Life::Broken(_) => None,
    }
}

/// The library that runs, or that a shutdown is ending: to be looked at.
pub(super) fn instance() -> Option<Arc<Instance>> {
    match &*LIFE.lock().unwrap_or_else(PoisonError::into_inner) {
        Life::Starting(shard) | Life::Running(shard) | Life::Ending(shard) => Some(shard.instance().clone()),
        _ => None,
    }
}

/// Contract 3.2: reads and checks the configuration, opens storage; the names of this process's sites, the
/// last site of the file first. `arguments` begins with the program's name.
///
/// # Errors
/// `Invalid` with file, line and key; `Io` for a data directory; `Order` for a second `setup` without a
/// shutdown, after an unfinished one, or inside a callback. An error changes nothing.
pub fn setup(arguments: &[String]) -> Result<Vec<String>, HelperError> {
    refuse_in_callback("setup")?;
    let life = settled_life();
    if let Some(reason) = why_not_down(&life) {
        return Err(HelperError::Order(reason));
    }
    let (_, transition) = Transition::from(life);
    let prepared = prepare(arguments)?;
    let configuration = prepared.live.get();
    let names = configuration.topology.my_site_names();
    let forgotten = registration::keep_below(configuration.topology.partitions.len() as u32);
    sole_executor::begin_run(&configuration.topology);
    let former = directory::publish_configuration(prepared.live.clone());
    transition.to(Life::Ready(Box::new(prepared)));
    // The host's destructors run here, when others wait no more.
    drop((forgotten, former));
    Ok(names)
}

fn why_not_down(life: &Life) -> Option<String> {
    match life {
        Life::Down => None,
        Life::Ready(_) => Some(format!("setup was called a second time; call setup2, or shut down first. {MORE_SHARDS}")),
        Life::Running(..) => Some(format!("setup was called while the library runs; shut down first. {MORE_SHARDS}")),
        Life::Changing | Life::Starting(_) | Life::Ending(_) => {
            Some("setup was called while another call is starting or stopping the library".into())
        }
        Life::Broken(left) => Some(format!(
            "setup was called after a shutdown that left something running ({left}); restart the process"
        )),
    }
}

fn prepare(arguments: &[String]) -> Result<Prepared, HelperError> {
    let environment = |name: &str| std::env::var_os(name);
    let configuration = config::load(arguments, &environment)
        .map_err(|error| HelperError::Invalid(error.to_string()))?;
    crate::shard::check_start(&configuration, WithoutChoice::UseMemory)?;
    Ok(crate::shard::prepare(configuration)?)
}

/// Fails unless the process has a data directory or has chosen `raft.durability: memory`.
///
/// # Errors
/// `Invalid` with the remedy, or `Order` before `setup`.
pub fn require_storage_choice() -> Result<(), HelperError> {
    let configuration = directory::configuration().ok_or_else(directory::not_ready)?;
    configuration.check_storage(WithoutChoice::Refuse).map_err(|error| HelperError::Invalid(error.to_string()))
}

/// Contract 3.4: binds, starts to connect and elect, and returns without waiting for peers. `action` 1: do
/// not campaign at start. `shard_index` is for Mako's own messages and changes nothing.
///
/// # Errors
/// `Io` when the address can't be bound (it may be called again), `Order` before `setup`, a second time, or
/// inside a callback.
pub fn setup2(action: i32, shard_index: i32) -> Result<(), HelperError> {
    refuse_in_callback("setup2")?;
    let life = settled_life();
    if !matches!(*life, Life::Ready(_)) {
        return Err(match &*life {
            Life::Running(..) => HelperError::Order("setup2 was called a second time".into()),
            _ => directory::not_ready(),
        });
    }
    let (ready, transition) = Transition::from(life);
    let Life::Ready(mut prepared) = ready else { unreachable!("looked at it under the lock") };
    log::info!("starting: action {action}, shard index {shard_index}");
    match start(&mut prepared, action, &transition) {
        Ok(shard) => {
            transition.to(Life::Running(shard));
            Ok(())
        }
        Err(error) => {
            directory::withdraw_ports();
            transition.to(Life::Ready(prepared));
            Err(error.into())
        }
    }
}

fn start(prepared: &mut Prepared, action: i32, transition: &Transition) -> Result<Arc<Lifecycle>, crate::Error> {
    prepared.set_campaign_at_start(action != ACTION_DO_NOT_CAMPAIGN);
    let callbacks = registration::callbacks(&prepared.live.get());
    let (shard, threads) = Lifecycle::bind(prepared, Arc::new(callbacks))?;
    // Before the threads start: the election callback may submit, or ask for leadership, at once.
    directory::publish_ports(shard.instance().runtime.partitions());
    transition.meanwhile(Life::Starting(shard.clone()));
    if EXITING.load(Ordering::SeqCst) {
        // The exit may have looked before there was anything to end.
        shard.instance().runtime.end_callbacks(Duration::ZERO);
    }
    shard.start(threads).map(|()| shard)
}

/// Contract 3.7: stops accepting, drains for at most `raft.drain_ms`, reports the rest as lost. Deliveries
/// go on until [`shutdown`]. Does nothing before `setup2`, after a shutdown, or a second time.
///
/// # Errors
/// `Order` inside a callback. Otherwise as [`super::wait_for_submit`] on every partition, unless the host has a watermark.
pub fn pre_shutdown_step() -> Result<(), HelperError> {
    refuse_in_callback("pre_shutdown_step")?;
    let shard = match &*settled_life() {
        Life::Running(shard) => Some(shard.clone()),
        _ => None,
    };
    let Some(shard) = shard else { return Ok(()) };
    shard.drain();
    check_all_delivered(&shard)
}

/// A host with a watermark acknowledges no transaction before it is safe, so it has promised nothing about the others.
fn check_all_delivered(shard: &Lifecycle) -> Result<(), HelperError> {
    let partitions = shard.instance().runtime.partitions().iter();
    partitions.filter(|port| !port.uses_watermark()).try_for_each(|port| submission::check_all_delivered(port))
}

/// Contract 3.8: drains unless that was done, stops and joins every thread, frees the port, forgets the
/// partition callbacks; first it ends the server for network clients. Idempotent and bounded; safe without `setup`.
///
/// # Errors
/// `Order` inside a callback; `Unfinished` when callbacks, or `thread_local` destructors on the threads that made
/// them, were still running 10 s after it began, and again on each later call. `Lost` if the shutdown is complete, but a log
/// of a host without a watermark has been lost since `setup2`.
pub fn shutdown() -> Result<(), HelperError> {
    refuse_in_callback("shutdown")?;
    network_client::close();
    let (former, transition) = Transition::to_the_end_of(settled_life());
    match former {
        Life::Down | Life::Changing | Life::Starting(_) | Life::Ending(_) => {
            transition.to(Life::Down);
            Ok(())
        }
        Life::Broken(left) => {
            transition.to(Life::Broken(left.clone()));
            Err(HelperError::Unfinished(left))
        }
        Life::Ready(prepared) => {
            drop(prepared);
            let forgotten = end_life();
            transition.to(Life::Down);
            // The host's destructors run here, when others wait no more.
            drop(forgotten);
            Ok(())
        }
        Life::Running(shard) => match shard.end() {
            Ok(()) => {
                let forgotten = end_life();
                transition.to(Life::Down);
                drop(forgotten);
                log::info!("shut down");
                check_all_delivered(&shard)
            }
            Err(error) => {
                directory::note_shutdown();
                transition.to(Life::Broken(error.to_string()));
                Err(error.into())
            }
        },
    }
}

/// The process exits: when this returns no callback runs, but for the one that exits, and none begins any more. Waits for nothing
/// that another call does: that may be waiting for the callback that exits.
pub fn end_callbacks() {
    EXITING.store(true, Ordering::SeqCst);
    if let Some(instance) = instance() {
        instance.runtime.end_callbacks(EXIT_PATIENCE);
    }
    sole_executor::await_failure();
}

/// [`shutdown`], which also forgets what was registered for partitions since.
///
/// # Errors
/// As there, except that lost logs are none.
pub fn shutdown_and_forget() -> Result<(), HelperError> {
    match shutdown() {
        Ok(()) | Err(HelperError::Lost(_)) => drop(registration::forget_partitions()),
        Err(error) => return Err(error),
    }
    Ok(())
}

/// What is forgotten is to be dropped behind the transition.
fn end_life() -> Forgotten {
    directory::note_shutdown();
    epoch::reset();
    registration::forget_partitions()
}

/// The `host` section of a file as a map, process name to address. Needs no `setup`.
///
/// # Errors
/// `Invalid` when the file can't be read or has no such section.
pub fn hosts(file: &str) -> Result<BTreeMap<String, String>, HelperError> {
    config::hosts(file).map_err(|error| HelperError::Invalid(error.to_string()))
}
