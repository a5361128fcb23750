//! The simulator as tests.
//!
//! - `profiles.rs`: ranges of seeds, and what they must reach
//! - `scenarios.rs`: the transcripts
//! - the other files: scripts

mod alarms;
mod bank;
mod careless;
mod cluster;
mod crashes;
mod disks;
mod dropped_links;
mod grouped_syncs;
mod histories;
mod lasting_faults;
mod loaded_links;
mod long_replays;
mod long_ways;
mod lost_logs;
mod old_members;
mod overload;
mod own_files;
mod pacing;
mod profiles;
mod promises;
mod recoveries;
mod regressions;
mod relays;
mod retention;
mod scenarios;
mod script;
mod takeover;
mod undo;
mod verdicts;

use simulator::sim;
