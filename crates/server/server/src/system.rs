//! The calls that differ between Linux and other Unix systems, such as macOS. Code that only reads `/proc` works
//! without that folder, and is not here.

#[cfg(target_os = "linux")]
pub(crate) use linux::*;
#[cfg(not(target_os = "linux"))]
pub(crate) use portable::*;

#[cfg(target_os = "linux")]
mod linux {
    use rustix::process::Rlimit;
    use socket2::Socket;
    use std::io;
    use std::os::linux::net::SocketAddrExt as _;
    use std::os::unix::net::SocketAddr;
    use std::time::Duration;

    /// The limit of open files that a process with these limits can give itself.
    pub(crate) fn open_files_possible(limit: Rlimit) -> Option<u64> {
        limit.maximum
    }

    /// Lets the kernel take no more data while this much is unsent.
    pub(crate) fn limit_unsent(socket: &Socket, bytes: u32) {
        let _ = socket.set_tcp_notsent_lowat(bytes);
    }

    /// Closes the connection if the other side accepts no data for this long while data is waiting to be
    /// sent: `TCP_USER_TIMEOUT` in tcp(7).
    pub(crate) fn set_write_timeout(socket: &Socket, timeout: Duration) {
        let _ = socket.set_tcp_user_timeout(Some(timeout));
    }

    /// The address of a Unix socket in the abstract namespace.
    pub(crate) fn abstract_address(name: &[u8]) -> io::Result<SocketAddr> {
        SocketAddr::from_abstract_name(name)
    }
}

#[cfg(any(test, not(target_os = "linux")))]
mod portable {
    use rustix::process::Rlimit;
    use socket2::Socket;
    use std::io;
    use std::os::unix::net::SocketAddr;
    use std::time::Duration;

    /// macOS starts with a limit of 256 and no hard limit, but refuses more than `OPEN_MAX`: setrlimit(2).
    pub(crate) fn open_files_possible(limit: Rlimit) -> Option<u64> {
        const OPEN_MAX: u64 = 10_240;
        Some(limit.maximum.unwrap_or(u64::MAX).min(OPEN_MAX).max(limit.current?))
    }

    /// The size of the send buffer limits the unsent data.
    pub(crate) fn limit_unsent(_socket: &Socket, _bytes: u32) {}

    /// Only HTTP/2 connections have a timeout for writes then, which their session enforces.
    pub(crate) fn set_write_timeout(_socket: &Socket, _timeout: Duration) {}

    pub(crate) fn abstract_address(_name: &[u8]) -> io::Result<SocketAddr> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "only Linux has abstract sockets"))
    }

    #[test]
    fn the_limit_of_open_files_is_raised_and_never_lowered() {
        let possible = |current, maximum| open_files_possible(Rlimit { current, maximum });
        assert_eq!(possible(Some(256), None), Some(10_240));
        assert_eq!(possible(Some(256), Some(1_000)), Some(1_000));
        assert_eq!(possible(Some(256), Some(200_000)), Some(10_240));
        assert_eq!(possible(Some(50_000), None), Some(50_000));
        assert_eq!(possible(None, None), None);
    }

    #[test]
    fn sockets_work_without_the_options_of_linux() {
        let socket = Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
        limit_unsent(&socket, 1);
        set_write_timeout(&socket, Duration::from_secs(1));
        assert!(socket.take_error().unwrap().is_none());
        assert_eq!(abstract_address(b"name").unwrap_err().kind(), io::ErrorKind::Unsupported);
    }
}
