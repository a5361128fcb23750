//! Opens outgoing TCP connections without blocking.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::time::Duration;

use mio::net::TcpStream;
use rustix::io::Errno;
use rustix::net::{socket_with, sockopt, AddressFamily, SocketFlags, SocketType};

use crate::sys::descriptors;

const KEEP_ALIVE: Duration = Duration::from_secs(1);
const UNACKNOWLEDGED_MS: u32 = 5_000;
/// These take as long.
const KEEP_ALIVE_PROBES: u32 = 4;

/// Begins to connect to `address`.
pub fn dial(address: SocketAddr) -> io::Result<TcpStream> {
    connect(address, |socket| sockopt::set_tcp_nodelay(socket, true))
}

/// Begins to connect to `address`, only to learn whether a process listens there.
///
/// The kernel delays the last packet of TCP's handshake, and closing the socket resets it. If the
/// socket is closed promptly, the listening process therefore sees no connection.
pub fn dial_unseen(address: SocketAddr) -> io::Result<TcpStream> {
    connect(address, |socket| {
        sockopt::set_tcp_quickack(socket, false)?;
        sockopt::set_socket_linger(socket, Some(Duration::ZERO))
    })
}

/// For a connection without timeouts of its own, so that TCP notices if the other machine goes away.
pub fn keep_alive(stream: &TcpStream) -> io::Result<()> {
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, KEEP_ALIVE)?;
    sockopt::set_tcp_keepintvl(stream, KEEP_ALIVE)?;
    // Some sandboxes lack this option, and must not make every peer seem absent.
    let _ = sockopt::set_tcp_user_timeout(stream, UNACKNOWLEDGED_MS);
    Ok(())
}

/// Lifts the timeout of [`keep_alive`], which also fires if the reader is merely busy. The caller
/// must then watch its unacknowledged bytes itself. If the kernel does not show them, the timeout stays.
pub fn allow_closed_window(stream: &TcpStream) {
    if crate::sys::tcp::state(stream).is_none() {
        return;
    }
    // Some sandboxes lack these options.
    let _ = sockopt::set_tcp_keepcnt(stream, KEEP_ALIVE_PROBES);
    let _ = sockopt::set_tcp_user_timeout(stream, 0);
}

/// Ends a connection at once. An orderly end would reach the other side only after all lost bytes.
pub fn reset(stream: &TcpStream) {
    // If this fails, the other side merely waits for its own timeout.
    let _ = rustix::net::connect_unspec(stream);
}

/// Whether a dialled socket is connected yet. An error means that the attempt has failed.
pub fn is_connected(stream: &TcpStream) -> io::Result<bool> {
    if let Some(error) = stream.take_error()? {
        return Err(error);
    }
    match stream.peer_addr() {
        // A socket that dials a free port of its own machine can connect to itself, and would then
        // occupy the port on which the peer wants to listen.
        Ok(remote) if remote == stream.local_addr()? => {
            Err(io::Error::new(ErrorKind::ConnectionRefused, "connection refused"))
        }
        Ok(_) => Ok(true),
        Err(error) if error.kind() == ErrorKind::NotConnected => Ok(false),
        Err(error) => Err(error),
    }
}

fn connect(
    address: SocketAddr,
    set_options: impl FnOnce(&OwnedFd) -> Result<(), Errno>,
) -> io::Result<TcpStream> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let socket = descriptors::open(|| Ok(socket_with(family, SocketType::STREAM, flags, None)?))?;
    // The kernel may pick a local port on which another process is configured to listen.
    sockopt::set_socket_reuseaddr(&socket, true)?;
    set_options(&socket)?;
    match rustix::net::connect(&socket, &address) {
        Ok(()) | Err(Errno::INPROGRESS | Errno::INTR) => Ok(TcpStream::from_std(socket.into())),
        Err(error) => Err(error.into()),
    }
}
