//! Tells ThreadSanitizer which order the library guarantees to its host.
//!
//! The library is not instrumented, so the sanitizer sees none of its locks, and would report a race
//! between any two callbacks. Its functions are looked up at run time, and most processes lack them.

use std::ffi::{c_void, CStr};
use std::sync::OnceLock;

type Annotation = unsafe extern "C" fn(*mut c_void);

/// Links each [`Order::release`] with every later [`Order::acquire`]. Only its address matters.
#[derive(Debug, Default)]
pub struct Order {
    _size: u8,
}

impl Order {
    pub const fn new() -> Self {
        Self { _size: 0 }
    }

    /// What this thread has done so far happens before what others do after they have acquired.
    pub fn release(&self) {
        self.annotate(|[_, release]| release);
    }

    /// The counterpart of [`Order::release`].
    pub fn acquire(&self) {
        self.annotate(|[acquire, _]| acquire);
    }

    fn annotate(&self, choose: impl FnOnce([Annotation; 2]) -> Annotation) {
        if let Some(functions) = functions() {
            // SAFETY: the sanitizer uses the address only as a key.
            unsafe { choose(functions)(std::ptr::from_ref(self).cast_mut().cast()) }
        }
    }
}

/// Looks for the sanitizer now. A later search would take the dynamic linker's lock in a callback,
/// which a thread that loads or unloads the host may hold while it waits for the library.
pub fn prepare() {
    functions();
}

fn functions() -> Option<[Annotation; 2]> {
    static FUNCTIONS: OnceLock<Option<[Annotation; 2]>> = OnceLock::new();
    *FUNCTIONS.get_or_init(|| Some([find(c"__tsan_acquire")?, find(c"__tsan_release")?]))
}

fn find(name: &CStr) -> Option<Annotation> {
    // SAFETY: both functions have this signature in the sanitizer's public header, and null is `None`.
    unsafe {
        std::mem::transmute::<*mut c_void, Option<Annotation>>(libc::dlsym(
            libc::RTLD_DEFAULT,
            name.as_ptr(),
        ))
    }
}
