//! The log message for each kind of wait, and how long the wait must last before it is logged.

use std::collections::BTreeSet;

use crate::ids::ProcessId;
use crate::replica::bootstrap::{self, notices, Bootstrap, Hold, Obstacle};
use crate::replica::lineage::Member;
use crate::replica::membership::Exclusion;
use crate::replica::node::Node;
use crate::replica::output::WaitsFor;
use crate::replica::timing::round_trips;

use super::view::View;

/// A wait for the bootstrap is logged after this time, even if `raft.form_wait_ms` is longer.
const BOOTSTRAP_MS_MAX: u64 = 10_000;
/// The additional time that the connected voters get to agree.
const AGREEMENT_MS: u64 = 1_000;
/// An empty process usually finds an existing shard within this time.
const INIT_MS: u64 = 1_500;
/// An election takes one or two timeouts. This many mean that something keeps failing.
const LATE_ELECTIONS: u64 = 10;
/// Most new members catch up sooner than this.
const CATCHING_UP_MS: u64 = 10_000;
/// A replica that is short of space has usually compacted its Raft log within this time.
const COMPACTION_MS: u64 = 3_000;
/// Processes that are stopped together shut down within this time of each other.
const SHUTDOWN_MS: u64 = 10_000;

/// A majority that is missing for less than this is probably just restarting.
const RESTART_MS: u64 = 10_000;

/// The majority has been missing for so long that it may be lost for good.
pub fn may_have_lost_majority(view: &View) -> bool {
    view.quorum_lost_ms >= RESTART_MS
}

/// The connected voters that run as members which the shard has since replaced.
pub fn outdated_voters(view: &View) -> BTreeSet<ProcessId> {
    let Some(node) = view.phase.node() else { return BTreeSet::new() };
    let voters = node.log().conf_state().voters.iter().filter_map(|&id| node.members().get(id));
    let is_outdated = |voter: &&Member| {
        let peer = view.shard.peers.get(voter.process).filter(|peer| peer.run.is_some());
        peer.and_then(|it| it.member_in(node.lineage().id)).is_some_and(|id| id < voter.id)
    };
    voters.filter(is_outdated).map(|voter| voter.process).collect()
}

/// The sole executor, if it is another process and the cause of this wait.
pub fn awaited_executor(view: &View, what: WaitsFor) -> Option<ProcessId> {
    let executor = view.impediments.sole_executor().filter(|&it| it != view.shard.config.me)?;
    let is_cause =
        what == WaitsFor::Election || what == WaitsFor::Majority && !is_here(view, executor);
    is_cause.then_some(executor)
}

/// How long a wait may last before it is logged. `None` if other messages cover it.
pub fn patience_ms(view: &View, what: WaitsFor) -> Option<u64> {
    let timing = &view.shard.config.timing;
    let form_wait_ms = timing.form_wait_ms.min(BOOTSTRAP_MS_MAX);
    let bootstrap = view.phase.bootstrap();
    match what {
        WaitsFor::Nothing | WaitsFor::HandOver | WaitsFor::Disk | WaitsFor::HostState => None,
        WaitsFor::Shutdown => Some(0),
        WaitsFor::NeededMember if view.space_wait.is_some() => Some(COMPACTION_MS),
        WaitsFor::Restart if view.is_on_hold => Some(0),
        WaitsFor::AllVoters if bootstrap.is_some_and(|it| it.has_all_voters(&view.shard)) => {
            Some(form_wait_ms + AGREEMENT_MS)
        }
        WaitsFor::Admission
            if bootstrap.is_some_and(|it| it.obstacle(&view.shard) == Obstacle::Init) =>
        {
            Some(form_wait_ms.min(INIT_MS))
        }
        WaitsFor::MajorityToForm
        | WaitsFor::AllVoters
        | WaitsFor::Admission
        | WaitsFor::Restart => Some(form_wait_ms),
        // Its members' disks are being written to.
        WaitsFor::Majority if view.phase.node().is_some_and(Node::is_blank) => Some(form_wait_ms),
        WaitsFor::Majority
            if view.phase.node().is_some_and(|node| !stopped_voters(view, node).is_empty()) =>
        {
            Some(SHUTDOWN_MS)
        }
        WaitsFor::Majority
        | WaitsFor::Callbacks
        | WaitsFor::SlowMember
        | WaitsFor::NeededMember => Some(view.shard.election_ms / 2),
        // No election has failed yet.
        WaitsFor::Election if view.awaits_first_campaign => None,
        WaitsFor::Election | WaitsFor::Replay => Some(LATE_ELECTIONS * view.shard.election_ms),
        WaitsFor::Database if view.is_loading => None,
        WaitsFor::Promotion | WaitsFor::Database => Some(CATCHING_UP_MS),
    }
}

/// What is waited for, and what the operator can do.
pub fn explain(view: &View, what: WaitsFor, lasted_ms: u64) -> String {
    // The usual remedies for these would discard data.
    let is_stranded = view.shard.exclusion.is_some() || what == WaitsFor::Majority;
    if let Some(advice) = explain_contradiction(view)
        && is_stranded
    {
        return advice;
    }
    if let Some(exclusion) = view.shard.exclusion {
        return explain_exclusion(view, exclusion).to_owned();
    }
    match (view.phase.bootstrap(), view.phase.node()) {
        (Some(bootstrap), _) => notices::mismatch(bootstrap, &view.shard)
            .or_else(|| notices::unlisted(&view.shard))
            .unwrap_or_else(|| explain_bootstrap(view, bootstrap)),
        (_, Some(node)) => explain_member(view, what, node, lasted_ms),
        (None, None) => String::new(),
    }
}

/// What to do about another history of this lineage, if one is known.
pub fn explain_contradiction(view: &View) -> Option<String> {
    let contradiction = view.fork()?.report()?;
    Some(match contradiction.is_excluded {
        true => notices::EXCLUDED.to_owned(),
        false => notices::other_history(&contradiction.others),
    })
}

fn explain_exclusion(view: &View, exclusion: Exclusion) -> &'static str {
    let registry = view.shard.registry;
    let own = registry.first().and_then(|table| table.get(view.shard.config.me));
    let successor = own.and_then(|own| registry.current()?.named(&own.name));
    let is_added_again = successor.is_some();
    let is_added_here = own
        .zip(successor)
        .is_some_and(|(own, new)| new.id > own.id && new.address.is_same(&own.address));
    match exclusion {
        Exclusion::Removed if is_added_here && view.phase.node().is_none() => {
            "this process was removed from the shard and added again, so its files give it an old \
             id; restart it, and it will join under the new one"
        }
        Exclusion::Removed if is_added_again => {
            "this process has been removed from the shard, and its name was added again under a \
             new id; restart it with an empty data directory and the output of mako-raft member \
             list --yaml"
        }
        Exclusion::Removed if view.phase.node().is_none() => {
            "this process has been removed from the shard; stop it, or add it with mako-raft \
             member add and restart it with the file that the command writes"
        }
        Exclusion::Removed => "this process has been removed from the shard; stop it",
        Exclusion::Replaced => {
            "this machine has been replaced: the process has joined the shard from another \
             address; stop it here, and delete its data directory"
        }
        Exclusion::Superseded => {
            "stopped serving: a later generation of the shard has superseded this process; \
             restart it without its data directory to join that generation"
        }
        Exclusion::Halted => notices::HALTED,
        Exclusion::Contradicted => notices::EXCLUDED,
    }
}

/// The voters that have shut down in order, if there would be a majority with them.
fn stopped_voters(view: &View, node: &Node) -> Vec<ProcessId> {
    let voters = node.members().processes(&node.log().conf_state().voters);
    let has_left =
        |process: ProcessId| view.shard.peers.get(process).is_some_and(|peer| peer.departed);
    let left: Vec<ProcessId> =
        voters.iter().copied().filter(|&process| has_left(process)).collect();
    let here = voters.iter().filter(|&&process| is_here(view, process)).count();
    if here + left.len() > voters.len() / 2 {
        left
    } else {
        Vec::new()
    }
}

/// `process` is this one, or is connected.
fn is_here(view: &View, process: ProcessId) -> bool {
    view.shard.peers.get(process).is_none_or(|peer| peer.run.is_some())
}

fn explain_shutdown(view: &View, left: Vec<ProcessId>) -> String {
    let remedy = if view.shard.config.durable {
        "start them again"
    } else {
        "their logs were in memory; to continue from this process, run mako-raft \
         force-new-cluster and then start them again"
    };
    format!(
        "no leader: there is no majority without {}, which shut down; {remedy}",
        list(left.into_iter())
    )
}

/// The member that keeps the log from being compacted. Just after a compaction there is none.
fn log_holder(view: &View, node: &Node) -> String {
    let member = view.retention.holding().and_then(|it| node.members().get(it.member.get()));
    member.map_or_else(
        || "a member".to_owned(),
        |member| format!("{} of {}", member.id, member.process),
    )
}

fn explain_bootstrap(view: &View, bootstrap: &Bootstrap) -> String {
    let unformed = bootstrap::unformed(&view.shard);
    let here = format!(
        "{} of {} voter processes are connected",
        unformed.len(),
        view.shard.config.voters.len()
    );
    let missing = notices::missing_voters(&view.shard);
    let also_missing = missing.as_ref().map(|it| format!(". All voters are needed: {it}"));
    let also_missing = also_missing.unwrap_or_default();
    let init = format!("`mako-raft init{}`", view.shard.config.start.init_arguments);
    let remedy = match view.shard.config.durable {
        true => "check the data directories, and start a voter that has its data",
        false => "start one of its members",
    };
    match bootstrap.obstacle(&view.shard) {
        Obstacle::Admission if bootstrap.members_met().next().is_none() => format!(
            "waiting to be admitted: the shard exists, but this process has no link to it; check \
             the network, and that its files are current ({here} and empty)"
        ),
        Obstacle::Admission => format!(
            "waiting to be admitted: the shard of {} has not admitted this process; if it \
             has no leader, its log messages say which processes to start",
            list(bootstrap.members_met())
        ),
        Obstacle::Init => format!(
            "waiting to be admitted: no member of the shard has been found ({here} and empty). If \
             the shard exists, {remedy}. To create a new, empty shard, run {init}{also_missing}"
        ),
        Obstacle::Table => format!(
            "waiting to be admitted: the member table shows that the shard has existed, but no \
             member has been found ({here} and empty); {remedy}. To create a new, empty shard, \
             run {init}{also_missing}"
        ),
        Obstacle::Stranger => format!(
            "waiting to be admitted: a process that the files do not list keeps dialling this one, \
             so the shard may exist ({here} and empty); start this process with the shard's \
             current files, or stop that process, whose address is in the log"
        ),
        Obstacle::OtherShard(peer) => {
            format!("waiting to be admitted: {}", notices::other_shard(peer, &view.shard))
        }
        Obstacle::Unanswered(voter) => format!(
            "waiting to bootstrap: {voter} has connected from another address than the files give \
             it, and a process at that one may hold the shard; stop that process, or give all \
             processes the same files"
        ),
        Obstacle::Voters => match missing {
            Some(missing) => format!(
                "waiting to bootstrap: {here}, and all are needed, because a missing one may hold \
                 the shard's data; {missing}"
            ),
            None => format!(
                "waiting to bootstrap: {here}, but they have not agreed; see the status of the \
                 others{}. If one has a data directory or raft.bootstrap: manual, it waits for \
                 {init}",
                long_round_trips(view)
            ),
        },
    }
}

fn explain_blank(view: &View, node: &Node) -> String {
    let voters = &view.shard.config.voters;
    let lineage = node.lineage().id;
    let is_member = |process: ProcessId| {
        view.shard.peers.get(process).is_some_and(|peer| peer.member_in(lineage).is_some())
    };
    let members = voters.iter().copied().filter(|&process| {
        (process == view.shard.config.me && view.is_blank) || is_member(process)
    });
    let members =
        if members.clone().next().is_none() { "none yet".to_owned() } else { list(members) };
    let is_away =
        |process: ProcessId| view.shard.peers.get(process).is_some_and(|peer| peer.run.is_none());
    let away = list(voters.iter().copied().filter(|&process| is_away(process)));
    let what = match away.as_str() {
        "" => String::new(),
        away => format!(
            "; start {away}, or check the addresses; if they are lost, run \
             mako-raft force-new-cluster on a member"
        ),
    };
    format!(
        "waiting for the first election: lineage {lineage:016x} needs {} of the {} voter \
         processes, and has {members}; the shard bootstraps again if all voters connect \
         without data{what}",
        view.shard.config.founding_quorum(),
        voters.len()
    )
}

fn explain_member(view: &View, what: WaitsFor, node: &Node, lasted_ms: u64) -> String {
    let bound = view.shard.config.limits.log_memory_bytes;
    match what {
        _ if let Some(executor) = awaited_executor(view, what) => format!(
            "no leader: only {executor} can execute for this program; start or resume it. If it \
             has ended, stop all processes of the shard and start them again"
        ),
        WaitsFor::Restart => format!(
            "this process was restored, and does not lead because {} belongs to a live shard or \
             to another restore. To use this backup, stop the processes of that shard and start \
             them without data. To join that shard instead, restart this process with an empty \
             data directory",
            list(Hold::cause(node, &view.shard).into_iter())
        ),
        WaitsFor::NeededMember if view.space_wait.is_some() => format!(
            "the writers wait, because a majority needs {}, whose disk is short of space; free or \
             add space there",
            list(super::stalls::short_of_space(view))
        ),
        WaitsFor::Majority if node.is_blank() => explain_blank(view, node),
        WaitsFor::Majority if !outdated_voters(view).is_empty() => format!(
            "no leader: the data directories of {} are from before those replicas were rebuilt, so \
             they cannot vote. Stop them, and start them with the newer directories, which may be \
             hidden under their volumes. Only if those are lost, run mako-raft force-new-cluster \
             on the replica with the longest log",
            list(outdated_voters(view).into_iter())
        ),
        WaitsFor::Majority if !stopped_voters(view, node).is_empty() => {
            explain_shutdown(view, stopped_voters(view, node))
        }
        WaitsFor::Majority => {
            let conf = node.log().conf_state();
            let processes = node.members().processes(&conf.voters);
            let away =
                match list(processes.iter().copied().filter(|&process| !is_here(view, process)))
                    .as_str()
                {
                    "" => String::new(),
                    away => format!("; not connected: {away}"),
                };
            let processes = list(processes.into_iter());
            let whom =
                format!("no leader: waiting for a majority of the members ({processes}){away}");
            if !view.shard.may_vote() || !may_have_lost_majority(view) {
                return whom;
            }
            if !view.shard.has_database {
                return format!(
                    "{whom}; this process has no complete database, so start one that has"
                );
            }
            if let Some(other) = bootstrap::better_survivor(node, &view.shard) {
                return format!(
                    "{whom}; {other} is connected and has a longer log, so follow its \
                     log messages"
                );
            }
            format!(
                "{whom}; only if they are lost for good, continue from this process: keep it \
                 running, and run mako-raft force-new-cluster. If they still run, that would split \
                 the shard"
            )
        }
        WaitsFor::Election => {
            let round_trips = long_round_trips(view);
            let setting = match round_trips.as_str() {
                "" => String::new(),
                _ => format!("{round_trips}, and raft.election_ms is {}", view.shard.election_ms),
            };
            format!(
                "no leader for {lasted_ms} ms, although a majority of the members is \
                 connected (term {}); check the delays between the processes, and \
                 raft.election_ms{setting}",
                node.term()
            )
        }
        WaitsFor::Replay => format!(
            "no leader for {lasted_ms} ms: this process is replaying its log, and cannot \
             campaign until it knows the current members; its callbacks have delivered entry \
             {} of {}",
            view.dispatcher.delivered_index(),
            node.commit_index()
        ),
        WaitsFor::Callbacks if node.is_leader() => format!(
            "the callbacks are {bound} bytes behind the log (raft.log_memory_bytes); submitters \
             wait until they catch up. Check what blocks them"
        ),
        WaitsFor::Callbacks => {
            format!(
                "the callbacks are {bound} bytes behind the log; refusing entries until they \
                 catch up. Check what blocks them"
            )
        }
        WaitsFor::SlowMember if !node.is_leader() => format!(
            "this follower keeps twice raft.log_memory_bytes ({bound} bytes) for a member that has \
             not delivered them; refusing entries until it has. mako-raft status names that member"
        ),
        WaitsFor::SlowMember => format!(
            "the log is at its memory limit ({bound} bytes, raft.log_memory_bytes) and {} has \
             not delivered it; submitters wait until it has, or for raft.slow_member_ms ({}). \
             Check its callbacks and network",
            log_holder(view, node),
            view.shard.config.timing.slow_member_ms
        ),
        WaitsFor::NeededMember => format!(
            "the log is at its memory limit ({bound} bytes, raft.log_memory_bytes) and {} has \
             not delivered it; submitters wait until it has, because it holds the only other \
             complete database. Unblock its callbacks; a restart without a data directory would \
             lose that database",
            log_holder(view, node)
        ),
        WaitsFor::Database => "the leader cannot accept logs: this process has the longest log \
             but an incomplete database; start a replica with a complete \
             database, or stop all and start an empty shard"
            .to_owned(),
        WaitsFor::Promotion => format!(
            "catching up: this process votes once it has the end of the log; it has \
             delivered entry {} of {}",
            view.dispatcher.delivered_index(),
            node.commit_index()
        ),
        _ => format!("waiting for {what}"),
    }
}

fn long_round_trips(view: &View) -> String {
    round_trips::describe_long(view.shard.peers.round_trips())
}

fn list(processes: impl Iterator<Item = ProcessId>) -> String {
    processes.map(|process| process.to_string()).collect::<Vec<_>>().join(", ")
}
