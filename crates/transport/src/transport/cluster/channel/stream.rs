//! One channel, which the host's threads read and write.

use std::fmt;
use std::io::{self, ErrorKind, IoSlice};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Buf as _, BytesMut};
use mio::net::TcpStream;
use parking_lot::Mutex;
use rustix::event::{poll, PollFd, PollFlags, Timespec};
use rustix::io::Errno;

use super::monitor::{loses_packets, Monitor, Results};
use crate::sys::tcp;
use crate::tls::{PeerCertificate, Session};
use crate::transport::cluster::connection::{header, split_frame, HEADER_BYTES};
use crate::transport::socket::{allow_closed_window, reset};
use crate::types::cluster::Traffic;

const READ_BYTES: usize = 16 << 10;
/// A waiting thread checks at this interval whether its bytes arrive.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The same if they seem to have arrived. A pipelined call does not prove that of the reply before it.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A channel fails after this many retransmission timeouts in a row, which take about 0.8 s within a
/// region. The other kernel acknowledges even for a slow host, so only the path can cause them.
const TIMEOUTS_MAX: u8 = 2;
/// The same for probes of a closed window, of which the other kernel answers only two in a second.
const PROBES_MAX: u8 = 5;
const PACKETS_LOST: &str = "the network drops its packets";

/// Why a channel was not opened, or a message was not sent or received.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChannelError {
    /// An argument is wrong, or the other leader accepts no channels.
    Invalid(String),
    /// This host does not execute the epoch any more.
    EpochEnded,
    /// The timeout has passed.
    TimedOut,
    /// One side has closed the channel, or the replica has shut down.
    Closed,
    /// The connection has failed or was refused.
    Failed(String),
}

impl fmt::Display for ChannelError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Invalid(text) | Self::Failed(text) => text,
            Self::EpochEnded => "the cluster epoch has ended",
            Self::TimedOut => "the other shard has not answered in time",
            Self::Closed => "the channel is closed",
        })
    }
}

impl std::error::Error for ChannelError {}

/// What both ends know about a channel.
#[derive(Clone, Copy, Debug)]
pub struct Label {
    /// The shard at the other end.
    pub shard: u16,
    pub epoch: u64,
    pub tag: u32,
}

/// The part of a channel that other threads may use while one waits on it.
pub struct Socket {
    stream: TcpStream,
    is_closed: AtomicBool,
    pub label: Label,
    pub certificate: Option<PeerCertificate>,
}

impl Socket {
    fn is_open(&self) -> bool {
        !self.is_closed.load(Ordering::Acquire)
    }

    /// Returns whether it was open.
    pub fn close(&self) -> bool {
        let was_open = !self.is_closed.swap(true, Ordering::AcqRel);
        // This fails only if the connection has ended already.
        let _ = self.stream.shutdown(Shutdown::Both);
        was_open
    }
}

/// What a channel needs from its replica.
pub trait Registry: Results {
    /// Returns the signal for the end of the socket's epoch.
    fn register(&self, socket: &Arc<Socket>) -> io::Result<Arc<OwnedFd>>;
    /// Whether the host executes `epoch`.
    fn is_running(&self, epoch: u64) -> bool;
}

struct Buffers {
    session: Option<Box<Session>>,
    received: BytesMut,
    /// The last read has left nothing behind, so the next one can wait first.
    is_drained: bool,
    /// The other side has not said yet whether it accepts the channel.
    awaits_admission: bool,
    /// The last wait for a message has timed out.
    has_timed_out: bool,
    monitor: Monitor,
}

/// How long a thread waits.
#[derive(Clone, Copy)]
enum Limit {
    /// While the epoch runs, and until the deadline if there is one.
    Epoch(Option<Instant>),
    UntilClosed,
}

/// A connection for the host's calls, between the leaders of two shards in one cluster epoch.
///
/// Messages arrive whole and in order. One thread at a time sends or receives, and any thread may
/// close it. The library closes it once every shard has left its epoch.
pub struct Channel {
    socket: Arc<Socket>,
    buffers: Mutex<Buffers>,
    channels: Arc<dyn Registry>,
    /// Readable once the epoch has ended.
    end_signal: Arc<OwnedFd>,
}

impl fmt::Debug for Channel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.socket.label.fmt(f)
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        // A timeout alone may be a poll. It is a failure once the host gives the channel up for it.
        let buffers = self.buffers.lock();
        if buffers.has_timed_out {
            self.give_up(&buffers.monitor);
        }
        // A forked child may have a copy of the socket.
        self.close();
    }
}

impl Channel {
    /// The longest message.
    pub const MESSAGE_BYTES_MAX: usize = 16 << 20;

    /// `received` has arrived after the request. It is `None` for the side that has sent the request.
    pub(super) fn new(
        (stream, session): (TcpStream, Option<Box<Session>>),
        received: Option<&[u8]>,
        label: Label,
        channels: &Arc<impl Registry + 'static>,
    ) -> io::Result<Self> {
        allow_closed_window(&stream);
        let certificate = session.as_ref().and_then(|it| it.peer_certificate());
        let socket = Arc::new(Socket { stream, is_closed: false.into(), label, certificate });
        let (awaits_admission, received) =
            (received.is_none(), received.unwrap_or_default().into());
        let traffic = if awaits_admission { Traffic::Call } else { Traffic::Reply };
        Ok(Self {
            end_signal: channels.register(&socket)?,
            socket,
            buffers: Mutex::new(Buffers {
                session,
                received,
                is_drained: false,
                awaits_admission,
                has_timed_out: false,
                monitor: Monitor::new(channels.clone(), label.shard, traffic),
            }),
            channels: channels.clone(),
        })
    }

    /// The shard at the other end.
    pub fn shard(&self) -> u32 {
        self.socket.label.shard.into()
    }

    /// The cluster epoch that it belongs to.
    pub fn epoch(&self) -> u64 {
        self.socket.label.epoch
    }

    /// The number that the caller has given it.
    pub fn tag(&self) -> u32 {
        self.socket.label.tag
    }

    /// Ends the channel for both sides, and wakes the thread that waits on it.
    pub fn close(&self) {
        self.socket.close();
    }

    /// Sends a message. It waits only if the connection is full, and only while the epoch runs, so a
    /// short refusal can still be sent after that.
    ///
    /// # Errors
    /// The other side does not get the message. Unless that is too long, the channel is then closed.
    pub fn send(&self, message: &[u8], timeout: Duration) -> Result<(), ChannelError> {
        if message.len() > Self::MESSAGE_BYTES_MAX {
            let (length, limit) = (message.len(), Self::MESSAGE_BYTES_MAX);
            let text = format!("the message has {length} bytes, and the limit is {limit}");
            return Err(ChannelError::Invalid(text));
        }
        let limit = Limit::Epoch(Instant::now().checked_add(timeout));
        let buffers = &mut *self.buffers.lock();
        // A host that only sends may never wait.
        if buffers.monitor.has_unconfirmed() {
            self.check_path(&buffers.monitor)?;
        }
        buffers.monitor.sending(message.len());
        let written = self.write(
            buffers,
            &mut [IoSlice::new(&header(message)), IoSlice::new(message)],
            limit,
        );
        match written {
            Ok(()) => {}
            Err(ChannelError::TimedOut) => self.give_up(&buffers.monitor),
            Err(_) => self.close(),
        }
        written
    }

    /// Waits for a message while the epoch runs. Use it for a reply, and while locks are held.
    ///
    /// # Errors
    /// After [`ChannelError::EpochEnded`] and [`ChannelError::TimedOut`], the channel is still open.
    pub fn receive(&self, timeout: Duration) -> Result<Vec<u8>, ChannelError> {
        let received = self.read_message(Limit::Epoch(Instant::now().checked_add(timeout)));
        self.buffers.lock().has_timed_out = received == Err(ChannelError::TimedOut);
        received
    }

    /// Waits for a message until the channel is closed. The caller may start its epoch earlier and end
    /// it later than this host, and needs a refusal meanwhile.
    ///
    /// # Errors
    /// The channel is closed or has failed.
    pub fn next_call(&self) -> Result<Vec<u8>, ChannelError> {
        self.read_message(Limit::UntilClosed)
    }

    fn write(
        &self,
        buffers: &mut Buffers,
        mut slices: &mut [IoSlice<'_>],
        limit: Limit,
    ) -> Result<(), ChannelError> {
        let (Buffers { session, monitor, .. }, stream) = (buffers, &self.socket.stream);
        while !slices.is_empty() || session.as_ref().is_some_and(|it| it.has_unsent()) {
            let written = match session {
                Some(session) if slices.is_empty() => session.flush(stream).map(|()| 0),
                Some(session) => session.send(stream, slices),
                None => tcp::send(stream, slices),
            };
            match written {
                Ok(count) => IoSlice::advance_slices(&mut slices, count),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.wait(PollFlags::OUT, limit, monitor)?
                }
                Err(error) => return Err(self.fail_with(&error, monitor)),
            }
        }
        Ok(())
    }

    /// What arrived before the channel was closed is still delivered.
    fn read_message(&self, limit: Limit) -> Result<Vec<u8>, ChannelError> {
        let buffers = &mut *self.buffers.lock();
        loop {
            let frame =
                split_frame(&buffers.received, Self::MESSAGE_BYTES_MAX).map_err(|what| {
                    self.fail(format!("it has sent {what}"), |it| buffers.monitor.broken(it))
                })?;
            let Some(message) = frame.map(|(body, _)| body.to_vec()) else {
                self.read(buffers, limit)?;
                continue;
            };
            buffers.received.advance(HEADER_BYTES + message.len());
            if !std::mem::take(&mut buffers.awaits_admission) {
                buffers.monitor.received(&self.socket.stream);
                return Ok(message);
            }
            if !message.is_empty() {
                let cause = String::from_utf8_lossy(&message).replace(char::is_control, " ");
                let cause = format!("the channel was refused: {cause:.500}");
                return Err(self.fail(cause, |it| buffers.monitor.refused(it)));
            }
            buffers.monitor.admitted();
        }
    }

    fn read(&self, buffers: &mut Buffers, limit: Limit) -> Result<(), ChannelError> {
        let Buffers { session, received, is_drained, monitor, .. } = buffers;
        if *is_drained {
            self.wait(PollFlags::IN, limit, monitor)?;
        }
        received.reserve(READ_BYTES);
        let space = received.capacity() - received.len();
        let read = match session {
            Some(session) => session.receive(&self.socket.stream, received, &mut []),
            None => tcp::receive(&self.socket.stream, received, &mut []),
        };
        *is_drained = match read {
            Ok(0) => {
                // The caller may have given up on a reply that the network drops.
                if self.socket.is_open() && !self.report_loss(monitor) {
                    monitor.check_reply(&self.socket.stream);
                }
                return Err(ChannelError::Closed);
            }
            Ok(count) => count < space,
            Err(error) if error.kind() == ErrorKind::Interrupted => false,
            Err(error) if error.kind() == ErrorKind::WouldBlock => true,
            Err(error) => return Err(self.fail_with(&error, monitor)),
        };
        Ok(())
    }

    /// Returns once the socket is ready.
    fn wait(
        &self,
        event: PollFlags,
        limit: Limit,
        monitor: &mut Monitor,
    ) -> Result<(), ChannelError> {
        let stream = &self.socket.stream;
        let mut watched =
            [PollFd::new(stream, event), PollFd::new(&self.end_signal, PollFlags::IN)];
        loop {
            let (count, timeout) = match limit {
                Limit::UntilClosed if monitor.has_unconfirmed() => (1, CHECK_INTERVAL),
                Limit::UntilClosed => (1, IDLE_CHECK_INTERVAL),
                Limit::Epoch(_) if !self.channels.is_running(self.epoch()) => {
                    return Err(ChannelError::EpochEnded);
                }
                Limit::Epoch(deadline) => {
                    let left = deadline.map(|it| it.saturating_duration_since(Instant::now()));
                    (2, left.unwrap_or(Duration::MAX).min(CHECK_INTERVAL))
                }
            };
            let timespec = Timespec::try_from(timeout).ok();
            match poll(&mut watched[..count], timespec.as_ref()) {
                Ok(_) if !watched[0].revents().is_empty() => return Ok(()),
                Ok(1..) => return Err(ChannelError::EpochEnded),
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(self.fail_with(&error.into(), monitor)),
            }
            self.check_path(monitor)?;
            if event == PollFlags::IN {
                monitor.check_reply(stream);
            }
            if timeout.is_zero() {
                return Err(ChannelError::TimedOut);
            }
        }
    }

    fn check_path(&self, monitor: &Monitor) -> Result<(), ChannelError> {
        let state = tcp::state(&self.socket.stream);
        if state.is_some_and(|it| it.timeouts >= TIMEOUTS_MAX || it.probes >= PROBES_MAX) {
            reset(&self.socket.stream);
            return Err(self.fail(PACKETS_LOST, |it| monitor.broken(it)));
        }
        Ok(())
    }

    /// Closes the channel because the host's deadline has passed.
    fn give_up(&self, monitor: &Monitor) {
        if self.socket.is_open() && !self.report_loss(monitor) {
            self.fail(ChannelError::TimedOut, |it| monitor.unanswered(it));
        }
        self.close();
    }

    /// Returns whether packets are being lost. A deadline may be too short for [`TIMEOUTS_MAX`], and
    /// the host may have ended the epoch because of it.
    fn report_loss(&self, monitor: &Monitor) -> bool {
        let is_lost = loses_packets(&self.socket.stream);
        if is_lost {
            monitor.broken(PACKETS_LOST);
        }
        is_lost
    }

    fn fail_with(&self, error: &io::Error, monitor: &Monitor) -> ChannelError {
        self.fail(error, |cause| match error.kind() {
            // This is a reset that follows an orderly close.
            ErrorKind::BrokenPipe => monitor.unanswered(cause),
            _ => monitor.broken(cause),
        })
    }

    fn fail(&self, cause: impl fmt::Display, report: impl FnOnce(&str)) -> ChannelError {
        if !self.socket.close() {
            return ChannelError::Closed;
        }
        let cause = cause.to_string();
        if self.channels.is_running(self.epoch()) {
            report(&cause);
        }
        ChannelError::Failed(cause)
    }
}
