//! What the operator is told about lineages.

use super::coordinator::{unformed, Bootstrap, Obstacle};
use super::evidence;
use crate::ids::ProcessId;
use crate::replica::lineage::{Kinship, Lineage};
use crate::replica::membership::listing::{self, Listing};
use crate::replica::membership::View;
use crate::replica::output::Severity;
use crate::types::introduction::Presence;

pub const HALTED: &str = "halted: this lineage was bootstrapped by accident while an older shard \
    was running, and accepts no more logs. Its data is kept. To join the older shard, restart this \
    process with that shard's current file and an empty data directory. To keep this lineage \
    instead, stop the older shard and run mako-raft resume";

pub const EXCLUDED: &str = "excluded: this replica has committed entries that contradict a \
    leader's, and may have the only copy of acknowledged logs. Back it up first: stop it, and run \
    mako-raft backup -r on its data directory. Then choose a history; see docs/recovery.md";

/// These processes have another history, and this replica has not yielded to it.
pub fn other_history(names: &[String]) -> String {
    format!(
        "this replica has committed entries that contradict those of {}. Back up both sides \
         first, and then choose a history; see docs/recovery.md",
        names.join(", ")
    )
}

/// `mako-raft init` has reached a member.
pub fn exists(lineage: u64) -> String {
    format!("the shard exists already, with lineage {lineage:016x}")
}

/// The command that gives this process its address in the member table.
fn member_command(verb: &str, view: &View) -> String {
    let own = listing::own_record(view);
    let name = own.map_or_else(|| view.config.me.name(), |it| it.name.clone());
    let address = own.filter(|_| !view.config.start.is_unlisted).map(|it| it.address.to_string());
    format!("mako-raft member {verb} {name} {}", address.as_deref().unwrap_or("HOST:PORT"))
}

/// Why the member table of a named shard has no place for this empty process.
pub fn unlisted(view: &View) -> Option<String> {
    Some(match listing::find(view) {
        Some(Listing::Missing) => format!(
            "waiting to be added: the shard exists, and this process is not a member; run `{}` \
             on the machine of a member",
            member_command("add", view)
        ),
        Some(Listing::Elsewhere(address)) => format!(
            "waiting to be moved: the shard has this process at {address}; correct the files, or \
             run `{}` on the machine of a member",
            member_command("update", view)
        ),
        Some(Listing::OtherPartitions(count)) => format!(
            "cannot join: the files give this process other partitions than the shard of this name \
             does, which has {count}; correct the files or raft.shard_name, and restart it"
        ),
        None if view.config.start.is_unlisted => "waiting for the member table: the files do not \
             list this process, and no member of the shard has answered; check its name, and \
             start a member that the files list"
            .to_owned(),
        None | Some(Listing::Current | Listing::Renumbered(..)) => return None,
    })
}

/// Why this empty process has no link to peers that are running, if that is what holds it up.
pub fn mismatch(bootstrap: &Bootstrap, view: &View) -> Option<String> {
    let is_unlisted = view.config.start.is_unlisted;
    // The files of an unlisted process are expected to differ.
    let found =
        view.contacts.mismatches().filter(|it| !is_unlisted || it.1 != Presence::OtherFiles);
    let causes: Vec<String> = found.map(|(peer, _, cause)| format!("{peer} ({cause})")).collect();
    if causes.is_empty() || listing::find(view).is_some() {
        return None;
    }
    let text =
        format!("cannot join running peers with another configuration: {}", causes.join(", "));
    let table = view.registry.current().filter(|it| it.is_seed() && !is_unlisted);
    Some(match (bootstrap.obstacle(view), table) {
        (Obstacle::OtherShard(peer), _) => {
            format!("{text}; {}", other_shard(peer, view))
        }
        (Obstacle::Admission, _) => return None,
        (Obstacle::Init | Obstacle::Table | Obstacle::Voters, _)
            if bootstrap.has_all_voters(view) =>
        {
            return None;
        }
        (_, None) => text,
        (_, Some(table)) => {
            let members = table.members.iter().map(|it| format!("{} at {}", it.name, it.address));
            format!(
                "{text}. Correct the configurations, and restart. This process lists the members in \
                 this order: {}",
                Vec::from_iter(members).join(", ")
            )
        }
    })
}

/// A member of a shard with other files or another name runs at the address of `peer`.
pub fn other_shard(peer: ProcessId, view: &View) -> String {
    let advice = match view.config.start.is_named {
        true => "check raft.shard_name, and that address or its DNS record".to_owned(),
        false => format!(
            "to join that shard, use its files and its raft.shard_name. A new process first needs \
             `{}`, and then the file that this command writes. Otherwise correct the address",
            member_command("add", view)
        ),
    };
    format!("the address of {peer} belongs to a shard with other files or another name; {advice}")
}

/// Why an empty process refuses `mako-raft init`.
pub fn init_refusal(bootstrap: &Bootstrap, view: &View) -> Option<String> {
    Some(match bootstrap.obstacle(view) {
        _ if view.config.start.is_unlisted => "the files do not list this process".to_owned(),
        Obstacle::OtherShard(peer) => other_shard(peer, view),
        // A lineage without a first election may still be abandoned.
        Obstacle::Admission if evidence::are_all_members_blank(view) => return None,
        Obstacle::Admission => format!(
            "the shard exists already: {} belongs to it. If that shard is gone for good, \
             start all voters without data and repeat the command",
            bootstrap
                .members_met()
                .next()
                .map_or("a running process".to_owned(), |it| it.to_string())
        ),
        _ if !unformed(view).contains_key(&view.config.me) => {
            "this process is a learner, has been moved or is shutting down; choose a voter".into()
        }
        _ => return None,
    })
}

/// What `mako-raft init` waits for.
pub fn init_wait(bootstrap: &Bootstrap, view: &View) -> String {
    if let Some(mismatch) = mismatch(bootstrap, view) {
        return format!("other voters, but this process {mismatch}");
    }
    match (bootstrap.obstacle(view), missing_voters(view)) {
        (Obstacle::Admission, _) => "the first election".to_owned(),
        (Obstacle::Unanswered(voter), _) => format!("an answer from the address of {voter}"),
        (_, Some(missing)) => format!("all voters: {missing}"),
        (_, None) => "the voters to agree".to_owned(),
    }
}

/// The voters that keep the shard from being created, and what the operator can do about them.
pub fn missing_voters(view: &View) -> Option<String> {
    let present = unformed(view);
    let missing = view.config.voters.iter().copied().filter(|it| !present.contains_key(it));
    let missing = missing.filter(|&it| it != view.config.me);
    let names: Vec<String> = missing.map(|it| it.to_string()).collect();
    let them = match names.len() {
        0 => return None,
        1 => "it",
        _ => "them",
    };
    Some(format!(
        "start {}, or check the addresses. To create a new shard without {them}, remove {them} from \
         the files and restart the others",
        names.join(", ")
    ))
}

pub fn formed(lineage: &Lineage) -> String {
    format!("bootstrapped the shard (lineage {:016x})", lineage.id)
}

/// This process leaves a lineage that cannot begin.
pub fn abandoned(lineage: u64) -> String {
    format!(
        "abandoning lineage {lineage:016x} and bootstrapping again: too few of its members are \
         left for a first election, and no voter holds any data"
    )
}

/// This process has begun `lineage` by forcing a new cluster.
pub fn forced(Lineage { generation, inherited, .. }: &Lineage) -> String {
    format!(
        "started generation {generation} with this process as the only member and {inherited} \
         inherited entries"
    )
}

/// `from` belongs to another lineage. Each lineage comes with whether its member here is blank.
pub fn foreign(
    from: ProcessId,
    (ours, we_are_blank): (&Lineage, bool),
    (theirs, they_are_blank): (&Lineage, bool),
    is_durable: bool,
) -> (Severity, String) {
    let again = if is_durable { "started again without its data directory" } else { "restarted" };
    let (kind, severity) = match ours.kinship_of(theirs) {
        _ if they_are_blank && we_are_blank => {
            ("neither has held an election yet".to_owned(), Severity::Info)
        }
        _ if they_are_blank => {
            ("it holds no data, and can be admitted to ours".to_owned(), Severity::Info)
        }
        _ if we_are_blank => {
            ("this process holds no data, and can be admitted to theirs".to_owned(), Severity::Info)
        }
        Kinship::Descendant => (
            format!(
                "a later generation has superseded ours; this process has stopped \
                     serving and must be {again}"
            ),
            Severity::Error,
        ),
        Kinship::Ancestor => (
            format!("it is of an earlier generation, and must be {again} to be admitted"),
            Severity::Warning,
        ),
        Kinship::Sibling(id) => (
            format!(
                "two survivors of lineage {id:016x} each forced a new cluster, and both \
                     may hold logs; all processes of one side must be {again}"
            ),
            Severity::Error,
        ),
        Kinship::Unrelated => (
            "the lineages are unrelated, so two shards exist, and both may hold logs; choose \
             one, and restart the processes of the other with empty data directories"
                .to_owned(),
            Severity::Error,
        ),
    };
    let text = format!(
            "{from} belongs to lineage {:016x} (generation {}), ours is {:016x} (generation {}): {kind}",
            theirs.id, theirs.generation, ours.id, ours.generation
        );
    (severity, text)
}

/// Why a process that is in memory by default does not join.
pub fn needs_disk(peer: ProcessId) -> String {
    format!(
        "this process has no data directory, but the voter {peer} has one, so a power cut could \
         lose acknowledged logs. Start it with raft.data_dir, MAKO_RAFT_DATA_DIR or -r, or set \
         raft.durability: memory to vote without one"
    )
}
