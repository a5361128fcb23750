//! Finds out whether a peer that has closed its link is dead, in which case its port refuses.
//!
//! A probe is a bare TCP connection, which ends as soon as it is accepted or refused. NAT and
//! firewalls refuse connections to live processes too, so a refusal counts only at an address that
//! has accepted one for the same incarnation. A *survey* finds those addresses when the link comes
//! up, and a *check* probes them when it ends. Silence proves nothing, and is left to Raft's timers.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use mio::net::TcpStream;

use super::poller::{Poller, Source};
use super::socket::{dial_unseen, is_connected};
use crate::ids::{ProcessId, RunId, Time};

/// A port that accepts is checked again after these pauses, because the sockets of a killed process
/// close one after the other.
const CHECK_PAUSES_MS: &[u64] = &[2, 6, 20, 60];
/// A survey is repeated at growing intervals until an address accepts.
const SURVEY_PAUSE_MIN_MS: u64 = 250;
const SURVEY_PAUSE_MAX_MS: u64 = 30_000;
/// If one address refuses, another that used to accept gets this long plus two round trips to answer.
const GRACE_MS: u64 = 5;

pub enum Finding {
    /// The process seems to be dead.
    Gone,
    /// The link is up but no address accepts, so the addresses may be outdated.
    Unreachable,
}

pub struct Prober {
    targets: BTreeMap<ProcessId, Target>,
    timeout_ms: u64,
    is_ready: bool,
}

impl Prober {
    pub fn new(timeout_ms: u64) -> Self {
        Self { targets: BTreeMap::new(), timeout_ms, is_ready: false }
    }

    /// The peer's host has been looked up.
    pub fn set_addresses(&mut self, peer: ProcessId, addresses: &[SocketAddr], now: Time) {
        let target = self.targets.entry(peer).or_default();
        let addresses = addresses.iter().copied().collect();
        if target.addresses != addresses {
            target.addresses = addresses;
            if matches!(target.task, Task::Survey { .. }) {
                target.begin(Task::FIRST_SURVEY, now);
            }
        }
    }

    /// `dialled` is the address that accepted the link, if this process dialled it.
    pub fn link_opened(
        &mut self,
        peer: ProcessId,
        run: RunId,
        dialled: Option<SocketAddr>,
        now: Time,
    ) {
        let target = self.targets.entry(peer).or_default();
        target.begin(Task::FIRST_SURVEY, now);
        if target.run.replace(run) != Some(run) {
            target.confirmed.clear();
        }
        target.confirmed.extend(dialled);
    }

    /// The peer has ended its link, which had this round trip.
    pub fn check(&mut self, peer: ProcessId, round_trip_us: u64, now: Time) {
        if let Some(target) = self.targets.get_mut(&peer) {
            let grace_ms = GRACE_MS + 2 * round_trip_us / 1_000;
            target.begin(Task::Check { pauses_ms: CHECK_PAUSES_MS, grace_ms }, now);
        }
    }

    /// This process has ended the link, which says nothing about the peer.
    pub fn stop(&mut self, peer: ProcessId) {
        if let Some(target) = self.targets.get_mut(&peer) {
            (target.task, target.stage) = (Task::None, Stage::Idle);
        }
    }

    pub fn remove(&mut self, peer: ProcessId) {
        self.targets.remove(&peer);
    }

    /// One of the sockets is ready.
    pub fn wake(&mut self) {
        self.is_ready = true;
    }

    /// When a check continues without an event. Surveys and timeouts can wait for the next tick.
    pub fn due(&self) -> Option<Time> {
        let due = |target: &Target| match (target.task, &target.stage) {
            (Task::Check { .. }, Stage::Waiting(until)) => Some(*until),
            (Task::Check { grace_ms, .. }, Stage::Probing(round)) if round.was_refused => {
                Some(round.started_at.plus_millis(grace_ms))
            }
            _ => None,
        };
        self.targets.values().filter_map(due).min()
    }

    pub fn poll(&mut self, poller: &Poller, now: Time) -> Vec<(ProcessId, Finding)> {
        let is_ready = std::mem::take(&mut self.is_ready);
        let mut findings = Vec::new();
        for (&peer, target) in &mut self.targets {
            match target.stage {
                Stage::Waiting(until) if until <= now => target.send_probes(poller, now),
                Stage::Idle | Stage::Waiting(_) => continue,
                Stage::Probing(_) if is_ready => target.collect_answers(),
                Stage::Probing(_) => {}
            }
            findings.extend(target.conclude(self.timeout_ms, now).map(|finding| (peer, finding)));
        }
        findings
    }

    #[cfg(test)]
    pub fn is_idle(&self) -> bool {
        self.targets.values().all(|target| matches!(target.stage, Stage::Idle))
    }

    #[cfg(test)]
    pub fn confirmed_addresses(&self) -> usize {
        self.targets.values().map(|target| target.confirmed.len()).sum()
    }
}

#[derive(Clone, Copy, Default)]
enum Task {
    #[default]
    None,
    Survey {
        pause_ms: u64,
    },
    Check {
        pauses_ms: &'static [u64],
        grace_ms: u64,
    },
}

impl Task {
    const FIRST_SURVEY: Self = Self::Survey { pause_ms: SURVEY_PAUSE_MIN_MS };
}

#[derive(Default)]
enum Stage {
    #[default]
    Idle,
    Waiting(Time),
    Probing(Round),
}

/// One probe for each address, all at once.
struct Round {
    started_at: Time,
    unanswered: Vec<(SocketAddr, TcpStream)>,
    was_accepted: bool,
    /// By a confirmed address.
    was_refused: bool,
}

#[derive(Default)]
struct Target {
    addresses: BTreeSet<SocketAddr>,
    run: Option<RunId>,
    /// The addresses that have accepted a connection for that incarnation.
    confirmed: BTreeSet<SocketAddr>,
    task: Task,
    stage: Stage,
}

impl Target {
    fn begin(&mut self, task: Task, now: Time) {
        self.collect_answers();
        (self.task, self.stage) = (task, Stage::Waiting(now));
    }

    fn send_probes(&mut self, poller: &Poller, now: Time) {
        let addresses = match self.task {
            Task::Check { .. } => &self.addresses | &self.confirmed,
            Task::Survey { .. } | Task::None => &self.addresses - &self.confirmed,
        };
        let unanswered = Vec::new();
        self.stage = Stage::Probing(Round {
            started_at: now,
            unanswered,
            was_accepted: false,
            was_refused: false,
        });
        for address in addresses {
            let probe = dial_unseen(address).and_then(|mut socket| {
                poller.register(&mut socket, Source::Prober)?;
                Ok(socket)
            });
            self.examine(address, probe);
        }
    }

    fn collect_answers(&mut self) {
        let Stage::Probing(round) = &mut self.stage else { return };
        for (address, socket) in std::mem::take(&mut round.unanswered) {
            self.examine(address, Ok(socket));
        }
    }

    /// Records the answer to a probe, or keeps the probe if there is none yet.
    fn examine(&mut self, address: SocketAddr, probe: io::Result<TcpStream>) {
        let Stage::Probing(round) = &mut self.stage else { return };
        let answer = probe.and_then(|socket| Ok((is_connected(&socket)?, socket)));
        match answer.map_err(|error| error.kind()) {
            Ok((false, socket)) => round.unanswered.push((address, socket)),
            Ok((true, _)) | Err(ErrorKind::ConnectionReset) => {
                round.was_accepted = true;
                self.confirmed.insert(address);
            }
            Err(ErrorKind::ConnectionRefused) => {
                round.was_refused |= self.confirmed.contains(&address)
            }
            // A missing route or address family says nothing about the process.
            Err(_) => {}
        }
    }

    /// Ends the round if its result is known.
    fn conclude(&mut self, timeout_ms: u64, now: Time) -> Option<Finding> {
        let Stage::Probing(round) = &self.stage else { return None };
        let elapsed_ms = now.millis_since(round.started_at);
        let is_over = round.unanswered.is_empty() || elapsed_ms >= timeout_ms;
        let (pause_ms, finding) = match &mut self.task {
            Task::Check { pauses_ms, .. } if round.was_accepted => {
                (pauses_ms.split_off_first().copied(), None)
            }
            Task::Check { grace_ms, .. } if round.was_refused => {
                let may_accept = round.unanswered.iter().any(|(it, _)| self.confirmed.contains(it));
                if may_accept && elapsed_ms < *grace_ms {
                    return None;
                }
                (None, Some(Finding::Gone))
            }
            _ if !is_over => return None,
            Task::Survey { pause_ms } if self.confirmed.is_empty() => {
                let next_ms = (2 * *pause_ms).min(SURVEY_PAUSE_MAX_MS);
                (Some(std::mem::replace(pause_ms, next_ms)), Some(Finding::Unreachable))
            }
            _ => (None, None),
        };
        self.stage = pause_ms.map_or(Stage::Idle, |ms| Stage::Waiting(now.plus_millis(ms)));
        finding
    }
}
