//! Running before a Python interpreter in this process shuts down.
//!
//! Python frees its ctypes callbacks, and ends every thread that enters one, before it calls exit().
//! A handler registered with the C library therefore runs too late. The interpreter's functions are
//! looked up at run time, so the library does not depend on Python.

use std::ffi::{c_char, c_int, c_void, CStr, CString};
use std::mem::transmute_copy;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicBool, Ordering};

static IS_REGISTERED: AtomicBool = AtomicBool::new(false);

/// The functions of CPython's C API that are needed here.
struct Interpreter {
    is_initialized: unsafe extern "C" fn() -> c_int,
    thread_state: unsafe extern "C" fn() -> *mut c_void,
    lock: unsafe extern "C" fn() -> c_int,
    unlock: unsafe extern "C" fn(c_int),
    run: unsafe extern "C" fn(*const c_char, *mut c_void) -> c_int,
}

impl Interpreter {
    fn find() -> Option<Self> {
        // SAFETY: each field has the signature that CPython documents for the function.
        unsafe {
            Some(Self {
                is_initialized: function(c"Py_IsInitialized")?,
                thread_state: function(c"PyGILState_GetThisThreadState")?,
                lock: function(c"PyGILState_Ensure")?,
                unlock: function(c"PyGILState_Release")?,
                run: function(c"PyRun_SimpleStringFlags")?,
            })
        }
    }
}

/// # Safety
/// `F` is the type of a pointer to the function with this name.
unsafe fn function<F>(name: &CStr) -> Option<F> {
    // SAFETY: `name` is a C string, and the caller vouches for the type.
    unsafe {
        let address = libc::dlsym(libc::RTLD_DEFAULT, name.as_ptr());
        (!address.is_null()).then(|| transmute_copy(&address))
    }
}

/// Registers `handler` with Python's `atexit` module, once, if the calling thread is a Python
/// thread. The caller must hold no lock, because this waits for the interpreter's.
pub fn run_before_finalization(handler: extern "C" fn()) {
    let Some(python) = Interpreter::find() else { return };
    // SAFETY: both functions may be called at any time, without the interpreter's lock.
    let is_python = unsafe { (python.is_initialized)() != 0 && !(python.thread_state)().is_null() };
    if !is_python || IS_REGISTERED.swap(true, Ordering::SeqCst) {
        return;
    }
    // A call through CFUNCTYPE releases the interpreter's lock, so running callbacks can finish.
    let statement = format!(
        "__import__('atexit').register(__import__('ctypes').CFUNCTYPE(None)({:p}))",
        handler
    );
    let statement = CString::new(statement).expect("it contains no NUL");
    // SAFETY: the statement runs under the interpreter's lock, and this library is never unloaded.
    // If it fails, Python prints the reason.
    unsafe {
        let state = (python.lock)();
        (python.run)(statement.as_ptr(), null_mut());
        (python.unlock)(state);
    }
}
