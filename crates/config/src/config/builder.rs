//! A configuration that a program gives in code instead of files.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use super::members::{self, quote, MemberTable};
use super::sections::Sections;
use super::settings::{BootstrapMode, KEYS};
use super::{Arguments, ConfigError, Configuration, Place};

/// What error messages show in place of a file name.
pub(super) const SOURCE: &str = "Builder";

/// The settings whose variables apply unless the code sets them. They decide whether data can be
/// lost or exposed, so an operator must be able to set them without a rebuild.
const OPERATOR_KEYS: [&str; 4] = ["data_dir", "durability", "bootstrap", "tls.mode"];

/// Builds the [`Configuration`] of one replica. It needs [`Builder::data_dir`] or
/// [`Builder::in_memory`] to start.
///
/// Of the variables `MAKO_RAFT_*`, only `DATA_DIR`, `DURABILITY`, `BOOTSTRAP` and `TLS_MODE` apply,
/// each unless the code sets that key. A directory from either side takes precedence over memory.
///
/// The replicas that create a shard must be given the same members, in the same order, and the same
/// number of partitions. A later member uses [`Builder::members_yaml`].
///
/// # Example
///
/// ```
/// # use mako_raft_config as mako_raft;
/// use mako_raft::config::Builder;
///
/// let configuration = Builder::new("b")
///     .member("a", "10.0.0.1:7000")
///     .member("b", "10.0.0.2:7000")
///     .member("c", "10.0.0.3:7000")
///     .partitions(4)
///     .shard_name("production.orders")
///     .data_dir("/var/lib/orders")
///     .tls("certs/ca.pem", "certs/b.pem", "certs/b.key")
///     .set("log_disk_bytes", "1 GiB")
///     .build()?;
/// assert_eq!(configuration.settings.log_disk_bytes, 1 << 30);
/// # Ok::<(), mako_raft::config::ConfigError>(())
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Builder {
    me: String,
    members: Vec<(String, String)>,
    table: Option<String>,
    partitions: u32,
    settings: BTreeMap<String, String>,
}

impl Builder {
    /// For the member named `me`, with one partition.
    pub fn new(me: &str) -> Self {
        let (members, settings) = Default::default();
        Self { me: me.to_owned(), members, table: None, partitions: 1, settings }
    }

    /// Adds a member that listens at `HOST:PORT`. The first one is the preferred leader. A member
    /// whose name begins with `learner` never votes.
    pub fn member(mut self, name: &str, address: &str) -> Self {
        self.members.push((name.to_owned(), address.to_owned()));
        self
    }

    /// Takes the members and the partitions from the table of a running shard instead. The table has
    /// no settings, so prefer [`Builder::members_yaml`].
    pub fn members(self, table: &MemberTable) -> Self {
        Self { table: Some(members::render(table)), ..self }
    }

    /// Joins a running shard, with the text of `Shard::members_yaml` or of `mako-raft member add -o`
    /// for a shard without files. It supplies the members, the partitions, the shard's name and the
    /// defaults of other shared settings. [`Builder::build`] then fails if this replica lacks a data
    /// directory, certificates or a cluster file although the members have them.
    pub fn members_yaml(self, yaml: &str) -> Self {
        Self { table: Some(format!("{}\n", yaml.trim_end())), ..self }
    }

    /// The number of independent, ordered streams of logs.
    pub fn partitions(self, partitions: u32) -> Self {
        Self { partitions, ..self }
    }

    /// Keeps the Raft log and the snapshot in this directory, which no other replica may use.
    /// The `mako-raft` command takes it in place of a file, as in `mako-raft status -f DIRECTORY`.
    pub fn data_dir(self, directory: impl AsRef<Path>) -> Self {
        self.path("data_dir", directory.as_ref())
    }

    /// Uses no data directory. The shard loses all its data when all its replicas have stopped.
    pub fn in_memory(self) -> Self {
        self.set("durability", "memory")
    }

    /// With [`BootstrapMode::Manual`], only `Shard::init` or `mako-raft init` creates the shard.
    /// That is the default with a data directory.
    pub fn bootstrap(self, mode: BootstrapMode) -> Self {
        match mode {
            BootstrapMode::Auto => self.set("bootstrap", "auto"),
            BootstrapMode::Manual => self.set("bootstrap", "manual"),
        }
    }

    /// Names the shard. The members then only help a new process to find it, and need not include
    /// that process. This is recommended for production.
    pub fn shard_name(self, name: &str) -> Self {
        self.set("shard_name", name)
    }

    /// Sets a fixed election timeout. By default it follows the measured round trip.
    pub fn election_timeout(self, timeout: Duration) -> Self {
        self.set("election_ms", &timeout.as_millis().to_string())
    }

    /// Serves the status page and the metrics on this port.
    pub fn status_port(self, port: u16) -> Self {
        self.set("control_port", &port.to_string())
    }

    /// Requires mutual TLS between the replicas, with these PEM files.
    pub fn tls(self, ca: impl AsRef<Path>, cert: impl AsRef<Path>, key: impl AsRef<Path>) -> Self {
        self.path("tls.ca", ca.as_ref())
            .path("tls.cert", cert.as_ref())
            .path("tls.key", key.as_ref())
    }

    /// Sets any key of the `raft` section, such as `log_disk_bytes` to `1 GiB`.
    pub fn set(mut self, key: &str, value: &str) -> Self {
        self.settings.insert(key.to_owned(), value.to_owned());
        self
    }

    /// A path that is not UTF-8 becomes a value that [`Builder::build`] refuses.
    fn path(self, key: &str, path: &Path) -> Self {
        self.set(key, path.to_str().unwrap_or("\0 (not UTF-8)"))
    }

    /// Checks the configuration, by the same rules as for files.
    ///
    /// # Errors
    /// The first mistake, with its key.
    pub fn build(&self) -> Result<Configuration, ConfigError> {
        self.build_in(&|name| std::env::var_os(name))
    }

    fn build_in(
        &self,
        environment: &dyn Fn(&str) -> Option<OsString>,
    ) -> Result<Configuration, ConfigError> {
        let mut text = self.table.clone().map_or_else(|| self.topology(), Ok)?;
        text += "raft:\n";
        for (key, value) in &self.settings {
            let _ = writeln!(text, "  {}: {}", quote(key), quote(value));
        }
        let arguments = Arguments::of_process(vec![SOURCE.to_owned()], &self.me);
        let environment = |name: &str| environment(name).filter(|value| self.heeds(name, value));
        let sections = || Sections::of_text(SOURCE, &text);
        let built = sections().and_then(|it| {
            let built = super::configure(arguments, it, Some(&self.me), &environment)?;
            super::joining::check_requirements(&sections()?, &built).map(|()| built)
        });
        built.map_err(|error| match error.place {
            Place::File { ref file, .. } if file != SOURCE => error,
            Place::Environment => error,
            _ => ConfigError { place: Place::whole(SOURCE), ..error },
        })
    }

    /// Whether this variable applies. One that is no setting may name the directory for the member table.
    fn heeds(&self, variable: &str, value: &OsStr) -> bool {
        let Some(key) = KEYS.iter().find(|key| key.variable() == variable) else { return true };
        let cancels_directory = key.name == "durability"
            && value.eq_ignore_ascii_case("memory")
            && self.settings.contains_key("data_dir");
        OPERATOR_KEYS.contains(&key.name)
            && !self.settings.contains_key(key.name)
            && !cancels_directory
    }

    /// Each site has the name of its process.
    fn topology(&self) -> Result<String, ConfigError> {
        let refused = |key, found: String, expected| {
            ConfigError::new(Place::whole(SOURCE), key, found, expected)
        };
        let most = super::shard::PARTITIONS_MAX;
        if !(1..=most).contains(&(self.partitions as usize)) {
            return Err(refused("partitions", self.partitions.to_string(), format!("1 to {most}")));
        }
        let is_named = self.settings.contains_key("shard_name");
        if !self.members.iter().any(|(name, _)| is_named || *name == self.me) {
            let expected = "the name of this replica among the members".to_owned();
            return Err(refused("member", format!("no {}", quote(&self.me)), expected));
        }
        let (mut row, mut hosts) = (Vec::new(), "host:\n".to_owned());
        for (name, address) in &self.members {
            let address = members::parse_address(address);
            let address =
                address.map_err(|found| refused("member", found, "HOST:PORT".to_owned()))?;
            row.push(quote(&format!("{name}:{}", address.port)));
            let _ = writeln!(hosts, "  {}: {}", quote(name), quote(&address.host));
        }
        let rows = format!("    - [{}]\n", row.join(", ")).repeat(self.partitions as usize);
        Ok(format!("site:\n  server:\n{rows}{hosts}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn two() -> Builder {
        Builder::new("b").member("a", "10.0.0.1:1").member("b", "[::2]:2")
    }

    #[test]
    fn values_stay_text_and_reach_the_settings() {
        let directory = "/data/a: \"b\" # c\nd";
        let built =
            two().partitions(3).data_dir(directory).tls("/ca", "/cert", "key").build().unwrap();
        let topology = &built.topology;
        assert_eq!(
            (topology.partitions.len(), topology.process(topology.me).host.as_str()),
            (3, "::2")
        );
        assert_eq!(built.settings.data_dir.as_deref(), Some(Path::new(directory)));
        assert_eq!(built.settings.tls.key.as_deref(), Some(Path::new("key")));
        let again = Builder::new("a").members(&topology.member_table()).build().unwrap();
        assert_eq!(again.topology.greeted_fingerprint(), topology.greeted_fingerprint());
    }

    #[test]
    fn the_variables_for_safety_apply_unless_the_code_has_decided() {
        let build = |builder: Builder, name: &str, value: &str| {
            builder.build_in(&|variable| (variable == name).then(|| value.into()))
        };
        let settings = |builder, name, value| build(builder, name, value).unwrap().settings;
        for (builder, directory) in
            [(two(), "/unit"), (two().in_memory(), "/unit"), (two().data_dir("/code"), "/code")]
        {
            let found = settings(builder, "MAKO_RAFT_DATA_DIR", "/unit").data_dir;
            assert_eq!(found.as_deref(), Some(Path::new(directory)));
        }
        assert!(!build(two(), "MAKO_RAFT_DURABILITY", "memory").unwrap().lacks_storage_choice());
        let on_disk = two().data_dir("/code");
        assert!(settings(on_disk, "MAKO_RAFT_DURABILITY", "memory").data_dir.is_some());
        for (name, value) in [("MAKO_RAFT_BOOTSTRAP", "manual"), ("MAKO_RAFT_TLS_MODE", "off")] {
            assert_ne!(settings(two(), name, value), two().build().unwrap().settings, "{name}");
        }
        assert_eq!(settings(two(), "MAKO_RAFT_TICK_MS", "7"), two().build().unwrap().settings);
        let error = build(two(), "MAKO_RAFT_DATA_DIR", "").unwrap_err().to_string();
        assert!(error.starts_with("environment: MAKO_RAFT_DATA_DIR: empty"), "{error}");
    }

    #[test]
    fn a_mistake_is_named() {
        for (builder, words) in [
            (Builder::new("a"), "member: no \"a\""),
            (two().partitions(0), "partitions: 0"),
            (two().member("c", "nowhere"), "is not HOST:PORT"),
            (two().member("c", "10.0.0.1:1"), "is the address of another site"),
            (two().set("tick", "1"), "the closest match is tick_ms"),
            (two().election_timeout(Duration::ZERO), "raft.election_ms"),
        ] {
            let error = builder.build().unwrap_err().to_string();
            assert!(error.starts_with("Builder: ") && error.contains(words), "{error}");
        }
    }
}
