//! Carries all connections to the replicas, and can disturb those that are channels. Unlike the
//! campaign's proxy it knows where a call ends, so it can lose the last step of a commit.
//! `database/shards/messages.h` has the format.

use std::io::{self, BufRead as _, BufReader, ErrorKind, Read, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::Duration;

use mako_raft::transport::handshake::{Greeting, GREETING_BYTES, OTHER_SHARD};
use mako_raft::types::cluster::ClusterMessage;

use crate::harness::wait;

/// A child that is being started may still have a copy of the last listener.
const BIND_TIMEOUT: Duration = Duration::from_secs(10);
/// A length and a checksum.
const HEADER_BYTES: usize = 8;
const PROBE_INTERVAL: Duration = Duration::from_millis(20);
/// Its header, its kind, the clock, and a counter. No other call has this size.
const INSTALL_BYTES: usize = HEADER_BYTES + 1 + 8 + 8;
/// A worker that makes no call for this long has had the chance to promise, since
/// `DatabaseOptions::flush_interval` is 5 ms.
const SILENCE: Duration = Duration::from_millis(15);

/// One connection. If it is a channel, it leads from a worker to its helper.
pub struct Link {
    worker: TcpStream,
    helper: TcpStream,
    /// The proxy has withheld an install, and forwards nothing more, not even the end of a stream.
    is_caught: Mutex<bool>,
}

impl Link {
    pub fn cut_helper_side(&self) {
        let _ = self.helper.shutdown(Shutdown::Both);
    }

    pub fn cut(&self) {
        self.cut_helper_side();
        let _ = self.worker.shutdown(Shutdown::Both);
    }

    /// Discards the worker's calls until it closes a caught link, or is silent for this long.
    pub fn drain(&self, timeout: Duration) {
        self.worker.set_read_timeout(Some(timeout)).unwrap();
        let _ = io::copy(&mut &self.worker, &mut io::sink());
    }

    fn pass_on_the_end(&self) {
        if !*self.is_caught.lock().unwrap() {
            self.cut();
        }
    }
}

#[derive(Default)]
enum Trap {
    #[default]
    Off,
    Set,
    Sprung(Arc<Link>),
}

#[derive(Default)]
struct State {
    links: Vec<Weak<Link>>,
    delay: Duration,
    trap: Trap,
}

/// Its threads last as long as the driver.
#[derive(Clone, Default)]
pub struct Proxy(Arc<Mutex<State>>);

impl Proxy {
    /// It listens only while `target` does, because the replicas detect a crash by a refused connection.
    pub fn add_route(&self, address: SocketAddr, target: SocketAddr) {
        let proxy = self.clone();
        thread::spawn(move || loop {
            while TcpStream::connect(target).is_err() {
                thread::sleep(PROBE_INTERVAL);
            }
            let listener = wait::for_value("the proxy's port", BIND_TIMEOUT, || {
                TcpListener::bind(address).ok()
            });
            for worker in listener.incoming().flatten() {
                let (Ok(helper), proxy) = (TcpStream::connect(target), proxy.clone()) else {
                    break;
                };
                thread::spawn(move || proxy.serve(worker, helper));
            }
        });
    }

    /// Delays each call, so that the commits take longer and overlap more.
    pub fn set_delay(&self, delay: Duration) {
        self.0.lock().unwrap().delay = delay;
    }

    /// Returns the number of connections that it has cut.
    pub fn cut_all(&self) -> usize {
        let links = std::mem::take(&mut self.0.lock().unwrap().links);
        links.iter().filter_map(Weak::upgrade).inspect(|link| link.cut()).count()
    }

    /// Withholds the next install after which its worker is silent. The worker has then committed,
    /// and the helper still holds its locks.
    pub fn set_trap(&self) {
        self.0.lock().unwrap().trap = Trap::Set;
    }

    pub fn take_caught_link(&self) -> Option<Arc<Link>> {
        let mut state = self.0.lock().unwrap();
        let Trap::Sprung(link) = &state.trap else { return None };
        let link = Arc::clone(link);
        state.trap = Trap::Off;
        Some(link)
    }

    /// An error only ends the connection.
    fn serve(&self, worker: TcpStream, helper: TcpStream) -> io::Result<()> {
        worker.set_nodelay(true)?;
        helper.set_nodelay(true)?;
        let link = Arc::new(Link { worker, helper, is_caught: Mutex::new(false) });
        thread::scope(|scope| {
            scope.spawn(|| {
                let _ = forward(&link.helper, &link.worker);
                link.pass_on_the_end();
            });
            let _ = self.forward_calls(&link);
            link.pass_on_the_end();
        });
        Ok(())
    }

    fn forward_calls(&self, link: &Arc<Link>) -> io::Result<()> {
        let mut calls = BufReader::new(&link.worker);
        if !is_channel(&mut calls, &link.helper)? {
            return forward(calls, &link.helper);
        }
        self.0.lock().unwrap().links.push(Arc::downgrade(link));
        loop {
            let message = read_frame(&mut calls)?;
            let state = self.0.lock().unwrap();
            let (delay, is_trap_set) = (state.delay, matches!(state.trap, Trap::Set));
            drop(state);
            thread::sleep(delay);
            let is_wanted = is_trap_set && message.len() == INSTALL_BYTES;
            if is_wanted && is_silent(&mut calls)? && self.spring_trap(link) {
                return Ok(());
            }
            (&link.helper).write_all(&message)?;
        }
    }

    /// Returns false if another link was faster.
    fn spring_trap(&self, link: &Arc<Link>) -> bool {
        let mut state = self.0.lock().unwrap();
        let is_first = matches!(state.trap, Trap::Set);
        if is_first {
            *link.is_caught.lock().unwrap() = true;
            state.trap = Trap::Sprung(Arc::clone(link));
        }
        is_first
    }
}

fn read_frame(calls: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut frame = vec![0; HEADER_BYTES];
    calls.read_exact(&mut frame)?;
    frame.resize(HEADER_BYTES + u32::from_le_bytes(*frame.first_chunk().unwrap()) as usize, 0);
    calls.read_exact(&mut frame[HEADER_BYTES..]).map(|()| frame)
}

/// Forwards as much as it takes to tell.
fn is_channel(from: &mut impl Read, mut to: &TcpStream) -> io::Result<bool> {
    let mut greeting = [0; GREETING_BYTES];
    from.read_exact(&mut greeting)?;
    to.write_all(&greeting)?;
    if !Greeting::decode(&greeting).is_ok_and(|it| it.sender == OTHER_SHARD) {
        return Ok(false);
    }
    let mut frame = read_frame(from)?;
    to.write_all(&frame)?;
    let message = ClusterMessage::decode(frame.split_off(HEADER_BYTES).into());
    Ok(matches!(message, Ok(ClusterMessage::OpenChannel(_))))
}

fn forward(mut from: impl Read, mut to: &TcpStream) -> io::Result<()> {
    let mut buffer = [0; 16 << 10];
    loop {
        match from.read(&mut buffer)? {
            0 => return Ok(()),
            count => to.write_all(&buffer[..count])?,
        }
    }
}

fn is_silent(calls: &mut BufReader<&TcpStream>) -> io::Result<bool> {
    calls.get_ref().set_read_timeout(Some(SILENCE))?;
    let is_silent = calls.fill_buf().is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
    calls.get_ref().set_read_timeout(None)?;
    Ok(is_silent)
}
