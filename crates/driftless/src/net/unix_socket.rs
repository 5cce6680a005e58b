//! Unix sockets, for members that run on one machine.

use driftless_url::{Scheme, split_scheme};
use socket2::{Domain, SockAddr, Socket, Type};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use tokio::net::TcpStream;

/// A Unix socket that accepts connections. Its file is removed when this is dropped.
#[derive(Debug)]
pub(crate) struct UnixPeerListener {
    pub(crate) listener: tokio::net::UnixListener,
    path: PathBuf,
}

/// Listens at this path, without blocking. The socket file of a killed process is replaced; any
/// other file stays, and is an error.
pub fn bind_unix(path: &Path) -> io::Result<UnixListener> {
    // Ordinary files refuse connections too.
    let is_socket = std::fs::symlink_metadata(path).is_ok_and(|it| it.file_type().is_socket());
    if is_socket
        && UnixStream::connect(path)
            .is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    {
        std::fs::remove_file(path)?;
    }
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.bind(&SockAddr::unix(path)?)?;
    // The kernel reduces the backlog to its maximum.
    socket.listen(i32::MAX)?;
    socket.set_nonblocking(true)?;
    Ok(OwnedFd::from(socket).into())
}

/// The path in a `unix://` or `unixs://` URL; `None` for other addresses.
pub(crate) fn unix_path(address: &str) -> Option<&str> {
    let (scheme, path) = split_scheme(address);
    matches!(scheme, Scheme::Unix { .. }).then_some(path)
}

/// Connects to the socket at `path`.
pub(crate) async fn connect_unix(path: &str) -> io::Result<TcpStream> {
    as_stream(tokio::net::UnixStream::connect(path).await?)
}

/// Links use connected sockets of both kinds in the same way: they read, write and shut down. So
/// there is one type for them.
pub(crate) fn as_stream(stream: tokio::net::UnixStream) -> io::Result<TcpStream> {
    TcpStream::from_std(OwnedFd::from(stream.into_std()?).into())
}

/// Whether this is a Unix socket, which has no TCP options and no address.
pub(crate) fn is_unix(stream: &TcpStream) -> bool {
    stream.local_addr().is_err()
}

impl UnixPeerListener {
    pub(crate) fn bind(path: &str) -> io::Result<Self> {
        let path = PathBuf::from(path);
        let listener = tokio::net::UnixListener::from_std(bind_unix(&path)?)?;
        Ok(Self { listener, path })
    }
}

impl Drop for UnixPeerListener {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_socket_of_a_killed_process_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        // Its file stays when it is closed, as after a kill.
        drop(bind_unix(&path).unwrap());
        let running = bind_unix(&path).unwrap();
        assert_eq!(bind_unix(&path).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        drop(running);

        let file = directory.path().join("file");
        std::fs::write(&file, "data").unwrap();
        assert_eq!(bind_unix(&file).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        assert_eq!(std::fs::read(&file).unwrap(), b"data");
    }
}
