//! All links to other shards, and what arrives on them.

use std::collections::BTreeSet;
use std::io;

use super::admission::{self, check_name, check_place, describe};
use super::channel::{Connector, CONNECTIONS_MAX};
use super::connection::frame;
use super::link::{report_frame, End, Link, Standing};
use super::peers::ClusterPeers;
use super::targets::{Attempt, Key, Targets};
use crate::ids::Time;
use crate::transport::events::{EventQueue, NoticeLevel, Topic, TransportEvent};
use crate::transport::handshake::{Context, Handshake};
use crate::transport::poller::Source;
use crate::transport::published::PublishedText;
use crate::types::cluster::{
    ClusterMessage, Directory, Heartbeat, Hello, Opening, ShardIdentity, ShardMember, ShardReport,
};
use crate::types::link::{LinkError, LinkTarget};

/// The limit on accepted connections, for each shard.
const ACCEPTED_MAX: usize = 32 + 2 * CONNECTIONS_MAX;
/// Two ticks that are this far apart mean that the event loop was held up.
const HELD_UP_MS: u64 = 150;

pub struct ClusterLinks {
    own: Hello,
    directory: Directory,
    /// The directory has voters that have not been stored yet.
    has_learned: bool,
    /// Another shard has announced a complete backup.
    has_backup: bool,
    targets: Targets,
    connector: Connector,
    /// A link or the opening has changed since the last tick.
    has_changed: bool,
    /// The index is part of the socket's poll token.
    slots: Vec<Option<Link>>,
    ready: BTreeSet<usize>,
    ended: Vec<(usize, End)>,
    subscribes: bool,
    /// This leader's last report.
    report: Option<ShardReport>,
    ticked_at: Time,
    tls_reloads: u64,
}

impl ClusterLinks {
    pub fn new(
        ClusterPeers { place, shards, learned, channels, partitions }: ClusterPeers,
    ) -> Self {
        let own = shards[usize::from(place.shard)].clone();
        let identity = Some(ShardIdentity { name: own.name, lineage: None });
        Self {
            own: Hello { place, voters: own.voters, identity },
            directory: Directory::new(shards, learned),
            has_learned: false,
            has_backup: false,
            targets: Targets::new(),
            connector: Connector::new(channels, partitions),
            has_changed: true,
            slots: Vec::new(),
            ready: BTreeSet::new(),
            ended: Vec::new(),
            subscribes: false,
            report: None,
            ticked_at: Time(0),
            tls_reloads: 0,
        }
    }

    /// How many handshakes the other leaders may begin at once, after a change of epoch.
    pub fn handshakes_max(&self) -> usize {
        CONNECTIONS_MAX * usize::from(self.own.place.shards - 1)
    }

    // What this process says.

    pub fn set_voters(&mut self, voters: Vec<ShardMember>) {
        if voters != self.own.voters {
            self.own.voters = voters;
            self.repeat_hello();
        }
    }

    /// `opening` is the last one that this replica has applied.
    pub fn set_lineage(&mut self, lineage: Option<u64>, opening: Option<&Opening>) {
        if let Some(identity) = self.own.identity.as_mut().filter(|it| it.lineage != lineage) {
            identity.lineage = lineage;
            self.repeat_hello();
        }
        if let Some(opening) = opening.filter(|&it| it != self.directory.opening()) {
            self.directory.set_opening(opening.clone());
            self.connector.epoch_opened(opening.epoch);
            self.has_changed = true;
        }
    }

    fn repeat_hello(&mut self) {
        for (slot, link) in self.slots.iter_mut().enumerate() {
            let greeted = link.as_mut().filter(|it| it.target.is_some() || it.hello.is_some());
            if let Some(Err(error)) = greeted.map(|it| it.send_hello(&self.own)) {
                self.ended.push((slot, error.into()));
            }
        }
    }

    pub fn subscribe(&mut self, subscribes: bool) {
        if std::mem::replace(&mut self.subscribes, subscribes) != subscribes {
            self.report = None;
            self.slots.iter_mut().flatten().for_each(|it| it.excuse_silence(self.ticked_at));
            self.send_to(|it| it.target.is_some(), &frame(&ClusterMessage::Subscribe(subscribes)));
        }
    }

    pub fn send_report(&mut self, report: ShardReport) {
        self.send_to(|it| it.is_subscribed && it.is_served(), &report_frame(&report));
        self.report = Some(report);
    }

    pub fn send_heartbeat(&mut self, shard: u16, heartbeat: Heartbeat) {
        let is_addressed = |it: &Link| {
            let is_of_shard = it.hello.as_ref().is_some_and(|it| it.place.shard == shard);
            it.target.is_none() && it.is_served() && is_of_shard
        };
        self.send_to(is_addressed, &frame(&ClusterMessage::Heartbeat(heartbeat)));
    }

    pub fn publish(&mut self, text: &PublishedText) {
        for (slot, link) in self.slots.iter_mut().enumerate() {
            if let Some(Err(error)) = link.as_mut().map(|it| it.publish(text)) {
                self.ended.push((slot, error.into()));
            }
        }
    }

    /// The shard, name and text of each connected voter that has published one.
    pub fn published(&self) -> impl Iterator<Item = (u16, &str, &PublishedText)> {
        self.slots.iter().flatten().filter_map(Link::published)
    }

    pub fn announce_backup(&mut self) {
        let is_addressed = |it: &Link| it.target.is_none() && it.is_served();
        self.send_to(is_addressed, &frame(&ClusterMessage::BackedUp));
    }

    /// Whether another shard has announced a complete backup since the last call.
    pub fn take_backup(&mut self) -> bool {
        std::mem::take(&mut self.has_backup)
    }

    /// The processes that could not be dialled.
    pub fn errors(&self) -> impl Iterator<Item = LinkError> + '_ {
        self.targets.errors().map(|(key, cause)| LinkError {
            to: LinkTarget::OtherShard(key.0, key.1.name.clone()),
            cause: cause.to_owned(),
            is_refusal: false,
            has_old_connection: self
                .links()
                .any(|(_, it)| it.has_old_certificate && it.leads_to(key)),
        })
    }

    /// A sentence for each connected process that this one refuses, or that refuses this one.
    pub fn refusals(&self) -> Vec<String> {
        let sentence = |(_, link): (usize, &Link)| match &link.standing {
            Standing::Refused(sentence) => Some(sentence.clone()),
            Standing::Unproven(_) | Standing::Believed => None,
        };
        self.links().filter_map(sentence).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// The voters of the other shards, if they should be stored. An empty process stores nothing.
    pub fn take_learned(&mut self) -> Option<&[Vec<ShardMember>]> {
        self.own.identity.as_ref()?.lineage?;
        std::mem::take(&mut self.has_learned).then(|| self.directory.learned())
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

    fn insert(&mut self, open: impl FnOnce(Source) -> io::Result<Link>) -> io::Result<()> {
        let slot = self.slots.iter().position(Option::is_none).unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.slots[slot] = Some(open(Source::Cluster(slot))?);
        self.ready.insert(slot);
        Ok(())
    }

    /// Takes an accepted connection whose handshake is complete.
    pub fn accept(&mut self, connection: Handshake, context: &Context) -> io::Result<()> {
        let accepted = self.links().filter(|(_, it)| it.target.is_none());
        if accepted.count() >= ACCEPTED_MAX * usize::from(self.own.place.shards) {
            return Err(io::Error::other("too many processes of other shards are connected"));
        }
        self.insert(|source| Link::accept(connection, source, context))
    }

    fn dial(&mut self, attempt: &Attempt, context: &Context) -> Result<(), End> {
        let way = (attempt.address.clone().map_err(End::Lost)?, attempt.prefers_tls);
        Ok(self.insert(|source| Link::dial(&attempt.key, way, source, context))?)
    }

    /// The voters that connected processes have named. The known ones count as well until a process
    /// of their shard is reached, so a stale file costs nothing.
    fn update_targets(&mut self) {
        let mut wanted = Vec::new();
        for shard in (0..self.own.place.shards).filter(|&it| it != self.own.place.shard) {
            let served = self.links().filter(|(_, it)| it.is_served());
            let hellos = served.filter_map(|(_, it)| it.hello.as_ref());
            let named = hellos.filter(|it| it.place.shard == shard).flat_map(|it| &it.voters);
            let is_reached = reached(&self.slots, shard).next().is_some();
            let voters = self.directory.known_voters(shard).filter(|_| !is_reached).chain(named);
            wanted.extend(voters.map(|it| (shard, it.clone())));
        }
        self.targets.set(&wanted);
    }

    /// Decides again which processes are believed.
    fn review(&mut self, now: Time) {
        let (slots, contacts): (Vec<_>, Vec<_>) =
            self.links().filter_map(|(slot, it)| Some((slot, it.contact()?))).unzip();
        for (slot, is_believed) in slots.into_iter().zip(self.directory.judge(&contacts)) {
            let Some(link) = &mut self.slots[slot] else { continue };
            let has_name = link.hello.iter().all(|it| check_name(&self.directory, it).is_ok());
            match (&link.standing, is_believed && has_name) {
                // Only the other side can end its own refusal.
                (Standing::Refused(_), _) if link.target.is_some() => {}
                (_, true) => link.standing = Standing::Believed,
                (Standing::Believed, false) => link.standing = Standing::Unproven(now),
                (_, false) => {}
            }
        }
    }

    /// A process of `shard` has said something new about itself.
    fn learn_from(&mut self, shard: u16, now: Time) {
        self.review(now);
        let voters = reached(&self.slots, shard).flat_map(|it| &it.voters).collect();
        self.has_learned |= self.directory.learn(shard, &voters);
        self.has_changed = true;
    }

    /// The wait lets this process find a new lineage at its addresses. It delays only the messages.
    fn refuse_unproven(&mut self, context: &Context, events: &mut EventQueue) {
        let now = context.now;
        for (slot, link) in self.slots.iter_mut().enumerate() {
            let Some(link) = link.as_mut().filter(|it| it.target.is_none()) else { continue };
            let Standing::Unproven(since) = link.standing else { continue };
            let is_due = now.millis_since(since) >= context.policy.timeout_ms;
            let hello = link.hello.as_ref().filter(|_| is_due);
            let Some(cause) = hello.and_then(|it| admission::objection(&self.directory, it)) else {
                continue;
            };
            let text = format!("a process at {} is refused, because {cause}", link.address().ip());
            events
                .log_cause(Topic::ShardRefused, &cause, NoticeLevel::Warning, now, || text.clone());
            link.standing = Standing::Refused(text);
            if let Err(error) = link.send(&frame(&ClusterMessage::Refusal(cause))) {
                self.ended.push((slot, error.into()));
            }
        }
    }

    /// A doubtful connection serves until a new one has replaced it.
    fn check_links(&mut self, context: &Context) {
        let (reloads, now) = (context.encryption.map_or(0, |it| it.tls().reloads()), context.now);
        let has_new_files = std::mem::replace(&mut self.tls_reloads, reloads) != reloads;
        if has_new_files {
            self.connector.check_trust(context);
        }
        let was_held_up =
            now.millis_since(std::mem::replace(&mut self.ticked_at, now)) >= HELD_UP_MS;
        for (slot, link) in self.slots.iter_mut().enumerate() {
            let Some(link) = link else { continue };
            if was_held_up {
                link.excuse_silence(now);
            }
            if link.has_timed_out(context) {
                self.ended.push((slot, End::Lost("it does not answer".to_owned())));
            } else if has_new_files {
                self.ended.extend(link.check_certificate().err().map(|end| (slot, end)));
                // The other side may not trust the new certificate, which this link would hide.
                link.has_old_certificate = true;
            }
            let is_doubtful = link.take_silence(now) || has_new_files && link.hello.is_some();
            if let Some(key) = link.target.as_ref()
                && is_doubtful
            {
                self.targets.redial(key);
            }
        }
    }

    pub fn tick(&mut self, context: &Context, events: &mut EventQueue) {
        self.check_links(context);
        self.connector.wake();
        if std::mem::take(&mut self.has_changed) {
            self.review(context.now);
            self.update_targets();
        }
        self.refuse_unproven(context, events);
        for attempt in self.targets.due(context.now) {
            if let Err(end) = self.dial(&attempt, context) {
                self.report_end(Some(&attempt.key), end, context.now, events);
            }
        }
    }

    /// The socket in this slot has had an event.
    pub fn wake(&mut self, slot: usize) {
        self.ready.insert(slot);
    }

    /// The socket of a future channel has had an event.
    pub fn wake_channels(&mut self) {
        self.connector.wake();
    }

    /// Returns true if it must be called again before sleeping.
    pub fn poll(&mut self, context: &Context, events: &mut EventQueue) -> bool {
        let mut messages = Vec::new();
        for slot in std::mem::take(&mut self.ready) {
            let read = self.read(slot, context, &mut messages);
            let handled =
                messages.drain(..).try_for_each(|it| self.handle(slot, it, context, events));
            self.ended.extend(handled.and(read).err().map(|end| (slot, end)));
        }
        for (slot, end) in std::mem::take(&mut self.ended) {
            let Some(mut link) = self.slots[slot].take() else { continue };
            link.deregister(context);
            self.has_changed |= link.hello.is_some();
            self.report_end(link.target.as_ref(), end, context.now, events);
        }
        self.connector.poll(&self.own, context);
        self.ready.iter().any(|&slot| !self.slots[slot].as_ref().is_some_and(Link::awaits_tls))
    }

    fn read(
        &mut self,
        slot: usize,
        context: &Context,
        messages: &mut Vec<ClusterMessage>,
    ) -> Result<(), End> {
        let Some(link) = self.slots.get_mut(slot).and_then(Option::as_mut) else { return Ok(()) };
        if !link.is_established() {
            if !link.continue_handshake(context)? {
                self.ready.extend(link.awaits_tls().then_some(slot));
                return Ok(());
            }
            if link.target.is_some() {
                link.send_hello(&self.own)?;
                if self.subscribes {
                    link.send(&frame(&ClusterMessage::Subscribe(true)))?;
                }
            }
        }
        self.ready.extend(link.receive(messages)?.then_some(slot));
        Ok(())
    }

    fn handle(
        &mut self,
        slot: usize,
        message: ClusterMessage,
        context: &Context,
        events: &mut EventQueue,
    ) -> Result<(), End> {
        let (Some(link), now) = (&mut self.slots[slot], context.now) else { return Ok(()) };
        match (message, &link.target, link.hello.is_some()) {
            (ClusterMessage::Hello(hello), ..) => self.handle_hello(slot, hello, now)?,
            (ClusterMessage::Subscribe(is_subscribed), None, true) => {
                link.is_subscribed = is_subscribed;
                if let Some(report) = self.report.as_ref()
                    && is_subscribed
                    && link.is_served()
                {
                    link.send(&report_frame(report))?;
                }
            }
            (ClusterMessage::Report(report), &Some((shard, _)), true) => {
                link.note_arrival(true, now);
                if link.standing == Standing::Believed
                    || self.directory.lists(shard, report.lineage)
                {
                    self.connector.follow(link, &report, self.report.as_ref(), context);
                    events.push(TransportEvent::ClusterReport { shard, report });
                }
            }
            (ClusterMessage::Heartbeat(heartbeat), Some((shard, member)), true) => {
                let (shard, from, heartbeat) = (*shard, member.name.clone(), Box::new(heartbeat));
                link.note_arrival(false, now);
                if !std::mem::replace(&mut link.is_mutual, true) {
                    link.standing = Standing::Unproven(now);
                    self.learn_from(shard, now);
                }
                if self.slots[slot].as_ref().is_some_and(Link::is_served) {
                    events.push(TransportEvent::ClusterHeartbeat { shard, from, heartbeat });
                }
            }
            (ClusterMessage::BackedUp, Some(_), true) => self.has_backup |= link.is_served(),
            (ClusterMessage::Refusal(cause), Some(key), true) => {
                let text = format!("{} refuses this shard, because {cause:.1000}", describe(key));
                events.log_cause(Topic::ShardRefused, &cause, NoticeLevel::Warning, now, || {
                    text.clone()
                });
                (link.standing, link.is_mutual) = (Standing::Refused(text), false);
                self.has_changed = true;
            }
            (ClusterMessage::OpenChannel(request), None, false) => {
                let Some(mut link) = self.slots[slot].take() else { return Ok(()) };
                let address = link.address();
                link.deregister(context);
                if let Err(cause) =
                    self.connector.admit(link, &request, (&self.own, &self.directory))
                {
                    let text = || format!("refused a channel from {address}: {cause}");
                    events.log_cause(Topic::ShardRefused, &cause, NoticeLevel::Warning, now, text);
                }
            }
            _ => return Err(End::Refused("it has sent a message out of turn".to_owned())),
        }
        Ok(())
    }

    fn handle_hello(&mut self, slot: usize, hello: Hello, now: Time) -> Result<(), End> {
        let Some(link) = &mut self.slots[slot] else { return Ok(()) };
        let (shard, target, is_first) =
            (hello.place.shard, link.target.clone(), link.hello.is_none());
        if is_first && target.is_none() {
            link.send_hello(&self.own)?;
        }
        let expected = target.as_ref().map(|key| key.0);
        check_place(&self.own.place, &hello.place, expected).map_err(End::Refused)?;
        match &target {
            Some(key) => {
                check_name(&self.directory, &hello).map_err(End::Refused)?;
                self.targets.succeeded(key);
            }
            None => {
                link.standing = Standing::Unproven(now);
                self.targets.hurry(shard);
            }
        }
        let mut is_mutual = link.is_mutual;
        for (other, link) in self.slots.iter().enumerate().filter(|_| is_first) {
            let is_older = |it: &&Link| target.as_ref().is_some_and(|key| it.leads_to(key));
            if let Some(older) = link.as_ref().filter(is_older) {
                is_mutual |= older.is_mutual && older.hello.as_ref() == Some(&hello);
                self.ended.push((other, End::Replaced));
            }
        }
        if let Some(link) = &mut self.slots[slot] {
            (link.hello, link.is_mutual) = (Some(hello), is_mutual);
        }
        self.learn_from(shard, now);
        Ok(())
    }

    fn report_end(&mut self, target: Option<&Key>, end: End, now: Time, events: &mut EventQueue) {
        if let Some(key) = target
            && !matches!(end, End::Replaced)
        {
            self.targets.ended(key, matches!(end, End::NeedsPlaintext), now);
            if let End::Lost(cause) | End::Refused(cause) = &end {
                self.targets.set_error(key, cause);
            }
        }
        let who = target.map_or_else(|| "a process of another shard".to_owned(), describe);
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

/// The hellos of the processes of `shard` that this one believes, and that believe it.
fn reached(slots: &[Option<Link>], shard: u16) -> impl Iterator<Item = &Hello> {
    let links =
        slots.iter().flatten().filter(|it| it.is_mutual && it.standing == Standing::Believed);
    links.filter_map(|it| it.hello.as_ref()).filter(move |it| it.place.shard == shard)
}
