//! A former member's log is intact but lacks all later commits, so it must not be backed up.

use std::path::Path;

use super::error::SourceError;
use crate::config::{self, members::MemberTable};
use crate::ids::ProcessId;
use crate::types::status::Role;

const CONSEQUENCE: &str = "so it lacks the logs committed since then; back up a current member";

/// Fails if the running replica `name` has the role of a former member, or another history.
pub fn check_member(
    name: &str,
    role: Option<Role>,
    is_contradicted: bool,
) -> Result<(), SourceError> {
    if is_contradicted {
        return Err(SourceError::Unsuitable(format!(
            "{name} has a history that contradicts the shard's; back up a current member, or rescue \
             this history from its data directory with -r"
        )));
    }
    exclusion(role).map_or(Ok(()), |reason| {
        Err(SourceError::Unsuitable(format!("{name} {reason}, {CONSEQUENCE}")))
    })
}

fn exclusion(role: Option<Role>) -> Option<&'static str> {
    match role? {
        Role::Removed => Some("was removed from the shard"),
        Role::Replaced => Some("was replaced by another machine"),
        Role::Superseded => Some("was superseded by a later generation of the shard"),
        _ => None,
    }
}

/// Fails if the member table in `data_dir` shows that the directory's `owner` was removed.
pub fn check_directory(
    data_dir: &Path,
    owner: ProcessId,
    warn: fn(&str),
) -> Result<(), SourceError> {
    let file = data_dir.join(MemberTable::FILE_NAME);
    if !file.exists() {
        return Ok(());
    }
    match config::load_shard(&[file.display().to_string()], &|_| None) {
        Ok(saved) if saved.topology.member_table().get(owner).is_none() => {
            Err(SourceError::Unsuitable(format!(
                "according to {}, this replica was removed from the shard, {CONSEQUENCE}",
                file.display()
            )))
        }
        Ok(_) => Ok(()),
        // A damaged table must not prevent the rescue of an intact log.
        Err(error) => {
            warn(&format!("cannot tell if this replica was removed: {error}"));
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_roles_of_former_members_are_refused() {
        for role in [Role::Removed, Role::Replaced, Role::Superseded] {
            assert!(exclusion(Some(role)).unwrap().contains(role.as_str()));
        }
        for role in [
            Role::Leader,
            Role::Follower,
            Role::Learner,
            Role::Witness,
            Role::Candidate,
            Role::Suspended,
        ] {
            assert_eq!(exclusion(Some(role)), None);
        }
    }
}
