//! The paths of the commands. They come from the control socket, or from an operator.

use std::sync::Arc;

use crate::config::description;
use crate::replica::Replica;
use crate::shard::backup::retained::Goal;
use crate::shard::backup::{archive, Backups};
use crate::shard::{plaintext, Instance};

use super::membership;
use super::reply::Reply;

/// The requests of a backup.
const BACKUP: &str = "/backup/";
/// Sets the preferred leader. A site id or `none` follows.
const PREFER: &str = "/preferred-leader/";
/// Lets a survivor continue without the other voters.
const FORCE: &str = "/force-new-cluster";
/// Starts a snapshot. The result appears in the status.
const SNAPSHOT: &str = "/snapshot";
/// Starts the adoption of this replica's database. The result appears in the status.
const ADOPT: &str = "/snapshot/adopt";
/// Compares the databases. An id follows, and the client repeats it for as long as the answer is 202.
const CHECK: &str = "/check/";
/// Creates the shard. The client repeats it for as long as the answer is 202.
const INIT: &str = "/init";
/// Makes this replica avoid leadership until it is restarted, once the leader has granted that. The
/// client repeats it for as long as the answer is 202.
const REQUEST_DRAIN: &str = "/drain/request";
/// Ends a drain, or the request for one.
const CANCEL_DRAIN: &str = "/drain/cancel";
/// Lets a halted lineage continue.
const RESUME: &str = "/resume";
/// Lets a cluster continue although one of its shards has lost data. Only a leader accepts it.
const ACCEPT_LOSS: &str = "/cluster/accept-loss";
/// Begins a backup of the cluster, and answers with its epoch. Only a leader accepts it.
const BEGIN_CLUSTER_BACKUP: &str = "/cluster/backup";
/// The requests for a part of that backup.
const CLUSTER_BACKUP: &str = "/cluster/backup/";
/// Makes a single shard retain a backup in the same way, and answers with its number.
const PREPARE_BACKUP: &str = "/backup/prepare";
/// The requests for that backup.
const RETAINED_BACKUP: &str = "/backup/retained/";
/// The requests of an archiver.
pub(super) const ARCHIVE: &str = "/backup/archive/";
/// The id of no site.
const NOBODY: i32 = -1;

/// If the path only waits for a backup or fetches a piece of one: the part that all those share.
pub(super) fn transfer_of(path: &str) -> Option<&str> {
    if path.starts_with(ARCHIVE) {
        return Some(ARCHIVE);
    }
    let (common, last) = path.rsplit_once('/')?;
    let is_backup = path.starts_with(BACKUP) || path.starts_with(CLUSTER_BACKUP);
    (is_backup && last.parse::<u64>().is_ok()).then(|| &path[..=common.len()])
}

/// Whether one of `raft.tls.backup_operators` may give this command.
pub(in crate::shard) fn is_for_backups(path: &str) -> bool {
    path.starts_with(BACKUP) || path.starts_with(CLUSTER_BACKUP) || path == BEGIN_CLUSTER_BACKUP
}

/// Carries out the command with this path.
pub(in crate::shard) fn execute(
    path: &str,
    instance: &Arc<Instance>,
    backups: &mut Backups,
) -> Reply {
    if path == PREPARE_BACKUP {
        return backups.retained.begin_alone(instance, Goal::Present).into();
    }
    if let Some(request) = path.strip_prefix(CLUSTER_BACKUP).or(path.strip_prefix(RETAINED_BACKUP))
    {
        return backups.retained.answer(request, instance).into();
    }
    if let Some(request) = path.strip_prefix(ARCHIVE) {
        return archive::answer(request, backups, instance).into();
    }
    if let Some(request) = path.strip_prefix(BACKUP) {
        return backups.answer(request, instance).map_or_else(Reply::Refused, Reply::Data);
    }
    if let Some(request) = path.strip_prefix(membership::PREFIX) {
        return match membership::parse(request) {
            Ok(request) => match plaintext::check_change(&instance.live.get(), &request.change) {
                Ok(()) => once_saved(instance.runtime.change_members(request).into(), instance),
                Err(reason) => Reply::Refused(reason),
            },
            Err(reason) => Reply::Malformed(reason),
        };
    }
    if let Some(site) = path.strip_prefix(PREFER) {
        return match site.parse::<u16>() {
            Ok(site) => instance.prefer_site(site.into()).into(),
            Err(_) if site == "none" => instance.prefer_site(NOBODY).into(),
            Err(_) => Reply::NotFound("no such site".to_owned()),
        };
    }
    if let Some(id) = path.strip_prefix(CHECK) {
        return match id.parse().map(|id| instance.check(id)) {
            Ok(Ok(Ok(comparison))) => Reply::Data(comparison.to_json().into()),
            Ok(Ok(Err(what))) => Reply::Pending(what),
            Ok(Err(error)) => Reply::Refused(error.to_string()),
            Err(_) => Reply::Malformed(format!("expected a number after {CHECK}")),
        };
    }
    match path {
        INIT => once_saved(instance.runtime.initialize().into(), instance),
        description::ROUTE => Reply::Data(description::render(&instance.live.get()).into()),
        CANCEL_DRAIN => instance.cancel_drain().into(),
        REQUEST_DRAIN => instance.runtime.ask(Replica::request_drain).into(),
        RESUME => instance.resume().into(),
        BEGIN_CLUSTER_BACKUP => match instance.request_cluster_backup() {
            Ok(epoch) => Reply::Data(epoch.to_le_bytes().into()),
            Err(error) => Reply::Refused(error.to_string()),
        },
        ACCEPT_LOSS => instance.accept_loss().into(),
        FORCE => instance.force_new_cluster().into(),
        SNAPSHOT | ADOPT => instance.request_snapshot(path == ADOPT).into(),
        _ => {
            let known = format!("{PREFER}SITE, {INIT}, {RESUME}, {FORCE}, {SNAPSHOT} and {ADOPT}");
            Reply::NotFound(format!("unknown command; expected one of {known}"))
        }
    }
}

/// Delays a success until the member table is stored, since the operator may restart the replica.
fn once_saved(reply: Reply, instance: &Instance) -> Reply {
    if matches!(reply, Reply::Done) {
        instance.live.wait_until_saved();
    }
    reply
}
