//! Carries the calls between the shards. Unlike the campaign's proxy it knows where a message ends,
//! so it can lose the last step of a commit. `database/shards/messages.h` has the format.

use std::io::{self, BufRead as _, BufReader, ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::Duration;

const LENGTH_BYTES: usize = 4;
/// Its length, its kind, the clock, and a counter. No other call has this size.
const INSTALL_BYTES: usize = LENGTH_BYTES + 1 + 8 + 8;
/// A worker that makes no call for this long has had the chance to promise, since
/// `DatabaseOptions::flush_interval` is 5 ms.
const SILENCE: Duration = Duration::from_millis(15);

/// One connection from a worker to its helper.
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
    pub fn add_route(&self, address: SocketAddr, target: SocketAddr) {
        let listener = TcpListener::bind(address)
            .unwrap_or_else(|error| panic!("the proxy cannot listen on {address}: {error}"));
        let proxy = self.clone();
        thread::spawn(move || {
            for worker in listener.incoming().flatten() {
                let proxy = proxy.clone();
                thread::spawn(move || proxy.serve(worker, target));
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
    fn serve(&self, worker: TcpStream, target: SocketAddr) -> io::Result<()> {
        let helper = TcpStream::connect(target)?;
        worker.set_nodelay(true)?;
        helper.set_nodelay(true)?;
        let link = Arc::new(Link { worker, helper, is_caught: Mutex::new(false) });
        self.0.lock().unwrap().links.push(Arc::downgrade(&link));
        thread::scope(|scope| {
            scope.spawn(|| {
                let _ = forward_replies(&link);
                link.pass_on_the_end();
            });
            let _ = self.forward_calls(&link);
            link.pass_on_the_end();
        });
        Ok(())
    }

    fn forward_calls(&self, link: &Arc<Link>) -> io::Result<()> {
        let mut calls = BufReader::new(&link.worker);
        let mut message = Vec::new();
        loop {
            let mut length = [0; LENGTH_BYTES];
            calls.read_exact(&mut length)?;
            message.clear();
            message.extend(length);
            message.resize(LENGTH_BYTES + u32::from_ne_bytes(length) as usize, 0);
            calls.read_exact(&mut message[LENGTH_BYTES..])?;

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

fn forward_replies(link: &Link) -> io::Result<()> {
    let mut buffer = [0; 16 << 10];
    loop {
        match (&link.helper).read(&mut buffer)? {
            0 => return Ok(()),
            count => (&link.worker).write_all(&buffer[..count])?,
        }
    }
}

fn is_silent(calls: &mut BufReader<&TcpStream>) -> io::Result<bool> {
    calls.get_ref().set_read_timeout(Some(SILENCE))?;
    let is_silent = calls.fill_buf().is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
    calls.get_ref().set_read_timeout(None)?;
    Ok(is_silent)
}
