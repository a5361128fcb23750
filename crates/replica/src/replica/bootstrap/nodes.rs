//! The three ways in which a replica gets its Raft node: it joins a lineage, resumes from its data
//! directory, or forces a new cluster.

use crate::ids::{LogIndex, MemberId, PartitionId, Slot};
use crate::replica::config::{NotResumed, Recovered, ReplicaConfig};
use crate::replica::lineage::{Lineage, Member};
use crate::replica::log_start::LogStart;
use crate::replica::node::{members, validation, Node};
use crate::replica::output::{KeptState, Write};
use crate::storage::memory::MemoryLog;
use crate::types::introduction::LineageRecord;
use crate::types::members::MemberTable;

/// A resumed node, and what the other components need from the data directory.
pub struct Resumed {
    pub node: Node,
    pub start: Option<LogStart>,
    pub snapshot: Option<KeptState>,
    pub host_has: Vec<(PartitionId, Slot)>,
    pub checkpoints: Vec<LogIndex>,
}

/// A new member with an empty log. Its writes follow `last_write`.
pub fn join(
    lineage: Lineage,
    id: MemberId,
    last_write: u64,
    config: &mut ReplicaConfig,
) -> Result<Node, String> {
    let log = MemoryLog::new(members::initial_conf_state(&lineage), config.older.take());
    let mut node = Node::new(lineage, id, log, 0, &config.timing, &config.limits, config.durable)?;
    node.number_writes_after(last_write);
    Ok(node)
}

/// The member that the data directory describes.
pub fn resume(recovered: Recovered, config: &mut ReplicaConfig) -> Result<Resumed, NotResumed> {
    let Recovered { lineage, member, start, last_index, state: snapshot, .. } = recovered;
    validation::lineage(&lineage).map_err(str::to_owned)?;
    let mut hard_state = recovered.hard_state;
    let older = recovered.older.or(config.older.take());
    // The commit index is not synced, but a snapshot proves that its last entry is committed.
    // Otherwise the load could wait for a commit that needs this database.
    let saved = snapshot.as_ref().filter(|snapshot| snapshot.lineage == lineage.id);
    if let Some(saved) = saved.and_then(|snapshot| LogStart::decode(snapshot.start.clone()).ok()) {
        let term = || older.as_ref().and_then(|log| log.term(saved.index.0).ok());
        if (hard_state.commit + 1..=last_index).contains(&saved.index.0)
            && term() == Some(saved.term.0)
        {
            hard_state.commit = saved.index.0;
        }
    }
    let (conf, tail) = (members::initial_conf_state(&lineage), recovered.tail);
    let mut log =
        MemoryLog::recovered(conf.clone(), hard_state, start.as_ref(), last_index, tail, older)?;
    if start.as_ref().is_some_and(|start| start.index.0 <= lineage.inherited) {
        log.set_conf_state(conf);
    }
    let mut node =
        Node::new(lineage, member, log, 0, &config.timing, &config.limits, config.durable)?;
    start.iter().for_each(|start| node.begin_at(start));
    let (host_has, checkpoints) = (recovered.host_has, recovered.checkpoints);
    Ok(Resumed { node, start, snapshot, host_has, checkpoints })
}

/// Refuses to resume with the member table of another lineage, which could remove every member.
pub fn check_table(
    table: &MemberTable,
    lineage: &Lineage,
    record: &LineageRecord,
) -> Result<(), String> {
    if !table.is_foreign_to(lineage) || table.owner() == record.table_owner {
        return Ok(());
    }
    Err(format!(
        "the data directory belongs to lineage {:016x}, but another lineage has written the \
         membership section of the files; start this process with the files that it had before, or \
         with an empty data directory to join that lineage",
        lineage.id
    ))
}

/// The only member of the next generation, which treats the whole log of `old` as committed. Also
/// returns the write that stores this.
pub fn force_new_cluster(
    old: Node,
    lineage_id: u64,
    applied: LogIndex,
    config: &ReplicaConfig,
) -> Result<(Node, Option<Write>), String> {
    // It decides how the inherited findings are read.
    let level = old.level();
    let me = Member { process: config.me, run: config.run, id: old.members().next_id() };
    let lineage = old.lineage().continued_by(me, lineage_id, old.last_index());
    let (last_write, mut log) = (old.last_write(), old.into_log());
    let mut hard_state = log.hard_state().clone();
    (hard_state.term, hard_state.vote, hard_state.commit) = (hard_state.term + 1, 0, log.last());
    log.set_hard_state(hard_state.clone());
    log.set_conf_state(members::initial_conf_state(&lineage));
    let mut node =
        Node::new(lineage, me.id, log, applied.0, &config.timing, &config.limits, config.durable)?;
    node.number_writes_after(last_write);
    node.raise_level(level);
    let write = node.membership_write().map(|it| Write { hard_state: Some(hard_state), ..it });
    Ok((node, write))
}
