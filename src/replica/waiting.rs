//! What a replica waits for: one word for the status, one line when the wait has lasted, one when it is over.
//!
//! Each tick looks at what *is*. Nothing here decides anything; what is waited for is decided where it belongs
//! (forming, admission, retention, the hand-over), and says by itself when it comes to something.

use crate::ids::{ProcessId, Time};

use super::lineage::Member;
use super::bootstrap::forming::Unformed;
use super::group::{Phase, Replica, Shaping};
use super::node::Node;
use super::output::{Severity, WaitsFor};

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

/// What is waited for.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    present: Wait,
    /// No leader, and no majority of the members in reach, since then.
    pub(super) stuck_since: Option<Time>,
    /// Since when this one's lineage can't begin, and nobody has anything of another.
    pub(super) vain_since: Option<Time>,
}

#[derive(Debug, Default)]
struct Wait {
    what: WaitsFor,
    since: Time,
    said: bool,
}

impl Replica {
    /// The state in which nothing goes on here until somebody else, or the operator, does something.
    pub fn waits_for(&self) -> WaitsFor {
        match &self.phase {
            Phase::Stopped => WaitsFor::Nothing,
            _ if self.is_removed() => WaitsFor::Shutdown,
            _ if self.incarnation.superseded => WaitsFor::Restart,
            Phase::Unformed(shaping) if !shaping.formed_met.is_empty() && shaping.knows_of_a_lineage(&self.unformed()) => {
                WaitsFor::Admission
            }
            Phase::Unformed(shaping) if shaping.survivor_told.is_some() => WaitsFor::Survivor,
            Phase::Unformed(shaping) if shaping.needs_all => WaitsFor::AllVoters,
            Phase::Unformed(_) => WaitsFor::MajorityToForm,
            Phase::Member(_) if self.waiting.stuck_since.is_some() => WaitsFor::Majority,
            Phase::Member(node) if node.leader().is_none() && node.applies_from_disk() => WaitsFor::Replay,
            Phase::Member(_) if self.disk_stands_for(1) => WaitsFor::Disk,
            Phase::Member(node) if node.leader().is_none() => WaitsFor::Election,
            Phase::Member(_) if self.transfer.is_active() => WaitsFor::HandOver,
            Phase::Member(node) if node.is_leader() && !self.has_database() => WaitsFor::Database,
            Phase::Member(_) if self.is_loading() => WaitsFor::HostState,
            Phase::Member(_) if self.refuses_payload() => WaitsFor::Callbacks,
            Phase::Member(node) if node.is_leader() && self.is_at_bound() => self.whom_the_bound_waits_for(node),
            Phase::Member(node) if !node.is_voter() && self.may_vote() && !self.registry.is_leaving(self.config.me) => WaitsFor::Promotion,
            Phase::Member(_) => WaitsFor::Nothing,
        }
    }

    pub(super) fn may_vote(&self) -> bool {
        self.config.voters.contains(&self.config.me)
    }

    fn is_at_bound(&self) -> bool {
        self.memory_bytes() >= self.config.limits.log_memory_bytes
    }

    /// A log on disk leaves memory once it is delivered here; one in memory only, once the others have it too.
    fn whom_the_bound_waits_for(&self, node: &Node) -> WaitsFor {
        let delivered = self.held_index();
        if delivered < node.commit_index() && (node.log().has_older() || self.retention.droppable() >= delivered) {
            WaitsFor::Callbacks
        } else if !node.log().has_older() && self.retention.droppable() < delivered {
            let is_needed = self.retention.holding().is_some_and(|holding| holding.is_needed);
            if is_needed { WaitsFor::NeededMember } else { WaitsFor::SlowMember }
        } else {
            // A tail that is not committed yet: acknowledgements are on their way, or the election is lost.
            WaitsFor::Nothing
        }
    }

    /// Called on each tick: says what has been waited for long enough, and that a wait that was said is over.
    pub(super) fn mind_waiting(&mut self) {
        let what = self.waits_for();
        if what != self.waiting.present.what {
            let over = std::mem::replace(&mut self.waiting.present, Wait { what, since: self.clock.now, said: false });
            if over.said {
                let lasted_ms = self.clock.now.millis_since(over.since);
                let text = format!("no longer waiting for {}, after {lasted_ms} ms", over.what);
                self.say(Severity::Info, text);
            }
        }
        let lasted_ms = self.clock.now.millis_since(self.waiting.present.since);
        if self.incarnation.leaving || self.patience_ms(what).is_none_or(|patience_ms| lasted_ms < patience_ms) {
            return;
        }
        if self.lines.take_turn("waits", what.to_string(), self.clock.now) {
            self.waiting.present.said = true;
            let text = self.explain(what, lasted_ms);
            self.say(Severity::Warning, text);
        }
    }

    /// Called on each tick of a leader: says which members are not heard any more, and that they are again.
    pub(super) fn mind_absent(&mut self) {
        let Phase::Member(node) = &self.phase else { return };
        let (conf, absent_ms) = (node.log().conf_state(), self.config.timing.absent_ms);
        let what_for_it = if node.log().has_older() {
            "what it misses meanwhile is on this disk"
        } else {
            "at its bound (raft.log_memory_bytes) the log is not kept for it"
        };
        let others = conf.voters.iter().chain(&conf.learners).filter_map(|&id| node.members().get(id));
        let others: Vec<Member> = others.filter(|member| member.id != node.id()).copied().collect();
        if let Some(leading) = &mut self.leading {
            leading.absent.retain(|id| others.iter().any(|member| member.id == *id));
        }
        for Member { process, id, .. } in others {
            let heard = self.peers.get(process).and_then(|peer| peer.heard).unwrap_or(self.config.now);
            let quiet_ms = self.clock.now.millis_since(heard);
            let Some(leading) = &mut self.leading else { return };
            if quiet_ms < absent_ms {
                if leading.absent.remove(&id) {
                    self.say(Severity::Info, format!("{id} of {process} is heard again"));
                }
            } else if leading.absent.insert(id) {
                let (log, databases) = self.survives().map_or((0, 0), |survives| (survives.log, survives.databases));
                let text = format!(
                    "{id} of {process} has not been heard for {quiet_ms} ms (raft.absent_ms): {what_for_it}; start it, or look \
                     at its machine; further failures that the log survives: {log}, and a database: {databases}"
                );
                self.say(Severity::Warning, text);
            }
        }
    }

    /// How long a wait may last without a word; `None` where others say it.
    fn patience_ms(&self, what: WaitsFor) -> Option<u64> {
        let timing = &self.config.timing;
        let form_wait_ms = timing.form_wait_ms.min(FORMING_MS_MAX);
        match what {
            WaitsFor::Nothing | WaitsFor::HandOver | WaitsFor::Disk | WaitsFor::HostState => None,
            WaitsFor::Shutdown => Some(0),
            WaitsFor::MajorityToForm if self.sees_a_majority_to_form() => Some(form_wait_ms + AGREEING_MS),
            WaitsFor::MajorityToForm | WaitsFor::AllVoters | WaitsFor::Survivor | WaitsFor::Admission | WaitsFor::Restart => {
                Some(form_wait_ms)
            }
            // Its members' disks are being written to.
            WaitsFor::Majority if self.node().is_some_and(Node::is_blank) => Some(form_wait_ms),
            WaitsFor::Majority if self.node().is_some_and(|node| !self.who_took_the_majority(node).is_empty()) => Some(LEFT_MS),
            WaitsFor::Majority | WaitsFor::Callbacks | WaitsFor::SlowMember | WaitsFor::NeededMember => {
                Some(self.clock.election.ms() / 2)
            }
            // No election has failed yet.
            WaitsFor::Election if self.election.awaits_first_campaign(self.clock.now) => None,
            WaitsFor::Election | WaitsFor::Replay => Some(LATE_ELECTIONS * self.clock.election.ms()),
            WaitsFor::Database if self.is_loading() => None,
            WaitsFor::Promotion | WaitsFor::Database => Some(CATCHING_UP_MS),
        }
    }

    fn sees_a_majority_to_form(&self) -> bool {
        matches!(&self.phase, Phase::Unformed(shaping) if shaping.forming.has_majority(&self.unformed()))
    }

    /// What is waited for, and what the operator can do.
    fn explain(&self, what: WaitsFor, lasted_ms: u64) -> String {
        match &self.phase {
            Phase::Stopped => String::new(),
            _ if self.is_removed() => "this process has been removed from the shard; stop it".to_owned(),
            Phase::Unformed(shaping) => self.explain_unformed(what, shaping),
            Phase::Member(node) => self.explain_member(what, node, lasted_ms),
        }
    }

    /// The members that said goodbye and are gone, where there would be a majority with them: nothing was lost by force.
    fn who_took_the_majority(&self, node: &Node) -> Vec<ProcessId> {
        let voters = node.members().processes(&node.log().conf_state().voters);
        let has_left = |process: ProcessId| self.peers.get(process).is_some_and(|peer| peer.departed);
        let left: Vec<ProcessId> = voters.iter().copied().filter(|&process| has_left(process)).collect();
        let here = voters.iter().filter(|&&process| self.is_here(process)).count();
        if here + left.len() > voters.len() / 2 { left } else { Vec::new() }
    }

    /// This process is, or is connected to it.
    fn is_here(&self, process: ProcessId) -> bool {
        self.peers.get(process).is_none_or(|peer| peer.run.is_some())
    }

    fn explain_goodbyes(&self, left: Vec<ProcessId>) -> String {
        let remedy = if self.config.durable {
            "start them again"
        } else {
            "their logs were in memory; to go on with what is here, let this process go on alone (mako_raft_restore_alone) and \
             start them again"
        };
        format!("no leader: {} said goodbye, and without them there is no majority: {remedy}", list(left.into_iter()))
    }

    /// The member that keeps the log from being cut. Right behind a cut nobody does.
    fn who_holds_the_log(&self, node: &Node) -> String {
        let member = self.retention.holding().and_then(|holding| node.members().get(holding.member.get()));
        member.map_or_else(|| "a member".to_owned(), |member| format!("{} of {}", member.id, member.process))
    }

    fn explain_unformed(&self, what: WaitsFor, shaping: &Shaping) -> String {
        let unformed = self.unformed();
        let here = format!("{} of {} voter processes are connected", unformed.len(), self.config.founders().len());
        let missing = self.missing(&unformed);
        match what {
            WaitsFor::Admission => format!(
                "waiting to be admitted: {} belong(s) to a lineage whose leader has not admitted this process; if it has none, \
                 start the processes that its own line says it waits for",
                list(shaping.formed_met.keys().copied())
            ),
            WaitsFor::Survivor => {
                let survivor = shaping.survivor_told.map_or_else(String::new, |process| process.to_string());
                format!(
                    "not formed: {here}; raft.restore says that {survivor} has a log to go on from, so this waits for it: \
                     start it, or take the order out and restart"
                )
            }
            WaitsFor::AllVoters if self.config.forms_with_all() => format!(
                "not formed: {here}; while processes come or go by raft.moved_from, this waits for all of both files: start {missing}, \
                 or let the shard begin anew without that order"
            ),
            WaitsFor::AllVoters => format!(
                "not formed: {here}; a lineage of processes that are gone may hold logs, so this waits for all of them: start \
                 {missing}"
            ),
            _ if shaping.forming.has_majority(&unformed) => format!(
                "not formed: {here}, which is a majority, and they have not agreed: one of them leaves the others the first \
                 move (action 1), or knows of a lineage and says so itself{}",
                self.describe_long_ways()
            ),
            _ => format!("not formed: {here}, a majority is needed: start {missing}, or look at the addresses"),
        }
    }

    fn missing(&self, unformed: &Unformed) -> String {
        list(self.config.founders().into_iter().filter(|process| !unformed.contains_key(process)))
    }

    fn explain_blank(&self, node: &Node) -> String {
        let voters = &self.config.founders();
        let lineage = node.lineage().id;
        let is_here = |process: ProcessId| self.peers.get(process).is_some_and(|peer| peer.member_in(lineage).is_some());
        let members = voters.iter().copied().filter(|&process| (process == self.config.me && self.is_blank()) || is_here(process));
        let members = if members.clone().next().is_none() { "none yet".to_owned() } else { list(members) };
        let is_away = |process: ProcessId| self.peers.get(process).is_some_and(|peer| peer.run.is_none());
        let away = list(voters.iter().copied().filter(|&process| is_away(process)));
        let what = match away.as_str() {
            "" => String::new(),
            away => format!(": start {away}, or look at the addresses; gone for good, let a member go on alone (restore_alone)"),
        };
        format!(
            "not begun: lineage {lineage:016x} takes {} of the {} voter processes for its first election, and has {members}; \
             once all of them are connected and none has anything of it, a new one is formed{what}",
            self.config.founding_quorum(),
            voters.len()
        )
    }

    fn explain_member(&self, what: WaitsFor, node: &Node, lasted_ms: u64) -> String {
        let bound = self.config.limits.log_memory_bytes;
        match what {
            WaitsFor::Restart => {
                "serves no more: a later generation of this shard goes on without it; restart it (without its data \
                 directory) to be admitted there"
                    .to_owned()
            }
            WaitsFor::Majority if node.is_blank() => self.explain_blank(node),
            WaitsFor::Majority if !self.who_took_the_majority(node).is_empty() => {
                self.explain_goodbyes(self.who_took_the_majority(node))
            }
            WaitsFor::Majority => {
                let conf = node.log().conf_state();
                let processes = node.members().processes(&conf.voters);
                let away = match list(processes.iter().copied().filter(|&process| !self.is_here(process))).as_str() {
                    "" => String::new(),
                    away => format!("; not connected: {away}"),
                };
                let processes = list(processes.into_iter());
                let whom = format!("no leader: waiting for a majority of the members ({processes}){away}");
                if !self.may_vote() {
                    return whom;
                }
                if !self.has_database() {
                    return format!("{whom}; this process has no complete database to go on from alone: start one that has");
                }
                if let Some(other) = self.who_has_more_of_the_log(node) {
                    return format!("{whom}; {other}, which is in reach, has more of the log than this process: see what it says");
                }
                format!(
                    "{whom}; if they are lost for good, an operator may let this survivor go on alone: by \
                     mako_raft_restore_alone() here, or by a start with MAKO_RAFT_RESTORE='{}:{:016x}'",
                    self.config.me.name(),
                    node.lineage().id
                )
            }
            WaitsFor::Election => {
                let long_ways = self.describe_long_ways();
                let setting = match long_ways.as_str() {
                    "" => String::new(),
                    _ => format!("{long_ways}, and raft.election_ms is {}", self.clock.election.ms()),
                };
                format!(
                    "no leader for {lasted_ms} ms, although a majority of the members is connected (term {}): elections fail; \
                     look at the delays between the processes, and at raft.election_ms{setting}",
                    node.term()
                )
            }
            WaitsFor::Replay => format!(
                "no leader for {lasted_ms} ms, and this process still replays its log, at the pace of its callbacks: they have \
                 delivered entry {} of {}; until it knows the members of now it does not campaign",
                self.streams.delivered_index(),
                node.commit_index()
            ),
            WaitsFor::Callbacks if node.is_leader() => format!(
                "callbacks here are {bound} bytes of log behind (raft.log_memory_bytes): submitters wait until they have \
                 caught up"
            ),
            WaitsFor::Callbacks => {
                format!("callbacks here are {bound} bytes of log behind: taking no more until they have caught up")
            }
            WaitsFor::SlowMember => format!(
                "the log is at its memory bound ({bound} bytes, raft.log_memory_bytes) and {} has not delivered it: submitters \
                 wait until that is done, or until raft.slow_member_ms ({}) is over",
                self.who_holds_the_log(node),
                self.config.timing.slow_member_ms
            ),
            WaitsFor::NeededMember => format!(
                "the log is at its memory bound ({bound} bytes, raft.log_memory_bytes), {} has not delivered it, and only it \
                 and this process have a complete database: submitters wait until it has caught up",
                self.who_holds_the_log(node)
            ),
            WaitsFor::Database => "no leader that serves: this process has the longest log and misses part of it in its database; \
                                   start a replica whose database is complete, or end all and start the shard anew"
                .to_owned(),
            WaitsFor::Promotion => format!(
                "catching up: this process votes once it has what the leader has; it has delivered entry {} of {} so far",
                self.streams.delivered_index(),
                node.commit_index()
            ),
            _ => format!("waiting for {what}"),
        }
    }
}

fn list(processes: impl Iterator<Item = ProcessId>) -> String {
    processes.map(|process| process.to_string()).collect::<Vec<_>>().join(", ")
}
