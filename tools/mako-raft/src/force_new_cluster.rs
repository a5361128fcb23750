//! `mako-raft force-new-cluster`: one survivor goes on alone.

use mako_raft::shard::verdict::causes;
use mako_raft::shard::DatabaseState;

use crate::arguments::ForceNewCluster;
use crate::replicas::{Replicas, Target};
use crate::{ask, bootstrap, Unfinished};

pub fn run(wish: &ForceNewCluster) -> Result<String, Unfinished> {
    let replicas = Replicas::of(&wish.shard)?;
    let name = &wish.process;
    let (socket, status) = Target::voter(&replicas, name)?.into_parts();
    let caveat = if status.database_state == DatabaseState::Diverged {
        format!(
            " The database of {name} has diverged: it has transactions that are not in the log, may \
             lack acknowledged ones, and may be inconsistent if another host has executed since. \
             Unless it can be rebuilt from a snapshot, the shard then needs a backup or \
             `mako-raft snapshot --adopt -P {name}`."
        )
    } else {
        String::new()
    };
    if !wish.yes {
        let connected = |name: &str| status.peer(name).is_some_and(|peer| peer.connected);
        let replicas = replicas.updated_by(&status);
        let others = replicas.processes().iter().filter(|process| process.name != *name);
        let missing = others.filter(|process| !connected(&process.name));
        let missing: Vec<&str> = missing.map(|process| process.name.as_str()).collect();
        // A process that is refused is running, so the survivor would split the shard.
        let causes = causes(&[(name.as_str(), Ok(&*status))]);
        let causes: String = causes.into_iter().map(|cause| cause + " ").collect();
        return Err(Unfinished::NotYet(format!(
            "Nothing has been changed. {causes}{name} would begin a new generation of the shard from its \
             own log, as the only voter. Its database is {}.{caveat} Not connected to it: {}. Logs that \
             only they had will be lost, and if they still run with their data, there will be two \
             shards. Confirm that they are permanently stopped, then repeat with --yes.",
            status.database,
            if missing.is_empty() { "nobody".to_owned() } else { missing.join(", ") }
        )));
    }
    ask::order(&socket, "/force-new-cluster")?;
    Ok(format!(
        "{name} continues as the only voter. Start the others with their data directories moved \
         away.{caveat}\n\
         {}",
        bootstrap::START_ORDER
    ))
}
