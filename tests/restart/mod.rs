//! Processes that start again, and what they find.

mod earlier_version;
mod host_files;
mod long_log;
mod members;
mod replaying;
