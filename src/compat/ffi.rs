//! Former modules of `ffi`. The C symbols have not changed.

/// The former path of the database state functions.
#[deprecated(note = "moved to `ffi::snapshot`")]
pub mod database {
    pub use crate::ffi::snapshot::{mako_raft_database_state, mako_raft_get_database_state};
}

/// The former path of the snapshot functions.
#[deprecated(note = "moved to `ffi::snapshot`")]
pub mod host_state {
    pub use crate::ffi::snapshot::{
        mako_raft_load_callback, mako_raft_register_database, mako_raft_save_callback,
        mako_raft_set_persisted, mako_raft_state_finish, mako_raft_state_give,
        mako_raft_state_read, mako_raft_state_reader, mako_raft_state_write,
        mako_raft_state_writer,
    };
}
