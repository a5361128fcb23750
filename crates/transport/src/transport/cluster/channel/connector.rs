//! Opens the channels that the host asks for, and admits those of other shards.
//!
//! A channel goes to the address from which that leader's reports come, so it follows the member
//! table and DNS. Connections are opened while the epoch changes, so that their handshakes overlap it.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use super::monitor::Results as _;
use super::registry::{Channels, Request};
use super::stream::{Channel, Label};
use crate::ids::Time;
use crate::transport::cluster::admission::check_channel;
use crate::transport::cluster::connection::{frame, header};
use crate::transport::cluster::link::{End, Link};
use crate::transport::cluster::targets::Key;
use crate::transport::handshake::Context;
use crate::transport::poller::Source;
use crate::types::cluster::{
    ChannelRequest, ClusterMessage, Directory, Exchange, Hello, ShardReport, Traffic,
};

/// The connections to one leader that are not channels yet.
pub const CONNECTIONS_MAX: usize = 24;
const RETRY_MS: u64 = 50;

/// The way to one process that has led another shard.
struct Route {
    key: Key,
    /// The address, and whether it has TLS.
    way: (SocketAddr, bool),
    /// The epoch at whose end connections were last opened in advance.
    prepared_after: Option<u64>,
    connections: Vec<Connection>,
    requests: VecDeque<Request>,
    /// Present until a handshake succeeds, or none has failed for some time.
    outage: Option<Outage>,
}

struct Outage {
    since: Instant,
    /// The last failure.
    cause: String,
    at: Time,
    /// An attempt that began after the first failure has failed too. Requests then fail at once, so
    /// that no worker waits for each.
    is_confirmed: bool,
}

struct Connection {
    link: Link,
    began: Instant,
    /// When the handshake times out, or the other side would soon close it as unused.
    expires_at: Time,
}

pub struct Connector {
    channels: Arc<Channels>,
    /// The channels that a host is expected to open to each shard.
    expected: usize,
    /// By shard and name.
    routes: BTreeMap<u16, BTreeMap<String, Route>>,
    has_work: bool,
}

impl Connector {
    pub fn new(channels: Arc<Channels>, expected: usize) -> Self {
        Self { channels, expected, routes: BTreeMap::new(), has_work: false }
    }

    pub fn epoch_opened(&self, epoch: u64) {
        self.channels.keep_only(epoch);
    }

    /// The CAs have changed.
    pub fn check_trust(&mut self, context: &Context) {
        self.channels.check_trust();
        for route in self.routes.values_mut().flat_map(BTreeMap::values_mut) {
            let is_untrusted = |it: &mut Connection| it.link.check_certificate().is_err();
            for mut connection in route.connections.extract_if(.., is_untrusted) {
                connection.link.deregister(context);
            }
        }
    }

    /// A socket has had an event, or a tick has passed.
    pub fn wake(&mut self) {
        self.has_work = true;
    }

    /// `report` has arrived on `link`, and is believed. `own` is this leader's last one.
    pub fn follow(
        &mut self,
        link: &mut Link,
        report: &ShardReport,
        own: Option<&ShardReport>,
        context: &Context,
    ) {
        let way = (link.address(), link.is_encrypted());
        let Some(key) = link.target.as_ref().filter(|_| report.accepts_channels()) else { return };
        let routes = self.routes.entry(key.0).or_default();
        let route =
            routes.entry(report.leader.name.clone()).or_insert_with(|| Route::new(key, way));
        if (&route.key, route.way) != (key, way) {
            (route.key, route.way) = (key.clone(), way);
        }
        let epoch = report.opening.epoch;
        let is_changing = report.seal.is_some()
            && self.channels.is_accepting()
            && !one_hands_over([report, own.unwrap_or(report)]);
        if is_changing && route.prepared_after.replace(epoch) != Some(epoch) {
            route.connect(self.expected, &self.channels, context);
        }
    }

    pub fn poll(&mut self, own: &Hello, context: &Context) {
        for request in self.channels.take_requests() {
            let routes = self.routes.get_mut(&request.label.shard);
            match routes.and_then(|it| it.get_mut(&request.leader)) {
                Some(route) => route.requests.push_back(request),
                None => self.channels.answer(&request, Err("it has sent no report".to_owned())),
            }
            self.has_work = true;
        }
        if std::mem::take(&mut self.has_work) {
            for route in self.routes.values_mut().flat_map(BTreeMap::values_mut) {
                route.continue_handshakes(&self.channels, context);
                route.serve(own, &self.channels, context);
                self.has_work |= route.connections.iter().any(|it| it.link.awaits_tls());
            }
        }
    }

    /// Gives the host the connection on which `request` has arrived, or returns why not.
    pub fn admit(
        &self,
        mut link: Link,
        request: &ChannelRequest,
        (own, directory): (&Hello, &Directory),
    ) -> Result<(), String> {
        let has_room =
            || self.channels.has_room().then_some(()).ok_or("the host accepts no channels");
        let verdict = check_channel(&own.place, directory, request).and_then(|()| Ok(has_room()?));
        let answer = verdict.as_ref().map_or_else(|cause| cause.as_bytes(), |()| &[]);
        // If the caller has gone, the host finds the channel closed.
        let _ = link.send(&[&header(answer), answer].concat());
        verdict?;
        let label = Label { shard: request.from.shard, epoch: request.epoch, tag: request.tag };
        let channel = link.into_parts().and_then(|(connection, received)| {
            Channel::new(connection.into_parts(), Some(&received), label, &self.channels)
        });
        self.channels.offer(channel.map_err(|error| error.to_string())?);
        Ok(())
    }
}

impl Route {
    fn new(key: &Key, way: (SocketAddr, bool)) -> Self {
        let (prepared_after, connections, requests, outage) = Default::default();
        Self { key: key.clone(), way, prepared_after, connections, requests, outage }
    }

    fn connect(&mut self, wanted: usize, channels: &Channels, context: &Context) {
        for _ in self.connections.len()..wanted.min(CONNECTIONS_MAX) {
            let (began, expires_at) =
                (Instant::now(), context.now.plus_millis(context.policy.timeout_ms));
            match Link::dial(&self.key, self.way, Source::Channels, context) {
                Ok(link) => self.connections.push(Connection { link, began, expires_at }),
                Err(error) => self.fail(&error.to_string(), began, channels, context.now),
            }
        }
    }

    /// Fails the one request, if any, that has no connection left to wait for.
    fn fail(&mut self, cause: &str, began: Instant, channels: &Channels, now: Time) {
        let cause = format!("cannot connect to {}: {cause}", self.way.0);
        let exchange = Exchange { shard: self.key.0, traffic: Traffic::Opening, bytes: 0 };
        channels.note_failure(exchange, began, &cause);
        if let Some(request) = self.requests.remove(self.connections.len()) {
            channels.answer(&request, Err(cause.clone()));
        }
        let (since, is_confirmed) = match &self.outage {
            Some(outage) => (outage.since, outage.is_confirmed || outage.since <= began),
            None => (Instant::now(), false),
        };
        self.outage = Some(Outage { since, cause, at: now, is_confirmed });
    }

    fn continue_handshakes(&mut self, channels: &Channels, context: &Context) {
        let (mut failures, mut has_succeeded) = (Vec::new(), false);
        for mut connection in std::mem::take(&mut self.connections) {
            let Connection { link, began, expires_at } = &mut connection;
            let progress =
                if link.is_established() { Ok(false) } else { link.continue_handshake(context) };
            if matches!(progress, Ok(true)) {
                *expires_at = context.now.plus_millis(context.policy.timeout_ms / 2);
                has_succeeded = true;
            }
            let failure = match progress {
                Ok(_) if context.now < *expires_at => {
                    self.connections.push(connection);
                    continue;
                }
                Ok(_) => (!link.is_established()).then(|| "it does not answer".to_owned()),
                Err(End::Lost(cause) | End::Refused(cause)) => Some(cause),
                Err(End::NeedsPlaintext | End::Replaced) => Some("it has no TLS".to_owned()),
            };
            link.deregister(context);
            failures.extend(failure.map(|cause| (cause, *began)));
        }
        for (cause, began) in failures {
            self.fail(&cause, began, channels, context.now);
        }
        let is_stale =
            |it: &Outage| context.now.millis_since(it.at) >= 2 * context.policy.timeout_ms;
        self.outage.take_if(|it| has_succeeded || is_stale(it));
    }

    fn serve(&mut self, own: &Hello, channels: &Arc<Channels>, context: &Context) {
        self.requests.retain(|it| channels.is_running(it.label.epoch));
        while let Some(at) = self.connections.iter().position(|it| it.link.is_established()) {
            let Some(request) = self.requests.pop_front() else { return };
            let mut link = self.connections.swap_remove(at).link;
            link.deregister(context);
            let opened = open(link, own, request.label, channels);
            channels.answer(&request, opened.map_err(|error| error.to_string()));
        }
        let wanted = match self.outage.as_ref().filter(|it| it.is_confirmed) {
            Some(outage) => usize::from(context.now.millis_since(outage.at) >= RETRY_MS),
            None => usize::MAX,
        };
        self.connect(wanted.min(self.requests.len()), channels, context);
        if let Some(Outage { cause, is_confirmed: true, .. }) = &self.outage {
            for request in self.requests.drain(..) {
                channels.answer(&request, Err(cause.clone()));
            }
        }
    }
}

/// Whether an operator has asked for a region that is not that of both leaders. Handshakes between
/// these two would only delay those of their successors.
fn one_hands_over(reports: [&ShardReport; 2]) -> bool {
    reports.iter().filter_map(|it| it.requested_region.as_ref()).any(|region| {
        reports.iter().all(|it| it.regions.contains(region))
            && reports.iter().any(|it| it.leader.name != *region)
    })
}

fn open(
    mut link: Link,
    own: &Hello,
    label: Label,
    channels: &Arc<Channels>,
) -> io::Result<Channel> {
    let Label { shard: to_shard, epoch, tag } = label;
    let lineage = own.identity.as_ref().and_then(|it| it.lineage).unwrap_or(0);
    let request = ChannelRequest { from: own.place.clone(), lineage, to_shard, epoch, tag };
    link.send(&frame(&ClusterMessage::OpenChannel(request)))?;
    Channel::new(link.into_parts()?.0.into_parts(), None, label, channels)
}
