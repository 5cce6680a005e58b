//! The calls that differ between operating systems: signals, the reservation of ports, temporary directories, and
//! tests that cannot run.

use crate::report_skipped;
use tempfile::TempDir;

#[cfg(target_os = "linux")]
pub use linux::*;
#[cfg(not(target_os = "linux"))]
pub use portable::*;
#[cfg(unix)]
pub use unix::*;

/// Whether this is another system than Linux. The test, or a part of it, is then reported as skipped.
pub fn skip_without_linux(why: &str) -> bool {
    skip_unless(cfg!(target_os = "linux"), "Linux", why)
}

/// Whether this is Windows. The test, or a part of it, is then reported as skipped.
pub fn skip_without_unix(why: &str) -> bool {
    skip_unless(cfg!(unix), "a Unix system", why)
}

/// A temporary directory that may be dropped while its members still run.
///
/// Under Wine it is not removed. Wine 8 keeps a deleted file until it is closed, and `remove_dir_all` waits for that.
pub fn directory_for_members() -> TempDir {
    let is_wine = cfg!(windows) && std::env::var_os("WINEPREFIX").is_some();
    tempfile::Builder::new().disable_cleanup(is_wine).tempdir().expect("a temporary directory")
}

fn skip_unless(is_here: bool, system: &str, why: &str) -> bool {
    if !is_here {
        report_skipped(&format!("needs {system}: {why}"));
    }
    !is_here
}

#[cfg(unix)]
mod unix {
    pub use rustix::process::Signal;
    use rustix::process::{Pid, kill_process};

    /// Sends a signal to a process that is running.
    pub fn signal(pid: i32, signal: Signal) {
        let pid = Pid::from_raw(pid).expect("nonzero process ID");
        kill_process(pid, signal).expect("the process is running");
    }
}

/// The kernel gives a port to nothing else while a socket is bound to it. If that socket has
/// `SO_REUSEADDR` and does not listen, a member can still listen on the port, and connections are
/// refused while no member does.
#[cfg(target_os = "linux")]
mod linux {
    use socket2::{Domain, Socket, Type};
    use std::io;
    use std::net::{Ipv4Addr, SocketAddr};

    /// Reserves `port` until the socket is dropped. Fails if the port is in use or reserved.
    pub fn hold_port(port: u16) -> io::Result<Socket> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket.bind(&SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)).into())?;
        // Set after `bind`, so that two reservations of one port conflict.
        socket.set_reuse_address(true)?;
        Ok(socket)
    }

    pub(crate) fn hold_any_port() -> Option<Socket> {
        hold_port(0).ok()
    }
}

/// Other systems let no member listen on a bound port, or do not refuse connections to it. So the UDP
/// port with the same number reserves a port among the tests.
#[cfg(any(test, not(target_os = "linux")))]
mod portable {
    use socket2::Socket;
    use std::io;
    use std::net::{Ipv4Addr, TcpListener, UdpSocket};
    use std::ops::Range;

    /// No system gives these ports to outgoing connections, and no test has a fixed port among them.
    const PORTS: Range<u16> = 12_000..19_000;

    /// Reserves `port` until the socket is dropped. Fails if the port is in use or reserved.
    #[cfg_attr(target_os = "linux", expect(unreachable_pub, reason = "only its test runs here"))]
    pub fn hold_port(port: u16) -> io::Result<Socket> {
        let reservation = UdpSocket::bind((Ipv4Addr::LOCALHOST, port))?;
        TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
        Ok(reservation.into())
    }

    pub(crate) fn hold_any_port() -> Option<Socket> {
        PORTS.into_iter().find_map(|port| hold_port(port).ok())
    }

    #[test]
    fn a_reserved_port_is_given_to_a_member_and_to_no_other_test() {
        let reservation = hold_any_port().unwrap();
        let address = reservation.local_addr().unwrap().as_socket().unwrap();
        assert!(hold_port(address.port()).is_err());
        assert!(std::net::TcpStream::connect(address).is_err());
        let _member = TcpListener::bind(address).unwrap();
        drop(reservation);
        assert!(hold_port(address.port()).is_err(), "the member listens");
    }
}
