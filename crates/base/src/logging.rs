//! Logging macros for the crates in `crates/`.
//!
//! Users filter messages by target, as in `RUST_LOG=mako_raft::storage=warn`, and the macros of
//! `log` would put the name of an internal crate there. Those crates therefore do not depend on
//! `log`, and import this crate under that name.

pub use log::{log, Level};

/// The path under which `mako_raft` re-exports the module at `module_path`.
pub fn target(module_path: &str) -> String {
    let below_crate = module_path.trim_start_matches(|character| character != ':');
    format!("mako_raft{below_crate}")
}

/// Logs a message at the named level.
#[macro_export]
macro_rules! log_at {
    ($level:ident, $($message:tt)+) => {
        $crate::logging::log!(
            target: &$crate::logging::target(module_path!()),
            $crate::logging::Level::$level,
            $($message)+
        )
    };
}

/// Logs an error.
#[macro_export]
macro_rules! error {
    ($($message:tt)+) => { $crate::log_at!(Error, $($message)+) };
}

/// Logs a warning.
#[macro_export]
macro_rules! warn {
    ($($message:tt)+) => { $crate::log_at!(Warn, $($message)+) };
}

/// Logs an informational message.
#[macro_export]
macro_rules! info {
    ($($message:tt)+) => { $crate::log_at!(Info, $($message)+) };
}
