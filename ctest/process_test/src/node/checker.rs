//! Checks histories against the delivery guarantees of `docs/contract.md`.

use std::collections::{BTreeMap, BTreeSet};

use super::history::{Callback, Election, History, Rule, Submission, Violation};

/// Checks the rules that hold for each replica by itself.
pub fn check_history(history: &History) -> Result<(), Violation> {
    let mut partition_of_thread = BTreeMap::new();
    for (&partition, calls) in &history.calls {
        let mut last_sequences = BTreeMap::new();
        for (slot, call) in (1..).zip(calls) {
            let fail = |rule, what: &str| violation(rule, history, partition, slot, what);
            if call.slot != 0 && call.slot != slot {
                return fail(Rule::ConsecutiveSlots, &format!("delivered as slot {}", call.slot));
            }
            if !call.ends_with_nul {
                return fail(Rule::NulTerminator, "a null pointer, or no NUL after the log");
            }
            if !call.is_intact {
                return fail(Rule::IntactBytes, "the bytes differ from those that were submitted");
            }
            if call.has_overlapped {
                return fail(Rule::NoOverlap, "another callback of the partition was running");
            }
            if call.thread != calls[0].thread {
                return fail(Rule::OneThreadPerPartition, "delivered on a second thread");
            }
            let owner = *partition_of_thread.entry(call.thread).or_insert(partition);
            if owner != partition {
                let what = format!("delivered on the thread of partition {owner}");
                return fail(Rule::OneThreadPerPartition, &what);
            }
            if call.run == 0 {
                continue;
            }
            let last =
                last_sequences.insert((call.run, call.submitter), call.sequence).unwrap_or(0);
            if call.sequence <= last {
                let what = format!("log {} of a submitter follows its log {last}", call.sequence);
                return fail(Rule::SubmissionOrder, &what);
            }
            if (call.callback == Callback::Leader) != history.is_own(call) {
                return fail(Rule::RightCallback, &format!("went to callback {:?}", call.callback));
            }
        }
    }
    Ok(())
}

/// Checks that the slots that both have hold the same logs.
pub fn check_agreement(one: &History, other: &History) -> Result<(), Violation> {
    for (&partition, calls) in &one.calls {
        for (slot, (left, right)) in (1..).zip(calls.iter().zip(other.partition(partition))) {
            if (left.length, left.hash) != (right.length, right.hash) {
                let what = format!("{} has a different log", other.replica);
                return violation(Rule::Agreement, one, partition, slot, &what);
            }
        }
    }
    Ok(())
}

/// Checks that `now` has every log that `earlier` delivered, in the same slot.
pub fn check_survival(earlier: &History, now: &History) -> Result<(), Violation> {
    check_agreement(earlier, now)?;
    for (&partition, calls) in &earlier.calls {
        let count = now.partition(partition).len();
        if count < calls.len() {
            let what = format!("missing, but {} delivered {} logs", earlier.replica, calls.len());
            return violation(Rule::Survival, now, partition, count as u64 + 1, &what);
        }
    }
    Ok(())
}

/// If `leader` was elected once and never deposed, checks that none of its logs is missing between
/// two that `now` has.
pub fn check_no_hole(leader: &History, now: &History) -> Result<(), Violation> {
    if !matches!(leader.elections[..], [Election { code: 1, .. }]) {
        return Ok(());
    }
    let mut last_sequences = BTreeMap::new();
    for (&partition, calls) in &now.calls {
        for (slot, call) in (1..).zip(calls).filter(|(_, call)| leader.is_own(call)) {
            let last = last_sequences.insert((call.run, call.submitter), call.sequence);
            if let Some(last) = last.filter(|last| call.sequence != last + 1) {
                let (name, next) = (&leader.replica, call.sequence);
                let what = format!("{name} was never deposed, but its log {next} follows {last}");
                return violation(Rule::NoHole, now, partition, slot, &what);
            }
        }
    }
    Ok(())
}

/// The logs that `leader` accepted and `now` lacks.
pub fn lost_logs(leader: &History, now: &History) -> Vec<Submission> {
    let own = now.calls.values().flatten().filter(|call| leader.is_own(call));
    let arrived: BTreeSet<_> = own.map(|it| (it.run, it.submitter, it.sequence)).collect();
    let accepted = leader.submissions.iter().copied().filter(|it| it.is_accepted);
    accepted.filter(|it| !arrived.contains(&(it.run, it.submitter, it.sequence))).collect()
}

/// Checks that each history is valid, and that all have the same logs.
pub fn check_complete(histories: &[History]) -> Result<(), Violation> {
    for history in histories {
        check_history(history)?;
        check_survival(&histories[0], history)?;
        check_survival(history, &histories[0])?;
    }
    Ok(())
}

fn violation(
    rule: Rule,
    history: &History,
    partition: usize,
    slot: u64,
    what: &str,
) -> Result<(), Violation> {
    let detail = format!("{}, partition {partition}, slot {slot}: {what}", history.replica);
    Err(Violation { rule, detail })
}
