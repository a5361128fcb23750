//! `mako-raft member`: lists and changes the members of a running shard.

use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::{fs, io};

use mako_raft::config::members::{self, MemberChange, MemberRecord, MemberTable};
use mako_raft::shard::commands::membership;
use mako_raft::shard::report::{Replica, Report, TlsMode};
use mako_raft::types::members::{HostAddress, MemberRequest, Verdict};
use mako_raft::Polling;

use crate::arguments::{ChangeOptions, Member, MemberList};
use crate::replicas::{best_status, Replicas};
use crate::status::printable;
use crate::{ask, complain, shard_source, table, Unfinished};

pub fn run(command: Member) -> Result<String, Unfinished> {
    match command {
        Member::List(arguments) => list(&arguments),
        Member::Add(it) => change(MemberChange::Add(it.name, it.address), &it.options),
        Member::Update(it) => change(MemberChange::Update(it.name, it.address), &it.options),
        Member::Remove(it) => change(MemberChange::Remove(it.name), &it.options),
    }
}

fn list(arguments: &MemberList) -> Result<String, Unfinished> {
    let replicas = Replicas::of(&arguments.shard)?;
    let status =
        best_status(&replicas).map_err(|why| format!("The members are unknown, because {why}."))?;
    let table = current_table(&replicas, &status);
    let defaults = shard_source::defaults(&arguments.shard.files, &replicas.configuration)?;
    if let Some(path) = &arguments.output {
        return Ok(write_file(replicas.files(), &table, &defaults, path)?);
    }
    if arguments.yaml {
        return Ok(yaml(replicas.files(), &table, &defaults)?.text);
    }
    if let Some(warning) = replicas.updated_by(&status).stale_files() {
        complain(&format!("warning: {warning}"));
    }
    let heads = ["PROCESS", "ID", "ADDRESS", "MEMBERSHIP", "LINK"].map(str::to_owned);
    let rows = table.members.iter().map(|member| row(member, &table, &status));
    Ok(table::format(&[heads].into_iter().chain(rows).collect::<Vec<_>>(), 1))
}

fn current_table(replicas: &Replicas, status: &Report) -> MemberTable {
    (*replicas.updated_by(status).configuration.topology.member_table()).clone()
}

fn is_listed(status: &Report, list: fn(&Replica) -> &[String], name: &str) -> bool {
    status.replica.as_ref().is_some_and(|replica| list(replica).iter().any(|it| it == name))
}

/// `member` as the replica with this status sees it.
fn row(member: &MemberRecord, table: &MemberTable, status: &Report) -> [String; 5] {
    let name = member.name.as_str();
    let membership = match () {
        _ if member.is_leaving => "leaving",
        _ if status.leader() == Some(name) => "voter, leader",
        _ if is_listed(status, |it| &it.learners, name) && member.is_voter() => "catching up",
        _ if is_listed(status, |it| &it.learners, name) => "learner",
        _ if is_listed(status, |it| &it.voters, name) => "voter",
        _ if status.lineage().is_none() => "unknown",
        _ => "not joined",
    };
    let moving = if table.unfinished_move(member.id) { ", moving" } else { "" };
    let membership = &format!("{membership}{moving}");
    let link = match () {
        _ if status.process == name => "answered",
        _ if is_listed(status, |it| &it.connected, name) => "connected",
        _ => "not connected",
    };
    [name, &member.id.0.to_string(), &member.address.to_string(), membership, link].map(printable)
}

fn change(change: MemberChange, options: &ChangeOptions) -> Result<String, Unfinished> {
    let replicas = Replicas::of(&options.shard)?;
    let (socket, before) = replicas.any_control_socket()?;
    let former = current_table(&replicas, &before);
    // The removal of a mistyped name must not succeed, but that of a former member may be repeated.
    let written = match replicas.files() {
        [] => replicas.table(),
        files => members::written_in(files).map_err(|error| error.to_string())?,
    };
    if !matches!(change, MemberChange::Add(..)) && written.named(change.name()).is_none() {
        replicas.updated_by(&before).process(change.name())?;
    }
    if let Some(path) = &options.output {
        let files = replicas.files();
        let rewritten = members::rewrite(files, &written).map_err(|error| error.to_string())?;
        output_target(files, &rewritten, path)?;
    }
    let defaults = shard_source::defaults(&options.shard.files, &replicas.configuration)?;
    let request = MemberRequest { id: RandomState::new().hash_one(()), change };
    let (path, polling) = (membership::path(&request), Polling::begin());
    let change = printable(&request.change.to_string());
    loop {
        let interrupted =
            |why| format!("The outcome of {change} is unknown: {why}. Repeat the command.");
        match ask::verdict(&socket, &path).map_err(interrupted)? {
            Verdict::Done => break,
            Verdict::Refused(reason) => return Err(format!("Refused {change}: {reason}.").into()),
            Verdict::Pending(what) if polling.waited() >= options.timeout => {
                return Err(Unfinished::NotYet(format!(
                    "After {} s, {change} still waits for {what}. The change may yet complete; \
                     check with mako-raft member list, or repeat the command.",
                    options.timeout.as_secs()
                )));
            }
            Verdict::Pending(_) => polling.pause(),
        }
    }

    let after = ask::status_over(&socket)?;
    let table = current_table(&replicas, &after);
    let file = options.output.as_deref().map_or_else(
        || match (&request.change, replicas.is_named() && replicas.origin().is_none()) {
            (MemberChange::Add(..), true) => {
                "any of the shard's files, unless it is waiting already".to_owned()
            }
            _ => "the output of mako-raft member list --yaml".to_owned(),
        },
        |path| path.display().to_string(),
    );
    let mut text = report(&request.change, &former, &table, &file, &after);
    if let Some(member) = table.named(request.change.name()).filter(|it| !it.is_leaving) {
        text.extend(needs(member, &after));
        if replicas.origin().is_some() {
            text += "A program that uses the Builder passes that text to Builder::members_yaml.\n";
        }
    }
    let voters = table.staying().filter(|member| member.is_voter()).count();
    if voters % 2 == 0 && !matches!(request.change, MemberChange::Update(..)) {
        let fewer = voters - 1;
        text += &format!(
            "The shard has {voters} voters, which tolerate no more failures than {fewer} would.\n"
        );
    }
    if let Some(path) = &options.output {
        let failed = |why| format!("{text}The change was made, but {why}");
        text += &write_file(replicas.files(), &table, &defaults, path).map_err(failed)?;
    }
    Ok(text)
}

/// What was done, and the operator's next step.
fn report(
    change: &MemberChange,
    former: &MemberTable,
    table: &MemberTable,
    file: &str,
    status: &Report,
) -> String {
    let (name, is_unchanged) = (change.name(), change.is_done(former));
    let is_running = status.process == name || is_listed(status, |it| &it.connected, name);
    // If the new machine has already started, the way back is a move like any other.
    let is_moving = table.named(name).is_some_and(|member| table.unfinished_move(member.id));
    let text = match change {
        MemberChange::Add(_, address) | MemberChange::Update(_, address) if is_unchanged => {
            format!("{name} is already a member at {address}.")
        }
        MemberChange::Update(_, address) if former.is_moving_from(name, address) && !is_moving => {
            format!("Cancelled the move of {name}, which stays at {address}.")
        }
        MemberChange::Add(_, address) => {
            format!("Added {name} at {address}. Start it there with {file}.")
        }
        MemberChange::Update(_, address) if is_running => {
            let leads = status.leader() == Some(name);
            let first = if leads { "Transfer leadership, stop it" } else { "Stop it" };
            format!(
                "Moved {name} to {address}. It is still running at its old address. {first}, and \
                 start it at the new one with {file}."
            )
        }
        MemberChange::Update(_, address) => {
            format!("Moved {name} to {address}. Start it there with {file}.")
        }
        MemberChange::Remove(_) if is_unchanged => format!("{name} has already been removed."),
        MemberChange::Remove(_) => format!("Removed {name}. Stop it if it is still running."),
    };
    printable(&text) + "\n"
}

/// What no file can supply, judging by the member with this status.
fn needs(member: &MemberRecord, status: &Report) -> Option<String> {
    let has_disk = status.replica.as_ref().is_some_and(|it| it.disk_left.is_some());
    let has_tls = status.tls.as_ref().is_some_and(|it| it.mode != TlsMode::Off);
    let is_local = HostAddress::parse(&member.address.host).is_loopback();
    let needs = [
        (has_disk && member.is_voter(), "a data directory of its own (raft.data_dir or -r)"),
        (has_tls, "a certificate (raft.tls)"),
        (!has_tls && !is_local, "raft.tls.mode: off, unless all members are on loopback"),
        (status.cluster.is_some(), "the cluster file (raft.cluster)"),
    ];
    let needs: Vec<&str> = needs.iter().filter(|it| it.0).map(|it| it.1).collect();
    (!needs.is_empty()).then(|| format!("It needs {}.\n", needs.join(" and ")))
}

fn yaml(
    files: &[String],
    table: &MemberTable,
    defaults: &str,
) -> Result<members::Rewritten, String> {
    let mut rewritten = members::rewrite(files, table).map_err(|error| error.to_string())?;
    rewritten.text += defaults;
    for section in &rewritten.omitted {
        complain(&printable(&format!(
            "warning: copy the section {section} into the new file by hand"
        )));
    }
    Ok(rewritten)
}

/// The file behind `path`. A link is followed, so that everything that shares the file gets the new one.
fn output_target(
    files: &[String],
    rewritten: &members::Rewritten,
    path: &Path,
) -> Result<PathBuf, String> {
    let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let is_target = |file: &String| fs::canonicalize(file).is_ok_and(|file| file == target);
    let is_safe = rewritten.omitted.is_empty() && rewritten.replaces.iter().any(is_target);
    if !is_safe && files.iter().any(is_target) {
        let path = path.display();
        return Err(format!("{path} has settings that would be lost; choose another output file."));
    }
    Ok(target)
}

/// Replaces `path` in one step, since it may be one of the shard's files.
fn write_file(
    files: &[String],
    table: &MemberTable,
    defaults: &str,
    path: &Path,
) -> Result<String, String> {
    let rewritten = yaml(files, table, defaults)?;
    let target = output_target(files, &rewritten, path)?;
    let is_target = |file: &String| fs::canonicalize(file).is_ok_and(|file| file == target);
    let temporary = target.with_extension(format!("new-{}", std::process::id()));
    let write = || -> io::Result<()> {
        let existing = fs::metadata(&target).ok();
        if existing.as_ref().is_some_and(|file| !file.is_file()) {
            return Err(io::Error::other("it is not a regular file"));
        }
        fs::write(&temporary, &rewritten.text)?;
        if let Some(existing) = existing {
            use std::os::unix::fs::{chown, MetadataExt};
            let _ = chown(&temporary, Some(existing.uid()), Some(existing.gid()));
            fs::set_permissions(&temporary, existing.permissions())?;
        }
        fs::File::open(&temporary)?.sync_all()?;
        fs::rename(&temporary, &target)
    };
    write().map_err(|error| {
        let _ = fs::remove_file(&temporary);
        format!("{} cannot be written: {error}.", path.display())
    })?;
    Ok(match rewritten.replaces.as_slice() {
        [] => format!("Wrote {}.\n", path.display()),
        [only] if is_target(only) => format!("Updated {only}.\n"),
        files => format!("Wrote {}, which replaces {}.\n", path.display(), files.join(" and ")),
    })
}
