//! Who leads, who should, and the operator's act.

use crate::replica::NeverLeads;
use crate::runtime::NotSought;
use crate::shard::{unanswered, ShardMember};

use super::{directory, lifecycle, HelperError};

/// True when this process leads the partition and that was announced: submissions are accepted.
pub fn is_leader(partition: u32) -> bool {
    directory::port(partition).is_some_and(|port| port.is_leading())
}

/// The site of the partition's leader, where that is known.
pub fn leader_site(partition: u32) -> Option<u16> {
    directory::site_of(partition, directory::port(partition)?.leader()?)
}

/// The Raft leader as far as this replica knows, with its address in the member table. Its host may not execute
/// yet. `None` before `setup2`, after the shutdown, and once the replica has stopped itself.
pub fn leader() -> Option<ShardMember> {
    let table = lifecycle::instance()?.live.table();
    let member = table.get(directory::first_port()?.leader()?)?;
    Some(ShardMember::new(&member.name, &member.address.host, member.address.port))
}

/// Makes the process of `site` the preferred leader of the whole shard; an id that is in no partition
/// disables the preference. Returns before it has an effect.
///
/// # Errors
/// `Invalid` for the site of a learner, which can't lead; `Order` before `setup2`, `ShutDown` after shutdown; `Internal`
/// when the replica has stopped itself.
pub fn set_preferred_leader(site: i32) -> Result<(), HelperError> {
    Ok(lifecycle::running("set_preferred_leader")?.prefer_site(site)?)
}

/// Makes this process the preferred leader and asks for the transfer; submissions are queued from its
/// return on, for at most 5 s.
///
/// # Errors
/// `Invalid` in a learner, which can't lead; `Order` before `setup2`, in a replica that is out of its shard until it is
/// restarted, and where the event loop is held up and won't do it;
/// `ShutDown` from `pre_shutdown_step` on; `Internal` when the replica has stopped itself.
pub fn upgrade_to_leader() -> Result<(), HelperError> {
    let call = "upgrade_p1_to_leader";
    let instance = lifecycle::running(call)?;
    let (configuration, runtime) = (instance.live.get(), &instance.runtime);
    runtime.seek_leadership().map_err(|why| match why {
        NotSought::NeverLeads(NeverLeads::Learner) => HelperError::Invalid(format!(
            "{call}: {} is a learner, which cannot lead; call it in a process with voting sites",
            configuration.topology.process(configuration.topology.me).name
        )),
        NotSought::NeverLeads(NeverLeads::Leaving) => HelperError::ShutDown,
        NotSought::NeverLeads(NeverLeads::Out) => HelperError::Order(format!(
            "{call}: this replica cannot lead because it no longer belongs to the shard; see its earlier log messages"
        )),
        NotSought::NeverLeads(NeverLeads::Witness) => HelperError::Order(format!(
            "{call}: this replica is a witness and cannot lead: its database lacks logs that were compacted before it received \
             them"
        )),
        NotSought::NeverLeads(NeverLeads::NotExecutor) => HelperError::Order(format!(
            "{call}: this program has declared that only its designated process executes (mako_raft_declare_sole_executor)"
        )),
        NotSought::NoAnswer(no_answer) => unanswered(call, runtime, no_answer).into(),
    })
}

/// The operator's act for a survivor that can't find a majority of its members: it begins the next generation from its log, alone.
///
/// # Errors
/// `Order` with the replica's reason when it is not in that state, and before `setup2`; `Unfinished` where it
/// was begun and no answer came; `ShutDown`; `Internal` when the replica has stopped itself.
pub fn restore_alone() -> Result<(), HelperError> {
    Ok(lifecycle::running("restore_alone")?.force_new_cluster()?)
}

/// Starts a snapshot on the operator's command; the status shows its result. With `adopt`, this process's database
/// replaces all others.
///
/// # Errors
/// `Order` with the replica's reason if it refuses. Otherwise as [`restore_alone`].
pub fn request_snapshot(adopt: bool) -> Result<(), HelperError> {
    Ok(lifecycle::running("snapshot")?.request_snapshot(adopt)?)
}
