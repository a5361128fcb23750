//! The status endpoint: whoever connects is told how this process and its shard are.
//!
//! It speaks HTTP ([`request`], `page.rs`), and gives plain text to `nc`. `endpoint.rs` has the thread and `client.rs` a client;
//! each page is a file of its own. Orders are taken at the control socket only (`orders.rs`). It is a convenience: where it can't
//! be opened the library goes on without it.

mod client;
mod connection;
pub mod control_socket;
mod curves;
pub mod endpoint;
mod history;
mod https;
mod json;
mod links;
mod metrics;
mod moment;
mod orders;
mod overview;
mod page;
pub mod request;
pub(super) mod snapshot;
mod tls;

pub use snapshot::{human_age, human_size};

use std::net::SocketAddr;
use std::sync::Arc;

use crate::config::Configuration;
use crate::transport::own_addresses;
use crate::types::tls::StatusTls;

use super::lifecycle::Instance;
use super::stats;
use control_socket::ControlSocket;
use endpoint::{Informant, StatusEndpoint};
use history::History;
pub use https::Https;
use moment::Moment;
use page::Page;
use request::Asked;

/// What is there, for those who ask for something else.
const PAGES: &str = "/         for people\n\
                     /live     200 while this process can go on by itself\n\
                     /health   200 while the shard accepts logs\n\
                     /status   JSON\n\
                     /metrics  for Prometheus\n\
                     /text     what `nc` gets\n";

/// Opens the endpoint of a running library where its configuration asks for one; a warning where that fails.
pub(super) fn open(instance: Arc<Instance>) -> Option<StatusEndpoint> {
    let configuration = &instance.configuration;
    let addresses = addresses(&instance).unwrap_or_else(|error| {
        log::warn!("no status endpoint: raft.status_listen: {error}");
        Vec::new()
    });
    let control = open_control(configuration);
    if addresses.is_empty() && control.is_none() {
        return None;
    }
    let place = place(configuration, &addresses);
    let mode = configuration.settings.tls.status;
    let certificates = instance.runtime.certificates.clone().filter(|_| mode != StatusTls::Off);
    let requires_certificate = mode == StatusTls::Mutual;
    let https = certificates.map(|certificates| Https { certificates, requires_certificate });
    let (scheme, or_nc) = if https.is_some() { ("https", "") } else { ("http", " or nc") };
    let pages = Pages { instance, history: History::default() };
    match StatusEndpoint::open_with(&addresses, https, control, pages) {
        Ok(endpoint) => {
            place.into_iter().for_each(|place| log::info!("status: {scheme}://{place}/{or_nc}"));
            Some(endpoint)
        }
        Err(error) => {
            log::warn!("no status endpoint: {error}");
            None
        }
    }
}

/// Where the others find it, for the operator.
fn place(configuration: &Configuration, addresses: &[SocketAddr]) -> Option<String> {
    let first = addresses.first()?;
    if configuration.settings.status_listen.is_some() {
        return Some(first.to_string());
    }
    let host = &configuration.topology.process(configuration.topology.me).host;
    Some(authority(host, first.port()))
}

/// Host and port, as an address has them.
fn authority(host: &str, port: u16) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

fn open_control(configuration: &Configuration) -> Option<ControlSocket> {
    let path = control_socket::path(configuration, configuration.topology.me)?;
    let is_asked_for = configuration.settings.control_socket.is_some();
    match ControlSocket::open(path.clone()) {
        Ok(socket) => Some(socket),
        Err(error) => {
            let level = if is_asked_for { log::Level::Warn } else { log::Level::Info };
            log::log!(level, "no control socket at {}: {error}", path.display());
            None
        }
    }
}

/// Where to listen; nowhere where no port is known.
fn addresses(instance: &Instance) -> Result<Vec<SocketAddr>, String> {
    let Configuration { settings, .. } = &instance.configuration;
    let usual_port = instance.configuration.status_port();
    let Some(places) = &settings.status_listen else {
        // Whoever reaches the one port reaches the other.
        let own = &instance.runtime.addresses;
        let at = |port| own.iter().map(move |address| SocketAddr::new(address.ip(), port));
        return Ok(usual_port.map(|port| at(port).collect()).unwrap_or_default());
    };
    let place = |(host, port): &(String, Option<u16>)| {
        let port = port.or(usual_port).ok_or_else(|| {
            format!("\"{host}\" has no port; write one behind it, or give raft.control_port")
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
}

impl Informant for Pages {
    fn answer(&mut self, asked: Asked) -> Vec<u8> {
        let Instance { runtime, configuration, .. } = &*self.instance;
        let text = || stats::report(runtime, &configuration.topology);
        let moment = || Moment::now(runtime, configuration);
        let (path, is_head) = match asked {
            Asked::Text => return text().into_bytes(),
            Asked::Wrong(status) => return Page::text(status, "").into_bytes(false),
            Asked::Order(path) => return orders::obey(&path).into_bytes(false),
            Asked::Page { path, is_head } => (path, is_head),
        };
        let page = match path.as_str() {
            "/" => overview::page(&moment(), &self.history),
            "/live" => judged(moment().lives().map(drop)),
            "/health" => judged(moment().shard_accepts()),
            "/metrics" => metrics::page(&moment()),
            "/status" => json::page(&moment()),
            "/text" => Page::text(200, text()),
            _ => Page::text(404, PAGES),
        };
        page.into_bytes(is_head)
    }

    fn look(&mut self) {
        self.history.look(&self.instance.runtime);
    }
}

fn judged(is_well: Result<(), String>) -> Page {
    match is_well {
        Ok(()) => Page::text(200, "ok\n"),
        Err(reason) => Page::text(503, format!("{reason}\n")),
    }
}
