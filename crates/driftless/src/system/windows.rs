//! Windows: the same items as the other files have for Unix systems.

use driftless_node::log::OpenError;
use socket2::{Socket, TcpKeepalive};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::net::SocketAddr;
use std::os::windows::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;

/// Waits for Ctrl-C. From the first poll on, it does not end the process.
pub(crate) use tokio::signal::ctrl_c as stop_signal;

/// `CreateFileW` opens a directory only with this flag.
const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;
/// `FILE_APPEND_DATA`, which has this name and meaning for a directory.
const FILE_ADD_SUBDIRECTORY: u32 = 4;
const FILE_SHARE_READ: u32 = 1;
const FILE_SHARE_DELETE: u32 = 4;
const ERROR_SHARING_VIOLATION: i32 = 32;

/// The time since some fixed moment. `Instant` uses `QueryPerformanceCounter`, which includes the time
/// during which the machine sleeps or hibernates.
pub(crate) fn uptime() -> Duration {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    ORIGIN.elapsed()
}

/// Options for reading and writing a file. A new file inherits the permissions of its directory.
pub(crate) fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(true);
    options
}

/// Creates a directory, which inherits the permissions of its parent.
pub(crate) fn create_private_directory(path: &Path) -> io::Result<()> {
    fs::create_dir(path)
}

/// The path that a file has recorded as these bytes.
#[expect(clippy::needless_pass_by_value, reason = "Unix systems keep the bytes")]
pub(crate) fn path_from_bytes(bytes: Vec<u8>) -> PathBuf {
    String::from_utf8_lossy(&bytes).into_owned().into()
}

/// A process has no limit that matters.
pub(crate) fn open_files_max() -> u64 {
    u64::MAX
}

/// Does nothing. Only Linux takes this hint.
pub(crate) fn drop_cache(_file: &File, _offset: u64) {}

/// Connections in the state TIME_WAIT do not occupy a port. `SO_REUSEADDR` would let two members listen
/// on one port.
pub(crate) fn reuse_port(_socket: &Socket, is_shared: bool) -> io::Result<()> {
    if is_shared { Err(unsupported("a port cannot be shared")) } else { Ok(()) }
}

/// Closes an idle connection after ten unanswered probes, the default of Windows.
#[expect(clippy::needless_pass_by_value, reason = "Unix systems add to the options")]
pub(crate) fn keep_alive(socket: &Socket, times: TcpKeepalive, _probes: u32) -> io::Result<()> {
    socket.set_tcp_keepalive(&times)
}

/// The system's own limit applies.
#[expect(clippy::unnecessary_wraps, reason = "the call of Linux can fail")]
pub(crate) fn limit_retransmission(_socket: &Socket, _limit: Duration) -> io::Result<()> {
    Ok(())
}

/// Reads and writes at an offset. Unlike on Unix systems, they move the position of the file.
pub(crate) trait FileExt {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
}

impl FileExt for File {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let mut done = 0;
        while done < buffer.len() {
            match self.seek_read(&mut buffer[done..], offset + done as u64)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                bytes => done += bytes,
            }
        }
        Ok(())
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut done = 0;
        while done < bytes.len() {
            match self.seek_write(&bytes[done..], offset + done as u64)? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                bytes => done += bytes,
            }
        }
        Ok(())
    }
}

/// An open directory.
#[derive(Debug)]
pub(crate) struct Directory {
    file: File,
    path: PathBuf,
}

impl Directory {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        // A flush needs the right to write or to append (`NtFlushBuffersFileEx`). In the root of a drive,
        // an ordinary user has only the second.
        let file = match open_directory(path, private_file()) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                open_directory(path, only_for_subdirectories())?
            }
            opened => opened?,
        };
        Ok(Self { file, path: std::path::absolute(path)? })
    }

    /// Makes creations, renames and removals in the directory durable. A file system that cannot do
    /// that returns an error.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.file.sync_all()
    }

    /// The free space of its volume.
    pub(crate) fn available_bytes(&self) -> io::Result<u64> {
        fs4::available_space(&self.path)
    }

    #[expect(clippy::unused_self, reason = "only the server keeps its log in another folder")]
    pub(crate) fn is_on_device_of(&self, _other: &Self) -> io::Result<bool> {
        Err(unsupported("the log cannot have a folder of its own"))
    }

    #[expect(clippy::unused_self, reason = "only the server keeps its log in another folder")]
    pub(crate) fn lock(&self) -> Result<Lock, OpenError> {
        Err(unsupported("the log cannot have a folder of its own").into())
    }
}

fn open_directory(path: &Path, mut options: OpenOptions) -> io::Result<File> {
    options.custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path)
}

fn only_for_subdirectories() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.access_mode(FILE_ADD_SUBDIRECTORY);
    options
}

/// An exclusive lock: a file that is open for writing, and shared only with readers. The system closes
/// it when the process ends, and child processes do not inherit it.
#[derive(Debug)]
pub(crate) struct Lock {
    _file: File,
}

impl Lock {
    /// Locks the file at `path`, and creates it if necessary.
    pub(crate) fn of_file(path: &Path) -> Result<Self, OpenError> {
        let mut options = private_file();
        options.create(true).truncate(false).share_mode(FILE_SHARE_READ | FILE_SHARE_DELETE);
        match options.open(path) {
            Ok(file) => Ok(Self { _file: file }),
            Err(error) if error.raw_os_error() == Some(ERROR_SHARING_VIOLATION) => {
                Err(OpenError::Locked)
            }
            Err(error) => Err(error.into()),
        }
    }
}

// Tokio has no Unix sockets on Windows. Opening one fails, so no value of these types exists.

/// A Unix socket that listens.
#[derive(Debug)]
pub enum UnixListener {}

pub(crate) enum SocketFile {}

pub(crate) type UnixStream = TcpStream;

/// Fails, because there are no Unix sockets.
pub fn bind_unix(_path: &Path) -> io::Result<UnixListener> {
    Err(no_unix_sockets())
}

pub(crate) async fn connect_unix(_path: &str) -> io::Result<TcpStream> {
    Err(no_unix_sockets())
}

pub(crate) fn as_stream(_stream: UnixStream) -> io::Result<TcpStream> {
    Err(no_unix_sockets())
}

pub(crate) fn is_of_owner_or_root(_stream: &UnixStream) -> io::Result<bool> {
    Err(no_unix_sockets())
}

impl UnixListener {
    #[expect(clippy::needless_pass_by_value, reason = "the signature is that of Tokio")]
    pub(crate) fn from_std(bound: Self) -> io::Result<Self> {
        match bound {}
    }

    pub(crate) fn poll_accept(
        &self,
        _context: &mut Context<'_>,
    ) -> Poll<io::Result<(UnixStream, SocketAddr)>> {
        match *self {}
    }
}

impl SocketFile {
    pub(crate) fn bind(_directory: &Path, _name: &str) -> io::Result<(Self, UnixListener)> {
        Err(no_unix_sockets())
    }

    pub(crate) fn connect(_directory: &Path, _name: &str, _wait: Duration) -> io::Result<Socket> {
        Err(no_unix_sockets())
    }
}

fn no_unix_sockets() -> io::Error {
    unsupported("Driftless has no Unix sockets")
}

fn unsupported(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, format!("{what} on Windows"))
}

#[cfg(test)]
mod tests {
    use super::{only_for_subdirectories, open_directory};
    use crate::net::listen::PeerListener;

    #[test]
    fn a_directory_is_synced_with_only_the_right_to_add_subdirectories() {
        let directory = tempfile::tempdir().unwrap();
        open_directory(directory.path(), only_for_subdirectories()).unwrap().sync_all().unwrap();
    }

    #[tokio::test]
    async fn a_unix_socket_is_refused_with_its_reason() {
        let refused = PeerListener::bind("unix://peer.sock", None).map(drop).unwrap_err();
        assert!(refused.to_string().contains("no Unix sockets on Windows"), "{refused}");
    }
}
