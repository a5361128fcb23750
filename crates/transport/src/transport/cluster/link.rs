//! One link to a process of another shard: its handshake, and what is known about the other end.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use super::connection::{frame, text_frame, Frames};
use super::targets::Key;
use crate::ids::Time;
use crate::tls::Session;
use crate::transport::encryption::Channel;
use crate::transport::handshake::{
    explain_failure, Context, Dial, Failure, Handshake, Purpose, Stage, EARLIER_RELEASE,
    OTHER_SHARD,
};
use crate::transport::poller::Source;
use crate::transport::published::PublishedText;
use crate::transport::socket;
use crate::types::cluster::{
    ClusterMessage, Contact, Hello, ShardMember, ShardReport, HEARTBEAT_MS,
};
use crate::types::tls::Subject;

/// A leader repeats its report five times in this period.
const REPORT_SILENCE_MS: u64 = 250;

/// Why a link ends.
pub enum End {
    /// The process is down or unreachable, which is not logged as a warning.
    Lost(String),
    Refused(String),
    NeedsPlaintext,
    /// A newer connection to the same process works.
    Replaced,
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> Self {
        Self::Lost(error.to_string())
    }
}

/// Whether the other end belongs to this cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It has not been believed since this time.
    Unproven(Time),
    Believed,
    /// One side has told the other that it does not believe it. The sentence is for the status. The
    /// connection stays open, because a new opening or another link may change that.
    Refused(String),
}

pub struct Link {
    connection: Handshake,
    /// `None` during the handshake.
    frames: Option<Frames>,
    since: Time,
    /// When the last heartbeat or report arrived, until its silence has been acted on.
    heard_at: Option<Time>,
    reported_at: Option<Time>,
    /// The published text that the other side has been sent.
    sent_text: PublishedText,
    /// `None` if it was accepted.
    pub target: Option<Key>,
    pub hello: Option<Hello>,
    pub standing: Standing,
    /// The dialled process believes this one, as its heartbeats show.
    pub is_mutual: bool,
    pub is_subscribed: bool,
    /// It was authenticated with TLS files that have since been replaced.
    pub has_old_certificate: bool,
}

impl Link {
    fn new(connection: Handshake, target: Option<Key>, since: Time) -> Self {
        Self {
            connection,
            frames: None,
            since,
            heard_at: None,
            reported_at: None,
            sent_text: PublishedText::default(),
            target,
            hello: None,
            standing: Standing::Unproven(since),
            is_mutual: false,
            is_subscribed: false,
            has_old_certificate: false,
        }
    }

    /// Takes a connection whose handshake is complete.
    pub fn accept(
        mut connection: Handshake,
        source: Source,
        context: &Context,
    ) -> io::Result<Self> {
        let stream = connection.channel_mut().socket_mut();
        socket::keep_alive(stream)?;
        context.poller.reassign(stream, source)?;
        Ok(Self::new(connection, None, context.now))
    }

    pub fn dial(
        key: &Key,
        (address, prefers_tls): (SocketAddr, bool),
        source: Source,
        context: &Context,
    ) -> io::Result<Self> {
        let mut stream = context.connect(address)?;
        socket::keep_alive(&stream)?;
        context.poller.register(&mut stream, source)?;
        let connect_ms = context.policy.timeout_ms;
        let dial = Dial { peer: OTHER_SHARD, purpose: Purpose::Cluster, prefers_tls, connect_ms };
        let connection = Handshake::new(stream, address, Some(dial), context);
        Ok(Self::new(connection, Some(key.clone()), context.now))
    }

    /// Closing the socket would leave it in the poll if a forked child has a copy.
    pub fn deregister(&mut self, context: &Context) {
        let _ = context.poller.registry().deregister(self.connection.channel_mut().socket_mut());
    }

    pub fn address(&self) -> SocketAddr {
        self.connection.address()
    }

    /// For a channel: the connection, and the bytes that have arrived after the last message.
    pub fn into_parts(self) -> io::Result<(Channel, Vec<u8>)> {
        let connection = self.connection.into_channel();
        let received =
            self.frames.and_then(Frames::into_received).filter(|_| !connection.has_unsent());
        Ok((connection, received.ok_or_else(|| io::Error::other("the connection has ended"))?))
    }

    pub fn is_encrypted(&mut self) -> bool {
        self.connection.channel_mut().session().is_some()
    }

    pub fn is_established(&self) -> bool {
        self.frames.is_some()
    }

    /// The TLS thread wakes the event loop without an event for the socket.
    pub fn awaits_tls(&self) -> bool {
        self.connection.stage() == Stage::Tls
    }

    /// Returns whether the handshake is complete.
    pub fn continue_handshake(&mut self, context: &Context) -> Result<bool, End> {
        if self.target.is_some() {
            self.connection.wake();
            match self.connection.advance(context) {
                None => return Ok(false),
                Some(Err(failure)) => return Err(handshake_end(&failure, context)),
                Some(Ok(_)) => {}
            }
        }
        self.check_certificate()?;
        self.frames = Some(Frames::default());
        Ok(true)
    }

    pub fn check_certificate(&mut self) -> Result<(), End> {
        let certificate =
            self.connection.channel_mut().session().and_then(Session::peer_certificate);
        let Some(certificate) = certificate else { return Ok(()) };
        certificate.check_cluster_trust().map_err(End::Refused)?;
        let Some((_, ShardMember { name, host, .. })) = self.target.clone() else { return Ok(()) };
        let subject = Subject { process: name, hosts: vec![host], others: Vec::new() };
        certificate.check_name(&subject).map_err(End::Refused)
    }

    pub fn send(&mut self, frame: &[u8]) -> io::Result<()> {
        self.frames.as_mut().map_or(Ok(()), |it| it.send(self.connection.channel_mut(), frame))
    }

    pub fn send_hello(&mut self, own: &Hello) -> io::Result<()> {
        self.send(&frame(&ClusterMessage::Hello(own.clone())))
    }

    /// Sends `text` to a process that has dialled this one and is served, unless it has it.
    pub fn publish(&mut self, text: &PublishedText) -> io::Result<()> {
        if self.target.is_none() && self.is_served() && self.sent_text != *text {
            self.send(&text_frame(text))?;
            self.sent_text = text.clone();
        }
        Ok(())
    }

    /// The shard, name and text of a dialled process that is believed, and has published one.
    pub fn published(&self) -> Option<(u16, &str, &PublishedText)> {
        let ((shard, member), text) = (self.target.as_ref()?, self.frames.as_ref()?.published());
        let is_known = self.standing == Standing::Believed && !text.is_empty();
        // A process that has been removed keeps its links for as long as it runs.
        let votes = |hello: &Hello| hello.voters.iter().any(|it| it.name == member.name);
        (is_known && votes(self.hello.as_ref()?)).then_some((*shard, &member.name, text))
    }

    /// Sends what is queued, and appends what has arrived. Returns whether there may be more.
    pub fn receive(&mut self, messages: &mut Vec<ClusterMessage>) -> Result<bool, End> {
        self.send(&[])?;
        let Some(frames) = &mut self.frames else { return Ok(false) };
        match frames.receive(self.connection.channel_mut(), messages) {
            Err(error) if error.kind() == ErrorKind::Other => Err(End::Refused(error.to_string())),
            Err(error) if self.hello.is_none() && messages.is_empty() => {
                Err(End::Lost(format!("{error}; it may lack raft.cluster")))
            }
            result => Ok(result?),
        }
    }

    /// It was dialled to this process, which has answered.
    pub fn leads_to(&self, key: &Key) -> bool {
        self.hello.is_some() && self.target.as_ref() == Some(key)
    }

    pub fn contact(&self) -> Option<Contact<'_>> {
        let Hello { place, identity, .. } = self.hello.as_ref()?;
        let lineage = identity.as_ref().and_then(|it| it.lineage);
        Some(Contact { shard: place.shard, dialled: self.target.as_ref().map(|it| &it.1), lineage })
    }

    /// Whether it gets heartbeats and reports, and the voters that it names are dialled.
    pub fn is_served(&self) -> bool {
        self.hello.is_some() && self.standing == Standing::Believed
    }

    /// A connection to a frozen process stays open, because new ones would fill its backlog.
    pub fn has_timed_out(&self, context: &Context) -> bool {
        let is_waiting = self.connection.stage() == Stage::Connecting
            || self.target.is_none() && self.hello.is_none();
        is_waiting && context.now.millis_since(self.since) >= context.policy.timeout_ms
    }

    pub fn note_arrival(&mut self, is_report: bool, now: Time) {
        self.heard_at = Some(now);
        self.reported_at = is_report.then_some(now).or(self.reported_at);
    }

    /// This process has not been listening, so the silence so far says nothing about the connection.
    pub fn excuse_silence(&mut self, now: Time) {
        (self.heard_at, self.reported_at) = (self.heard_at.and(Some(now)), None);
    }

    /// True once after messages have stopped, as they do if a firewall forgets the connection.
    pub fn take_silence(&mut self, now: Time) -> bool {
        let reported_at = self.reported_at;
        let is_overdue = |heard_at: &mut Time| {
            let reports =
                reported_at.is_some_and(|at| heard_at.millis_since(at) < REPORT_SILENCE_MS);
            now.millis_since(*heard_at)
                >= if reports { REPORT_SILENCE_MS } else { 2 * HEARTBEAT_MS }
        };
        self.heard_at.take_if(is_overdue).is_some()
    }
}

pub fn report_frame(report: &ShardReport) -> Vec<u8> {
    frame(&ClusterMessage::Report(Box::new(report.clone())))
}

fn handshake_end(failure: &Failure, context: &Context) -> End {
    let cause = explain_failure(failure, context.policy).unwrap_or_default();
    match failure {
        Failure::NeedsPlaintext => End::NeedsPlaintext,
        Failure::RefusedByPeer(_, answer) if answer.run.0 != 0 && !answer.claims.is_current => {
            End::Refused(EARLIER_RELEASE.to_owned())
        }
        _ if failure.is_refusal() => End::Refused(cause),
        _ => End::Lost(cause),
    }
}
