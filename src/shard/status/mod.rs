//! The status endpoint, which speaks HTTP. If it cannot be opened, the replica runs without it.
//!
//! - `sample.rs`: the raw data of one status. Read this first
//! - `compose.rs`, `health.rs`, `assessment.rs`: from a sample to a [`Report`], which is `/status`
//! - `metrics.rs`, `overview.rs`: `/metrics` and the page for browsers
//! - `links.rs`, `tls.rs`, `snapshot/`, `history.rs`: parts of those pages
//! - `endpoint.rs`, `client.rs`, `connection.rs`, `request.rs`, `page.rs`, `identity.rs`: the server
//! - `control_socket.rs`: the Unix socket, which serves the same pages and also accepts commands

pub mod assessment;
mod client;
mod compose;
mod connection;
pub mod control_socket;
pub mod endpoint;
mod health;
mod history;
pub mod identity;
mod links;
mod metrics;
mod overview;
mod page;
pub mod request;
pub(crate) mod sample;
pub(super) mod snapshot;
mod tls;
mod watermark;

pub use snapshot::{human_age, human_size};

use std::net::SocketAddr;
use std::sync::Arc;

use crate::config::topology::Topology;
use crate::config::{Configuration, Settings};
use crate::ids::ProcessId;
use crate::replica::Replica;
use crate::runtime::Runtime;
use crate::transport::{listen, own_addresses};
use crate::types::members::MemberTable;
use crate::types::tls::StatusTls;

use super::backup::Backups;
use super::{commands, Instance, Report};
pub use connection::Https;
use connection::PortTls;
use control_socket::ControlSocket;
use endpoint::{Informant, Response, StatusEndpoint};
use history::History;
use identity::Identity;
use page::Page;
use request::Asked;
use sample::Sample;

/// What is there, for those who ask for something else.
const PAGES: &str = "/         status page\n\
                     /live     200 while this process can continue without intervention\n\
                     /ready    200 while this replica counts towards the failure tolerance\n\
                     /leader   200 while the host of this replica accepts logs\n\
                     /health   200 while the shard accepts logs\n\
                     /status   JSON\n\
                     /metrics  Prometheus metrics\n";

/// Opens the endpoint of a running library where its configuration asks for one; a warning where that fails.
pub(super) fn open(
    instance: Arc<Instance>,
    configuration: &Configuration,
) -> Option<StatusEndpoint> {
    let addresses = addresses(&instance, configuration).unwrap_or_else(|error| {
        log::warn!("no status endpoint: raft.status_listen: {error}");
        Vec::new()
    });
    // The port and the socket fail independently: commands must work while the port is taken.
    let ports = listen(&addresses).unwrap_or_else(|error| {
        log::warn!("no status endpoint: {error}");
        Vec::new()
    });
    let control = open_control(configuration).unwrap_or_else(|why| {
        log::error!("{}", instance.control_problem.get_or_init(|| why));
        None
    });
    if ports.is_empty() && control.is_none() {
        return None;
    }
    let place = place(configuration, &addresses).filter(|_| !ports.is_empty());
    let identity = Some(Identity::of(configuration, configuration.topology.me));
    let mode = configuration.settings.tls.status;
    let operators: Arc<[String]> = configuration.settings.all_operators().cloned().collect();
    if ports.is_empty() && !operators.is_empty() {
        log::warn!("raft.tls.operators has no effect without a status port; set raft.control_port");
    }
    let is_https = mode != StatusTls::Off;
    let certificates =
        instance.runtime.certificates.clone().filter(|_| is_https || !operators.is_empty());
    let tls = certificates.map(|certificates| PortTls::new(certificates, mode, operators));
    let scheme = if is_https { "https" } else { "http" };
    let (history, backups, audit_log) = Default::default();
    let pages = Pages { instance, history, backups, audit_log };
    match StatusEndpoint::open_secured(ports, tls, control, identity, pages) {
        Ok(endpoint) => {
            if let Some(place) = place {
                log::info!("status: {scheme}://{place}/");
            }
            Some(endpoint)
        }
        Err(error) => {
            log::warn!("no status endpoint: {error}");
            None
        }
    }
}

pub(super) fn report(instance: &Instance) -> Report {
    observe(instance, &instance.live.get()).0
}

/// The page `/status`.
pub(super) fn json(instance: &Instance) -> String {
    serde_json::to_string_pretty(&report(instance)).expect("a report has only string keys") + "\n"
}

/// The report of a replica that runs without the runtime, as in the simulator. It has default
/// settings, and no counters.
pub fn report_of(replica: &Replica, table: &Arc<MemberTable>, me: ProcessId) -> Report {
    let topology = Topology::of_table(table.clone(), me);
    compose::report(&Sample::of_replica(replica, &topology), &Settings::default(), table)
}

/// The report of a runtime that belongs to no shard of this program.
pub fn report_of_runtime(runtime: &Runtime, configuration: &Configuration) -> Report {
    let sample = Sample::take(runtime, &configuration.topology);
    compose::report(&sample, &configuration.settings, &configuration.topology.member_table())
}

/// A report, and the sample that it was made from.
fn observe<'a>(instance: &Instance, configuration: &'a Configuration) -> (Report, Sample<'a>) {
    // A thread of the host does not know the names of this shard's processes.
    let _scope = instance.live.names().enter();
    let sample = Sample::take(&instance.runtime, &configuration.topology);
    let report = Report {
        last_backup_age_seconds: instance.last_backup.age_seconds(),
        published: instance.published(),
        control_socket_error: instance.control_problem.get().cloned(),
        dropped_log_messages: Some(sample::dropped_messages()).filter(|&count| count > 0),
        ..compose::report(&sample, &configuration.settings, &instance.live.table())
    };
    (report, sample)
}

/// Where the others find it, for the operator.
fn place(configuration: &Configuration, addresses: &[SocketAddr]) -> Option<String> {
    let first = addresses.first()?;
    if configuration.settings.status_listen.is_some() {
        return Some(first.to_string());
    }
    let me = configuration.topology.process(configuration.topology.me);
    Some(me.host_address().with_port(first.port()))
}

/// `None` if the socket is turned off.
fn open_control(configuration: &Configuration) -> Result<Option<ControlSocket>, String> {
    if configuration.settings.control_socket.as_ref().is_some_and(|it| it.path().is_none()) {
        return Ok(None);
    }
    let socket = ControlSocket::open_for(configuration).map_err(|why| {
        format!(
            "no control socket at {why}. This process accepts no commands; give it a path of its \
             own in raft.control_socket, in which {{process}} stands for its name"
        )
    })?;
    log::info!("control socket: {}", socket.path().display());
    Ok(Some(socket))
}

/// Where to listen; nowhere where no port is known.
fn addresses(
    instance: &Instance,
    configuration: &Configuration,
) -> Result<Vec<SocketAddr>, String> {
    let (settings, usual_port) = (&configuration.settings, configuration.status_port());
    let Some(places) = &settings.status_listen else {
        // Whoever reaches the one port reaches the other.
        let own = &instance.runtime.addresses;
        let at = |port| own.iter().map(move |address| SocketAddr::new(address.ip(), port));
        return Ok(usual_port.map(|port| at(port).collect()).unwrap_or_default());
    };
    let place = |(host, port): &(String, Option<u16>)| {
        let port = port.or(usual_port).ok_or_else(|| {
            format!("\"{host}\" has no port; use HOST:PORT, or set raft.control_port")
        })?;
        Ok((host.clone(), port))
    };
    let places: Vec<(String, u16)> = places.iter().map(place).collect::<Result<_, String>>()?;
    own_addresses(&places).map_err(|error| error.to_string())
}

/// What the endpoint's clients get.
struct Pages {
    instance: Arc<Instance>,
    history: History,
    backups: Backups,
    audit_log: commands::AuditLog,
}

impl Informant for Pages {
    fn answer(&mut self, asked: Asked) -> Vec<u8> {
        let configuration = &self.instance.live.get();
        let (path, is_head) = match asked {
            Asked::Wrong(status) => return Page::text(status, "").into_bytes(false),
            Asked::Order(path) => return self.command(path, None).0,
            Asked::Page { path, is_head } => (path, is_head),
        };
        let page = match path.as_str() {
            "/" => {
                let (report, sample) = observe(&self.instance, configuration);
                overview::page(&report, sample.disk.as_ref(), configuration, &self.history)
            }
            "/live" => probe(&self.instance, |sample| health::check_process(sample).map(drop)),
            "/ready" => probe(&self.instance, health::check_ready),
            "/leader" => probe(&self.instance, health::check_leads),
            "/health" => probe(&self.instance, health::check_shard),
            "/metrics" => {
                let (report, sample) = observe(&self.instance, configuration);
                metrics::page(&report, &sample)
            }
            "/status" => Page { status: 200, kind: "application/json", body: json(&self.instance) },
            _ => Page::text(404, PAGES),
        };
        page.into_bytes(is_head)
    }

    fn command(&mut self, path: String, operator: Option<&str>) -> Response {
        let settings = &self.instance.live.get().settings;
        let is_limited = |name: &str| settings.backup_operators.iter().any(|it| it == name);
        let mut execute = || match operator {
            Some(name) if is_limited(name) && !commands::is_for_backups(&path) => {
                let refusal = format!(
                    "the operator {name} may only read the status and take backups \
                     (raft.tls.backup_operators)"
                );
                log::warn!("refused that command: {refusal}");
                commands::Reply::Forbidden(refusal)
            }
            _ => commands::execute(&path, &self.instance, &mut self.backups),
        };
        page::command_response(match operator {
            Some(operator) => self.audit_log.run(operator, &path, execute),
            None => execute(),
        })
    }

    fn look(&mut self) {
        self.backups.expire();
        self.backups.retained.poll(&self.instance);
        self.instance.restore_optional_files();
        self.history.look(&self.instance.runtime);
    }
}

fn probe(instance: &Instance, check: fn(&Sample<'_>) -> Result<(), String>) -> Page {
    let (_scope, configuration) = (instance.live.names().enter(), instance.live.get());
    match check(&Sample::take(&instance.runtime, &configuration.topology)) {
        Ok(()) => Page::text(200, "ok\n"),
        Err(reason) => Page::text(503, reason + "\n"),
    }
}
