//! Looks for texts in every packet that the emulated hosts send or receive.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::net::sockopt::{set_socket_timeout, Timeout};
use rustix::net::{eth, socket_with, AddressFamily, SocketFlags, SocketType};

use super::{Host, Network};

pub struct Capture {
    has_ended: Arc<AtomicBool>,
    threads: Vec<JoinHandle<BTreeSet<&'static str>>>,
}

impl Capture {
    pub fn start(network: &Network, texts: &'static [&'static str]) -> Self {
        let has_ended = Arc::new(AtomicBool::new(false));
        let listen = |host: &Host| {
            let open = || {
                socket_with(
                    AddressFamily::PACKET,
                    SocketType::DGRAM,
                    SocketFlags::CLOEXEC,
                    Some(eth::ALL),
                )
            };
            let (socket, has_ended) = (host.within(open).unwrap(), has_ended.clone());
            set_socket_timeout(&socket, Timeout::Recv, Some(Duration::from_millis(100))).unwrap();
            thread::spawn(move || {
                let (mut found, mut packet) = (BTreeSet::new(), vec![0; 1 << 16]);
                while !has_ended.load(Ordering::Relaxed) {
                    let length = rustix::io::read(&socket, &mut packet[..]).unwrap_or(0);
                    let packet = String::from_utf8_lossy(&packet[..length]);
                    found.extend(texts.iter().filter(|&&it| packet.contains(it)));
                }
                found
            })
        };
        Self { threads: network.hosts.iter().map(listen).collect(), has_ended }
    }

    /// Returns the texts that it has seen.
    pub fn finish(self) -> BTreeSet<&'static str> {
        self.has_ended.store(true, Ordering::Relaxed);
        self.threads.into_iter().flat_map(|it| it.join().unwrap()).collect()
    }
}
