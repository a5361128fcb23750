//! Where replicas listen.

use std::sync::{mpsc, Mutex};
use std::thread;

/// A loopback address that no other test uses at the same time, here or in another process. Its
/// ports need no probing. It is never reused, because a test may leave a listener on it.
pub fn own_address() -> String {
    static LAST: Mutex<Option<(u32, u8)>> = Mutex::new(None);
    let mut last = LAST.lock().unwrap();
    let (block, number) = match *last {
        None => (std::process::id(), 1),
        Some((_, 254)) => (reserve_id(), 1),
        Some((block, number)) => (block, number + 1),
    };
    *last = Some((block, number));
    format!("127.{}.{}.{number}", 1 + (block >> 8) % 250, block % 256)
}

/// The id of a thread that never ends. No process can have the same id while this one runs.
fn reserve_id() -> u32 {
    let (sender, id) = mpsc::channel();
    thread::spawn(move || {
        sender.send(rustix::thread::gettid()).unwrap();
        loop {
            thread::park();
        }
    });
    id.recv().unwrap().as_raw_nonzero().get().unsigned_abs()
}
