//! The configuration of one host of the link emulator. The driver in ctest/process_test uses this file too.

use std::net::Ipv4Addr;

/// The shell commands to run in the host's network namespace.
pub fn script(address: Ipv4Addr) -> String {
    // A new namespace inherits the machine's TCP buffer limits. These are Linux's long-standing defaults.
    format!(
        "ip link set lo up
         ip address add {address}/32 dev wan
         ip link set wan txqueuelen 5000 up
         ip route add 10.77.0.0/29 dev wan congctl cubic
         echo 4096 16384 4194304 >/proc/sys/net/ipv4/tcp_wmem
         echo 4096 131072 6291456 >/proc/sys/net/ipv4/tcp_rmem"
    )
}
