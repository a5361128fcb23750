//! Three sets of components, with a clock and a log that the test controls.

use std::assert_matches;
use std::collections::VecDeque;

use crate::ids::{LogIndex, PartitionId, ProcessId, Term};
use crate::types::digest::{CheckProgress, CheckVerdict, Digest, DigestTask, Finding, RoundId};
use crate::types::snapshot::Job;

use super::context::{LAPSE_MS, REPEAT_MS};
use super::readiness::Member;
use super::{Action, Checks, Local, View};

const LEADER: ProcessId = ProcessId(0);

struct Replica {
    checks: Checks,
    view: View,
    tasks: Vec<DigestTask>,
    is_frozen: bool,
}

struct Shard {
    replicas: [Replica; 3],
    /// The rounds whose entries are proposed and not committed.
    proposed: Vec<u32>,
    /// The id of the operator's request.
    request: u64,
}

impl Shard {
    fn new() -> Self {
        let processes = [0, 1, 2].map(ProcessId);
        let replica = |me| Replica {
            checks: Checks::new(0),
            view: View {
                me,
                leader: Some(LEADER),
                is_established: me == LEADER,
                members: processes
                    .map(|process| Member { process, is_voter: true, absence: None })
                    .into(),
                local: Local {
                    is_still: true,
                    needs_pause: me == LEADER,
                    has_snapshots: true,
                    ..Local::default()
                },
                ..View::default()
            },
            tasks: Vec::new(),
            is_frozen: false,
        };
        Self { replicas: processes.map(replica), proposed: Vec::new(), request: 7 }
    }

    /// All three are in their callbacks.
    fn hashing() -> Self {
        let mut shard = Self::new();
        shard.ask();
        shard.commit();
        assert!(shard.replicas.iter().all(|it| it.tasks == [DigestTask::Start(Job(1))]));
        shard
    }

    fn settle(&mut self) {
        let mut due = VecDeque::from([0, 1, 2]);
        while let Some(at) = due.pop_front() {
            let Replica { checks, view, .. } = &mut self.replicas[at];
            let from = view.me;
            for action in checks.poll(view) {
                match action {
                    Action::Send(to, message) => {
                        let replica = &mut self.replicas[usize::from(to.0)];
                        if !replica.is_frozen {
                            replica.checks.receive(from, message, &replica.view);
                            due.push_back(to.0.into());
                        }
                    }
                    Action::Task(task) => self.replicas[at].tasks.push(task),
                    Action::ProposeCheck(number) => self.proposed.push(number),
                    Action::ProposeFindings(findings) => {
                        for finding in findings {
                            self.replicas[at].checks.finding_applied(finding, finding.index());
                        }
                        due.push_back(at);
                    }
                    Action::Log(..) => {}
                }
            }
        }
    }

    fn pass_time(&mut self) {
        self.settle();
        for replica in &mut self.replicas {
            replica.view.now = replica.view.now.plus_millis(REPEAT_MS);
        }
        self.settle();
    }

    /// The operator repeats the request on a follower.
    fn ask(&mut self) -> CheckProgress {
        let Replica { checks, view, .. } = &mut self.replicas[1];
        let progress = checks.request(self.request, view);
        self.pass_time();
        progress
    }

    fn commit(&mut self) {
        let number = self.proposed.pop().expect("a proposal");
        let (round, index) = (RoundId { term: Term(0), number }, LogIndex(number.into()));
        for Replica { checks, view, .. } in &mut self.replicas {
            if checks.entry_applied(round, index, view) {
                checks.entry_reached(index, view);
            }
        }
        self.settle();
    }

    fn finish(&mut self, replicas: &[usize]) {
        for &at in replicas {
            let Replica { checks, view, tasks, .. } = &mut self.replicas[at];
            let (DigestTask::Start(job) | DigestTask::Cancel(job)) = *tasks.last().unwrap();
            checks.digest_finished(job, Ok(vec![(PartitionId(0), Digest::default())]), view);
        }
        self.settle();
    }

    fn verdict(&mut self) -> CheckVerdict {
        match self.ask() {
            CheckProgress::Done(comparison) => comparison.verdict(),
            other => panic!("{other:?}"),
        }
    }

    fn is_leader_paused(&self) -> bool {
        let checks = &self.replicas[0].checks;
        checks.stops_leader() || checks.participant().wants_pause()
    }

    fn are_all_cancelled(&self) -> bool {
        self.replicas.iter().all(|it| it.tasks.last() == Some(&DigestTask::Cancel(Job(1))))
    }
}

#[test]
fn the_leader_stops_only_from_when_all_are_ready_until_it_has_its_own_digest() {
    let mut shard = Shard::new();
    shard.replicas[0].view.local.is_still = false;
    shard.replicas[2].view.local.delay = Some("it is saving a snapshot");
    let progress = (0..600).map(|_| shard.ask()).collect::<Vec<_>>().pop();
    assert_matches!(progress, Some(CheckProgress::Pending(it)) if it.contains("is saving"));
    assert!(!shard.is_leader_paused());
    shard.replicas[2].view.local.delay = None;
    shard.ask();
    assert!(shard.is_leader_paused() && shard.proposed.is_empty());
    shard.replicas[0].view.local.is_still = true;
    shard.ask();
    shard.commit();
    shard.finish(&[0]);
    assert!(!shard.is_leader_paused());
    shard.finish(&[1, 2]);
    assert_eq!(shard.verdict(), CheckVerdict::Equal);
}

#[test]
fn a_save_that_overtakes_the_entry_causes_another_attempt() {
    let mut shard = Shard::new();
    shard.ask();
    shard.replicas[2].view.local.delay = Some("it is saving a snapshot");
    shard.commit();
    assert!(shard.replicas[2].tasks.is_empty());
    shard.finish(&[0, 1]);
    shard.replicas[2].view.local.delay = None;
    shard.ask();
    shard.commit();
    shard.finish(&[0, 1, 2]);
    assert_eq!(shard.verdict(), CheckVerdict::Equal);
}

#[test]
fn an_abandoned_request_is_cancelled_and_the_pause_lasts_until_the_callback_returns() {
    let mut shard = Shard::hashing();
    (0..LAPSE_MS / REPEAT_MS).for_each(|_| shard.pass_time());
    assert!(shard.are_all_cancelled() && shard.is_leader_paused());
    shard.finish(&[0]);
    assert!(!shard.is_leader_paused());
}

#[test]
fn each_replica_cancels_by_itself_in_a_new_term_even_under_the_same_leader() {
    let mut shard = Shard::hashing();
    shard.ask();
    for replica in &mut shard.replicas {
        (replica.view.term, replica.is_frozen) = (Term(1), true);
    }
    assert!(matches!(shard.ask(), CheckProgress::Failed(_)) && shard.are_all_cancelled());
}

#[test]
fn the_backlog_of_a_cancelled_callback_does_not_fail_the_next_check() {
    let mut shard = Shard::hashing();
    shard.replicas[2].checks.backlog_overflowed("no space");
    shard.finish(&[0, 1]);
    assert_eq!(shard.verdict(), CheckVerdict::Incomplete);

    shard.request += 1;
    shard.ask();
    shard.replicas[2].checks.backlog_overflowed("no space");
    shard.finish(&[2]);
    shard.ask();
    shard.commit();
    shard.finish(&[0, 1, 2]);
    assert_eq!(shard.verdict(), CheckVerdict::Equal);
}

#[test]
fn a_silent_replica_is_left_out() {
    let mut shard = Shard::hashing();
    shard.replicas[2].is_frozen = true;
    shard.finish(&[0, 1]);
    (0..LAPSE_MS / REPEAT_MS).for_each(|_| drop(shard.ask()));
    assert_eq!(shard.verdict(), CheckVerdict::Incomplete);
}

#[test]
fn the_digest_of_a_host_that_executed_meanwhile_is_not_used() {
    let mut shard = Shard::hashing();
    shard.replicas[0].view.local.is_still = false;
    shard.finish(&[0, 1, 2]);
    assert_eq!(shard.verdict(), CheckVerdict::Incomplete);
}

#[test]
fn a_difference_is_resolved_only_by_a_check_of_everyone_who_had_a_part_in_it() {
    let (first, second) = (Some(ProcessId(0)), Some(ProcessId(1)));
    let steps = [
        (Finding::Different(LogIndex(1), first), true),
        (Finding::Equal(LogIndex(2), second), true),
        (Finding::Equal(LogIndex(3), first), false),
        (Finding::Different(LogIndex(1), first), false),
        (Finding::Different(LogIndex(4), None), true),
        (Finding::Different(LogIndex(5), first), true),
        (Finding::Equal(LogIndex(6), first), true),
        (Finding::Equal(LogIndex(7), None), false),
    ];
    let mut checks = Checks::new(0);
    for (finding, is_open) in steps {
        checks.finding_applied(Finding::decode(finding.encode()).unwrap(), finding.index());
        assert_eq!(checks.has_difference(), is_open, "{finding:?}");
    }
}
