//! The plain-text status endpoint of the first release. New code uses `helper::status::endpoint`.

use std::io;
use std::net::TcpListener;

use crate::helper::status::request::Asked;
use crate::helper::status::{endpoint, Protocol};
use crate::sys::descriptors;
use crate::types::members::HostAddress;

/// A running endpoint. Dropping it joins its thread and frees its port.
#[deprecated(note = "use `helper::status::endpoint::StatusEndpoint`")]
pub struct StatusEndpoint(endpoint::StatusEndpoint);

impl StatusEndpoint {
    /// Listens at `host` and `port`, and sends the text of `report` to each client, whatever the
    /// client asks for. A client that neither sends nor closes its side waits up to a second.
    ///
    /// # Errors
    /// The host cannot be resolved, the port cannot be bound, or no thread can be started.
    pub fn open(
        host: &str,
        port: u16,
        report: impl Fn() -> String + Send + 'static,
    ) -> io::Result<Self> {
        // Configuration files may write an IPv6 address in brackets; the resolver rejects them.
        let listener =
            descriptors::open(|| TcpListener::bind(&*HostAddress::parse(host).look_up(port)?))?;
        listener.set_nonblocking(true)?;
        let ports = vec![mio::net::TcpListener::from_std(listener)];
        let answer = move |_: Asked| report().into_bytes();
        endpoint::StatusEndpoint::open_with(ports, None, None, Protocol::default(), answer)
            .map(Self)
    }

    /// Stops the endpoint without waiting for its thread, which may be blocked in `report`.
    pub fn leave(self) {
        self.0.leave();
    }
}
