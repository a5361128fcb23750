//! What `-f` names: the shard's files, or one replica's data directory or control socket.

use std::io::{Read, Write};
use std::os::unix::fs::FileTypeExt;
use std::path::Path;
use std::time::Duration;

use mako_raft::config::cluster::ClusterFile;
use mako_raft::config::members::MemberTable;
use mako_raft::config::{self, description, joining, Configuration};
use mako_raft::helper::status::control_socket;

use crate::Unfinished;

const TIMEOUT: Duration = Duration::from_secs(10);
const ANSWER_BYTES_MAX: u64 = 16 << 20;
const ONE_SHARD: &str = "-f: a cluster file must be the only file, and only init, status, check, \
                         transfer, drain, backup, archive run, certs, accept-loss and config \
                         check take one; give the files of one shard";

/// For a command that needs the files of one shard. A mistake in the file is named first.
pub fn refuse_cluster_file(file: &str) -> Unfinished {
    Unfinished::Arguments(
        ClusterFile::read(file).map_or_else(|it| it.to_string(), |_| ONE_SHARD.to_owned()),
    )
}

/// Whether `path` stands for a replica, and not for a file.
pub fn is_replica(path: &str) -> bool {
    Path::new(path).metadata().is_ok_and(|it| it.is_dir() || it.file_type().is_socket())
}

/// The configuration of a replica has no `arguments.files`.
pub fn load(paths: &[String]) -> Result<Configuration, Unfinished> {
    let loaded = match paths {
        [path] if Path::new(path).is_dir() => description::of_directory(path),
        [path] if is_replica(path) => {
            let text = fetch(path).map_err(|why| format!("{path}: {why}"))?;
            description::of_socket(path, &text)
        }
        [path] if !Path::new(path).exists() && !path.to_ascii_lowercase().ends_with("ml") => {
            return Err(Unfinished::Arguments(format!("-f: cannot find {path:?}")));
        }
        [file] => match config::load_shard(paths, &|name| std::env::var_os(name)) {
            Err(_) if ClusterFile::is_one(file) => return Err(refuse_cluster_file(file)),
            loaded => loaded,
        },
        files
            if files.iter().any(|it| ClusterFile::is_one(it) && ClusterFile::read(it).is_ok()) =>
        {
            return Err(Unfinished::Arguments(ONE_SHARD.to_owned()));
        }
        files => config::load_shard(files, &|name| std::env::var_os(name)),
    };
    loaded.map_err(|error| Unfinished::Arguments(error.to_string()))
}

/// The settings that a replica passes on to a new member. Files have their own, which are copied.
pub fn defaults(paths: &[String], loaded: &Configuration) -> Result<String, String> {
    let description = match paths {
        [path] if Path::new(path).is_dir() => {
            std::fs::read_to_string(Path::new(path).join(MemberTable::DESCRIPTION_FILE_NAME))
                .map_err(|why| format!("{path}: {why}"))?
        }
        [path] if is_replica(path) => fetch(path).map_err(|why| format!("{path}: {why}"))?,
        _ => return Ok(String::new()),
    };
    Ok(joining::in_description(&description).unwrap_or_else(|| joining::render(loaded)))
}

/// This is the only request that names no replica, because it finds out which one is there.
fn fetch(socket: &str) -> Result<String, Box<dyn std::error::Error>> {
    let mut stream = control_socket::connect(Path::new(socket), TIMEOUT)?;
    let request = format!("POST {} HTTP/1.1\r\nHost: replica\r\n\r\n", description::ROUTE);
    stream.write_all(request.as_bytes())?;
    let answer = std::io::read_to_string(stream.take(ANSWER_BYTES_MAX))?;
    match answer.split_once("\r\n\r\n") {
        Some((head, body)) if head.starts_with("HTTP/1.1 200") => Ok(body.to_owned()),
        _ => Err(
            "it returned no replica description; it may be an earlier version or another program"
                .into(),
        ),
    }
}
