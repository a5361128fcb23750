//! TCP proxies in front of the replicas, which can isolate one of them.
//!
//! The connections of an isolated replica stall without being closed, as in a real partition.
//! A deaf replica can still send, but everything that is sent to it is discarded.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use harness::shard::{Layout, NAMES};
use mako_raft::transport::handshake::{Greeting, GREETING_BYTES};
use parking_lot::{Condvar, Mutex};

#[derive(Default)]
pub struct Network {
    isolated: Mutex<Option<usize>>,
    changed: Condvar,
    deaf: Mutex<Option<usize>>,
}

/// Where the replica with this name listens if its member address belongs to a proxy.
pub fn private_address(layout: &Layout, name: &str) -> String {
    layout.address(100 + NAMES.iter().position(|&it| it == name).unwrap())
}

impl Network {
    /// Forwards the address of each member to its [`private_address`].
    pub fn in_front_of(layout: &Layout) -> Arc<Self> {
        let network = Arc::new(Self::default());
        for (number, name) in NAMES.iter().enumerate() {
            network.forward(&layout.address(number), private_address(layout, name));
        }
        network
    }

    /// Forwards the connections to `public` to `private`, for as long as the test program runs.
    fn forward(self: &Arc<Self>, public: &str, private: String) {
        let (network, listener) = (self.clone(), TcpListener::bind(public).unwrap());
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (network, private) = (network.clone(), private.clone());
                thread::spawn(move || network.serve(&client, &private));
            }
        });
    }

    /// `None` heals the partition.
    pub fn isolate(&self, replica: Option<usize>) {
        *self.isolated.lock() = replica;
        self.changed.notify_all();
    }

    /// `None` lets it receive again, on new connections.
    pub fn deafen(&self, replica: Option<usize>) {
        *self.deaf.lock() = replica;
    }

    fn is_deaf(&self, replica: usize) -> bool {
        *self.deaf.lock() == Some(replica)
    }

    fn serve(&self, mut client: &TcpStream, private: &str) -> io::Result<()> {
        let mut hello = [0; GREETING_BYTES];
        client.read_exact(&mut hello)?;
        let greeting = Greeting::decode(&hello).unwrap();
        let ends = [greeting.sender, greeting.receiver].map(|process| usize::from(process.0));
        self.wait_for_route(ends);
        if ends.iter().any(|&end| self.is_deaf(end)) {
            return Ok(());
        }
        let mut server = &TcpStream::connect(private)?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        server.write_all(&hello)?;
        thread::scope(|scope| {
            scope.spawn(|| self.copy(client, server, ends));
            self.copy(server, client, [ends[1], ends[0]]);
        });
        Ok(())
    }

    /// `ends` are the sender and the receiver.
    fn copy(&self, mut from: &TcpStream, mut to: &TcpStream, ends: [usize; 2]) {
        let mut buffer = [0; 16 << 10];
        let mut has_gap = false;
        loop {
            let length = from.read(&mut buffer).unwrap_or(0);
            self.wait_for_route(ends);
            if length > 0 && self.is_deaf(ends[1]) {
                has_gap = true;
            } else if length == 0 || has_gap || to.write_all(&buffer[..length]).is_err() {
                let _ = to.shutdown(Shutdown::Both);
                return;
            }
        }
    }

    fn wait_for_route(&self, ends: [usize; 2]) {
        let is_cut = |isolated: &mut Option<usize>| isolated.is_some_and(|it| ends.contains(&it));
        self.changed.wait_while(&mut self.isolated.lock(), is_cut);
    }
}
