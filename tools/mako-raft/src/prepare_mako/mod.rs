//! `mako-raft prepare-mako`: edits Mako's source tree for this library.
//!
//! Read `plan.rs` first. `edits.rs` and `startup.rs` list the edits of C++, `place.rs` makes them,
//! and `build_file.rs` makes those of the build. `requirements.rs` checks the rest of the tree.

mod applications;
mod build_file;
mod cmake;
mod diff;
mod edits;
mod place;
mod plan;
mod record;
mod requirements;
mod startup;
#[cfg(test)]
mod tests;
mod text;
mod tokens;
mod tree;
mod undo;

use std::path::Path;

use edits::Sources;
use plan::Plan;
use tree::Tree;

#[derive(Clone, Copy, PartialEq)]
pub enum Mode {
    Failover,
    ReplicationOnly,
    Undo,
}

/// Returns the text for standard output, which in a dry run is only a diff.
pub fn run(directory: &Path, mode: Mode, dry_run: bool) -> Result<String, String> {
    run_with(edits::SOURCES, directory, mode, dry_run)
}

fn run_with(
    sources: Sources,
    directory: &Path,
    mode: Mode,
    dry_run: bool,
) -> Result<String, String> {
    let name = directory.display();
    let tree = Tree::open(directory).map_err(|error| format!("cannot open {name}: {error}"))?;
    if !directory.join("src/mako").is_dir() {
        return Err(format!("{name} is not the root of Mako's source tree: it has no src/mako"));
    }
    let plan = Plan::new(&tree, sources, mode).map_err(|misfits| {
        let replication_fits =
            mode == Mode::Failover && Plan::new(&tree, sources, Mode::ReplicationOnly).is_ok();
        let advice = if replication_fits {
            "They are needed only for failover, so the tree can be prepared with --replication-only"
        } else {
            "The command knows Mako's commits 3f2c08ec, b362dc08, e08cf1dd and 1cb52c8f"
        };
        format!(
            "Nothing was changed, because these places in {name} do not fit:\n  {}\n\
             {advice}. See docs/mako-edits.md",
            misfits.join("\n  ")
        )
    })?;
    let mut output = String::new();
    if dry_run {
        for change in plan.changes() {
            let [old, new] = [&change.old, &change.new].map(|it| it.as_deref().unwrap_or_default());
            output += &diff::unified(&change.path, old, new);
        }
        return Ok(String::from_utf8_lossy(&text::encode(&output)).into_owned());
    }
    for change in plan.changes() {
        output.extend(["Changed ", &change.path, "\n"]);
    }
    let state = match (mode, plan.changes().is_empty()) {
        (Mode::Failover, false) => "is prepared for failover. Build it with -DMAKO_USE_RAFT=ON",
        (Mode::Failover, true) => "is already prepared for failover",
        (Mode::ReplicationOnly, false) => {
            "is prepared for replication only. Build it with -DMAKO_USE_RAFT=ON"
        }
        (Mode::ReplicationOnly, true) => "is already prepared for replication only",
        (Mode::Undo, false) => "no longer has the edits of this command",
        (Mode::Undo, true) => "has no recorded edits to undo",
    };
    output += &format!("{name} {state}\n");
    if plan.keeps_hand_edits() {
        output += "Its earlier edits for failover remain, so dbtest still uses them. To check and \
                   complete them, repeat without --replication-only\n";
    }
    if mode == Mode::Undo && !plan.had_record() {
        output += &format!("It has no {}, so any edits of the sources remain\n", record::PATH);
    }
    if mode == Mode::Undo && !plan.recorded_paths().is_empty() {
        output += &format!(
            "Kept {} for earlier edits that are absent from these files. Remove it unless they \
             can return, for example from a stash:\n  {}\n",
            record::PATH,
            plan.recorded_paths().join("\n  ")
        );
    }
    plan.write(&tree)?;
    Ok(output)
}
