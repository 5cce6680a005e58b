//! The check for a free port, which differs between Linux and other Unix systems, such as macOS.

#[cfg(target_os = "linux")]
pub(crate) use linux::*;
#[cfg(not(target_os = "linux"))]
pub(crate) use portable::*;

#[cfg(target_os = "linux")]
mod linux {
    /// Linux refuses to bind 127.0.0.1 while another socket listens on all addresses.
    pub(crate) fn would_hide_listener(_port: u16) -> bool {
        false
    }
}

#[cfg(any(test, not(target_os = "linux")))]
mod portable {
    use std::net::TcpStream;

    /// Whether a listener on 127.0.0.1 would take the local clients of a socket that listens on all
    /// addresses. With `SO_REUSEADDR`, macOS allows both.
    pub(crate) fn would_hide_listener(port: u16) -> bool {
        TcpStream::connect(("127.0.0.1", port)).is_ok()
    }

    #[test]
    fn a_socket_that_listens_on_all_addresses_is_found() {
        let port = driftless_harness::reserve_port();
        assert!(!would_hide_listener(port));
        let _listener = std::net::TcpListener::bind(("0.0.0.0", port)).unwrap();
        assert!(would_hide_listener(port));
    }
}
