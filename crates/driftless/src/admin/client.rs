//! The command's side of the admin socket. Its calls block.

use super::protocol::AdminError::{self, Negative, Refused, Unavailable};
use super::protocol::{DENIED, GREETING, Head, LINE_BYTES_MAX, Request};
use crate::handle::TIMEOUT;
use crate::storage::disk::{ADMIN_SOCKET, RealDisk};
use crate::storage::whole_file;
use crate::storage::{backup_file, export_file};
use crate::system::SocketFile;
use driftless_node::codec::BootstrapId;
use driftless_node::raft::Position;
use socket2::Socket;
use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

/// No text of a member is longer.
const TEXT_BYTES_MAX: u64 = 16 << 20;

/// Sends `request` to the member that runs in `directory`, and returns the text of its reply.
pub fn ask(directory: &Path, request: Request<'_>) -> Result<String, AdminError> {
    let (_, body) = send(directory, request)?;
    body.text().map_err(|error| explain(directory, &error))
}

/// The result of an [`export`].
#[derive(Debug)]
pub struct Exported {
    /// The last entry of the exported group, or `None` for a backup of all groups.
    pub last: Option<Position>,
    /// The new name of a file that was in the way.
    pub kept: Option<PathBuf>,
}

/// Sends a request for an export, and writes the reply to `file`, which belongs to the user of this process.
pub fn export(directory: &Path, request: Request<'_>, file: &Path) -> Result<Exported, AdminError> {
    let written = match send(directory, request)? {
        (Head::Export(last, agreed), body) => {
            let bootstrap = |mut body: Body| {
                let number = read_line(&mut body.stream).ok().and_then(|line| line.parse().ok());
                number.map_or_default(BootstrapId)
            };
            let kept = export_file::write_stream(file, (last, agreed), body, bootstrap);
            kept.map(|kept| Exported { last: Some(last), kept })
        }
        (Head::Backup, mut body) => {
            let write = |file: &File| {
                whole_file::copy(&mut body, file)?;
                read_reply(directory, body.stream).map(drop).map_err(io::Error::other)
            };
            backup_file::write(file, write).map(|kept| Exported { last: None, kept })
        }
        _ => return Err(explain(directory, &ErrorKind::InvalidData.into())),
    };
    written.map_err(|error| match error.downcast() {
        Ok(reported) => reported,
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => explain(directory, &error),
        Err(error) => Refused(format!("cannot export to {}: {error}", file.display())),
    })
}

fn send(directory: &Path, request: Request<'_>) -> Result<(Head, Body), AdminError> {
    read_reply(directory, connect(directory, request).map_err(|error| explain(directory, &error))?)
}

/// Returns the reply, unless it is an error.
fn read_reply(directory: &Path, mut stream: BufReader<Socket>) -> Result<(Head, Body), AdminError> {
    let failed = |error| explain(directory, &error);
    let head = Head::parse(&read_line(&mut stream).map_err(failed)?);
    let body = Body { stream, chunk_bytes: 0, has_ended: false };
    match head {
        Some(Head::Negative) => Err(Negative(body.text().map_err(failed)?)),
        Some(Head::Refused) => Err(Refused(body.text().map_err(failed)?)),
        Some(Head::Unavailable) => Err(Unavailable(body.text().map_err(failed)?)),
        Some(head) => Ok((head, body)),
        None => Err(failed(ErrorKind::InvalidData.into())),
    }
}

fn connect(directory: &Path, request: Request<'_>) -> io::Result<BufReader<Socket>> {
    let mut stream = BufReader::new(SocketFile::connect(directory, ADMIN_SOCKET, TIMEOUT)?);
    match &*read_line(&mut stream)? {
        GREETING => {}
        DENIED => return Err(ErrorKind::PermissionDenied.into()),
        _ => return Err(ErrorKind::InvalidData.into()),
    }
    stream.get_ref().set_read_timeout((!grows_with_state(request)).then_some(2 * TIMEOUT))?;
    stream.get_mut().write_all(format!("{request}\n").as_bytes())?;
    Ok(stream)
}

/// Whether the time for a request has no limit.
fn grows_with_state(request: Request<'_>) -> bool {
    match request {
        Request::InGroup(_, request) => Request::parse(request).is_some_and(grows_with_state),
        Request::Export
        | Request::ExportWithout(_)
        | Request::TryUpgrade
        | Request::CompleteUpgrade
        | Request::PlanRebalance
        | Request::Rebalance
        | Request::GrowGroups(_)
        | Request::Readmit(_)
        | Request::HandOver
        | Request::Drain(_)
        | Request::MoveGroup(..)
        | Request::PlanRecovery
        | Request::Recover(_) => true,
        _ => false,
    }
}

fn read_line(stream: &mut impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    match stream.take(LINE_BYTES_MAX).read_line(&mut line)? {
        0 => Err(ErrorKind::UnexpectedEof.into()),
        _ if line.pop() == Some('\n') => Ok(line),
        _ => Err(ErrorKind::InvalidData.into()),
    }
}

fn explain(directory: &Path, error: &io::Error) -> AdminError {
    let shown = directory.display();
    match error.kind() {
        ErrorKind::NotFound if RealDisk::locate(directory) != directory => Refused(format!(
            "{shown} belongs to `driftless serve`: use `driftless status` and `driftless member`"
        )),
        ErrorKind::NotFound | ErrorKind::NotADirectory if !RealDisk::is_at(directory) => {
            Refused(format!(
                "{shown} is not the data directory of a member, unless its first start still waits: see its log"
            ))
        }
        ErrorKind::NotFound => Unavailable(format!(
            "{shown} has no socket {ADMIN_SOCKET}: start the member. If it runs, its log says why it has no socket"
        )),
        ErrorKind::ConnectionRefused => {
            Unavailable(format!("the member in {shown} does not run: start it"))
        }
        ErrorKind::PermissionDenied => Refused(format!(
            "permission denied for {shown}: run this command as the user of the member, or as root"
        )),
        ErrorKind::WouldBlock | ErrorKind::TimedOut => Unavailable(format!(
            "the member in {shown} does not answer: check whether its process is suspended"
        )),
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => {
            Unavailable(format!("the member in {shown} closed the connection: see its log"))
        }
        ErrorKind::InvalidData => Refused(format!(
            "the reply of the member in {shown} is not understood: use a newer `driftless`"
        )),
        _ => Refused(format!("cannot reach the member in {shown}: {error}")),
    }
}

/// The chunks of a reply. If the connection ends before the last chunk, reading fails.
struct Body {
    stream: BufReader<Socket>,
    /// The unread part of the current chunk.
    chunk_bytes: usize,
    has_ended: bool,
}

impl Body {
    fn text(self) -> io::Result<String> {
        io::read_to_string(self.take(TEXT_BYTES_MAX))
    }
}

impl Read for Body {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.chunk_bytes == 0 && !self.has_ended {
            let mut length = [0; 4];
            self.stream.read_exact(&mut length)?;
            self.chunk_bytes = u32::from_le_bytes(length) as usize;
            self.has_ended = self.chunk_bytes == 0;
        }
        let bytes = self.chunk_bytes.min(buffer.len());
        self.stream.read_exact(&mut buffer[..bytes])?;
        self.chunk_bytes -= bytes;
        Ok(bytes)
    }
}
