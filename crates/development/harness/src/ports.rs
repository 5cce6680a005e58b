//! Ports for members that a test starts later, or stops and starts again.
//!
//! A port that was only found to be free can be given to another test or to an outgoing connection
//! at any time. So each port is reserved, in a way that depends on the system.

use crate::system::{hold_any_port, hold_port};

/// A port that is reserved until this process ends.
pub fn reserve_port() -> u16 {
    let socket = hold_any_port().expect("a port is free");
    let address = socket.local_addr().ok().and_then(|address| address.as_socket());
    std::mem::forget(socket);
    address.expect("the socket is bound").port()
}

/// A loopback address with a [reserved port](reserve_port).
pub fn reserve_address() -> String {
    format!("127.0.0.1:{}", reserve_port())
}

/// For programs that derive their ports from one: a port of `candidates`, such that it and the ports
/// at these distances from it are free. It stays reserved, so that no other test with the same
/// candidates chooses it.
pub fn reserve_ports(candidates: impl IntoIterator<Item = u16>, distances: &[u16]) -> u16 {
    for first in candidates {
        let Ok(reservation) = hold_port(first) else { continue };
        if distances.iter().all(|distance| *distance == 0 || hold_port(first + distance).is_ok()) {
            std::mem::forget(reservation);
            return first;
        }
    }
    panic!("no free ports");
}
