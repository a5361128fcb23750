//! What the current thread is doing, which decides whether it may wait.

use std::cell::Cell;

// Neither has a destructor, so both can be read in C++ `thread_local` destructors.
thread_local! {
    static IN_CALLBACK: Cell<bool> = const { Cell::new(false) };
    static IS_EVENT_LOOP: Cell<bool> = const { Cell::new(false) };
}

/// True inside a callback or the destructor of its context, and on every thread of the library.
/// Such code must not wait for the library. This also works while the thread exits.
pub fn in_callback() -> bool {
    IN_CALLBACK.get()
}

/// Makes [`in_callback`] true until this thread ends, because a shutdown waits for the thread.
pub fn mark_own_thread() {
    IN_CALLBACK.set(true);
}

/// Runs `call` with [`in_callback`] true.
pub fn inside_callback<T>(call: impl FnOnce() -> T) -> T {
    struct Restore(bool);
    impl Drop for Restore {
        fn drop(&mut self) {
            IN_CALLBACK.set(self.0);
        }
    }
    let _restore = Restore(IN_CALLBACK.replace(true));
    call()
}

pub fn mark_event_loop() {
    IS_EVENT_LOOP.set(true);
}

pub fn is_event_loop() -> bool {
    IS_EVENT_LOOP.get()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flag_is_set_inside_and_restored_after_a_panic() {
        assert!(!in_callback());
        inside_callback(|| {
            assert!(in_callback());
            inside_callback(|| ());
            assert!(in_callback(), "an inner call does not end the outer one");
        });
        let panicked =
            std::panic::catch_unwind(|| inside_callback(|| panic!("as a callback might")));
        assert!(panicked.is_err() && !in_callback());
    }
}
