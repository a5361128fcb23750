//! Snapshots: the state of the host's database, its save and load callbacks, and what they call.

use std::ffi::{c_char, c_void};
use std::ptr::null;
use std::sync::Arc;

use bytes::Bytes;

use crate::helper::{self, HelperError, HostDatabase, SaveMode, StateReader, StateWriter};
use crate::ids::{PartitionId, Slot};

use super::boundary::{checked, not_null, reading};
use super::c_text;
use super::callbacks::{mako_raft_destructor, Context};
use super::exiting::call_host_alone;
use super::mako_raft_status;
use super::modules::Purpose;

/// Whether this process's database has received all logs. New values may be added at the end.
#[repr(i32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum mako_raft_database_state {
    /// Not known yet: before mako_raft_setup2, and until this process has made contact with its
    /// shard.
    MAKO_RAFT_DATABASE_UNKNOWN = -1,
    /// The database lacks logs. This process votes and stores the Raft log as a witness, but its
    /// callbacks receive no more logs and it does not lead until the host has loaded a snapshot
    /// (mako_raft_register_database). This value is also returned if the shard has continued
    /// without this process: its status is then `removed`, `replaced`, `superseded` or `halted`.
    MAKO_RAFT_DATABASE_MISSING = 0,
    /// The callbacks receive every log, starting with the first. They may not have received the
    /// latest ones yet.
    MAKO_RAFT_DATABASE_COMPLETE = 1,
}

/// Returns the last known state of this process's database for `partition`. It does not block. A
/// complete database can miss logs later if its callbacks or its connection are so slow that the
/// other replicas stop waiting for it (raft.slow_member_ms). Between a shutdown and the next setup,
/// it returns the state of the previous incarnation. For a partition that has no replica in this
/// process, it returns MAKO_RAFT_DATABASE_UNKNOWN.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_get_database_state(partition: u32) -> mako_raft_database_state {
    use mako_raft_database_state::*;
    reading(MAKO_RAFT_DATABASE_UNKNOWN, || match helper::has_complete_database(partition) {
        None => MAKO_RAFT_DATABASE_UNKNOWN,
        Some(false) => MAKO_RAFT_DATABASE_MISSING,
        Some(true) => MAKO_RAFT_DATABASE_COMPLETE,
    })
}

/// Receives the state of a partition while the host saves it. The host owns it from the call of its
/// mako_raft_save_callback until it calls mako_raft_state_finish.
pub struct mako_raft_state_writer(StateWriter);

/// Supplies the state of a partition while the host loads it. It is valid only during the call of
/// the mako_raft_load_callback, and only on that thread.
pub struct mako_raft_state_reader(*mut StateReader);

/// Saves the host's database, which must reflect exactly the logs that were delivered to this
/// process's callbacks. `slot` is the slot of the partition's last log in the snapshot.
///
/// Called on the partition's own thread. No log of any partition is delivered in this process
/// meanwhile: all partitions have reached the same point in the Raft log, and wait there until
/// every partition's save callback has returned. A host that can keep a point-in-time copy may
/// return at once and write the copy from its own thread. To read the live database on that thread
/// instead, see mako_raft_set_save_mode.
///
/// The host owns `writer` until it passes it to mako_raft_state_finish, during this call or later.
pub type mako_raft_save_callback = Option<
    unsafe extern "C" fn(
        context: *mut c_void,
        partition: u32,
        slot: u64,
        writer: *mut mako_raft_state_writer,
    ),
>;

/// Loads what this partition's save callback wrote, in this process or another. It replaces the whole
/// database with its state after the log with this slot, and delivery continues with the next slot.
/// The snapshot is already in the local store, and with raft.data_dir it is durable.
///
/// Called on the partition's own thread, while no log callback of any partition runs: at the start, if
/// this process has missed logs or is far behind, and to reload a former leader (MAKO_RAFT_STEP_DOWN_RELOAD). Returns true
/// if everything was read and loaded. After false, or a failed read, it is called again later.
/// Leadership is never announced, and no log delivered, before all partitions are loaded.
pub type mako_raft_load_callback = Option<
    unsafe extern "C" fn(
        context: *mut c_void,
        partition: u32,
        slot: u64,
        reader: *mut mako_raft_state_reader,
    ) -> bool,
>;

struct CallbacksOfDatabase {
    save: unsafe extern "C" fn(*mut c_void, u32, u64, *mut mako_raft_state_writer),
    load: unsafe extern "C" fn(*mut c_void, u32, u64, *mut mako_raft_state_reader) -> bool,
    saves_as_leader: bool,
    context: Context,
}

impl HostDatabase for CallbacksOfDatabase {
    fn save(&self, partition: PartitionId, slot: Slot, writer: StateWriter) {
        let writer = Box::into_raw(Box::new(mako_raft_state_writer(writer)));
        // SAFETY: the context lives as long as this value, and the writer until the host gives it back.
        call_host_alone(|| unsafe {
            (self.save)(self.context.pointer(), partition.0, slot.0, writer)
        });
    }

    fn load(
        &self,
        partition: PartitionId,
        slot: Slot,
        reader: &mut StateReader,
    ) -> Result<(), String> {
        let mut reader = mako_raft_state_reader(reader);
        let reader = &raw mut reader;
        // SAFETY: the context lives as long as this value, and the reader during the call.
        let has_loaded = call_host_alone(|| unsafe {
            (self.load)(self.context.pointer(), partition.0, slot.0, reader)
        });
        has_loaded.then_some(()).ok_or_else(|| {
            format!("the load callback of partition {partition} rejected the snapshot")
        })
    }

    fn saves_as_leader(&self) -> bool {
        self.saves_as_leader
    }
}

/// Registers the callbacks that save and load the host's database. If a process restarts without
/// its in-memory state and the shard no longer has all logs, they let it load a snapshot from
/// another process and become eligible to lead again.
///
/// One registration, for example that of partition 0, may cover the whole database. Alternatively,
/// each partition has its own, and all are saved at the same point. All processes of the shard must
/// register the same partitions.
///
/// `saves_as_leader` declares that `save` writes only committed state, even on the leader. Pass
/// false if the host executes before it submits, as Mako does. A leader then saves only while it is
/// paused (mako_raft_register_pause). Passing true in every registration implies
/// MAKO_RAFT_STEP_DOWN_SAVES_AS_LEADER.
///
/// Allowed at any time; the last registration of a partition wins. Forgotten by a clean shutdown.
/// Errors: MAKO_RAFT_INVALID for a null callback or an unknown partition; the destructor has then been
/// called.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_register_database(
    partition: u32,
    save: mako_raft_save_callback,
    load: mako_raft_load_callback,
    saves_as_leader: bool,
    context: *mut c_void,
    destructor: mako_raft_destructor,
) -> mako_raft_status {
    let function = save.map_or(null(), |save| save as *const c_void);
    let context = Context::new(context, destructor).with(function, Purpose::Log);
    checked(|| {
        let null = |which| {
            HelperError::Invalid(format!(
                "the {which} callback for the database of partition {partition} is null"
            ))
        };
        let (save, load) = (save.ok_or_else(|| null("save"))?, load.ok_or_else(|| null("load"))?);
        let database = CallbacksOfDatabase { save, load, saves_as_leader, context };
        helper::register_database(partition, Arc::new(database))
    })
}

/// For mako_raft_set_save_mode: delivery stops until the save callbacks have returned.
pub const MAKO_RAFT_SAVE_BLOCKING: i32 = 0;
/// Delivery stops only while the host captures a point, which it then writes on another thread.
pub const MAKO_RAFT_SAVE_CAPTURED: i32 = 1;
/// The host reads its live database on another thread. After a load, the logs since the start of the
/// scan are delivered again, so applying them must be idempotent.
pub const MAKO_RAFT_SAVE_LIVE_SCAN: i32 = 2;

/// Declares how the callbacks of mako_raft_register_database save, as one of MAKO_RAFT_SAVE_....
///
/// Unless the mode is MAKO_RAFT_SAVE_BLOCKING, the save callback passes its writer to a thread of the
/// host and returns. That thread calls mako_raft_state_finish once it has stopped reading, and does so
/// promptly after a write has failed. A load, a shutdown and exit() wait for that call. After a live
/// scan, so do the announcement of leadership and the end of a pause, unless the host saves as leader.
///
/// Call it before the first mako_raft_register_database. Forgotten by a clean shutdown.
/// Errors: MAKO_RAFT_INVALID for any other value; MAKO_RAFT_ORDER if callbacks have already been
/// registered under another mode.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_set_save_mode(mode: i32) -> mako_raft_status {
    checked(|| {
        helper::set_save_mode(save_mode_of(mode, "set_save_mode").map_err(HelperError::Invalid)?)
    })
}

/// `name` is what an error message calls the value.
pub(super) fn save_mode_of(value: i32, name: &str) -> Result<SaveMode, String> {
    match value {
        MAKO_RAFT_SAVE_BLOCKING => Ok(SaveMode::Blocking),
        MAKO_RAFT_SAVE_CAPTURED => Ok(SaveMode::Captured),
        MAKO_RAFT_SAVE_LIVE_SCAN => Ok(SaveMode::LiveScan),
        _ => Err(format!(
            "{name}: {value} is not a save mode; expected 0 (blocking), 1 (captured) or 2 (live scan)"
        )),
    }
}

/// For a host that keeps its database in its own files: declares that the files contain all logs of
/// `partition` up to and including `slot`.
///
/// Before mako_raft_setup2, this sets where delivery starts: the callbacks first receive the log
/// after `slot`. Call it for every partition that has logs in the files. After mako_raft_setup2,
/// call it periodically so that the library can compact the Raft log on disk (raft.log_disk_bytes).
/// Report a slot only once the files are as durable as the Raft log (raft.durability).
///
/// This requires raft.data_dir, which must be the data directory that the logs came from.
/// mako_raft_setup2 fails if that directory is empty and a slot above 0 was given. Forgotten by a
/// clean shutdown.
///
/// The files must hold committed logs only. If a slot given before mako_raft_setup2 turns out to be past
/// the end of the shard's log, an error is logged and the database counts as missing.
/// Errors: MAKO_RAFT_INVALID for an unknown partition, and after mako_raft_setup2 for a slot above all
/// that were committed here, loaded, or given before mako_raft_setup2.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_set_persisted(partition: u32, slot: u64) -> mako_raft_status {
    checked(|| helper::set_persisted(partition, slot))
}

/// The save or load has ended: the reader or writer says why.
fn over(why: String) -> HelperError {
    HelperError::Unfinished(why)
}

/// Writes `length` bytes of a partition's state, and copies them. Waits if the snapshot store is
/// slower than the host. Any thread, one at a time for each writer.
///
/// Errors: MAKO_RAFT_UNFINISHED if the save has ended and the state is no longer needed. The writer
/// must still be passed to mako_raft_state_finish.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_state_write(
    writer: *mut mako_raft_state_writer,
    bytes: *const c_void,
    length: usize,
) -> mako_raft_status {
    checked(|| {
        not_null(writer, "writer")?;
        if length == 0 {
            return Ok(());
        }
        not_null(bytes, "bytes")?;
        // SAFETY: a live writer that no other thread uses, and `length` bytes.
        let (writer, bytes) =
            unsafe { (&mut *writer, std::slice::from_raw_parts(bytes.cast(), length)) };
        writer.0.write(bytes).map_err(over)
    })
}

/// Whether the save has ended, so that a write would fail. For a scan whose writes can be far apart,
/// because a failover may be waiting for it. True for a null writer.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_state_is_cancelled(
    writer: *const mako_raft_state_writer,
) -> bool {
    // SAFETY: null, or a live writer that no other thread uses.
    reading(true, || unsafe { writer.as_ref() }.is_none_or(|writer| writer.0.check().is_err()))
}

/// Memory of the host's that was given away.
struct Given {
    bytes: *const u8,
    length: usize,
    _owner: Context,
}

// SAFETY: the header says that the bytes belong to the library, and that the destructor is called from any thread.
unsafe impl Send for Given {}

impl AsRef<[u8]> for Given {
    fn as_ref(&self) -> &[u8] {
        if self.length == 0 {
            return &[];
        }
        // SAFETY: the host has promised that they stay until the destructor is called, which dropping this does.
        unsafe { std::slice::from_raw_parts(self.bytes, self.length) }
    }
}

/// Like mako_raft_state_write, but neither copies nor waits. The library owns `bytes` until it
/// calls `destructor(context)`, which it does exactly once, on any thread, even after an error.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_state_give(
    writer: *mut mako_raft_state_writer,
    bytes: *const c_void,
    length: usize,
    context: *mut c_void,
    destructor: mako_raft_destructor,
) -> mako_raft_status {
    let given = Given { bytes: bytes.cast(), length, _owner: Context::new(context, destructor) };
    checked(|| {
        not_null(writer, "writer")?;
        if length > 0 {
            not_null(bytes, "bytes")?;
        }
        // SAFETY: a live writer that no other thread uses.
        unsafe { &mut *writer }.0.give(Bytes::from_owner(given)).map_err(over)
    })
}

/// Finishes saving a partition's state, and frees the writer. Pass null as `failure` if the whole
/// state was written. Otherwise pass the reason, and everything written is discarded. A null
/// `writer` is ignored.
///
/// Errors: as for mako_raft_state_write. The writer is freed even after an error.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_state_finish(
    writer: *mut mako_raft_state_writer,
    failure: *const c_char,
) -> mako_raft_status {
    checked(|| {
        if writer.is_null() {
            return Ok(());
        }
        // SAFETY: made by `Box::into_raw` for the save callback, and given back once.
        let writer = unsafe { Box::from_raw(writer) };
        let failure = if failure.is_null() {
            None
        } else {
            // SAFETY: not null, so a C string.
            Some(unsafe { c_text::read(failure, "failure") }?)
        };
        writer.0.finish(failure).map_err(over)
    })
}

/// The total number of bytes in a partition's state, including those already read, so that the load
/// callback can allocate once. 0 for a null reader.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_state_size(reader: *const mako_raft_state_reader) -> u64 {
    // SAFETY: null, or the reader of the running callback, whose target lives during that call.
    reading(0, || unsafe { reader.as_ref().map_or(0, |reader| (*reader.0).size()) })
}

/// Reads up to `capacity` further bytes of a partition's state, and stores their number in
/// `*length`. That number is 0 once the whole state has been read and verified.
///
/// Errors: MAKO_RAFT_UNFINISHED if the snapshot is damaged or the load was cancelled. The bytes read so
/// far must not be used: the callback returns false, and is called again later.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_state_read(
    reader: *mut mako_raft_state_reader,
    buffer: *mut c_void,
    capacity: usize,
    length: *mut usize,
) -> mako_raft_status {
    checked(|| {
        not_null(reader, "reader")?;
        not_null(buffer, "buffer")?;
        not_null(length, "length")?;
        if capacity == 0 {
            return Err(HelperError::Invalid(
                "capacity is 0; expected room for at least one byte".into(),
            ));
        }
        // SAFETY: the reader of the running callback, and room for `capacity` bytes. They are written, not read.
        let (reader, buffer) =
            unsafe { (&mut *reader, std::slice::from_raw_parts_mut(buffer.cast(), capacity)) };
        // SAFETY: it lives during the callback, which alone uses it.
        let read = unsafe { &mut *reader.0 }.read(buffer).map_err(over)?;
        // SAFETY: not null, so the caller's variable.
        unsafe { *length = read };
        Ok(())
    })
}
