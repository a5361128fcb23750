//! TCP proxies in front of the replicas, which can isolate one of them.
//!
//! The connections of an isolated replica stall without being closed, as in a real partition.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use mako_raft::transport::handshake::{Greeting, GREETING_BYTES};
use parking_lot::{Condvar, Mutex};

#[derive(Default)]
pub struct Network {
    isolated: Mutex<Option<usize>>,
    changed: Condvar,
}

impl Network {
    /// Forwards the connections to `public` to `private`, for as long as the test program runs.
    pub fn forward(self: &Arc<Self>, public: &str, private: String) {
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

    fn serve(&self, mut client: &TcpStream, private: &str) -> io::Result<()> {
        let mut hello = [0; GREETING_BYTES];
        client.read_exact(&mut hello)?;
        let greeting = Greeting::decode(&hello).unwrap();
        let ends = [greeting.sender, greeting.receiver].map(|process| usize::from(process.0));
        self.wait_for_route(ends);
        let mut server = &TcpStream::connect(private)?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        server.write_all(&hello)?;
        thread::scope(|scope| {
            scope.spawn(|| self.copy(client, server, ends));
            self.copy(server, client, ends);
        });
        Ok(())
    }

    fn copy(&self, mut from: &TcpStream, mut to: &TcpStream, ends: [usize; 2]) {
        let mut buffer = [0; 16 << 10];
        loop {
            let length = from.read(&mut buffer).unwrap_or(0);
            self.wait_for_route(ends);
            if length == 0 || to.write_all(&buffer[..length]).is_err() {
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
