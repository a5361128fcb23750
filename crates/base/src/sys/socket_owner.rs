//! Which user owns the other end of a TCP connection within this network namespace.
//!
//! `sock_diag` looks one socket up in the kernel's hash table. `/proc/net/tcp` would walk the whole
//! table for every connection. The layouts are those of linux/netlink.h and linux/inet_diag.h.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::net::{netlink, AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};

use super::descriptors;

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const REQUEST_BYTES: u32 = 72;
/// Without it, the kernel does not find a socket that is bound to the loopback device.
const LOOPBACK_INDEX: u32 = 1;
const ESTABLISHED: u8 = 1;
const SYN_RECEIVED: u8 = 3;

struct Socket {
    state: u8,
    /// `None` if no process has it, because it has not been accepted yet or has been closed.
    user: Option<u32>,
}

/// The user id of the socket at `remote` that is connected to `local`, as this process's user
/// namespace shows it. `None` if the kernel does not tell, as in some sandboxes and through NAT.
///
/// # Errors
/// The other end has been closed, or this process lacks the descriptors or the memory to ask.
pub fn of_peer(local: SocketAddr, remote: SocketAddr) -> io::Result<Option<u32>> {
    let user = match find(remote, local)? {
        None => return Ok(None),
        Some(Socket { user: None, state: ESTABLISHED | SYN_RECEIVED }) => of_listener(remote)?,
        Some(socket) => socket.user,
    };
    // The kernel soon shows a closed socket as root's, although its bytes can still be read.
    user.map(Some).ok_or_else(|| ErrorKind::ConnectionReset.into())
}

/// The user id of the socket that listens at `address`. `None` if the kernel shows no such socket.
///
/// # Errors
/// This process lacks the descriptors or the memory to ask.
pub fn of_listener(address: SocketAddr) -> io::Result<Option<u32>> {
    let nobody = match address.ip().to_canonical() {
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    };
    Ok(find(address, SocketAddr::new(nobody, 0))?.and_then(|socket| socket.user))
}

/// The socket at `own` that is connected to `other`, or else the one that listens at `own`.
fn find(own: SocketAddr, other: SocketAddr) -> io::Result<Option<Socket>> {
    let mut answer = [0; 512];
    let length = match exchange(&request(own, other), &mut answer) {
        Ok(length) => length,
        Err(error) if is_shortage(&error) => return Err(error),
        Err(_) => return Ok(None),
    };
    let word =
        |offset: usize| Some(u32::from_ne_bytes(*answer[..length].get(offset..)?.first_chunk()?));
    if answer[4..6] == SOCK_DIAG_BY_FAMILY.to_ne_bytes()
        && let (Some(user), Some(inode)) = (word(80), word(84))
    {
        return Ok(Some(Socket { state: answer[17], user: (inode != 0).then_some(user) }));
    }
    Ok(None)
}

fn is_shortage(error: &io::Error) -> bool {
    let errno = Errno::from_io_error(error);
    matches!(errno, Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM | Errno::NOBUFS))
}

fn exchange(request: &[u8], answer: &mut [u8]) -> io::Result<usize> {
    let socket: OwnedFd = descriptors::open(|| {
        let (family, protocol) = (AddressFamily::NETLINK, Some(netlink::SOCK_DIAG));
        Ok(rustix::net::socket_with(family, SocketType::DGRAM, SocketFlags::CLOEXEC, protocol)?)
    })?;
    // The kernel has queued its answer when this returns.
    rustix::net::send(&socket, request, SendFlags::empty())?;
    Ok(rustix::net::recv(&socket, answer, RecvFlags::DONTWAIT)?.0)
}

/// An IPv6 socket with an IPv4-mapped address is found by its IPv4 address.
fn request(own: SocketAddr, other: SocketAddr) -> Vec<u8> {
    let family = if own.ip().to_canonical().is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    let mut bytes = Vec::from(REQUEST_BYTES.to_ne_bytes());
    bytes.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    bytes.extend((libc::NLM_F_REQUEST as u16).to_ne_bytes());
    // The sequence number and the sender.
    bytes.extend([0; 8]);
    bytes.extend([family as u8, libc::IPPROTO_TCP as u8, 0, 0]);
    // All states.
    bytes.extend([0xff; 4]);
    bytes.extend(own.port().to_be_bytes());
    bytes.extend(other.port().to_be_bytes());
    for address in [own, other] {
        match address.ip().to_canonical() {
            IpAddr::V4(address) => bytes.extend(address.octets().into_iter().chain([0; 12])),
            IpAddr::V6(address) => bytes.extend(address.octets()),
        }
    }
    bytes.extend(LOOPBACK_INDEX.to_ne_bytes());
    // Any cookie.
    bytes.extend([0xff; 8]);
    bytes
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    fn owner(stream: &TcpStream) -> io::Result<Option<u32>> {
        of_peer(stream.local_addr().unwrap(), stream.peer_addr().unwrap())
    }

    #[test]
    fn both_ends_are_found_in_each_family_and_a_closed_one_has_no_owner() {
        let me = Some(rustix::process::geteuid().as_raw());
        let mut places = vec![("127.0.0.7", "127.0.0.7")];
        if TcpListener::bind("[::1]:0").is_ok() {
            let mapped = "::ffff:127.0.0.7";
            places.extend([("::1", "::1"), (mapped, "127.0.0.7"), ("127.0.0.7", mapped)]);
        }
        for (bound, dialled) in places {
            let listener = TcpListener::bind((bound, 0)).unwrap();
            let port = listener.local_addr().unwrap().port();
            let client = TcpStream::connect((dialled, port)).unwrap();
            assert_eq!(owner(&client).unwrap(), me, "{bound} before it accepts");
            let (server, _) = listener.accept().unwrap();
            assert_eq!([owner(&client).unwrap(), owner(&server).unwrap()], [me; 2], "{bound}");
            drop(client);
            assert_eq!(owner(&server).unwrap_err().kind(), ErrorKind::ConnectionReset, "{bound}");
        }
    }

    #[test]
    fn the_owner_is_unknown_if_a_sandbox_forbids_the_question() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let asking = std::thread::spawn(move || {
            crate::sys::seccomp::refuse(libc::SYS_socket);
            owner(&client)
        });
        assert_eq!(asking.join().unwrap().unwrap(), None);
    }
}
