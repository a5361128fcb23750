//! The graph of what must precede what in a serial order. The history is strictly serializable if
//! it has no cycle.
//!
//! Real time would need an edge for almost every pair of transactions. Instead, the completions form
//! a chain of extra nodes. A transaction leads to its completion, and follows the last completion
//! before its invocation.

use crate::anomaly::{Anomaly, AnomalyKind};
use crate::footprint::{self, Access};
use crate::graph::{Graph, Node};
use crate::history::{History, Index, Outcome, Seen};
use crate::versions::Versions;

pub fn check(history: &History, committed: &[Index], versions: &Versions) -> Result<(), Anomaly> {
    let mut edges = Vec::new();
    for &index in committed {
        for access in footprint::of(&history[index])? {
            let around = versions.around(index, access)?;
            edges.extend(around.writer.map(|writer| (writer, index)));
            edges.extend(around.successor.filter(|&it| it != index).map(|next| (index, next)));
        }
    }
    let nodes = add_real_time(history, committed, &mut edges);
    let is_transaction = |node| node < history.len();
    let Some(mut cycle) = Graph::new(nodes, edges).short_cycle(is_transaction) else {
        return Ok(());
    };
    cycle.retain(|&node| is_transaction(node));
    let mut text = "each of these must precede the next".to_owned();
    for (&from, &to) in cycle.iter().zip(cycle.iter().cycle().skip(1)) {
        let reason = explain(history, versions, from, to)?;
        text += &format!("\n  {} -> {}: {reason}", history[from].id, history[to].id);
    }
    Err(Anomaly::new(AnomalyKind::Cycle, text, cycle.iter().map(|&it| &history[it])))
}

/// Returns the number of nodes.
fn add_real_time(history: &History, committed: &[Index], edges: &mut Vec<(Node, Node)>) -> Node {
    let completion = |&index: &Index| match history[index].outcome {
        Outcome::Durable { completed_ns } => Some((completed_ns, index)),
        Outcome::Dropped | Outcome::Unknown => None,
    };
    let mut completions: Vec<_> = committed.iter().filter_map(completion).collect();
    completions.sort_unstable();
    let first = history.len();
    for (node, &(_, index)) in (first..).zip(&completions) {
        edges.push((index, node));
        if node > first {
            edges.push((node - 1, node));
        }
    }
    for &index in committed {
        let earlier = completions.partition_point(|it| it.0 < history[index].invoked_ns);
        if earlier > 0 {
            edges.push((first + earlier as Node - 1, index));
        }
    }
    first + completions.len() as Node
}

/// The edges carry no labels, to save memory.
fn explain(
    history: &History,
    versions: &Versions,
    from: Index,
    to: Index,
) -> Result<String, Anomaly> {
    let describe = |kind: &str, access: Access, reader: Index| {
        let is_predicate = access.is_scanned && matches!(access.seen, Seen::Absent { .. });
        let prefix = if is_predicate { "predicate " } else { "" };
        let reader = history[reader].id;
        format!("{prefix}{kind}, {reader} has read {} at {}", access.seen, access.key)
    };
    for access in footprint::of(&history[to])? {
        if versions.around(to, access)?.writer == Some(from) {
            return Ok(describe(if access.write.is_some() { "ww" } else { "wr" }, access, to));
        }
    }
    for access in footprint::of(&history[from])? {
        if versions.around(from, access)?.successor == Some(to) {
            return Ok(describe("rw", access, from));
        }
    }
    Ok("real time".to_owned())
}
