//! What a replica tells the `mako-raft` command about itself, in place of the shard's files.
//!
//! A description has the members, the name of the replica, and the settings by which the command
//! reaches it. Every replica serves one at its control socket. A replica that was configured in code
//! also writes one into its data directory at each start. Later changes of the members reach the
//! command through the member table beside it. It ends with the settings for a new member.

use std::ffi::OsString;
use std::fmt::Write as _;
use std::path::Path;
use std::{fs, io};

use super::members::{self, quote, MemberTable};
use super::sections::Sections;
use super::settings::ControlPlace;
use super::yaml::Value;
use super::{builder, Arguments, ConfigError, Configuration, Place};
use crate::sys::descriptors;
use crate::types::tls::{path_for_process, StatusTls};

/// The request for a description at the control socket.
pub const ROUTE: &str = "/description";
/// Two keys of the `raft` section that stand for `-P` and `-b`.
const PROCESS: &str = "process";
const DEFAULT_STATUS_PORTS: &str = "default_status_ports";

/// The arguments with which the command finds the replica with this configuration, each after a
/// space. They are empty if the replica has neither files nor a data directory.
pub fn command_arguments(Configuration { arguments, settings, .. }: &Configuration) -> String {
    let paths: Vec<&Path> = match arguments.files == [builder::SOURCE] {
        true => settings.data_dir.as_deref().into_iter().collect(),
        false => arguments.files.iter().map(Path::new).collect(),
    };
    paths.into_iter().flat_map(|path| [" -f ".to_owned(), shell_word(&absolute(path))]).collect()
}

/// `path` as one word of a shell command.
pub fn shell_word(path: &str) -> String {
    let path = if path.starts_with('-') { format!("./{path}") } else { path.to_owned() };
    if path.bytes().all(|it| it.is_ascii_alphanumeric() || b"/._-".contains(&it)) {
        return path;
    }
    format!("'{}'", path.replace('\'', r"'\''"))
}

/// The description of the replica with this configuration.
pub fn render(configuration: &Configuration) -> String {
    let Configuration { topology, settings, arguments, .. } = configuration;
    let mut text =
        "# Written by the replica for the mako-raft command. Do not edit it.\n".to_owned();
    text += &members::render(&topology.member_table());
    text += "raft:\n";
    let tls_status = match settings.tls.status {
        StatusTls::Off => None,
        StatusTls::On => Some("on"),
        StatusTls::Mutual => Some("mutual"),
    };
    let tls_file = |file: Option<&Path>| tls_status.and(file).map(absolute);
    let socket = |place: &ControlPlace| place.path().map_or("off".to_owned(), absolute);
    let listen_port = settings.status_listen.as_ref().and_then(|places| places.first()?.1);
    let has_endpoint = settings.status_listen.as_ref().is_none_or(|places| !places.is_empty());
    for (key, value) in [
        (PROCESS, Some(topology.name_of(topology.me).to_owned())),
        (DEFAULT_STATUS_PORTS, arguments.control.then(|| "on".to_owned())),
        ("shard_name", settings.shard_name.as_ref().map(ToString::to_string)),
        ("control_port", listen_port.or(settings.control_port).map(|port| port.to_string())),
        ("status_listen", (!has_endpoint).then(|| "off".to_owned())),
        ("control_socket", settings.control_socket.as_ref().map(socket)),
        ("spill_dir", settings.spill_dir.as_deref().map(absolute)),
        ("spill_bytes", Some(settings.spill_bytes.to_string())),
        ("tls.status", tls_status.map(str::to_owned)),
        ("tls.ca", tls_file(settings.tls.ca.as_deref())),
        ("tls.cert", tls_file(settings.tls.cert.as_deref())),
        ("tls.key", tls_file(settings.tls.key.as_deref())),
    ] {
        if let Some(value) = value {
            let _ = writeln!(text, "  {key}: {}", quote(&value));
        }
    }
    text + &super::joining::for_description(configuration)
}

/// The command has another working directory than the replica.
fn absolute(path: &Path) -> String {
    std::path::absolute(path).as_deref().unwrap_or(path).display().to_string()
}

/// Brings the description in the locked `data_dir` up to date. A replica that has files keeps none.
#[doc(hidden)]
pub fn store(configuration: &Configuration, data_dir: &Path) -> io::Result<()> {
    let path = data_dir.join(MemberTable::DESCRIPTION_FILE_NAME);
    if configuration.arguments.files != [builder::SOURCE] {
        return if path.exists() { fs::remove_file(path) } else { Ok(()) };
    }
    let text = render(configuration);
    if descriptors::read_to_string(&path).is_ok_and(|stored| stored == text) {
        return Ok(());
    }
    members::replace_file(&path, &text)
}

/// The shard according to a data directory. `arguments.process` is the directory's replica.
pub fn of_directory(data_dir: &str) -> Result<Configuration, ConfigError> {
    let path = Path::new(data_dir).join(MemberTable::DESCRIPTION_FILE_NAME);
    let text = descriptors::read_to_string(&path).map_err(|error| {
        let expected =
            "the data directory of a replica that was configured in code; for any other \
                        replica, give its files or its control socket";
        let found = format!("cannot read {}: {error}", path.display());
        ConfigError::new(Place::CommandLine, "-f", found, expected)
    })?;
    load(&path.display().to_string(), &text, ("MAKO_RAFT_DATA_DIR", data_dir))
}

/// The shard according to the `text` from a control socket. `arguments.process` is its replica.
pub fn of_socket(socket: &str, text: &str) -> Result<Configuration, ConfigError> {
    load(socket, text, ("MAKO_RAFT_CONTROL_SOCKET", socket))
}

/// The path that the operator gave overrides the replica's own, which may be that of a container.
fn load(name: &str, text: &str, (key, path): (&str, &str)) -> Result<Configuration, ConfigError> {
    let mut sections = Sections::of_text(name, text)?;
    let process = sections.raft.remove(PROCESS);
    let Some(Value::Scalar(process)) = process.as_ref().map(|given| &given.node.value) else {
        let expected = "the description that a replica writes when it starts";
        return Err(ConfigError::new(Place::whole(name), "raft.process", "no name", expected));
    };
    let control = sections.raft.remove(DEFAULT_STATUS_PORTS).is_some();
    let arguments = Arguments { control, ..Arguments::of_process(Vec::new(), process) };
    // A path with `{process}` is kept if it leads to the given one, because it finds the others too.
    let is_described = matches!(
        sections.raft.get("control_socket").map(|given| &given.node.value),
        Some(Value::Scalar(own)) if path_for_process(Path::new(own), process) == Path::new(path)
    );
    let environment =
        |variable: &str| (variable == key && !is_described).then(|| OsString::from(path));
    super::configure(arguments, sections, None, &environment)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Builder;

    #[test]
    fn a_description_keeps_the_shard_id_and_follows_the_settings_of_each_start() {
        let directory = tempfile::tempdir().unwrap();
        let read = || of_directory(directory.path().to_str().unwrap());
        let plain =
            Builder::new("b").member("a", "10.0.0.1:1").member("b", "[::2]:2").partitions(3);
        let secure = plain.clone().tls("/ca", "/cert", "/key").set("tls.status", "mutual");
        for builder in [
            plain.clone().set("status_listen", "off").set("control_socket", "off"),
            secure.status_port(9).set("control_socket", "/b.sock").set("spill_bytes", "0"),
            plain.clone(),
        ] {
            let built = builder.data_dir(directory.path()).build().unwrap();
            store(&built, directory.path()).unwrap();
            let described = read().unwrap();
            assert_eq!(described.topology.member_table(), built.topology.member_table());
            assert_eq!((described.settings, &*described.arguments.process), (built.settings, "b"));
        }
        let mut from_files = plain.build().unwrap();
        from_files.arguments.files = vec!["shard.yml".to_owned()];
        store(&from_files, directory.path()).unwrap();
        assert!(read().unwrap_err().to_string().contains("give its files"));
    }
}
