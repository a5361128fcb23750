//! A port forward that counts its connections.

use std::io;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

#[derive(Default)]
pub struct Forward {
    connections: AtomicU64,
    delay_ms: AtomicU64,
    is_broken: AtomicBool,
}

impl Forward {
    /// Like ssh, it accepts a connection and closes it if nothing listens at `target`.
    pub fn open(address: (&str, u16), target: Option<(String, u16)>) -> Arc<Self> {
        let (listener, forward) = (TcpListener::bind(address).unwrap(), Arc::new(Self::default()));
        let shared = forward.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                shared.connections.fetch_add(1, SeqCst);
                let delay = Duration::from_millis(shared.delay_ms.load(SeqCst));
                if let Some(target) = target.clone()
                    && !shared.is_broken.load(SeqCst)
                {
                    thread::spawn(move || relay(&client, target, delay));
                }
            }
        });
        forward
    }

    pub fn connections(&self) -> u64 {
        self.connections.load(SeqCst)
    }

    /// Each request then takes this much longer.
    pub fn set_delay_ms(&self, delay: u64) {
        self.delay_ms.store(delay, SeqCst);
    }

    pub fn set_broken(&self, is_broken: bool) {
        self.is_broken.store(is_broken, SeqCst);
    }
}

fn relay(client: &TcpStream, target: (String, u16), delay: Duration) {
    thread::sleep(delay);
    let Ok(server) = TcpStream::connect(target) else { return };
    let copy = |mut from: &TcpStream, mut to: &TcpStream| {
        // Either side may close at any time.
        let _ = to.set_nodelay(true).and_then(|()| io::copy(&mut from, &mut to));
        let _ = to.shutdown(Shutdown::Write);
    };
    thread::scope(|scope| {
        scope.spawn(|| copy(client, &server));
        copy(&server, client);
    });
}
