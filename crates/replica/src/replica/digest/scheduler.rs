//! Starts one round at a time on the leader, for requests or at an interval.

use std::collections::BTreeMap;

use crate::ids::{ProcessId, Time};
use crate::replica::output::Severity;
use crate::types::digest::{
    CheckCounters, CheckMessage, CheckProgress, CheckVerdict, Compared, Comparison, RoundId,
};

use super::context::{Action, View, LAPSE_MS};
use super::findings::Findings;
use super::round::{Kind, Outcome, Round};

#[derive(Debug, PartialEq)]
enum Stage {
    /// It needs a round whose entry has not been proposed yet.
    Queued,
    Joined,
    Ended(CheckProgress),
}

#[derive(Debug)]
struct Request {
    stage: Stage,
    repeated_at: Time,
}

#[derive(Debug, Default)]
pub struct Scheduler {
    /// 0 if there are no periodic checks.
    interval_ms: u64,
    /// The end of the last round, or the start of this leadership.
    idle_since: Option<Time>,
    requests: BTreeMap<(ProcessId, u64), Request>,
    round: Option<Round>,
    /// The operator asked for the round, and has not asked for a leadership transfer since.
    delays_transfer: bool,
    last_number: u32,
    counters: CheckCounters,
}

impl Scheduler {
    pub fn new(interval_ms: u64) -> Self {
        Self { interval_ms, ..Self::default() }
    }

    pub fn needs_ticks(&self) -> bool {
        self.interval_ms > 0 || !self.requests.is_empty()
    }

    pub fn round(&self) -> Option<&Round> {
        self.round.as_ref()
    }

    pub fn round_mut(&mut self) -> Option<&mut Round> {
        self.round.as_mut()
    }

    pub fn delays_transfer(&self) -> bool {
        self.delays_transfer && self.round.is_some()
    }

    pub fn transfer_requested(&mut self) {
        self.delays_transfer = false;
    }

    pub fn counters(&self) -> CheckCounters {
        self.counters
    }

    pub fn knows(&self, from: ProcessId, id: u64) -> bool {
        self.requests.contains_key(&(from, id))
    }

    pub fn requested(&mut self, from: ProcessId, id: u64, view: &View) -> CheckProgress {
        if let Some(reason) = view.refusal {
            return CheckProgress::Failed(reason.to_owned());
        }
        let new = Request { stage: Stage::Queued, repeated_at: view.now };
        let request = self.requests.entry((from, id)).or_insert(new);
        request.repeated_at = view.now;
        match (&request.stage, &self.round) {
            (Stage::Ended(result), _) => result.clone(),
            (Stage::Joined, Some(round)) => CheckProgress::Pending(round.waits_for()),
            (_, Some(_)) => CheckProgress::Pending("an earlier check".to_owned()),
            (_, None) => CheckProgress::Pending("the leader to be ready".to_owned()),
        }
    }

    pub fn poll(&mut self, findings: &mut Findings, view: &View, out: &mut Vec<Action>) {
        self.requests.retain(|_, it| view.ms_since(it.repeated_at) < LAPSE_MS);
        if let Some(reason) = self.reason_to_cancel(view) {
            self.cancel(reason, view, out);
        }
        if !view.is_leader() {
            self.requests.clear();
            self.idle_since = None;
            return;
        }
        if self.round.is_none() && view.is_established {
            self.start_if_due(view, out);
        }
        let Some(round) = &mut self.round else { return };
        if round.is_open() {
            for request in self.requests.values_mut().filter(|it| it.stage == Stage::Queued) {
                request.stage = Stage::Joined;
            }
        }
        match round.poll(findings, view, out) {
            Some(Outcome::Repeat) => {
                round.end(out);
                *round = round.next_attempt(next_id(&mut self.last_number, view), view);
            }
            Some(Outcome::Done(comparison)) => {
                let exempt = (round.kind() == Kind::Periodic).then_some(view.me);
                self.report(&comparison, comparison.verdict_without(exempt), out);
                self.end(&CheckProgress::Done(comparison), view, out);
            }
            None => {}
        }
    }

    fn has(&self, stage: &Stage) -> bool {
        self.requests.values().any(|it| it.stage == *stage)
    }

    fn reason_to_cancel(&self, view: &View) -> Option<&'static str> {
        let round = self.round.as_ref()?;
        Some(match round.kind() {
            _ if !view.is_leader() || view.term != round.id().term => "the leader has changed",
            _ if !view.is_established => "a leadership transfer or an adoption has begun",
            Kind::Requested if !self.has(&Stage::Joined) => "nobody waits for its result",
            Kind::Periodic if self.has(&Stage::Queued) => "a requested check replaces it",
            _ => return view.refusal,
        })
    }

    fn start_if_due(&mut self, view: &View, out: &mut Vec<Action>) {
        let idle_ms = view.ms_since(*self.idle_since.get_or_insert(view.now));
        let kind = match view.refusal {
            None if self.has(&Stage::Queued) => Kind::Requested,
            _ if self.interval_ms == 0 || idle_ms < self.interval_ms => return,
            // Back-to-back checks would otherwise keep every follower from saving.
            None if view.is_save_due => return,
            None => Kind::Periodic,
            Some(reason) => {
                self.idle_since = Some(view.now);
                self.counters.incomplete += 1;
                let text = format!("raft.check_interval_ms has no effect: {reason}");
                return out.push(Action::Log(Severity::Warning, text));
            }
        };
        self.delays_transfer = kind == Kind::Requested;
        self.round = Some(Round::new(next_id(&mut self.last_number, view), kind, view));
    }

    /// Ends the round, if there is one, without a result.
    pub fn cancel(&mut self, reason: &str, view: &View, out: &mut Vec<Action>) {
        if self.round.is_some() {
            let text = format!("the check was cancelled: {reason}");
            self.counters.incomplete += 1;
            out.push(Action::Log(Severity::Info, text.clone()));
            self.end(&CheckProgress::Failed(text), view, out);
        }
    }

    fn end(&mut self, result: &CheckProgress, view: &View, out: &mut Vec<Action>) {
        let Some(round) = self.round.take() else { return };
        round.end(out);
        self.idle_since = Some(view.now);
        for (&(from, id), request) in &mut self.requests {
            if request.stage == Stage::Joined {
                request.stage = Stage::Ended(result.clone());
                out.push(Action::Send(from, CheckMessage::Progress(id, result.clone())));
            }
        }
    }

    fn report(&mut self, comparison: &Comparison, verdict: CheckVerdict, out: &mut Vec<Action>) {
        let (counters, index) = (&mut self.counters, comparison.index);
        let (counter, severity, event) = match verdict {
            CheckVerdict::Equal => {
                (&mut counters.equal, Severity::Info, format!("the digests agree at entry {index}"))
            }
            CheckVerdict::Different => {
                let event = if comparison.is_in_doubt {
                    format!("the check at entry {index} cannot tell which database is right")
                } else {
                    format!("the databases differ at entry {index}")
                };
                (&mut counters.different, Severity::Error, event)
            }
            _ => {
                (&mut counters.incomplete, Severity::Warning, "the check is incomplete".to_owned())
            }
        };
        *counter += 1;
        let replicas: Vec<String> = comparison.replicas.iter().map(describe).collect();
        out.push(Action::Log(severity, format!("{event}: {}", replicas.join("; "))));
    }
}

fn next_id(last_number: &mut u32, view: &View) -> RoundId {
    *last_number = last_number.wrapping_add(1);
    RoundId { term: view.term, number: *last_number }
}

fn describe(replica: &Compared) -> String {
    let name = replica.process.name();
    match &replica.digest {
        Ok(digest) => format!("{name} has {:016x} (version {})", digest.value, digest.version),
        Err(reason) => format!("{name} was left out because {reason}"),
    }
}
