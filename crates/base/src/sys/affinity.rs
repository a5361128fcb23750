//! On which cores a thread of the library runs.
//!
//! A thread inherits the cores of the one that starts it. A host may have pinned that one to a core of its own, where our threads
//! would wait for as long as it computes. What holds for the process is what its main thread has: taskset, numactl and
//! a container's cpuset are in it. But the main thread may be the one that is pinned: whichever may run on more cores counts.

use std::mem::MaybeUninit;

/// Lets the calling thread run where the process's main thread may, unless those are fewer cores. Where the system refuses, it
/// stays where it is.
pub fn inherit_from_process() {
    // SAFETY: getpid has no conditions.
    inherit_from(unsafe { libc::getpid() });
}

fn inherit_from(thread: libc::pid_t) {
    if let (Some(wanted), Some(own)) = (cores(thread), cores(CALLING_THREAD)) {
        // SAFETY: both were written by the system.
        if unsafe { libc::CPU_COUNT(&wanted) > libc::CPU_COUNT(&own) } {
            set(&wanted);
        }
    }
}

const CALLING_THREAD: libc::pid_t = 0;

/// `None` where the system refuses, or has more than 1024 cores.
fn cores(thread: libc::pid_t) -> Option<libc::cpu_set_t> {
    let mut cores = MaybeUninit::<libc::cpu_set_t>::zeroed();
    // SAFETY: the system writes at most so many bytes there.
    let result = unsafe {
        libc::sched_getaffinity(thread, size_of::<libc::cpu_set_t>(), cores.as_mut_ptr())
    };
    // SAFETY: an array of integers, for which zero is a value.
    (result == 0).then(|| unsafe { cores.assume_init() })
}

fn set(cores: &libc::cpu_set_t) {
    // SAFETY: reads the set during the call.
    unsafe { libc::sched_setaffinity(CALLING_THREAD, size_of::<libc::cpu_set_t>(), cores) };
}

/// Pins the calling thread to one of its cores, and says on how many it could run.
pub fn pin_to_one() -> i32 {
    let own = cores(CALLING_THREAD).expect("the system answers");
    // SAFETY: the macros read and write the two sets.
    unsafe {
        let mut one = std::mem::zeroed::<libc::cpu_set_t>();
        let first = (0..1024).find(|&core| libc::CPU_ISSET(core, &own)).expect("it runs somewhere");
        libc::CPU_SET(first, &mut one);
        set(&one);
        libc::CPU_COUNT(&own)
    }
}

/// On how many cores the calling thread may run.
pub fn count() -> i32 {
    // SAFETY: the macro reads the set.
    unsafe { libc::CPU_COUNT(&cores(CALLING_THREAD).expect("the system answers")) }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn a_thread_that_may_run_on_many_cores_does_not_join_a_main_thread_that_is_pinned() {
        let (tell, told) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        std::thread::scope(|scope| {
            scope.spawn(move || {
                let cores = pin_to_one();
                // SAFETY: gettid has no conditions.
                tell.send((unsafe { libc::syscall(libc::SYS_gettid) }, cores))
                    .expect("the test listens");
                // Ends when the test lets go of the sender.
                let _ = released.recv();
            });
            let (pinned, cores) = told.recv().expect("it has been pinned");
            inherit_from(pinned as libc::pid_t);
            assert_eq!(count(), cores);
            drop(release);
        });
    }
}
