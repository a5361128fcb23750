//! Routes events to the components in `digest/`, and carries out their actions.

use super::Replica;
use crate::ids::{Level, LogIndex, ProcessId};
use crate::replica::control::Control;
use crate::replica::digest::{self, Action, Checks, Local, View};
use crate::replica::host::{DatabaseChange, Participation};
use crate::replica::logs::dispatcher::Pass;
use crate::replica::logs::held::Marker;
use crate::replica::message::PeerMessage;
use crate::replica::milestone::Milestone;
use crate::replica::node::Node;
use crate::replica::output::{Event, WorkItem};
use crate::replica::snapshot::CheckView;
use crate::types::digest::{
    CheckMessage, CheckProgress, CheckStatus, DigestResult, DigestTask, Finding, RoundId,
};
use crate::types::snapshot::Job;

impl Replica {
    /// Starts or continues the operator's check with this id. Repeat the call until it has ended. The
    /// check is cancelled if the calls stop for a few seconds.
    pub fn check(&mut self, id: u64) -> CheckProgress {
        self.clock.mark_active();
        self.note_check_request(self.config.me, id);
        self.with_checks(|checks, view| checks.request(id, view))
    }

    fn note_check_request(&mut self, from: ProcessId, id: u64) {
        if !self.checks.knows_request(from, id) {
            self.host.retry_pause();
        }
    }

    /// Reports the result of a [`DigestTask::Start`].
    pub fn digest_finished(&mut self, job: Job, result: DigestResult) {
        self.with_checks(|checks, view| checks.digest_finished(job, result, view));
    }

    /// `None` for a host without digests, unless other replicas have found a difference.
    pub(super) fn check_status(&self) -> Option<CheckStatus> {
        let is_relevant = self.host.has_digest() || self.checks.has_difference();
        is_relevant.then(|| self.checks.status(self.is_database_in_doubt(), self.clock.moment()))
    }

    /// What the snapshot components must know.
    pub(super) fn check_effects(&self) -> CheckView {
        CheckView {
            occupies_host: self.checks.participant().occupies_host(),
            has_difference: self.checks.has_difference() || self.is_database_in_doubt(),
            only_record: self.checks.open_record().filter(|_| !self.records_origins()),
        }
    }

    fn is_database_in_doubt(&self) -> bool {
        self.policy().doubt().has_database_in_doubt() && self.has_database()
    }

    /// Stored logs below that level have findings that no snapshot or log start carries.
    pub(super) fn records_origins(&self) -> bool {
        self.level() >= Some(Level::ORIGINS)
    }

    /// Call this after anything that may have changed the sum of the findings.
    pub(super) fn follow_findings(&mut self) {
        self.host.database_changed(DatabaseChange::History(self.checks.history()));
    }

    fn check_view(&self) -> View {
        let (policy, snapshots) = (self.policy(), self.snapshot_view());
        let leader = snapshots.leader.filter(|_| !snapshots.is_retired);
        let is_adopting = policy.adoption.is_some() || policy.pending_adoption().is_some();
        View {
            now: snapshots.now,
            me: self.config.me,
            term: self.node().map(Node::term).unwrap_or_default(),
            leader,
            is_established: leader == Some(self.config.me)
                && self.host.is_announced()
                && !self.transfer.is_active()
                && !is_adopting,
            refusal: self.check_refusal(),
            is_save_due: snapshots.is_leader() && policy.is_save_due(&snapshots),
            applied: snapshots.applied,
            // The release of held logs must not look like a lag, which would cancel the pause.
            delivered: snapshots.processed,
            members: digest::members(&self.view(), snapshots.lineage),
            local: Local::of(policy, &snapshots),
        }
    }

    fn check_refusal(&self) -> Option<&'static str> {
        Some(match () {
            _ if !self.host.has_digest() => "the host has no digest callback",
            _ if !self.takes_part() => "the process is shutting down or has left the shard",
            _ => return None,
        })
    }

    /// Gives the check components an input and carries out the actions that follow from it.
    fn with_checks<T>(&mut self, input: impl FnOnce(&mut Checks, &View) -> T) -> T {
        let effects = |it: &Self| {
            (it.check_effects(), it.checks.participant().wants_pause(), it.checks.stops_leader())
        };
        let (view, before) = (self.check_view(), effects(self));
        let result = input(&mut self.checks, &view);
        for action in self.checks.poll(&view) {
            self.run_check_action(action);
        }
        if effects(self) != before {
            self.poll_snapshots();
        }
        result
    }

    /// Called in each turn, so that an election cancels the callbacks at once.
    pub(super) fn poll_checks(&mut self) {
        if self.checks.is_active() {
            self.with_checks(|_, _| ());
        }
    }

    pub(super) fn tick_checks(&mut self) {
        if self.checks.needs_ticks() {
            self.with_checks(|_, _| ());
        }
    }

    fn run_check_action(&mut self, action: Action) {
        match action {
            Action::Send(to, message) => {
                let is_connected = self.peers.get(to).is_some_and(|peer| peer.run.is_some());
                if let Some(lineage) = self.lineage_id()
                    && is_connected
                {
                    self.send(to, PeerMessage::Check(lineage, Box::new(message)));
                }
            }
            Action::Task(task) => {
                self.out.events.push(Event::Digest(task));
                if let DigestTask::Start(Job(number)) = task {
                    self.dispatcher.begin_backlog();
                    let item = |&partition| WorkItem::Digest { number, partition };
                    self.out.deliveries.extend(self.config.partitions.iter().map(item));
                }
            }
            Action::ProposeCheck(number) => self.propose_for_check(&[Control::Check(number)]),
            Action::ProposeFindings(findings) => {
                if findings.iter().any(|it| matches!(it, Finding::Different(..))) {
                    self.reach(Milestone::DigestsDiffer);
                }
                self.propose_for_check(
                    &findings.into_iter().map(Control::Finding).collect::<Vec<_>>(),
                );
            }
            Action::Log(severity, text) => self.log(severity, text),
        }
    }

    fn propose_for_check(&mut self, controls: &[Control]) {
        if self.propose_controls(controls).is_none() {
            self.with_checks(Checks::proposal_dropped);
        }
    }

    pub(super) fn on_check_message(
        &mut self,
        from: ProcessId,
        lineage: u64,
        message: CheckMessage,
    ) {
        if self.lineage_id() == Some(lineage) {
            if let CheckMessage::Request(id) = message {
                self.note_check_request(from, id);
            }
            self.with_checks(|checks, view| checks.receive(from, message, view));
        }
    }

    pub(super) fn apply_check(&mut self, number: u32) {
        let (index, term) = self.dispatcher.head().last_applied();
        let round = RoundId { term, number };
        if self.checks.is_active()
            && self.with_checks(|it, view| it.entry_applied(round, index, view))
        {
            self.dispatcher.mark(Marker::Check(index));
        }
    }

    /// The host has been given exactly the logs up to the entry of a check.
    pub(super) fn start_hashing(&mut self, index: LogIndex) {
        self.with_checks(|checks, view| checks.entry_reached(index, view));
    }

    /// It counts in the replay after a load too, since it may concern the database in the snapshot.
    pub(super) fn apply_finding(&mut self, finding: Finding, entry: LogIndex, pass: Pass) {
        let differed = self.checks.history().differed();
        let has_hashed = self.checks.participant().has_hashed(finding.index());
        let finding = match finding {
            // A leader of version 0.3.0 outvotes although snapshots record no origin. Any that was
            // saved before this entry may be of the wrong database.
            Finding::Outvoted(_, process) if !self.records_origins() => {
                if pass == Pass::Commit {
                    let difference = Finding::Different(entry, self.checks.history().exempt());
                    self.checks.finding_applied(difference, entry);
                }
                Finding::Outvoted(entry, process)
            }
            finding => finding,
        };
        if pass == Pass::Commit {
            self.checks.finding_applied(finding, entry);
            self.follow_findings();
        }
        if self.dispatcher.streams().is_complete() {
            let me = self.config.me;
            let part = Participation {
                me,
                is_voter: self.config.voters.contains(&me),
                has_hashed,
                names_confirmed: self.records_origins(),
            };
            let change = DatabaseChange::Finding(finding, entry, part);
            self.with_host(|host, _| host.database_changed(change));
        }
        if self.checks.history().differed() > differed {
            self.reach(Milestone::DifferenceRecorded);
            self.with_snapshots(|snapshots, host, view| snapshots.difference_found(host, view));
        }
    }
}
