//! The destinations of the log: standard streams, files, and the journal of systemd.

use super::rotation::RotatedFile;
use crate::config::{LogOutput, Rotation};
use log::Level;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::Path;

const JOURNAL_SOCKET: &str = "/run/systemd/journal/socket";

/// An open destination.
pub(super) enum Output {
    Stderr,
    File(File),
    Rotated(RotatedFile),
    Journal(UnixDatagram),
}

impl Output {
    pub(super) fn open(output: &LogOutput, rotation: Option<Rotation>) -> io::Result<Self> {
        match output {
            LogOutput::Stderr => Ok(Self::Stderr),
            LogOutput::Stdout => duplicate(io::stdout()).map(Self::File),
            LogOutput::Journal => UnixDatagram::unbound().map(Self::Journal),
            LogOutput::File(path) => {
                let opened = Self::file(path, rotation);
                let named = |error| io::Error::other(format!("{}: {error}", path.display()));
                opened.map_err(named)
            }
        }
    }

    fn file(path: &Path, rotation: Option<Rotation>) -> io::Result<Self> {
        let Some(rotation) = rotation else { return append_to(path).map(Self::File) };
        let path = std::path::absolute(path)?;
        path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        let file = append_to(&path)?;
        if path.starts_with("/dev") && !path.starts_with("/dev/shm") || !file.metadata()?.is_file()
        {
            return Ok(Self::File(file));
        }
        RotatedFile::new(path, file, rotation).map(Self::Rotated)
    }

    /// Writes a line, which ends with its only line break. As in etcd, standard error replaces a
    /// journal that cannot be reached.
    pub(super) fn write(&mut self, level: Level, line: &str) -> io::Result<()> {
        match self {
            Self::Stderr => io::stderr().write_all(line.as_bytes()),
            Self::File(file) => file.write_all(line.as_bytes()),
            Self::Rotated(file) => file.write(line),
            Self::Journal(socket) => {
                let priority = match level {
                    Level::Error => 3,
                    Level::Warn => 4,
                    Level::Info => 6,
                    Level::Debug | Level::Trace => 7,
                };
                let name = super::program_name();
                let entry =
                    format!("PRIORITY={priority}\nSYSLOG_IDENTIFIER={name}\nMESSAGE={line}");
                let sent = socket.send_to(entry.as_bytes(), JOURNAL_SOCKET);
                sent.map(drop).or_else(|_| Self::Stderr.write(level, line))
            }
        }
    }
}

/// Opens a file to append to it, and creates it for this user alone, because it names keys and users. The standard streams are not opened by
/// their paths, which fails if they are sockets, as under journald.
pub(crate) fn append_to(path: &Path) -> io::Result<File> {
    match path.to_str() {
        Some("/dev/stdout" | "/dev/fd/1" | "/proc/self/fd/1") => duplicate(io::stdout()),
        Some("/dev/stderr" | "/dev/fd/2" | "/proc/self/fd/2") => duplicate(io::stderr()),
        _ => OpenOptions::new().append(true).create(true).mode(0o600).open(path),
    }
}

fn duplicate(stream: impl AsFd) -> io::Result<File> {
    stream.as_fd().try_clone_to_owned().map(File::from)
}
