//! Snapshots with real threads and sockets, and a host that behaves like Mako (`host.rs`).

mod api;
mod cluster;
mod failed_saves;
mod host;
mod on_disk;
mod own_files;
mod pause;
mod reload;
mod transfers;
