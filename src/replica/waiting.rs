//! Tells the operator what a replica waits for: one line when the wait has lasted, one when it ends.
//!
//! Nothing here affects the protocol.

use crate::ids::{LogIndex, MemberId, ProcessId, Time};

use super::bootstrap::{self, Bootstrap, Obstacle};
use super::membership::View;
use super::node::Node;
use super::output::WaitsFor;

/// Who is not formed yet says so after this, however long it leaves others the first move.
const FORMING_MS_MAX: u64 = 10_000;
/// So much longer than the first move takes may a connected majority go without an agreement.
const AGREEING_MS: u64 = 1_000;
/// An election among members in reach takes one or two timeouts; so many mean that something keeps failing.
const LATE_ELECTIONS: u64 = 10;
/// A newcomer that catches up is told of only when it takes longer than most.
const CATCHING_UP_MS: u64 = 10_000;
/// Processes that end together say goodbye within seconds. A majority that is gone for longer than this is missed.
const LEFT_MS: u64 = 10_000;

/// The present wait.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    what: WaitsFor,
    since: Time,
    is_reported: bool,
    /// No leader, and no majority of the members in reach, since then.
    pub(super) stuck_since: Option<Time>,
}

impl Waiting {
    /// Returns the line that says that a reported wait has ended.
    pub fn observe(&mut self, what: WaitsFor, now: Time) -> Option<String> {
        if what == self.what {
            return None;
        }
        let ended = self.is_reported.then(|| {
            format!("no longer waiting for {}, after {} ms", self.what, self.lasted_ms(now))
        });
        (self.what, self.since, self.is_reported) = (what, now, false);
        ended
    }

    pub fn lasted_ms(&self, now: Time) -> u64 {
        now.millis_since(self.since)
    }

    pub fn reported(&mut self) {
        self.is_reported = true;
    }
}

/// What an explanation is made from.
pub(super) struct Situation<'a> {
    pub view: View<'a>,
    pub bootstrap: Option<&'a Bootstrap>,
    pub node: Option<&'a Node>,
    /// The member that keeps the log in memory from being compacted.
    pub holder: Option<MemberId>,
    pub delivered: LogIndex,
    pub is_blank: bool,
    pub is_loading: bool,
    pub leaves_the_first_move: bool,
    /// A clause about the peers that answer slowly, or nothing.
    pub long_round_trips: Box<dyn Fn() -> String + 'a>,
}

impl Situation<'_> {
    /// How long a wait may last without a word; `None` where others say it.
    pub fn patience_ms(&self, what: WaitsFor) -> Option<u64> {
        let timing = &self.view.config.timing;
        let form_wait_ms = timing.form_wait_ms.min(FORMING_MS_MAX);
        match what {
            WaitsFor::Nothing | WaitsFor::HandOver | WaitsFor::Disk | WaitsFor::HostState => None,
            WaitsFor::Shutdown => Some(0),
            WaitsFor::MajorityToForm
                if self.bootstrap.is_some_and(|it| it.has_majority(&self.view)) =>
            {
                Some(form_wait_ms + AGREEING_MS)
            }
            WaitsFor::MajorityToForm
            | WaitsFor::AllVoters
            | WaitsFor::Survivor
            | WaitsFor::Admission
            | WaitsFor::Restart => Some(form_wait_ms),
            // Its members' disks are being written to.
            WaitsFor::Majority if self.node.is_some_and(Node::is_blank) => Some(form_wait_ms),
            WaitsFor::Majority
                if self.node.is_some_and(|node| !self.who_took_the_majority(node).is_empty()) =>
            {
                Some(LEFT_MS)
            }
            WaitsFor::Majority
            | WaitsFor::Callbacks
            | WaitsFor::SlowMember
            | WaitsFor::NeededMember => Some(self.view.election_ms / 2),
            // No election has failed yet.
            WaitsFor::Election if self.leaves_the_first_move => None,
            WaitsFor::Election | WaitsFor::Replay => Some(LATE_ELECTIONS * self.view.election_ms),
            WaitsFor::Database if self.is_loading => None,
            WaitsFor::Promotion | WaitsFor::Database => Some(CATCHING_UP_MS),
        }
    }

    /// What is waited for, and what the operator can do.
    pub fn explain(&self, what: WaitsFor, lasted_ms: u64) -> String {
        match (self.bootstrap, self.node) {
            _ if what == WaitsFor::Shutdown => {
                "this process has been removed from the shard; stop it".to_owned()
            }
            (Some(bootstrap), _) => self.explain_unformed(bootstrap),
            (_, Some(node)) => self.explain_member(what, node, lasted_ms),
            (None, None) => String::new(),
        }
    }

    /// The members that said goodbye and are gone, where there would be a majority with them: nothing was lost by force.
    fn who_took_the_majority(&self, node: &Node) -> Vec<ProcessId> {
        let voters = node.members().processes(&node.log().conf_state().voters);
        let has_left =
            |process: ProcessId| self.view.peers.get(process).is_some_and(|peer| peer.departed);
        let left: Vec<ProcessId> =
            voters.iter().copied().filter(|&process| has_left(process)).collect();
        let here = voters.iter().filter(|&&process| self.is_here(process)).count();
        if here + left.len() > voters.len() / 2 {
            left
        } else {
            Vec::new()
        }
    }

    /// This process is, or is connected to it.
    fn is_here(&self, process: ProcessId) -> bool {
        self.view.peers.get(process).is_none_or(|peer| peer.run.is_some())
    }

    fn explain_goodbyes(&self, left: Vec<ProcessId>) -> String {
        let remedy = if self.view.config.durable {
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

    /// The member that keeps the log from being cut. Right behind a cut nobody does.
    fn who_holds_the_log(&self, node: &Node) -> String {
        let member = self.holder.and_then(|id| node.members().get(id.get()));
        member.map_or_else(
            || "a member".to_owned(),
            |member| format!("{} of {}", member.id, member.process),
        )
    }

    fn explain_unformed(&self, bootstrap: &Bootstrap) -> String {
        let unformed = bootstrap::unformed(&self.view);
        let here = format!(
            "{} of {} voter processes are connected",
            unformed.len(),
            self.view.config.founders().len()
        );
        let missing = list(
            self.view
                .config
                .founders()
                .into_iter()
                .filter(|process| !unformed.contains_key(process)),
        );
        match bootstrap.obstacle(&self.view) {
            Obstacle::Admission => format!(
                "waiting to be admitted: the shard of {} has not admitted this process; if it \
                 has no leader, its log messages say which processes to start",
                list(bootstrap.members_met())
            ),
            Obstacle::Survivor(survivor) => {
                format!(
                    "waiting to bootstrap: {here}; raft.restore names {survivor} as the \
                     survivor; start it, or remove the setting and restart"
                )
            }
            Obstacle::AllVoters if self.view.config.forms_with_all() => format!(
                "waiting to bootstrap: {here}; while raft.moved_from adds or removes processes, \
                 the voters of both files are needed; start {missing}, or remove the setting to \
                 start a new shard"
            ),
            Obstacle::AllVoters => format!(
                "waiting to bootstrap: {here}; all are needed, because a missing one may hold \
                 the logs of an earlier lineage; start {missing}"
            ),
            Obstacle::Majority if bootstrap.has_majority(&self.view) => format!(
                "waiting to bootstrap: {here}, which is a majority, but they have not agreed; \
                 one of them was set up not to campaign first (action 1), or knows of an earlier \
                 lineage and logs that{}",
                (self.long_round_trips)()
            ),
            Obstacle::Majority => format!(
                "waiting to bootstrap: {here}, and a majority is needed; start \
                 {missing}, or check the addresses"
            ),
        }
    }

    fn explain_blank(&self, node: &Node) -> String {
        let voters = &self.view.config.founders();
        let lineage = node.lineage().id;
        let is_here = |process: ProcessId| {
            self.view.peers.get(process).is_some_and(|peer| peer.member_in(lineage).is_some())
        };
        let members = voters.iter().copied().filter(|&process| {
            (process == self.view.config.me && self.is_blank) || is_here(process)
        });
        let members =
            if members.clone().next().is_none() { "none yet".to_owned() } else { list(members) };
        let is_away = |process: ProcessId| {
            self.view.peers.get(process).is_some_and(|peer| peer.run.is_none())
        };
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
            self.view.config.founding_quorum(),
            voters.len()
        )
    }

    fn explain_member(&self, what: WaitsFor, node: &Node, lasted_ms: u64) -> String {
        let bound = self.view.config.limits.log_memory_bytes;
        match what {
            WaitsFor::Restart => {
                "stopped serving: a later generation of the shard has superseded this process; \
                 restart it without its data directory to join that generation"
                    .to_owned()
            }
            WaitsFor::Majority if node.is_blank() => self.explain_blank(node),
            WaitsFor::Majority if !self.who_took_the_majority(node).is_empty() => {
                self.explain_goodbyes(self.who_took_the_majority(node))
            }
            WaitsFor::Majority => {
                let conf = node.log().conf_state();
                let processes = node.members().processes(&conf.voters);
                let away =
                    match list(processes.iter().copied().filter(|&process| !self.is_here(process)))
                        .as_str()
                    {
                        "" => String::new(),
                        away => format!("; not connected: {away}"),
                    };
                let processes = list(processes.into_iter());
                let whom =
                    format!("no leader: waiting for a majority of the members ({processes}){away}");
                if !self.view.may_vote() {
                    return whom;
                }
                if !self.view.has_database {
                    return format!(
                        "{whom}; this process has no complete database, so start one that has"
                    );
                }
                if let Some(other) = bootstrap::better_survivor(node, &self.view) {
                    return format!(
                        "{whom}; {other} is connected and has a longer log, so follow its \
                         log messages"
                    );
                }
                format!(
                    "{whom}; only if they are lost for good, continue from this process: run \
                     mako-raft force-new-cluster, or restart with \
                     MAKO_RAFT_RESTORE='{}:{:016x}'. If they still run, that would split the \
                     shard",
                    self.view.config.me.name(),
                    node.lineage().id
                )
            }
            WaitsFor::Election => {
                let long_ways = (self.long_round_trips)();
                let setting = match long_ways.as_str() {
                    "" => String::new(),
                    _ => format!("{long_ways}, and raft.election_ms is {}", self.view.election_ms),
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
                self.delivered,
                node.commit_index()
            ),
            WaitsFor::Callbacks if node.is_leader() => format!(
                "the callbacks are {bound} bytes behind the log (raft.log_memory_bytes); \
                 submitters wait until they catch up"
            ),
            WaitsFor::Callbacks => {
                format!(
                    "the callbacks are {bound} bytes behind the log; refusing entries until \
                     they catch up"
                )
            }
            WaitsFor::SlowMember => format!(
                "the log is at its memory limit ({bound} bytes, raft.log_memory_bytes) and {} \
                 has not delivered it; submitters wait until it has, or for raft.slow_member_ms \
                 ({})",
                self.who_holds_the_log(node),
                self.view.config.timing.slow_member_ms
            ),
            WaitsFor::NeededMember => format!(
                "the log is at its memory limit ({bound} bytes, raft.log_memory_bytes) and {} \
                 has not delivered it; submitters wait until it has, because it holds the only \
                 other complete database",
                self.who_holds_the_log(node)
            ),
            WaitsFor::Database => {
                "the leader cannot accept logs: this process has the longest log \
                 but an incomplete database; start a replica with a complete \
                 database, or stop all and start an empty shard"
                    .to_owned()
            }
            WaitsFor::Promotion => format!(
                "catching up: this process votes once it has the end of the log; it has \
                 delivered entry {} of {}",
                self.delivered,
                node.commit_index()
            ),
            _ => format!("waiting for {what}"),
        }
    }
}

fn list(processes: impl Iterator<Item = ProcessId>) -> String {
    processes.map(|process| process.to_string()).collect::<Vec<_>>().join(", ")
}
