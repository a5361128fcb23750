//! The voters without a data directory in a shard whose other voters have one.

use serde::{Deserialize, Serialize};

/// Some voters have a data directory, and others do not.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct MixedDurability {
    /// The voters that are known to have none.
    pub in_memory: Vec<String>,
    /// The voters that are known to have one.
    pub on_disk: Vec<String>,
    /// What a power cut would lose, and the remedy, for the operator.
    pub explanation: String,
}

impl MixedDurability {
    /// Takes every voter, with whether it has a data directory if that is known.
    pub(in crate::shard) fn of(voters: &[(&str, Option<bool>)]) -> Option<Self> {
        let names = |has_disk| -> Vec<String> {
            voters.iter().filter(|it| it.1 == has_disk).map(|it| it.0.to_owned()).collect()
        };
        let [in_memory, on_disk, unknown] = [Some(false), Some(true), None].map(names);
        if in_memory.is_empty() || on_disk.is_empty() {
            return None;
        }
        let quorum = voters.len() / 2 + 1;
        let mut loss = match quorum.saturating_sub(in_memory.len()) {
            0 => "can lose acknowledged logs, because a majority has no disk".to_owned(),
            1 => "can leave an acknowledged log on only 1 disk".to_owned(),
            disks => format!("can leave an acknowledged log on only {disks} disks"),
        };
        if voters.len() - in_memory.len() < quorum {
            loss += ", and stops the shard until you run mako-raft force-new-cluster";
        }
        if !unknown.is_empty() && in_memory.len() < quorum {
            loss += &format!("; it loses more if there is none on {} either", unknown.join(", "));
        }
        let (verb, subject) = match in_memory.len() {
            1 => ("votes", "it"),
            _ => ("vote", "them one at a time"),
        };
        let explanation = format!(
            "{} {verb} without a data directory, unlike {}. A power cut {loss}. If the shard should \
             be durable, drain and restart {subject} with raft.data_dir.",
            in_memory.join(", "),
            on_disk.join(", ")
        );
        Some(Self { in_memory, on_disk, explanation })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A letter for each voter: on disk, in memory or unknown.
    fn explain(voters: &str) -> Option<String> {
        let voters: Vec<_> =
            voters.chars().map(|it| ("v", (it != '?').then_some(it == 'd'))).collect();
        MixedDurability::of(&voters).map(|it| it.explanation)
    }

    #[test]
    fn the_loss_depends_on_which_side_has_a_majority() {
        assert_eq!(["ddd", "mmm", "dd?", "m??"].map(explain), [None, None, None, None]);
        for (voters, loss) in [
            ("dmm", "lose acknowledged logs"),
            ("ddm", "only 1 disk."),
            ("dm", "only 1 disk, and stops the shard"),
            ("ddddm", "only 2 disks."),
            ("dm?", "it loses more"),
        ] {
            assert!(explain(voters).unwrap().contains(loss), "{voters}");
        }
    }
}
