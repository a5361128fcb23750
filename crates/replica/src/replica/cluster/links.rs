//! Which voters of the other shards this one has a link to, judging by their heartbeats.
//!
//! A link works if each side hears the other, because two leaders need reports in both directions.
//! It also counts as missing while the host's calls over it keep failing.

use std::collections::BTreeMap;

use super::calls::Calls;
use crate::ids::Time;
use crate::types::cluster::{Exchange, Heartbeat, Place, ShardReport, HEARTBEAT_MS};
use crate::types::message::{LeaderLink, ShardReach};

/// The default has no other shards.
#[derive(Debug, Default)]
pub struct ShardLinks {
    others: BTreeMap<u16, OtherShard>,
    /// What this voter has last said about its own shard, and when it next repeats that.
    own: Heartbeat,
    repeat_at: Time,
    has_changed: bool,
    calls: Calls,
}

#[derive(Debug, Default)]
struct OtherShard {
    /// The last heartbeat of each voter that is heard.
    heard: BTreeMap<String, (Heartbeat, Time)>,
    /// That shard has not been told about the last change of those names.
    has_news: bool,
}

impl ShardLinks {
    pub fn new(place: &Place) -> Self {
        let others = (0..place.shards).filter(|&it| it != place.shard);
        let others = others.map(|it| (it, OtherShard::default())).collect();
        Self { others, has_changed: true, ..Self::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.others.is_empty()
    }

    pub fn receive(&mut self, shard: u16, from: String, heartbeat: Heartbeat, now: Time) {
        let Some(other) = self.others.get_mut(&shard) else { return };
        let known = other.heard.get(&from).map(|(known, _)| known);
        other.has_news |= known.is_none();
        self.has_changed |= known != Some(&heartbeat);
        other.heard.insert(from, (heartbeat, now));
    }

    pub fn calls(&self) -> &Calls {
        &self.calls
    }

    /// Takes the result of an exchange with the sender of `report`.
    pub fn exchanged(
        &mut self,
        exchange: Exchange,
        result: Result<(), String>,
        report: &ShardReport,
        now: Time,
    ) {
        match result {
            Ok(()) => self.has_changed |= self.calls.succeeded(exchange, &report.leader.name),
            Err(cause) => self.calls.failed(exchange, report, cause, now),
        }
    }

    /// See [`Calls::leader_reported`].
    pub fn leader_reported(&mut self, shard: u16, report: &ShardReport, now: Time) {
        self.has_changed |= self.calls.leader_reported(shard, report, now);
    }

    /// See [`Calls::epoch_failed`].
    pub fn epoch_failed(&mut self, epoch: u64, leaders: Vec<u32>, now: Time) {
        self.calls.epoch_failed(epoch, leaders, now);
    }

    /// Forgets the voters that have been silent. Returns whether [`Self::reach`] may have changed.
    pub fn tick(&mut self, silence_ms: u64, now: Time) -> bool {
        for other in self.others.values_mut() {
            let before = other.heard.len();
            other.heard.retain(|_, (_, at)| now.millis_since(*at) < silence_ms);
            other.has_news |= other.heard.len() < before;
            self.has_changed |= other.heard.len() < before;
        }
        self.has_changed |= self.calls.expire(now);
        std::mem::take(&mut self.has_changed)
    }

    /// Whether the heartbeats of the voter `name` of `shard` have stopped.
    pub fn is_silent(&self, shard: u16, name: &str) -> bool {
        self.others.get(&shard).is_some_and(|it| !it.heard.contains_key(name))
    }

    /// The heartbeats to send now. `own` lacks only the names that this voter hears.
    pub fn take_due(&mut self, own: Heartbeat, now: Time) -> Vec<(u16, Heartbeat)> {
        let is_due = now >= self.repeat_at || own != self.own;
        if is_due {
            (self.own, self.repeat_at) = (own, now.plus_millis(HEARTBEAT_MS));
        }
        let heartbeat = |(&shard, other): (&u16, &mut OtherShard)| {
            let works = |name: &&String| !self.calls.is_broken(shard, name);
            let hears = || other.heard.keys().filter(works).cloned().collect();
            (std::mem::take(&mut other.has_news) || is_due)
                .then(|| (shard, Heartbeat { hears: hears(), ..self.own.clone() }))
        };
        self.others.iter_mut().filter_map(heartbeat).collect()
    }

    /// What the voter `me` reaches, for each shard in which that is not everything.
    pub fn reach(&self, me: &str) -> Vec<ShardReach> {
        let is_whole = |it: &ShardReach| {
            it.leader == LeaderLink::Working && it.unlinked.as_ref().is_some_and(Vec::is_empty)
        };
        let all = self.others.iter().map(|(&shard, other)| other.reach(shard, me, &self.calls));
        all.filter(|it| !is_whole(it)).collect()
    }
}

impl OtherShard {
    fn reach(&self, shard: u16, me: &str, calls: &Calls) -> ShardReach {
        let hears_me = |it: &Heartbeat| it.hears.iter().any(|it| it == me);
        let is_linked = |name: &String| {
            self.heard.get(name).is_some_and(|(it, _)| hears_me(it))
                && !calls.is_broken(shard, name)
        };
        let heartbeats = || self.heard.values().map(|(it, _)| it);
        let latest = heartbeats().max_by_key(|it| (it.term, it.leader.is_some()));
        let leader = match latest.and_then(|it| it.leader.as_ref()) {
            Some(name) if is_linked(name) => LeaderLink::Working,
            Some(_) => LeaderLink::Missing,
            None => LeaderLink::Unknown,
        };
        let voters = latest.filter(|_| heartbeats().any(hears_me)).map(|it| it.voters.iter());
        let unlinked = voters.map(|all| all.filter(|it| !is_linked(it)).cloned().collect());
        ShardReach { shard, unlinked, leader }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|&it| it.to_owned()).collect()
    }

    #[test]
    fn a_link_works_only_while_both_sides_hear_each_other() {
        let mut links = ShardLinks::new(&Place { name: String::new(), shard: 0, shards: 2 });
        let reach = |leader, unlinked| vec![ShardReach { shard: 1, unlinked, leader }];
        let heartbeat = |hears| Heartbeat {
            term: 1,
            leader: Some("a".into()),
            voters: names(&["a", "b"]),
            hears: names(hears),
        };
        assert_eq!(links.reach("me"), reach(LeaderLink::Unknown, None));
        links.receive(1, "a".into(), heartbeat(&["other"]), Time(0));
        assert_eq!(links.reach("me"), reach(LeaderLink::Missing, None));
        links.receive(1, "b".into(), heartbeat(&["me"]), Time(0));
        assert_eq!(links.reach("me"), reach(LeaderLink::Missing, Some(names(&["a"]))));
        links.receive(1, "a".into(), heartbeat(&["me"]), Time(0).plus_millis(1_000));
        assert_eq!(links.reach("me"), []);
        assert!(links.tick(2_000, Time(0).plus_millis(2_000)));
        assert_eq!(links.reach("me"), reach(LeaderLink::Working, Some(names(&["b"]))));
    }
}
