//! The callbacks of a C host, as an implementation of [`Host`].

use std::ffi::{c_char, c_void};
use std::io::{self, Read, Write};
use std::mem::{offset_of, MaybeUninit};
use std::sync::atomic::AtomicBool;

use crate::ffi::callbacks::{
    mako_raft_destructor, mako_raft_election_callback, mako_raft_failure_callback, Context,
};
use crate::ffi::failover::callbacks::{
    self as failover, mako_raft_failover_callbacks, mako_raft_undo_callback,
};
use crate::ffi::modules::Purpose;
use crate::ffi::snapshot::save_mode_of;
use crate::ffi::step_down::{self, mako_raft_pause_callback};
use crate::ffi::{c_text, exiting, mako_raft_status};
use crate::shard::OnStepDown;
use crate::{
    Batch, Cancellation, Declarations, Digest, Error, Execution, ExecutionStart, Host, HostError,
    Log, SaveMode,
};

use super::digest::{mako_raft_digest_callback, DigestFunction};
use super::{checked, elements, not_null, required};

/// Receives a response or the state of a partition. Valid during the callback that was given it.
pub struct mako_raft_output<'a>(Stream<&'a mut dyn Write>);

/// Supplies the state of a partition. Valid during the callback that was given it.
pub struct mako_raft_input<'a>(Stream<&'a mut dyn Read>);

/// A committed log. It and its bytes are valid during the call of `apply`.
#[repr(C)]
pub struct mako_raft_committed_log {
    /// The partition that it was submitted to.
    pub partition: u32,
    /// Its number there: 1, 2, 3 and so on, the same on every replica.
    pub slot: u64,
    /// The submitted bytes. They are read-only.
    pub bytes: *const c_char,
    /// The number of bytes.
    pub length: usize,
    /// Whether the log was submitted through this handle.
    pub is_own: bool,
}

/// Applies a committed log. What it writes to `response` goes to the receipt of a log that was
/// submitted through this handle.
pub type mako_raft_apply_callback = Option<
    unsafe extern "C" fn(
        context: *mut c_void,
        log: *const mako_raft_committed_log,
        response: *mut mako_raft_output<'_>,
    ),
>;

/// The same for a host that can fail. False stops this replica, because a committed log cannot be
/// skipped. What it has written to `response` is then the reason.
pub type mako_raft_try_apply_callback = Option<
    unsafe extern "C" fn(
        context: *mut c_void,
        log: *const mako_raft_committed_log,
        response: *mut mako_raft_output<'_>,
    ) -> bool,
>;

/// Completes the logs of a partition that were applied since the last call, of which `slot` is the
/// last. False stops this replica. What it has written to `reason` then says why.
pub type mako_raft_end_batch_callback = Option<
    unsafe extern "C" fn(
        context: *mut c_void,
        partition: u32,
        slot: u64,
        reason: *mut mako_raft_output<'_>,
    ) -> bool,
>;

/// Returns the last slot of a partition that the host's own files hold, or 0.
pub type mako_raft_persisted_callback =
    Option<unsafe extern "C" fn(context: *mut c_void, partition: u32) -> u64>;

/// Returns the id that the host's own files hold, or 0 if they have none.
pub type mako_raft_files_id_callback = Option<unsafe extern "C" fn(context: *mut c_void) -> u64>;

/// Stores the id durably in the host's own files. After false, the replica does not start.
pub type mako_raft_set_files_id_callback =
    Option<unsafe extern "C" fn(context: *mut c_void, id: u64) -> bool>;

/// Begins a save of a partition, while no log of any partition is applied. One call of `save` follows
/// every call that returns true, even if the save has been cancelled meanwhile.
pub type mako_raft_capture_callback =
    Option<unsafe extern "C" fn(context: *mut c_void, partition: u32) -> bool>;

/// Writes the state of a partition. Unless the host sets `save_mode`, no log of any partition is
/// applied meanwhile. After false, the snapshot is discarded and another one is attempted later.
pub type mako_raft_write_state_callback = Option<
    unsafe extern "C" fn(
        context: *mut c_void,
        partition: u32,
        output: *mut mako_raft_output<'_>,
    ) -> bool,
>;

/// Replaces the state of a partition with what was saved, on this replica or another. It must read
/// all of it. After false it is called again later, and no log is applied meanwhile.
pub type mako_raft_read_state_callback = Option<
    unsafe extern "C" fn(
        context: *mut c_void,
        partition: u32,
        input: *mut mako_raft_input<'_>,
    ) -> bool,
>;

/// The database that a shard handle replicates. Zero it, then set `size` and `apply`, and the rest
/// as needed. Each partition has a thread that calls `apply`, `save` and `load`. The other
/// callbacks run in order on one more thread.
#[repr(C)]
pub struct mako_raft_host {
    /// sizeof(mako_raft_host), or sizeof(mako_raft_extended_host) if this is the base of one.
    pub size: usize,
    /// The first argument of every callback.
    pub context: *mut c_void,
    /// Called once: by mako_raft_shard_free, or before a start that fails returns.
    pub destructor: mako_raft_destructor,
    /// Required, unless the host has `try_apply` or `failover`.
    pub apply: mako_raft_apply_callback,
    /// Give both `save` and `load`, or neither. Without them the log on disk is compacted only up to
    /// the host's own files, if it has any.
    pub save: mako_raft_write_state_callback,
    /// See `save`.
    pub load: mako_raft_read_state_callback,
    /// Gets 1 when this replica has become the leader, and 0 when another has taken over or this
    /// one has failed.
    pub leadership_changed: mako_raft_election_callback,
    /// False: the database changes only in `apply`. True: the leader executes a transaction and
    /// then submits its log, as Mako does.
    pub executes_before_submit: bool,
    /// With `executes_before_submit`: one of MAKO_RAFT_STEP_DOWN_....
    pub on_step_down: i32,
    /// With `executes_before_submit`: both `pause` and `resume`, or neither. They work as in
    /// mako_raft_register_pause, and imply MAKO_RAFT_STEP_DOWN_RELOAD unless `on_step_down` is set.
    pub pause: mako_raft_pause_callback,
    /// See `pause`.
    pub resume: mako_raft_pause_callback,
}

/// A host with further callbacks. Zero it, set `base.size` to sizeof(mako_raft_extended_host), and
/// pass `&base` to the start.
#[repr(C)]
pub struct mako_raft_extended_host {
    /// The callbacks of every host.
    pub base: mako_raft_host,
    /// Replaces `base.apply`.
    pub try_apply: mako_raft_try_apply_callback,
    /// Called once if the disk or `try_apply` fails. Calls then return MAKO_RAFT_INTERNAL.
    pub replica_failed: mako_raft_failure_callback,
    /// For a host with its own files. The start calls it for each partition, on the caller's thread
    /// and before the handle exists. Delivery continues after that slot. It is called again after
    /// each `load`, on that thread. See mako_raft_shard_set_persisted.
    pub persisted: mako_raft_persisted_callback,
    /// One of MAKO_RAFT_SAVE_.... Unless it is MAKO_RAFT_SAVE_BLOCKING, `base.save` runs on a second
    /// thread of the partition while logs are applied, and must return as soon as a write fails.
    pub save_mode: i32,
    /// Required with MAKO_RAFT_SAVE_CAPTURED, to keep the state that `base.save` then writes.
    /// Optional with MAKO_RAFT_SAVE_LIVE_SCAN.
    pub capture: mako_raft_capture_callback,
    /// Optional. It is called for every partition; see mako_raft_shard_check.
    pub digest: mako_raft_digest_callback,
    /// Turns on failover with a watermark, as mako_raft_register_failover does. It replaces `apply`,
    /// `try_apply`, `pause`, `resume` and `on_step_down`. Receipts then have an empty response.
    pub failover: mako_raft_failover_callbacks,
    /// Optional, with `failover`. A deposed leader then needs no snapshot.
    pub undo: mako_raft_undo_callback,
    /// The newest format of its own logs and snapshots that this host can read, as in
    /// mako_raft_set_host_format. mako_raft_shard_host_format says which it may write.
    pub format: u32,
    /// With `failover`: the highest timestamp that this host can handle, as in
    /// mako_raft_set_timestamp_limit. 0 means that its timestamps do not run out.
    pub timestamp_limit: u64,
    /// The limit to assume for a member that has declared none. 0 means `timestamp_limit`.
    pub unreported_timestamp_limit: u64,
    /// Optional, so that many logs can share one transaction. Their receipts, and read barriers, wait
    /// until it has returned. The partition's thread calls it before it sleeps, stops or calls anything
    /// else, and at the latest after 1,024 logs, 4 MiB or 50 ms, but not after `try_apply` has failed.
    pub end_batch: mako_raft_end_batch_callback,
    /// For a host with its own files: both this and `set_files_id`, or neither. The start then refuses
    /// files that belong to another data directory.
    pub files_id: mako_raft_files_id_callback,
    /// Called before any log is applied, if the files are empty or imported. The id is below 2^63, and
    /// `load` must keep it.
    pub set_files_id: mako_raft_set_files_id_callback,
}

/// The values that `host.size` may have. The last is that of release 0.7.0.
const HOST_SIZES: [usize; 3] = [
    size_of::<mako_raft_host>(),
    size_of::<mako_raft_extended_host>(),
    offset_of!(mako_raft_extended_host, files_id),
];

/// The callbacks of a [`mako_raft_host`], with its context.
pub(super) struct ForeignHost {
    context: Context,
    apply: mako_raft_apply_callback,
    save: mako_raft_write_state_callback,
    load: mako_raft_read_state_callback,
    leadership_changed: mako_raft_election_callback,
    pause: mako_raft_pause_callback,
    resume: mako_raft_pause_callback,
    try_apply: mako_raft_try_apply_callback,
    replica_failed: mako_raft_failure_callback,
    persisted: mako_raft_persisted_callback,
    capture: mako_raft_capture_callback,
    end_batch: mako_raft_end_batch_callback,
    files_id: mako_raft_files_id_callback,
    set_files_id: mako_raft_set_files_id_callback,
    save_mode: SaveMode,
    digest: DigestFunction,
    execution: Execution,
    declarations: Declarations,
    failover: Option<failover::Callbacks>,
    /// For each callback above, whether it has returned once.
    has_returned: [AtomicBool; 13],
}

impl ForeignHost {
    /// Takes over the context, which is destroyed on an error.
    ///
    /// # Safety
    /// `host` is null, or points at a host, or at the base of an extended one if its size says so.
    pub unsafe fn new(host: *const mako_raft_host) -> Result<Self, Error> {
        // SAFETY: the size is the first field.
        let size = *unsafe { required(host.cast::<usize>(), "host") }?;
        let is_known = HOST_SIZES.contains(&size);
        // With a wrong size, only the context and its destructor are read.
        let length = if is_known { size } else { offset_of!(mako_raft_host, apply) };
        let mut copy = MaybeUninit::<mako_raft_extended_host>::zeroed();
        // SAFETY: the structure has that many bytes, and zero is valid for the remaining fields.
        let mako_raft_extended_host {
            base: host,
            try_apply,
            replica_failed,
            persisted,
            save_mode,
            capture,
            digest,
            failover,
            undo,
            format,
            timestamp_limit,
            unreported_timestamp_limit,
            end_batch,
            files_id,
            set_files_id,
        } = unsafe {
            copy.as_mut_ptr().cast::<u8>().copy_from_nonoverlapping(host.cast(), length);
            copy.assume_init()
        };
        let function = host.apply.map(|it| it as *const c_void).or(try_apply.map(|it| it as _));
        let function = function.or(failover.apply.map(|it| it as _));
        let context = Context::new(host.context, host.destructor)
            .with(function.unwrap_or_default(), Purpose::Shard);
        if !is_known {
            return Err(Error::Invalid(format!(
                "host.size is {size}; expected sizeof(mako_raft_host), which is {}, or \
                 sizeof(mako_raft_extended_host), which is {}. Rebuild a host that was compiled \
                 before release 0.7.0",
                HOST_SIZES[0], HOST_SIZES[1]
            )));
        }
        let failover =
            failover::Callbacks::new(failover, undo, "host.failover").map_err(Error::Invalid)?;
        if undo.is_some() && failover.is_none() {
            return Err(Error::Invalid("host.undo needs host.failover".to_owned()));
        }
        if files_id.is_some() != set_files_id.is_some() {
            let text =
                "only one of host.files_id and host.set_files_id is null; give both or neither";
            return Err(Error::Invalid(text.to_owned()));
        }
        let limits = (timestamp_limit, unreported_timestamp_limit);
        Ok(Self {
            context,
            apply: host.apply,
            save: host.save,
            load: host.load,
            leadership_changed: host.leadership_changed,
            pause: host.pause,
            resume: host.resume,
            try_apply,
            replica_failed,
            persisted,
            capture,
            end_batch,
            files_id,
            set_files_id,
            save_mode: checked_save_mode(save_mode, host.save.is_some(), capture.is_some())?,
            digest: DigestFunction::new(digest),
            declarations: declarations_of(format, limits, failover.is_some())?,
            execution: execution_of(&host, try_apply.is_some(), failover.is_some())?,
            failover,
            has_returned: Default::default(),
        })
    }

    /// Calls the callback with this number, unless it is null or the host's static objects are gone.
    fn call<F: Copy, T: Copy>(
        &self,
        number: usize,
        callback: Option<F>,
        call: impl FnOnce(F, *mut c_void) -> T + Copy,
    ) -> Option<T> {
        let (callback, context) =
            (callback.filter(|_| !exiting::is_over())?, self.context.pointer());
        let result = exiting::call_host(move || call(callback, context));
        exiting::note_first(&self.has_returned[number]);
        Some(result)
    }
}

fn checked_save_mode(value: i32, has_save: bool, has_capture: bool) -> Result<SaveMode, Error> {
    let problem = match save_mode_of(value, "host.save_mode").map_err(Error::Invalid)? {
        SaveMode::Blocking if has_capture => "host.capture needs another host.save_mode",
        SaveMode::Captured if !has_capture => "MAKO_RAFT_SAVE_CAPTURED needs host.capture",
        SaveMode::Captured | SaveMode::LiveScan if !has_save => "host.save_mode needs host.save",
        mode => return Ok(mode),
    };
    Err(Error::Invalid(problem.to_owned()))
}

fn declarations_of(
    format: u32,
    timestamp_limits: (u64, u64),
    has_failover: bool,
) -> Result<Declarations, Error> {
    let invalid = |text: &str| Err(Error::Invalid(text.to_owned()));
    let declarations = Declarations::default().with_format(format);
    match timestamp_limits {
        (0, 0) => Ok(declarations),
        (0, _) => invalid("host.unreported_timestamp_limit needs host.timestamp_limit"),
        _ if !has_failover => invalid("host.timestamp_limit needs host.failover"),
        (own, 0) => Ok(declarations.with_timestamp_limit(own, own)),
        (own, unreported) => Ok(declarations.with_timestamp_limit(own, unreported)),
    }
}

/// Also checks that the fields agree with each other.
fn execution_of(
    host: &mako_raft_host,
    has_try_apply: bool,
    has_failover: bool,
) -> Result<Execution, Error> {
    let invalid = |text: &str| Err(Error::Invalid(text.to_owned()));
    let declaration = step_down::declaration_of(host.on_step_down, "host.on_step_down");
    let declaration = declaration.map_err(|error| Error::Invalid(error.to_string()))?;
    if host.apply.is_none() && !has_try_apply && !has_failover {
        return invalid("host.apply is null");
    }
    if host.apply.is_some() && has_try_apply {
        return invalid("both host.apply and host.try_apply are given; give only one");
    }
    if host.save.is_some() != host.load.is_some() {
        return invalid("only one of host.save and host.load is null; give both or neither");
    }
    if host.pause.is_some() != host.resume.is_some() {
        return invalid("only one of host.pause and host.resume is null; give both or neither");
    }
    if has_failover {
        let has_apply = host.apply.is_some() || has_try_apply;
        if has_apply || host.pause.is_some() || declaration != OnStepDown::Unknown {
            return invalid(
                "host.failover replaces apply, try_apply, pause, resume and on_step_down",
            );
        }
        return Ok(Execution::WithWatermark);
    }
    match (host.executes_before_submit, host.pause, declaration) {
        (false, None, OnStepDown::Unknown) => Ok(Execution::AfterCommit),
        (false, ..) => invalid("host.pause and host.on_step_down need host.executes_before_submit"),
        (true, None, _) => Ok(Execution::BeforeSubmit(declaration)),
        (true, _, OnStepDown::Unknown | OnStepDown::Reload) => Ok(Execution::BeforeSubmitWithPause),
        (true, ..) => Ok(Execution::BeforeSubmitWithPauseAnd(declaration)),
    }
}

// SAFETY, for every call below: the host gave the function for this context, which lives as long as
// `self`. The other pointers are to local variables, and the header limits their use to the call.
impl Host for ForeignHost {
    fn apply(&self, _: Log<'_>) -> Vec<u8> {
        unreachable!("the library calls try_apply")
    }

    fn try_apply(
        &self,
        Log { partition, slot, bytes, is_own, timestamp, cut, .. }: Log<'_>,
    ) -> Result<Vec<u8>, HostError> {
        let (length, bytes) = (bytes.len(), bytes.as_ptr().cast());
        if let Some(callbacks) = &self.failover {
            let (timestamp, cut) = (timestamp.unwrap_or(0), cut.unwrap_or(failover::NO_CUT));
            let log = failover::mako_raft_failover_log {
                partition,
                slot,
                bytes,
                length,
                is_own,
                timestamp,
                cut,
            };
            callbacks.apply(&self.context, &log)?;
            return Ok(Vec::new());
        }
        let log = mako_raft_committed_log { partition, slot, bytes, length, is_own };
        let mut response = Vec::new();
        let mut output = mako_raft_output(Stream::new(&mut response));
        let (log, output) = (&raw const log, &raw mut output);
        self.call(0, self.apply, |apply, context| unsafe { apply(context, log, output) });
        let returned =
            self.call(6, self.try_apply, |apply, context| unsafe { apply(context, log, output) });
        answer(returned, response, "try_apply")
    }

    fn has_batches(&self) -> bool {
        self.end_batch.is_some()
    }

    fn end_batch(&self, Batch { partition, slot, .. }: Batch<'_>) -> Result<(), HostError> {
        let mut reason = Vec::new();
        let mut output = mako_raft_output(Stream::new(&mut reason));
        let output = &raw mut output;
        let returned = self.call(10, self.end_batch, |end, context| unsafe {
            end(context, partition, slot, output)
        });
        answer(returned, reason, "end_batch").map(drop)
    }

    fn save(&self, partition: u32, output: &mut dyn Write) -> io::Result<()> {
        let mut output = mako_raft_output(Stream::new(output));
        let pointer = &raw mut output;
        let saved =
            self.call(1, self.save, |save, context| unsafe { save(context, partition, pointer) });
        output.0.result(saved, "save")
    }

    fn save_mode(&self) -> SaveMode {
        self.save_mode
    }

    fn capture(&self, partition: u32) -> io::Result<()> {
        match self.call(9, self.capture, |capture, context| unsafe { capture(context, partition) })
        {
            Some(false) => Err(io::Error::other("the capture callback returned false")),
            Some(true) | None => Ok(()),
        }
    }

    fn load(&self, partition: u32, input: &mut dyn Read) -> io::Result<()> {
        let mut input = mako_raft_input(Stream::new(input));
        let pointer = &raw mut input;
        let loaded =
            self.call(2, self.load, |load, context| unsafe { load(context, partition, pointer) });
        input.0.result(loaded, "load")
    }

    fn has_digest(&self) -> bool {
        self.digest.exists()
    }

    fn digest(&self, partition: u32, cancellation: &Cancellation) -> Result<Digest, HostError> {
        Ok(unsafe { self.digest.call(&self.context, partition, cancellation) }?)
    }

    fn leadership_changed(&self, is_leader: bool) {
        let code = i32::from(is_leader);
        self.call(3, self.leadership_changed, |changed, context| unsafe { changed(context, code) });
    }

    fn replica_failed(&self, reason: &str) {
        let reason = c_text::own(reason);
        self.call(7, self.replica_failed, |failed, context| unsafe {
            failed(context, reason.as_ptr())
        });
    }

    fn persisted(&self, partition: u32) -> u64 {
        self.call(8, self.persisted, |ask, context| unsafe { ask(context, partition) }).unwrap_or(0)
    }

    fn files_id(&self) -> Option<u64> {
        self.call(11, self.files_id, |ask, context| unsafe { ask(context) })
    }

    fn set_files_id(&self, id: u64) -> Result<(), HostError> {
        match self.call(12, self.set_files_id, |set, context| unsafe { set(context, id) }) {
            Some(true) => Ok(()),
            _ => Err("set_files_id returned false".into()),
        }
    }

    fn execution(&self) -> Execution {
        self.execution
    }

    fn declarations(&self) -> Declarations {
        self.declarations
    }

    fn has_snapshots(&self) -> bool {
        self.save.is_some()
    }

    fn pause(&self) {
        self.call(4, self.pause, |pause, context| unsafe { pause(context) });
    }

    fn resume(&self) {
        self.call(5, self.resume, |resume, context| unsafe { resume(context) });
    }

    fn timestamp(&self, partition: u32, log: &[u8]) -> Option<u64> {
        self.failover.as_ref()?.timestamp(&self.context, partition, log)
    }

    fn start_executing(&self, start: ExecutionStart) {
        if let Some(callbacks) = &self.failover {
            callbacks.start_executing(&self.context, start);
        }
    }

    fn stop_executing(&self) {
        if let Some(callbacks) = &self.failover {
            callbacks.stop_executing(&self.context);
        }
    }

    fn has_undo(&self) -> bool {
        self.failover.as_ref().is_some_and(failover::Callbacks::has_undo)
    }

    fn undo(&self, cut: u64) -> Result<(), HostError> {
        Ok(self.failover.as_ref().ok_or("host.failover is null")?.undo(&self.context, cut)?)
    }

    /// A C host asks its handle for the cluster.
    fn join_cluster(&self, _: crate::Cluster) -> Result<(), HostError> {
        Ok(())
    }
}

/// What a callback has written is its response, or the reason if it has returned false.
fn answer(returned: Option<bool>, written: Vec<u8>, callback: &str) -> Result<Vec<u8>, HostError> {
    match returned {
        Some(false) if written.is_empty() => Err(format!("{callback} returned false").into()),
        Some(false) => Err(String::from_utf8_lossy(&written).into()),
        Some(true) | None => Ok(written),
    }
}

/// Keeps the first error, so that a callback that ignores a status cannot report success.
struct Stream<T> {
    inner: T,
    error: Option<io::Error>,
}

impl<T> Stream<T> {
    fn new(inner: T) -> Self {
        Self { inner, error: None }
    }

    fn attempt<R>(&mut self, operation: impl FnOnce(&mut T) -> io::Result<R>) -> Result<R, Error> {
        let result = operation(&mut self.inner);
        result.map_err(|error| Error::Unfinished(self.error.get_or_insert(error).to_string()))
    }

    /// The result of the callback that has used the stream.
    fn result(self, returned: Option<bool>, callback: &str) -> io::Result<()> {
        match (self.error, returned) {
            (Some(error), _) => Err(error),
            (None, Some(true)) => Ok(()),
            (None, _) => Err(io::Error::other(format!("the {callback} callback returned false"))),
        }
    }
}

/// Appends a copy of `length` bytes to a response or to a saved state.
///
/// Errors: MAKO_RAFT_UNFINISHED if the save has been cancelled or has failed, even if `length` is 0.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_output_write(
    output: *mut mako_raft_output<'_>,
    bytes: *const c_void,
    length: usize,
) -> mako_raft_status {
    checked(|| {
        not_null(output, "output")?;
        // SAFETY: the output of the running callback, and `length` bytes.
        let (output, bytes) = unsafe { (&mut *output, elements(bytes.cast(), length, "bytes")?) };
        output
            .0
            .attempt(|output| if length == 0 { output.flush() } else { output.write_all(bytes) })
    })
}

/// Reads the next `capacity` bytes of a saved state, and stores in `*length` how many there were.
/// That is less than `capacity` only at the end.
///
/// Errors: MAKO_RAFT_UNFINISHED if the snapshot is damaged or the load has been cancelled.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_input_read(
    input: *mut mako_raft_input<'_>,
    buffer: *mut c_void,
    capacity: usize,
    length: *mut usize,
) -> mako_raft_status {
    checked(|| {
        not_null(input, "input")?;
        not_null(buffer, "buffer")?;
        not_null(length, "length")?;
        // SAFETY: the input of the running callback, and room for `capacity` bytes, which are only written.
        let (input, mut rest) =
            unsafe { (&mut *input, std::slice::from_raw_parts_mut(buffer.cast::<u8>(), capacity)) };
        while !rest.is_empty() {
            match input.0.attempt(|input| input.read(rest))? {
                0 => break,
                read => rest = &mut rest[read..],
            }
        }
        // SAFETY: not null, so the caller's variable.
        unsafe { *length = capacity - rest.len() };
        Ok(())
    })
}
