//! `mako-raft snapshot`: takes a snapshot now, or adopts one replica's database.

use std::io::Write as _;
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

use mako_raft::helper::status::human_size;
use mako_raft::shard::report::{Activity, Report, RequestPhase};
use mako_raft::shard::verdict::reached;
use mako_raft::Polling;

use crate::arguments::Snapshot;
use crate::ask;
use crate::replicas::{Observed, Replicas, Target, Timeout};
use crate::status::{printable, snapshot_notes};
use crate::Unfinished;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

pub fn run(arguments: &Snapshot) -> Result<String, Unfinished> {
    let replicas = Replicas::of(&arguments.shard)?;
    let target = Target::find(&replicas, arguments.process.as_deref())?;
    let name = target.name();
    if arguments.adopt && !arguments.yes {
        return Err(Unfinished::NotYet(adoption_warning(name, target.status())));
    }
    let command = if arguments.adopt { "/snapshot/adopt" } else { "/snapshot" };
    ask::order(target.socket(), command).map_err(|why| format!("{name}: {}", printable(&why)))?;
    let mut text = wait(&replicas, &target, arguments.timeout)?;
    if arguments.adopt {
        text += "Its database is adopted. The other replicas now load it: see mako-raft status.\n";
    }
    Ok(text)
}

/// Returns once this replica has stored a new snapshot.
pub fn take(replicas: &Replicas, target: &Target, timeout: Duration) -> Result<(), Unfinished> {
    ask::order(target.socket(), "/snapshot").map_err(|why| printable(&why))?;
    wait(replicas, target, timeout).map(drop)
}

/// Polls until the request has ended, and reports progress on standard error.
fn wait(replicas: &Replicas, target: &Target, timeout: Duration) -> Result<String, Unfinished> {
    let (name, savers) = (target.name(), watch_savers(Observed::new(replicas)));
    let polling = Polling::begin();
    let mut last_report = Instant::now();
    loop {
        let status = ask::status_over(target.socket()).map_err(|why| {
            format!("{name} stopped answering before the snapshot was complete: {why}")
        })?;
        if let Some(outcome) = outcome(name, &status) {
            return Ok(outcome?);
        }
        if polling.waited() >= timeout {
            return Err(Unfinished::NotYet(format!(
                "The snapshot is not complete after {} s ({name}: {}). The request is still \
                     running; follow it with mako-raft status --watch.",
                timeout.as_secs(),
                progress(&status)
            )));
        }
        if last_report.elapsed() >= PROGRESS_INTERVAL {
            last_report = Instant::now();
            let saver = savers.try_iter().last().flatten();
            let line = saver
                .filter(|_| snapshot_notes(&status).is_empty())
                .unwrap_or_else(|| format!("{name}: {}", progress(&status)));
            // A closed standard error is no reason to stop waiting.
            let _ = writeln!(std::io::stderr(), "{line}");
        }
        polling.pause();
    }
}

/// Reports the progress of whichever replica is saving. This has its own thread, so that an
/// unreachable replica cannot delay the command.
fn watch_savers(mut shard: Observed) -> Receiver<Option<String>> {
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || loop {
        std::thread::sleep(PROGRESS_INTERVAL / 2);
        let saver = shard.look(Timeout::POLL, |_, answers| {
            reached(answers).find_map(|(name, status)| {
                let operations = &status.snapshot.as_ref()?.progress;
                let is_saving = operations.iter().any(|it| it.activity == Activity::Saving);
                is_saving.then(|| format!("{name}: {}", progress(status)))
            })
        });
        if sender.send(saver).is_err() {
            return;
        }
    });
    receiver
}

/// `None` while the request is running, or while the replica's event loop does not answer.
fn outcome(name: &str, status: &Report) -> Option<Result<String, String>> {
    let request = &status.snapshot.as_ref()?.request;
    match request.state.known()? {
        RequestPhase::Done => Some(Ok(format!(
            "{name} has stored a snapshot through entry {} ({}).\n",
            request.index.unwrap_or(0),
            human_size(request.bytes.unwrap_or(0))
        ))),
        RequestPhase::Failed => {
            let reason = printable(request.reason.as_deref().unwrap_or("see its log"));
            Some(Err(format!("The snapshot failed on {name}: {reason}")))
        }
        RequestPhase::None => {
            Some(Err(format!("{name} restarted before the snapshot was complete.")))
        }
        _ => None,
    }
}

fn progress(status: &Report) -> String {
    let notes = snapshot_notes(status);
    if notes.is_empty() {
        return printable(status.reason.as_deref().unwrap_or("waiting for a replica to save"));
    }
    notes.join("; ")
}

fn adoption_warning(name: &str, status: &Report) -> String {
    let state = status.database_state.known().map_or("in an unknown state", |it| it.as_str());
    let mut text = format!(
        "Nothing has been changed. The database of {name}, which is {state}, would replace every \
         other database and snapshot of the shard, including any transactions in it that were \
         never committed. This cannot be undone, and versions without this command can no longer \
         join the shard.\n"
    );
    let absent = status.processes.iter().filter(|peer| !peer.connected);
    let absent: Vec<&str> = absent.map(|peer| peer.process.as_str()).collect();
    if !absent.is_empty() {
        text += &format!(
            "Not connected: {}. If one of them has a clean database or a snapshot, bring it back \
             instead.\n",
            printable(&absent.join(", "))
        );
    }
    let has_difference = status.checks.as_ref().is_some_and(|it| it.difference_index.is_some());
    text + match status.snapshot.as_ref().map(|snapshot| snapshot.sources) {
        Some(1..) if !has_difference => {
            "The shard still has a snapshot source, so --yes would be refused."
        }
        _ => "To go ahead, repeat the command with --yes.",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn report(json: serde_json::Value) -> Report {
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn waiting_ends_with_a_failure_or_a_restart_but_not_with_a_busy_event_loop() {
        let of = |request| outcome("p1", &report(json!({ "snapshot": { "request": request } })));
        assert_eq!(of(json!({ "state": "running" })), None);
        assert_eq!(outcome("p1", &report(json!({ "snapshot": null }))), None);
        let failed = of(json!({ "state": "failed", "reason": "no free space" }));
        assert!(failed.unwrap().unwrap_err().ends_with("no free space"));
        assert!(of(json!({ "state": "none" })).unwrap().unwrap_err().contains("restarted"));
    }

    #[test]
    fn the_adoption_warning_names_the_replicas_that_might_be_better_sources() {
        let status = json!({ "processes": [
            { "process": "localhost", "connected": true },
            { "process": "p2", "connected": false },
        ] });
        assert!(adoption_warning("p1", &report(status)).contains("Not connected: p2."));
    }
}
