//! What released versions promised and stored.
//!
//! The host uses only the API of the latest release, and has passed with that release. If it stops
//! compiling or passing, restore the behaviour instead of editing the host.
//!
//! Each `data_` folder has files that its release wrote, which the current library must still read.

mod data_32ddbe0b;
mod data_3ac14c7c;
mod data_9b1a0a26;
mod data_ccefb104;
mod data_ee264b32;
mod host_ccefb104;
mod support;

use harness::address;
