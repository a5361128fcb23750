//! The open shard handles of the process.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Instant;

use parking_lot::Mutex;

use crate::helper::EXIT_PATIENCE;
use crate::{Error, Shard};

/// `None` once the process is exiting.
static SHARDS: Mutex<Option<Vec<Weak<Shard>>>> = Mutex::new(Some(Vec::new()));
/// A forked child reads this, and cannot take a lock.
static OPEN: AtomicUsize = AtomicUsize::new(0);

/// Counts a handle as open for as long as it lives.
pub(super) struct Registration(());

impl Registration {
    pub fn new(shard: &Arc<Shard>) -> Result<Self, Error> {
        let mut shards = SHARDS.lock();
        let shards = shards.as_mut().ok_or(Error::ShutDown)?;
        shards.retain(|shard| shard.strong_count() > 0);
        shards.push(Arc::downgrade(shard));
        OPEN.fetch_add(1, Ordering::SeqCst);
        Ok(Self(()))
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        OPEN.fetch_sub(1, Ordering::SeqCst);
    }
}

pub fn is_any_open() -> bool {
    OPEN.load(Ordering::SeqCst) > 0
}

/// The process is exiting: ends the callbacks of every shard, and lets no other start.
pub fn end_callbacks() {
    let deadline = Instant::now() + EXIT_PATIENCE;
    let shards = SHARDS.lock().take();
    for shard in shards.iter().flatten().filter_map(Weak::upgrade) {
        shard.instance.end_callbacks(deadline);
    }
    super::notifications::end(deadline);
}
