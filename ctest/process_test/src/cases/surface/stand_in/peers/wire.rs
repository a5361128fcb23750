//! One end of a connection between shards, as versions 0.4.0 and 0.5.0 of the headers use it. See
//! `include/mako_raft/database/shards/messages.h`.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

pub const HELLO: u8 = 0;
pub const GET: u8 = 1;
pub const LOCK_AND_VALIDATE: u8 = 5;
pub const ABORT: u8 = 7;
pub const DONE: u8 = 8;
pub const REFUSED: u8 = 10;

// Version 0.5.0 has added these.
pub const SCAN: u8 = 11;
pub const TABLES_DIFFER: u8 = 12;
pub const CALL_VERSION: [u8; 4] = 1_u32.to_ne_bytes();

const PROTOCOL: u32 = 0x4d4b_0101;
/// The first table of shard 1.
const TABLE: i32 = 201;
/// Mako reserves these bytes at the end of a value.
const VALUE_SUFFIX: [u8; 20] = [0; 20];

/// Where the first replica of shard 1 takes calls, if Mako's file has this host.
pub fn call_address(host: Ipv4Addr) -> SocketAddr {
    (host, 9_060).into()
}

/// From the second worker of shard 0 to shard 1.
pub fn greeting(epoch: u64) -> Vec<u8> {
    [&[PROTOCOL, 0, 1, 1].map(u32::to_ne_bytes).concat()[..], &epoch.to_ne_bytes()].concat()
}

fn text(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_ne_bytes(), bytes].concat()
}

/// A list of table names, or the keys and values in the reply to a scan.
pub fn texts(items: &[&str]) -> Vec<u8> {
    items.iter().flat_map(|item| text(item.as_bytes())).collect()
}

/// The greeting of version 0.5.0.
pub fn greeting_with_tables(epoch: u64, tables: &[&str]) -> Vec<u8> {
    [greeting(epoch), CALL_VERSION.into(), texts(tables)].concat()
}

/// The fields of a scan.
pub fn range(from: &str, before: &str, rows: u64) -> Vec<u8> {
    [row(from), text(before.as_bytes()), rows.to_ne_bytes().into()].concat()
}

/// The fields of a read.
pub fn row(key: &str) -> Vec<u8> {
    [&TABLE.to_ne_bytes()[..], &text(key.as_bytes())].concat()
}

/// The fields of a lock for one write.
pub fn put(key: &str, value: &str) -> Vec<u8> {
    [vec![0], row(key), text(&[value.as_bytes(), &VALUE_SUFFIX].concat())].concat()
}

pub struct Wire(TcpStream);

impl Wire {
    pub fn new(stream: TcpStream) -> Self {
        stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        Self(stream)
    }

    /// The message has the clock 0.
    pub fn send(&mut self, kind: u8, fields: &[u8]) {
        self.0.write_all(&text(&[&[kind][..], &[0; 8], fields].concat())).unwrap();
    }

    /// The kind and the fields.
    #[track_caller]
    pub fn receive(&mut self) -> (u8, Vec<u8>) {
        let mut length = [0; 4];
        self.0.read_exact(&mut length).unwrap();
        let mut bytes = vec![0; u32::from_ne_bytes(length) as usize];
        self.0.read_exact(&mut bytes).unwrap();
        (bytes[0], bytes.split_off(9))
    }

    #[track_caller]
    pub fn call(&mut self, kind: u8, fields: &[u8]) -> (u8, Vec<u8>) {
        self.send(kind, fields);
        self.receive()
    }
}
