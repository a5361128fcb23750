//! Strings across the boundary.

use std::ffi::{c_char, CStr, CString};

use crate::helper::HelperError;

use super::boundary::not_null;

/// Copies a C string.
///
/// # Safety
/// `text` is null or NUL-terminated and readable up to its NUL.
pub(super) unsafe fn read(text: *const c_char, name: &str) -> Result<String, HelperError> {
    not_null(text, name)?;
    // SAFETY: not null, and the caller promises the rest.
    let bytes = unsafe { CStr::from_ptr(text) };
    match bytes.to_str() {
        Ok(text) => Ok(text.to_owned()),
        Err(_) => Err(HelperError::Invalid(format!("{name} is not UTF-8: {bytes:?}"))),
    }
}

/// For handing out. A NUL inside can't be represented; what stands before it is kept.
pub(super) fn own(text: &str) -> CString {
    let end = text.find('\0').unwrap_or(text.len());
    CString::new(&text[..end]).expect("cut before the first NUL")
}

/// A copy that C keeps until [`free`].
pub(super) fn leak(text: &str) -> *const c_char {
    own(text).into_raw()
}

/// # Safety
/// `text` is null, or comes from [`leak`] and is given back once.
pub(super) unsafe fn free(text: *const c_char) {
    if !text.is_null() {
        // SAFETY: by the caller's promise.
        drop(unsafe { CString::from_raw(text.cast_mut()) });
    }
}

/// An array that C keeps until [`free_array`]. A missing text is null.
pub(super) fn leak_array<'a>(texts: impl Iterator<Item = Option<&'a String>>) -> *const *const c_char {
    let array: Box<[_]> = texts.map(|text| text.map_or(std::ptr::null(), |it| leak(it))).collect();
    Box::into_raw(array).cast_const().cast()
}

/// # Safety
/// `first` comes from [`leak_array`] with `count` texts, and is given back once.
pub(super) unsafe fn free_array(first: *const *const c_char, count: usize) {
    // SAFETY: by the caller's promise.
    unsafe {
        for text in Box::from_raw(std::ptr::slice_from_raw_parts_mut(first.cast_mut(), count)) {
            free(text);
        }
    }
}

/// Copies a C string that is only shown to people: what is not UTF-8 is replaced.
///
/// # Safety
/// As [`read`].
pub(super) unsafe fn read_lossy(text: *const c_char) -> Result<String, HelperError> {
    not_null(text, "text")?;
    // SAFETY: not null, and the caller promises the rest.
    Ok(unsafe { CStr::from_ptr(text) }.to_string_lossy().into_owned())
}
