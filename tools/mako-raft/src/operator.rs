//! `--operator`, with which every request goes to a status port, under that operator's certificate.

use std::sync::OnceLock;

use mako_raft::config::Configuration;
use mako_raft::shard::certificates;
use mako_raft::tls::StatusClient;

static NAME: OnceLock<String> = OnceLock::new();

/// Applies to the whole command.
pub fn act_as(name: String) {
    NAME.get_or_init(|| name);
}

/// `None` if commands go to the control sockets on this machine.
pub fn name() -> Option<&'static str> {
    NAME.get().map(String::as_str)
}

/// What replaces `{process}` in the paths of `raft.tls`.
pub fn file_stem(name: &str) -> String {
    format!("operator-{name}")
}

pub fn client(configuration: &Configuration, name: &str) -> Result<StatusClient, String> {
    let files = certificates::files(configuration, &file_stem(name));
    let files = files.ok_or("--operator needs the raft.tls settings; see docs/security.md")?;
    StatusClient::load(&files, true).map_err(|error| error.to_string())
}

/// Where a command looks for replicas.
pub fn reach() -> &'static str {
    name().map_or("on this machine", |_| "from this machine")
}

/// What to do if it finds none.
pub fn remedy() -> &'static str {
    match name() {
        Some(_) => "Check that the replica has raft.tls.operators, and that its status port can be reached.",
        None => {
            "Run this on a replica's machine, as root or as the user that the replica runs as, or use \
             --operator. The replica logs the path of its control socket when it starts."
        }
    }
}
