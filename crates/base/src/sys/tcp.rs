//! The kernel's view of a TCP connection, sending without signals, and receiving into memory that is
//! not initialised.

use std::io::{self, IoSlice};
use std::os::fd::{AsFd, AsRawFd};

use bytes::BytesMut;
use rustix::event::{poll, PollFd, PollFlags, Timespec};
use rustix::net::{SendAncillaryBuffer, SendFlags};

/// From `asm-generic/socket.h`. The libc crate does not have it.
const SO_MEMINFO: libc::c_int = 55;
/// A connection that was idle for a retransmission timeout starts again with this many segments.
const RESTART_SEGMENTS: u32 = 10;
/// `TCP_INFINITE_SSTHRESH` in the kernel.
const NO_THRESHOLD: u32 = 0x7fff_ffff;

/// The sending side of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TcpState {
    /// The bytes that the congestion window and the receiver allow in flight.
    pub window: usize,
    /// The same for the congestion window alone.
    pub congestion_window: usize,
    /// The slow start threshold is set, as it is after a loss or a congestion mark.
    pub has_slowed_down: bool,
    /// The congestion window is below that threshold, as it also is after a pause.
    pub is_in_slow_start: bool,
    /// The bytes that are in flight or wait in the socket.
    pub queued: usize,
    /// The lowest round trip in the last few minutes.
    pub min_round_trip_us: u64,
    /// The smoothed round trip.
    pub round_trip_us: u64,
    /// How often the oldest segment has timed out without being acknowledged.
    pub timeouts: u8,
    /// The probes of a closed window or an idle connection since the last acknowledgement.
    pub probes: u8,
    /// A segment that was lost or sent again has not been acknowledged yet.
    pub is_retransmitting: bool,
    /// All segments that were sent again. It may wrap around.
    pub retransmissions: u32,
}

/// Reads an option that consists of 32-bit words. Returns how many the kernel has filled in.
fn read_option(
    socket: impl AsFd,
    (level, name): (libc::c_int, libc::c_int),
    words: &mut [u32],
) -> usize {
    let mut length = size_of_val(words) as libc::socklen_t;
    let fd = socket.as_fd().as_raw_fd();
    // SAFETY: the kernel writes at most `length` bytes to `words`, and any bytes are valid there.
    let result =
        unsafe { libc::getsockopt(fd, level, name, words.as_mut_ptr().cast(), &mut length) };
    if result == 0 {
        length as usize / size_of::<u32>()
    } else {
        0
    }
}

/// `None` if the kernel does not tell, as in some sandboxes.
pub fn state(socket: impl AsFd) -> Option<TcpState> {
    // The offsets are those of `struct tcp_info` in linux/tcp.h, which only grows at its end.
    let mut words = [0; 58];
    let filled = read_option(socket, (libc::IPPROTO_TCP, libc::TCP_INFO), &mut words);
    let field = |offset: usize| words[..filled].get(offset / 4).copied();
    let [timeout_us, segment, unacked, sacked, lost, resent, idle_ms, round_trip_us, window] =
        [8, 16, 24, 28, 32, 36, 44, 68, 80].map(|offset| field(offset).unwrap_or(0));
    let (unsent, min_round_trip_us) = (field(144)?, field(148)?);
    if segment == 0 || window == 0 {
        return None;
    }
    let is_idle = unacked == 0 && idle_ms > timeout_us / 1_000;
    let window = if is_idle { window.min(RESTART_SEGMENTS) } else { window };
    let in_flight = (unacked + resent).saturating_sub(sacked + lost);
    let bytes = |segments: u32| segments as usize * segment as usize;
    // The receiver's window also covers what it has acknowledged out of order.
    let holes = bytes(unacked.saturating_sub(in_flight));
    let receiver = field(228).map_or(usize::MAX, |window| (window as usize).saturating_sub(holes));
    Some(TcpState {
        window: bytes(window).min(receiver),
        congestion_window: bytes(window),
        has_slowed_down: field(76)? < NO_THRESHOLD,
        is_in_slow_start: window < field(76)?,
        queued: bytes(in_flight) + unsent as usize,
        min_round_trip_us: min_round_trip_us.min(round_trip_us).into(),
        round_trip_us: round_trip_us.into(),
        timeouts: words[0].to_ne_bytes()[2],
        probes: words[0].to_ne_bytes()[3],
        is_retransmitting: lost > 0 || resent > 0,
        retransmissions: field(100)?,
    })
}

/// The free space in the send buffer, including what the kernel needs for its own bookkeeping.
pub fn free_send_buffer(socket: impl AsFd) -> Option<usize> {
    let mut words = [0; 6];
    let filled = read_option(socket, (libc::SOL_SOCKET, SO_MEMINFO), &mut words);
    let [_, _, _, size, _, used] = words;
    (filled == words.len()).then(|| size.saturating_sub(used) as usize)
}

/// Lets the kernel enlarge the send buffer. It does that only for a socket that a write or a poll
/// has found short of space, which never happens to a sender that stays within the free space.
pub fn request_send_buffer(socket: impl AsFd) {
    let _ = poll(&mut [PollFd::new(&socket, PollFlags::OUT)], Some(&Timespec::default()));
}

/// Writes what the socket takes. Never raises SIGPIPE, which would end the host process.
pub fn send(socket: impl AsFd, slices: &[IoSlice<'_>]) -> io::Result<usize> {
    let mut nothing = SendAncillaryBuffer::default();
    Ok(rustix::net::sendmsg(socket, slices, &mut nothing, SendFlags::NOSIGNAL)?)
}

/// Fills the spare capacity of `buffer`, and then `rest`. Returns the total number of bytes.
pub fn receive(socket: impl AsFd, buffer: &mut BytesMut, rest: &mut [u8]) -> io::Result<usize> {
    let spare = buffer.spare_capacity_mut();
    let spare_bytes = spare.len();
    let mut slices = [
        libc::iovec { iov_base: spare.as_mut_ptr().cast(), iov_len: spare_bytes },
        libc::iovec { iov_base: rest.as_mut_ptr().cast(), iov_len: rest.len() },
    ];
    // SAFETY: all zeros is a message header without an address and without control data.
    let mut message: libc::msghdr = unsafe { std::mem::zeroed() };
    (message.msg_iov, message.msg_iovlen) = (slices.as_mut_ptr(), 2);
    // SAFETY: both slices are borrowed exclusively, and the kernel writes only within them.
    let result = unsafe { libc::recvmsg(socket.as_fd().as_raw_fd(), &mut message, 0) };
    let count = usize::try_from(result).map_err(|_| io::Error::last_os_error())?;
    // SAFETY: the kernel has initialised this many bytes of the spare capacity.
    unsafe { buffer.set_len(buffer.len() + count.min(spare_bytes)) };
    Ok(count)
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};

    use super::*;

    fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let sender = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        (sender, listener.accept().unwrap().0)
    }

    #[test]
    fn one_call_fills_the_buffer_and_then_the_rest() {
        let (mut sender, receiver) = pair();
        sender.write_all(b"body+next").unwrap();
        let (mut buffer, mut rest) = (BytesMut::with_capacity(5), [0; 8]);
        buffer.extend_from_slice(b">");
        assert_eq!(receive(&receiver, &mut buffer, &mut rest).unwrap(), 9);
        assert_eq!((&buffer[..], &rest[..5]), (&b">body"[..], &b"+next"[..]));
    }

    #[test]
    fn a_connection_whose_receiver_does_not_read_has_no_space_left() {
        let (mut sender, _receiver) = pair();
        let (idle, free) = (state(&sender).unwrap(), free_send_buffer(&sender).unwrap());
        assert!(idle.queued == 0 && idle.window > 0 && idle.timeouts == 0 && free > 0, "{idle:?}");
        sender.set_nonblocking(true).unwrap();
        while sender.write(&[0; 1 << 16]).is_ok() {}
        let full = state(&sender).unwrap();
        assert!(full.queued > full.window, "{full:?}");
    }
}
