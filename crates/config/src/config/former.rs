//! What the shard was before its files changed, as `raft.moved_from` names it, and whether one can become the other while it runs.
//!
//! A process's number is its place in the files, and the log names processes by it. So processes come and go at the end.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use super::error::quoted;
use super::sections::Sections;
use super::shard;
use super::topology::{Process, Topology};
use super::{ConfigError, Place};
use crate::ids::PartitionId;

const KEY: &str = "raft.moved_from";
const VARIABLE: &str = "MAKO_RAFT_MOVED_FROM";

/// Where the order stands.
struct Order {
    place: Place,
    key: &'static str,
    /// The files that it names, for messages.
    files: String,
}

impl Order {
    fn refused(&self, found: String, expected: impl Into<String>) -> ConfigError {
        ConfigError::new(self.place.clone(), self.key, found, expected)
    }
}

/// The shard of the former `files`, and whether it can become the present one, which `sections` describe. A shard with a member
/// table has other rules, so the caller decides whether that matters.
pub(super) fn read(
    files: &[PathBuf],
    present: &Topology,
    sections: &Sections,
    environment: &dyn Fn(&str) -> Option<OsString>,
) -> Result<(Topology, Result<(), ConfigError>), ConfigError> {
    let names: Vec<String> = files.iter().map(|file| file.display().to_string()).collect();
    let given = sections.raft.get("moved_from").filter(|_| environment(VARIABLE).is_none());
    let order = Order {
        place: given.map_or(Place::Environment, |given| given.place()),
        key: if given.is_some() { KEY } else { VARIABLE },
        files: names.join(", "),
    };
    if let Some(missing) = files.iter().find(|file| !Path::new(file).exists()) {
        let found = format!("{} does not exist", missing.display());
        return Err(
            order.refused(found, "the shard's former files, stored next to the current ones")
        );
    }
    let (former, _) = shard::topology(&Sections::read(&names)?, None)?;
    let checked = check(&order, &former, present);
    Ok((former, checked))
}

fn check(order: &Order, former: &Topology, present: &Topology) -> Result<(), ConfigError> {
    let files = &order.files;
    if former.fingerprint == present.fingerprint {
        let found = format!("{files} has the same processes, hosts and ports as these files");
        return Err(order
            .refused(found, "the shard's former files; remove the setting if nothing has moved"));
    }
    let (before, now) = (former.partitions.len(), present.partitions.len());
    if before != now {
        let found = format!("{before} partitions in {files}, {now} here");
        return Err(order.refused(found, "the same partitions"));
    }
    check_numbers(order, former, present)?;
    check_partitions(order, former, present)?;
    check_addresses(order, former, present)
}

/// Who is in both has the same number.
fn check_numbers(order: &Order, former: &Topology, present: &Topology) -> Result<(), ConfigError> {
    let pairs = former.processes.iter().zip(&present.processes);
    let Some((before, now)) = pairs.into_iter().find(|(before, now)| before.name != now.name)
    else {
        return Ok(());
    };
    let is_in = |topology: &Topology, name: &str| {
        topology.processes.iter().any(|process| process.name == name)
    };
    let (number, files) = (before.id.0 + 1, &order.files);
    let (was, is) = (quoted(&before.name), quoted(&now.name));
    let found =
        format!("process {was} is number {number} in {files}, but {is} has that position here");
    let expected = match (is_in(present, &before.name), is_in(former, &now.name)) {
        (false, true) => {
            let last = quoted(&former.processes[former.processes.len() - 1].name);
            format!(
                "{was} to stay: only the last processes can be removed this way, starting with \
                 {last}. Use mako-raft member remove"
            )
        }
        (true, false) => {
            format!("{is} after all processes of {files}: add new processes at the end of each row")
        }
        (false, false) => format!("{was} to keep its name"),
        (true, true) => format!("the processes in the order of {files}"),
    };
    Err(order.refused(found, expected))
}

/// Who is in both replicates the same.
fn check_partitions(
    order: &Order,
    former: &Topology,
    present: &Topology,
) -> Result<(), ConfigError> {
    let replicates = |topology: &Topology, process: &Process| -> Vec<PartitionId> {
        process.sites.iter().map(|site| topology.site(*site).partition).collect()
    };
    let mut pairs = former.processes.iter().zip(&present.processes);
    let Some((_, process)) =
        pairs.find(|(before, now)| replicates(former, before) != replicates(present, now))
    else {
        return Ok(());
    };
    let found =
        format!("process {} replicates other partitions in {}", quoted(&process.name), order.files);
    Err(order.refused(found, "the same partitions for each process that stays"))
}

/// Nobody moves to where another one was: those with the former files would look for that one there.
fn check_addresses(
    order: &Order,
    former: &Topology,
    present: &Topology,
) -> Result<(), ConfigError> {
    for process in &present.processes {
        let address = process.peer_address();
        let holder = former.processes.iter().find(|other| other.peer_address() == address);
        if let Some(holder) = holder.filter(|holder| holder.id != process.id) {
            let (name, other) = (quoted(&process.name), quoted(&holder.name));
            let found = format!(
                "{name} is at {address}, which is the address of {other} in {}",
                order.files
            );
            return Err(order.refused(
                found,
                format!("another port, or two separate moves: first {other}, then {name}"),
            ));
        }
    }
    Ok(())
}
