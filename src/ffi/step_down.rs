//! What the host does when it stops leading: its declaration, and its pause callback.

use std::ffi::c_void;
use std::ptr::null;
use std::sync::atomic::AtomicBool;
use std::sync::Arc;

use crate::helper::{self, HelperError, OnStepDown, PauseCallbacks};

use super::boundary::checked;
use super::callbacks::{mako_raft_destructor, Context};
use super::modules::Purpose;
use super::{exiting, mako_raft_status};

/// For mako_raft_set_on_step_down: the host promises nothing. A former leader never loads a
/// snapshot, and needs a restart before it leads again if one of its logs was lost or dropped.
pub const MAKO_RAFT_STEP_DOWN_UNKNOWN: i32 = 0;
/// The host rolls back every transaction whose log was not accepted.
pub const MAKO_RAFT_STEP_DOWN_UNDO: i32 = 1;
/// When the election callback returns from announcing a step-down, the host's workers have stopped
/// and dropped their batches. The library then replaces the database with a snapshot. The logs
/// after it go to the follower callback, so the host may see a slot twice.
pub const MAKO_RAFT_STEP_DOWN_RELOAD: i32 = 2;
/// The host applies a log only after its commit, so a lost or refused log leaves no trace, and its
/// save callbacks write committed state even while it leads. If it also registers pause callbacks,
/// it executes first, and promises only that it keeps uncommitted state apart by itself.
pub const MAKO_RAFT_STEP_DOWN_SAVES_AS_LEADER: i32 = 3;

/// Declares what the host does with executed transactions when it stops leading, as one of
/// MAKO_RAFT_STEP_DOWN_.... This overrides the setting raft.on_step_down.
///
/// Unless the value is MAKO_RAFT_STEP_DOWN_SAVES_AS_LEADER, the library assumes that the host executes
/// a transaction before it submits the log: see mako_raft_submit.
///
/// MAKO_RAFT_STEP_DOWN_RELOAD needs an election callback. It is ignored, with a warning, if
/// raft.election_codes silences `lost`.
///
/// Allowed at any time, and best called before mako_raft_setup2. Forgotten by a clean shutdown.
/// Errors: MAKO_RAFT_INVALID for any other value.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_set_on_step_down(declaration: i32) -> mako_raft_status {
    checked(|| declaration_of(declaration, "set_on_step_down").map(helper::set_on_step_down))
}

/// `name` is what an error message calls the value.
pub(super) fn declaration_of(value: i32, name: &str) -> Result<OnStepDown, HelperError> {
    match value {
        MAKO_RAFT_STEP_DOWN_UNKNOWN => Ok(OnStepDown::Unknown),
        MAKO_RAFT_STEP_DOWN_UNDO => Ok(OnStepDown::Undo),
        MAKO_RAFT_STEP_DOWN_RELOAD => Ok(OnStepDown::Reload),
        MAKO_RAFT_STEP_DOWN_SAVES_AS_LEADER => Ok(OnStepDown::SavesAsLeader),
        _ => Err(HelperError::Invalid(format!(
            "{name}: {value} is not a declaration; expected 0 (unknown), 1 (undo), 2 (reload) or \
             3 (saves_as_leader)"
        ))),
    }
}

/// Stops or restarts the host's workers. See mako_raft_register_pause.
pub type mako_raft_pause_callback = Option<unsafe extern "C" fn(context: *mut c_void)>;

struct Function {
    pointer: unsafe extern "C" fn(*mut c_void),
    has_returned: AtomicBool,
}

impl Function {
    fn new(pointer: unsafe extern "C" fn(*mut c_void)) -> Self {
        Self { pointer, has_returned: AtomicBool::new(false) }
    }
}

struct Registered {
    pause: Function,
    resume: Function,
    context: Context,
}

impl Registered {
    fn call(&self, function: &Function) {
        // A late pause may return after exit() has destroyed the host's static objects.
        if !exiting::is_over() {
            // SAFETY: the host gave this function for this context, which lives as long as `self`.
            exiting::call_host_alone(|| unsafe { (function.pointer)(self.context.pointer()) });
            exiting::note_first(&function.has_returned);
        }
    }
}

impl PauseCallbacks for Registered {
    fn pause(&self) {
        self.call(&self.pause);
    }

    fn resume(&self) {
        self.call(&self.resume);
    }
}

/// Registers the callbacks with which the library stops a leading host: before a planned leadership
/// transfer, which then refuses no log, and to save a snapshot if no follower can.
///
/// `pause` returns once the host's workers have stopped and have submitted everything that they
/// executed. Logs are still accepted meanwhile. If it takes longer than raft.pause_timeout_ms (5 s),
/// the transfer or save is cancelled. The pause also waits for the logs that are still queued. Outside
/// a cluster, each log that leaves the queues restarts the timeout, for up to 20 s in total.
///
/// `resume` follows every `pause` once, even a late one, and at the latest during mako_raft_shutdown
/// or exit(). After a transfer it follows the announcement of the step-down, so it must restart the
/// workers only if this process still leads. Both run on the thread of the election callback. No
/// pause begins after mako_raft_pre_shutdown_step.
///
/// Unless the host declares something else, this implies MAKO_RAFT_STEP_DOWN_RELOAD for a step-down
/// that was not planned, and is ignored whenever that declaration would be.
///
/// Allowed at any time; the last registration wins, and two null callbacks remove it. Forgotten by
/// a clean shutdown. Errors: MAKO_RAFT_INVALID if only one callback is null; the destructor has
/// then been called.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_register_pause(
    pause: mako_raft_pause_callback,
    resume: mako_raft_pause_callback,
    context: *mut c_void,
    destructor: mako_raft_destructor,
) -> mako_raft_status {
    let function = pause.map_or(null(), |pause| pause as *const c_void);
    let context = Context::new(context, destructor).with(function, Purpose::Log);
    checked(|| {
        helper::register_pause(match (pause.map(Function::new), resume.map(Function::new)) {
            (Some(pause), Some(resume)) => Some(Arc::new(Registered { pause, resume, context })),
            (None, None) => None,
            _ => {
                return Err(HelperError::Invalid(
                    "only one of the pause and resume callbacks is null; give both or neither"
                        .into(),
                ))
            }
        });
        Ok(())
    })
}
