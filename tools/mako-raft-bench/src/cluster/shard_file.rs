//! The configuration of a shard of three processes on loopback.

use std::fmt::Write;
use std::net::{TcpListener, UdpSocket};

/// The processes; the first is the designated one.
pub const PROCESSES: [&str; 3] = ["localhost", "p1", "p2"];
/// Ports below the range from which systems pick their own.
const FIRST_PORT: u16 = 21_000;
const LAST_PORT: u16 = 29_000;

/// A range of ports, of which the three that are listened on are kept from other benchmarks.
pub struct Ports {
    base: u16,
    partitions: u16,
    /// The replicas listen only later. Until this is dropped, a UDP socket marks each port as taken.
    _claims: Vec<UdpSocket>,
}

impl Ports {
    /// # Errors
    /// No ports are free.
    pub fn claim(partitions: u32) -> Result<Self, String> {
        let partitions = u16::try_from(partitions)
            .map_err(|_| format!("{partitions} partitions are too many"))?;
        let spread = (std::process::id() as u16).wrapping_mul(97) % 1_000;
        let step = 3 * partitions + 3;
        let claim = |port: u16| {
            let address = ("127.0.0.1", port);
            UdpSocket::bind(address).ok().filter(|_| TcpListener::bind(address).is_ok())
        };
        let bases = (0..).map(|attempt| FIRST_PORT + spread + attempt * step);
        let free = bases.take_while(|&base| base < LAST_PORT).find_map(|base| {
            let claims = (0..3).map(|k| claim(base + k * partitions)).collect::<Option<_>>()?;
            Some(Self { base, partitions, _claims: claims })
        });
        free.ok_or(format!("cannot find three free ports between {FIRST_PORT} and {LAST_PORT}"))
    }
}

/// The text of the file: a row per partition, a column per process, and settings for `raft`.
pub fn text(ports: &Ports, settings: &[(&str, String)]) -> String {
    let (base, count) = (ports.base, ports.partitions);
    let (mut rows, mut sites) = (String::new(), String::new());
    for row in 0..count {
        let site = |column: u16| format!("s{}x{row}", column + 1);
        let cell = |column: u16| format!("\"{}:{}\"", site(column), base + column * count + row);
        let _ = writeln!(rows, "    - [{}, {}, {}]", cell(0), cell(1), cell(2));
        for (column, process) in (0..).zip(PROCESSES) {
            let _ = writeln!(sites, "  {}: {process}", site(column));
        }
    }
    let mut text = format!("site:\n  server:\n{rows}process:\n{sites}host:\n");
    for process in PROCESSES {
        let _ = writeln!(text, "  {process}: 127.0.0.1");
    }
    text += "mode:\n  cc: none\n  ab: raft\n";
    if !settings.is_empty() {
        text += "raft:\n";
        for (key, value) in settings {
            let _ = writeln!(text, "  {key}: {value}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_not_chosen_again_before_their_replicas_listen() {
        let (first, second) = (Ports::claim(2).unwrap(), Ports::claim(2).unwrap());
        assert_ne!(first.base, second.base);
    }
}
