//! Standard slow start for a bulk connection that would otherwise start with cubic.
//!
//! Cubic's HyStart ends slow start for good when the round trip rises by an eighth, and a busy CPU
//! on either side is enough for that. The window then grows by 5 % per round trip, so a link needs
//! many seconds to reach its rate. HyStart has no socket option, but Linux lets every process
//! choose reno, whose slow start ends only at a loss or a congestion mark.

use std::os::fd::AsFd;

use rustix::net::sockopt::{set_tcp_congestion, tcp_congestion};
use rustix::net::{socket_with, AddressFamily, SocketFlags, SocketType};

use crate::sys::descriptors;
use crate::sys::tcp::TcpState;

/// Cubic takes over at this window, so that larger socket buffers do not mean a larger overshoot.
const WINDOW_BYTES_MAX: usize = 4 << 20;

/// Whether a socket still has to be returned to cubic.
pub struct SlowStart {
    uses_reno: bool,
}

impl SlowStart {
    /// Any other algorithm is left alone, and so is one that the route has locked.
    pub fn begin(socket: impl AsFd) -> Self {
        let uses_reno = tcp_congestion(&socket).is_ok_and(|name| name == "cubic")
            && try_switching_back().is_ok()
            && set_tcp_congestion(&socket, "reno").is_ok();
        Self { uses_reno }
    }

    /// Returns the socket to cubic once slow start has done its job.
    pub fn update(&mut self, socket: impl AsFd, state: Option<TcpState>) {
        let is_over = |it: TcpState| it.has_slowed_down || it.congestion_window >= WINDOW_BYTES_MAX;
        if self.uses_reno && state.is_none_or(is_over) {
            self.uses_reno = false;
            // This fails only if the process has lost privileges, and reno is safe to keep.
            let _ = set_tcp_congestion(socket, "cubic");
        }
    }
}

/// Choosing cubic may need a privilege if it comes from the route and is not the system's default.
fn try_switching_back() -> std::io::Result<()> {
    let socket = descriptors::open(|| {
        Ok(socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)?)
    })?;
    set_tcp_congestion(&socket, "reno")?;
    Ok(set_tcp_congestion(&socket, "cubic")?)
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;
    use crate::sys::tcp;

    #[test]
    fn only_cubic_is_replaced_and_only_until_a_loss_or_a_full_window() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        for wanted in ["cubic", "reno", "bbr"] {
            for (has_slowed_down, congestion_window) in [(true, 1), (false, WINDOW_BYTES_MAX)] {
                let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
                // If this process may not choose it, the system's default is tested instead.
                let _ = set_tcp_congestion(&socket, wanted);
                let original = tcp_congestion(&socket).unwrap();
                let mut start = SlowStart::begin(&socket);
                // Some kernels remember the threshold of an earlier connection.
                let fresh = TcpState { has_slowed_down: false, ..tcp::state(&socket).unwrap() };
                start.update(&socket, Some(fresh));
                assert_eq!(tcp_congestion(&socket).unwrap(), original.replace("cubic", "reno"));
                start.update(
                    &socket,
                    Some(TcpState { has_slowed_down, congestion_window, ..fresh }),
                );
                assert_eq!(tcp_congestion(&socket).unwrap(), original);
            }
        }
    }
}
