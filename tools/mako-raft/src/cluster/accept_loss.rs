//! `mako-raft accept-loss`: lets a halted cluster continue.

use mako_raft::shard::report::ClusterState;

use super::Cluster;
use crate::arguments::AcceptLoss;
use crate::status::printable;
use crate::{ask, Unfinished};

pub fn run(arguments: &AcceptLoss) -> Result<String, Unfinished> {
    let cluster = Cluster::read(&arguments.file)?;
    let (socket, status) = cluster.any_leader()?;
    let halt = status.cluster.as_ref().filter(|it| it.state == ClusterState::Halted);
    let Some(problem) = halt.and_then(|it| it.problem.as_deref()) else {
        return Err("The cluster is not halted, so there is no loss to accept.".to_owned().into());
    };
    if !arguments.yes {
        return Err(Unfinished::NotYet(format!(
            "Nothing has been changed. {}.\nEach shard would keep what it has released. The shards \
             that have lost nothing would keep their parts of the lost transactions. This cannot be \
             undone. To go ahead, repeat the command with --yes.",
            printable(problem)
        )));
    }
    ask::order(&socket, "/cluster/accept-loss").map_err(|why| printable(&why))?;
    cluster.await_running(arguments.timeout, |_| true)?;
    Ok("The cluster serves again. Transactions across shards may be partial.\n".to_owned())
}
