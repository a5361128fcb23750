//! The options that say who runs the command, and how this machine reaches the replicas.

use std::path::PathBuf;
use std::sync::OnceLock;

use crate::arguments::{Access, GivenAddress};

static ACCESS: OnceLock<Access> = OnceLock::new();

/// Applies to the whole command.
pub fn set(access: Access) {
    ACCESS.get_or_init(|| access);
}

/// `None` if commands go to the control sockets on this machine.
pub fn name() -> Option<&'static str> {
    ACCESS.get()?.operator.as_deref()
}

/// The values of `--address`.
pub fn addresses() -> &'static [GivenAddress] {
    ACCESS.get().map_or(&[], |it| &it.addresses)
}

/// The directory of `--certs`, or its subdirectory for this shard of a cluster.
pub fn certificates(shard: Option<usize>) -> Option<PathBuf> {
    let directory = ACCESS.get()?.certs.as_ref()?;
    let own = shard.map(|number| directory.join(format!("shard{number}")));
    Some(own.filter(|it| it.is_dir()).unwrap_or_else(|| directory.clone()))
}

/// What replaces `{process}` in the paths of `raft.tls`.
pub fn file_stem(name: &str) -> String {
    format!("operator-{name}")
}

/// Where a command looks for replicas.
pub fn reach() -> &'static str {
    name().map_or("on this machine", |_| "from this machine")
}

/// What to do if it finds none.
pub fn remedy() -> &'static str {
    match name() {
        Some(_) => {
            "The replica needs raft.tls.operators, and a status port that this machine reaches \
             directly or with --address."
        }
        None => {
            "Run this on a replica's machine, as root or as the user that the replica runs as, or use \
             --operator. The replica logs the path of its control socket when it starts."
        }
    }
}
