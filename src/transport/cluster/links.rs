//! All links to other shards, and what arrives on them.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};

use super::connection::{frame, Frames};
use super::targets::{Attempt, Key, Targets};
use crate::ids::{Level, Levels, Time};
use crate::tls::Session;
use crate::transport::events::{EventQueue, NoticeLevel, Topic, TransportEvent};
use crate::transport::handshake::{
    explain_failure, Context, Dial, Established, Failure, Handshake, Purpose, Stage, OTHER_SHARD,
};
use crate::transport::poller::Source;
use crate::transport::settings::ClusterPeers;
use crate::transport::socket;
use crate::types::cluster::{
    ClusterMessage, Heartbeat, Hello, Place, ShardMember, ShardReport, HEARTBEAT_MS,
};
use crate::types::link::{LinkError, LinkTarget};
use crate::types::members::HostAddress;
use crate::types::tls::Subject;

/// The limit on accepted connections, for each shard.
const ACCEPTED_MAX: usize = 32;

struct Link {
    connection: Handshake,
    /// `None` if it was accepted.
    target: Option<Key>,
    /// `None` during the handshake.
    frames: Option<Frames>,
    hello: Option<Hello>,
    is_subscribed: bool,
    /// Both sides know heartbeats and the incarnations in reports.
    has_observations: bool,
    since: Time,
}

/// Why a link ends.
enum End {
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

impl Link {
    fn send(&mut self, frame: &[u8]) -> io::Result<()> {
        self.frames.as_mut().map_or(Ok(()), |it| it.send(self.connection.channel_mut(), frame))
    }

    fn negotiate(&mut self, theirs: Levels, context: &Context) {
        let levels = [theirs, context.policy.identity.levels];
        self.has_observations = levels.iter().all(|it| it.know(Level::OBSERVATIONS));
    }

    /// It was dialled to this process, which has answered.
    fn leads_to(&self, key: &Key) -> bool {
        self.hello.is_some() && self.target.as_ref() == Some(key)
    }

    fn check_certificate(&mut self, context: &Context) -> Result<(), End> {
        let certificate =
            self.connection.channel_mut().session().and_then(Session::peer_certificate);
        let Some((certificate, tls)) = certificate.zip(context.encryption) else { return Ok(()) };
        tls.tls().check_cluster_trust(&certificate).map_err(End::Refused)?;
        let Some((_, ShardMember { name, host, .. })) = self.target.clone() else { return Ok(()) };
        let subject = Subject { process: name, hosts: vec![host], others: Vec::new() };
        certificate.check_name(&subject).map_err(End::Refused)
    }
}

pub struct ClusterLinks {
    own: Hello,
    /// The voters of each shard according to the cluster file.
    configured: Vec<Vec<ShardMember>>,
    targets: Targets,
    has_stale_targets: bool,
    /// The index is part of the socket's poll token.
    slots: Vec<Option<Link>>,
    ready: BTreeSet<usize>,
    ended: Vec<(usize, End)>,
    subscribes: bool,
    /// This leader's last report.
    report: Option<ShardReport>,
    /// When the connections to earlier releases are next reported as heartbeats.
    stand_in_at: Time,
    tls_reloads: u64,
}

impl ClusterLinks {
    pub fn new(ClusterPeers { place, voters }: ClusterPeers) -> Self {
        Self {
            own: Hello { voters: voters[usize::from(place.shard)].clone(), place },
            configured: voters,
            targets: Targets::new(),
            has_stale_targets: true,
            slots: Vec::new(),
            ready: BTreeSet::new(),
            ended: Vec::new(),
            subscribes: false,
            report: None,
            stand_in_at: Time(0),
            tls_reloads: 0,
        }
    }

    // What this process says.

    pub fn set_voters(&mut self, voters: Vec<ShardMember>) {
        if voters != self.own.voters {
            self.own.voters = voters;
            self.send_to(|_| true, &frame(&ClusterMessage::Hello(self.own.clone())));
        }
    }

    pub fn subscribe(&mut self, subscribes: bool) {
        if std::mem::replace(&mut self.subscribes, subscribes) != subscribes {
            self.report = None;
            self.send_to(|it| it.target.is_some(), &frame(&ClusterMessage::Subscribe(subscribes)));
        }
    }

    pub fn send_report(&mut self, report: ShardReport) {
        for has_observations in [true, false] {
            let is_addressed =
                |it: &Link| it.is_subscribed && it.has_observations == has_observations;
            if self.links().any(|(_, it)| is_addressed(it)) {
                self.send_to(is_addressed, &report_frame(&report, has_observations));
            }
        }
        self.report = Some(report);
    }

    pub fn send_heartbeat(&mut self, shard: u16, heartbeat: Heartbeat) {
        let is_addressed = |it: &Link| {
            let is_of_shard = it.hello.as_ref().is_some_and(|it| it.place.shard == shard);
            it.target.is_none() && it.has_observations && is_of_shard
        };
        self.send_to(is_addressed, &frame(&ClusterMessage::Heartbeat(heartbeat)));
    }

    /// The processes that could not be dialled.
    pub fn errors(&self) -> impl Iterator<Item = LinkError> + '_ {
        self.targets.errors().map(|(key, cause)| LinkError {
            to: LinkTarget::OtherShard(key.0, key.1.name.clone()),
            cause: cause.to_owned(),
            has_old_connection: self.links().any(|(_, it)| it.leads_to(key)),
        })
    }

    fn send_to(&mut self, is_addressed: impl Fn(&Link) -> bool, frame: &[u8]) {
        for (slot, link) in self.slots.iter_mut().enumerate() {
            let sent = link.as_mut().filter(|it| is_addressed(it)).map(|it| it.send(frame));
            if let Some(Err(error)) = sent {
                self.ended.push((slot, error.into()));
            }
        }
    }

    // Connections.

    fn links(&self) -> impl Iterator<Item = (usize, &Link)> {
        self.slots.iter().enumerate().filter_map(|(slot, link)| Some((slot, link.as_ref()?)))
    }

    fn free_slot(&mut self) -> usize {
        self.slots.iter().position(Option::is_none).unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        })
    }

    fn insert(
        &mut self,
        slot: usize,
        connection: Handshake,
        target: Option<Key>,
        since: Time,
    ) -> &mut Link {
        self.ready.insert(slot);
        self.slots[slot].insert(Link {
            connection,
            target,
            frames: None,
            hello: None,
            is_subscribed: false,
            has_observations: false,
            since,
        })
    }

    /// Takes an accepted connection whose handshake is complete.
    pub fn accept(
        &mut self,
        mut connection: Handshake,
        levels: Levels,
        context: &Context,
    ) -> io::Result<()> {
        let accepted = self.links().filter(|(_, it)| it.target.is_none());
        if accepted.count() >= ACCEPTED_MAX * self.configured.len() {
            return Err(io::Error::other("too many processes of other shards are connected"));
        }
        let (slot, stream) = (self.free_slot(), connection.channel_mut().socket_mut());
        socket::keep_alive(stream)?;
        context.poller.reassign(stream, Source::Cluster(slot))?;
        self.insert(slot, connection, None, context.now).negotiate(levels, context);
        Ok(())
    }

    fn dial(&mut self, attempt: &Attempt, context: &Context) -> Result<(), End> {
        let address = attempt.address.clone().map_err(End::Lost)?;
        let (slot, mut stream) = (self.free_slot(), socket::dial(address)?);
        socket::keep_alive(&stream)?;
        context.poller.register(&mut stream, Source::Cluster(slot))?;
        let (prefers_tls, connect_ms) = (attempt.prefers_tls, context.policy.timeout_ms);
        let dial = Dial { peer: OTHER_SHARD, purpose: Purpose::Cluster, prefers_tls, connect_ms };
        let connection = Handshake::new(stream, address, Some(dial), context);
        self.insert(slot, connection, Some(attempt.key.clone()), context.now);
        Ok(())
    }

    /// The voters that connected processes have named. Those in the cluster file count as well until
    /// a process of their shard is connected, so a stale file costs nothing.
    fn update_targets(&mut self) {
        let hellos = || self.links().filter_map(|(_, it)| it.hello.as_ref());
        let mut wanted = Vec::new();
        for (shard, configured) in (0..).zip(&self.configured) {
            let named =
                || hellos().filter(move |it| it.place.shard == shard).flat_map(|it| &it.voters);
            let is_reached = self.links().any(|(_, it)| {
                it.hello.is_some() && it.target.as_ref().is_some_and(|key| key.0 == shard)
            });
            let voters = configured.iter().filter(|_| !is_reached).chain(named());
            wanted.extend(voters.map(|it| (shard, it.clone())));
        }
        wanted.retain(|(shard, _)| *shard != self.own.place.shard);
        self.targets.set(&wanted);
    }

    /// A connection to a frozen process stays open, because new ones would fill its backlog.
    pub fn tick(&mut self, context: &Context, events: &mut EventQueue) {
        let reloads = context.encryption.map_or(0, |it| it.tls().reloads());
        let has_new_files = std::mem::replace(&mut self.tls_reloads, reloads) != reloads;
        for (slot, link) in self.slots.iter_mut().enumerate() {
            let Some(link) = link else { continue };
            let is_waiting = link.connection.stage() == Stage::Connecting
                || link.target.is_none() && link.hello.is_none();
            if is_waiting && context.now.millis_since(link.since) >= context.policy.timeout_ms {
                self.ended.push((slot, End::Lost("it does not answer".to_owned())));
            } else if has_new_files {
                self.ended.extend(link.check_certificate(context).err().map(|end| (slot, end)));
                // The other side may not trust the new certificate. The old connection would hide
                // that until a restart, so it only serves until a new one has replaced it.
                if let Some(key) = link.target.as_ref().filter(|_| link.hello.is_some()) {
                    self.targets.redial(key);
                }
            }
        }
        if context.now >= self.stand_in_at {
            self.stand_in_at = context.now.plus_millis(HEARTBEAT_MS);
            self.report_earlier_releases(events);
        }
        if std::mem::take(&mut self.has_stale_targets) {
            self.update_targets();
        }
        for attempt in self.targets.due(context.now) {
            if let Err(end) = self.dial(&attempt, context) {
                self.report_end(Some(&attempt.key), end, context.now, events);
            }
        }
    }

    fn report_earlier_releases(&self, events: &mut EventQueue) {
        for (_, link) in self.links().filter(|(_, it)| !it.has_observations) {
            let Some(((shard, member), hello)) = link.target.as_ref().zip(link.hello.as_ref())
            else {
                continue;
            };
            let voters = hello.voters.iter().map(|it| it.name.clone()).collect();
            let heartbeat = Box::new(Heartbeat::of_earlier_release(voters));
            events.push(TransportEvent::ClusterHeartbeat {
                shard: *shard,
                from: member.name.clone(),
                heartbeat,
            });
        }
    }

    /// The socket in this slot has had an event.
    pub fn wake(&mut self, slot: usize) {
        self.ready.insert(slot);
    }

    /// Returns true if it must be called again before sleeping.
    pub fn poll(&mut self, context: &Context, events: &mut EventQueue) -> bool {
        let mut messages = Vec::new();
        for slot in std::mem::take(&mut self.ready) {
            let read = self.read(slot, context, &mut messages);
            let handled = messages.drain(..).try_for_each(|it| self.handle(slot, it, events));
            self.ended.extend(handled.and(read).err().map(|end| (slot, end)));
        }
        for (slot, end) in std::mem::take(&mut self.ended) {
            let Some(mut link) = self.slots[slot].take() else { continue };
            // Closing the socket would leave it in the poll if a forked child has a copy.
            let _ =
                context.poller.registry().deregister(link.connection.channel_mut().socket_mut());
            self.has_stale_targets |= link.hello.is_some();
            self.report_end(link.target.as_ref(), end, context.now, events);
        }
        // The TLS thread wakes the event loop without an event for the socket.
        let is_in_tls =
            |it: &Option<Link>| it.as_ref().is_some_and(|it| it.connection.stage() == Stage::Tls);
        self.ready.iter().any(|&slot| !is_in_tls(&self.slots[slot]))
    }

    fn read(
        &mut self,
        slot: usize,
        context: &Context,
        messages: &mut Vec<ClusterMessage>,
    ) -> Result<(), End> {
        let Some(link) = self.slots.get_mut(slot).and_then(Option::as_mut) else { return Ok(()) };
        if link.frames.is_none() {
            link.connection.wake();
            match link.target.as_ref().map(|_| link.connection.advance(context)) {
                Some(None) => {
                    self.ready.extend((link.connection.stage() == Stage::Tls).then_some(slot));
                    return Ok(());
                }
                Some(Some(Err(failure))) => return Err(handshake_end(&failure, context)),
                Some(Some(Ok(Established::Cluster(levels)))) => link.negotiate(levels, context),
                Some(Some(Ok(_))) | None => {}
            }
            link.check_certificate(context)?;
            link.frames = Some(Frames::default());
            link.send(&frame(&ClusterMessage::Hello(self.own.clone())))?;
            if link.target.is_some() && self.subscribes {
                link.send(&frame(&ClusterMessage::Subscribe(true)))?;
            }
        }
        link.send(&[])?;
        let Link { frames: Some(frames), connection, .. } = link else { return Ok(()) };
        match frames.receive(connection.channel_mut(), messages) {
            Ok(has_more) => self.ready.extend(has_more.then_some(slot)),
            Err(error) if error.kind() == ErrorKind::Other => {
                return Err(End::Refused(error.to_string()))
            }
            Err(error) if link.hello.is_none() && messages.is_empty() => {
                return Err(End::Lost(format!("{error}; it may lack raft.cluster")));
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    fn handle(
        &mut self,
        slot: usize,
        message: ClusterMessage,
        events: &mut EventQueue,
    ) -> Result<(), End> {
        let Some(link) = &mut self.slots[slot] else { return Ok(()) };
        match (message, &link.target) {
            (ClusterMessage::Hello(hello), target) => {
                let expected = target.as_ref().map(|key| key.0);
                check_place(&self.own.place, &hello.place, expected).map_err(End::Refused)?;
                match target {
                    Some(key) => self.targets.succeeded(key),
                    None => self.targets.hurry(hello.place.shard),
                }
                let key = target.clone().filter(|_| link.hello.is_none());
                (link.hello, self.has_stale_targets) = (Some(hello), true);
                let is_older = |&(other, it): &(usize, &Link)| {
                    other != slot && key.as_ref().is_some_and(|key| it.leads_to(key))
                };
                let older: Vec<_> =
                    self.links().filter(is_older).map(|(slot, _)| (slot, End::Replaced)).collect();
                self.ended.extend(older);
            }
            (ClusterMessage::Subscribe(is_subscribed), None) if link.hello.is_some() => {
                link.is_subscribed = is_subscribed;
                if let Some(report) = self.report.as_ref().filter(|_| is_subscribed) {
                    link.send(&report_frame(report, link.has_observations))?;
                }
            }
            (ClusterMessage::Report(report), &Some((shard, _))) if link.hello.is_some() => {
                events.push(TransportEvent::ClusterReport { shard, report });
            }
            (ClusterMessage::Heartbeat(heartbeat), Some((shard, member)))
                if link.hello.is_some() =>
            {
                let (from, heartbeat) = (member.name.clone(), Box::new(heartbeat));
                events.push(TransportEvent::ClusterHeartbeat { shard: *shard, from, heartbeat });
            }
            _ => return Err(End::Refused("it has sent a message out of turn".to_owned())),
        }
        Ok(())
    }

    fn report_end(&mut self, target: Option<&Key>, end: End, now: Time, events: &mut EventQueue) {
        if let Some(key) = target.filter(|_| !matches!(end, End::Replaced)) {
            self.targets.ended(key, matches!(end, End::NeedsPlaintext), now);
            if let End::Lost(cause) | End::Refused(cause) = &end {
                self.targets.set_error(key, cause);
            }
        }
        let who = match target {
            Some((shard, ShardMember { name, host, port })) => {
                let address = HostAddress::parse(host).with_port(*port);
                format!("process {name} of shard {shard} ({address})")
            }
            None => "a process of another shard".to_owned(),
        };
        match (end, target) {
            (End::Refused(cause), _) => {
                let text = || format!("no link to {who}: {cause}");
                events.log_cause(Topic::ShardRefused, &cause, NoticeLevel::Warning, now, text);
            }
            (End::Lost(cause), Some(&(shard, _))) => {
                let text = || format!("no link to {who}: {cause}; trying again");
                events.log(Topic::ShardUnreachable(shard), NoticeLevel::Info, now, text);
            }
            (End::Lost(_) | End::NeedsPlaintext | End::Replaced, _) => {}
        }
    }
}

fn report_frame(report: &ShardReport, has_observations: bool) -> Vec<u8> {
    let report = if has_observations { report.clone() } else { report.for_earlier_release() };
    frame(&ClusterMessage::Report(Box::new(report)))
}

fn handshake_end(failure: &Failure, context: &Context) -> End {
    let cause = explain_failure(failure, context.policy).unwrap_or_default();
    match failure {
        Failure::NeedsPlaintext => End::NeedsPlaintext,
        Failure::RefusedByPeer(_, answer) if answer.run.0 != 0 => {
            End::Refused("it runs a release without clusters; upgrade it".to_owned())
        }
        _ if failure.is_refusal() => End::Refused(cause),
        _ => End::Lost(cause),
    }
}

/// `expected` is the shard in which the cluster file lists the dialled process.
fn check_place(ours: &Place, theirs: &Place, expected: Option<u16>) -> Result<(), String> {
    let difference = match expected {
        _ if theirs.name != ours.name => {
            format!("its cluster is named {:?}, and this one {:?}", theirs.name, ours.name)
        }
        _ if theirs.shards != ours.shards => {
            format!("its cluster file lists {} shards, and this one {}", theirs.shards, ours.shards)
        }
        Some(expected) if theirs.shard != expected => {
            format!(
                "its cluster file makes it shard {}, and this one shard {expected}",
                theirs.shard
            )
        }
        _ if theirs.shard == ours.shard => format!("it is shard {} too", ours.shard),
        _ => return Ok(()),
    };
    Err(format!("{difference}; give all processes the same cluster file"))
}
