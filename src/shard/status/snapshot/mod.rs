//! The database state, the snapshots and the stalls of a replica, in each format of the endpoint.
//!
//! `compose.rs` makes their part of the report. The other files each render one format.

pub(super) mod compose;
pub(super) mod html;
pub(super) mod metrics;
#[cfg(test)]
mod tests;

/// A size in decimal units, such as "1.5 MB".
pub fn human_size(bytes: u64) -> String {
    // The limits are the sizes that would be rounded to 1000.0 of the smaller unit.
    match bytes {
        0..1_000 => format!("{bytes} B"),
        1_000..999_950 => format!("{:.1} kB", bytes as f64 / 1e3),
        999_950..999_950_000 => format!("{:.1} MB", bytes as f64 / 1e6),
        _ => format!("{:.1} GB", bytes as f64 / 1e9),
    }
}

/// An age in whole seconds, minutes, hours or days, such as "5 min".
pub fn human_age(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}
