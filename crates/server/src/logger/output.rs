//! The destinations of the log: standard streams, files, and the journal of systemd.

use crate::config::{LogOutput, Rotation};
use file_rotate::compression::Compression;
use file_rotate::suffix::{AppendTimestamp, FileLimit};
use file_rotate::{ContentLimit, FileRotate};
use log::Level;
use std::fs::{File, OpenOptions};
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::Path;

const JOURNAL_SOCKET: &str = "/run/systemd/journal/socket";

/// An open destination.
pub(super) enum Output {
    Stderr,
    File(File),
    Rotated(Box<FileRotate<AppendTimestamp>>),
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
        let Some(rotation) = rotation else { return append_to(path, 0o644).map(Self::File) };
        let path = std::path::absolute(path)?;
        path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        // `FileRotate` does not report that it cannot open the file.
        let file = append_to(&path, 0o600)?;
        if path.starts_with("/dev") && !path.starts_with("/dev/shm") || !file.metadata()?.is_file()
        {
            return Ok(Self::File(file));
        }
        let limit = match (rotation.backups, rotation.age_days) {
            (0, 0) => FileLimit::Unlimited,
            // Dates cannot be arbitrarily old.
            (0, days) => FileLimit::Age(chrono::Duration::days(days.min(36_500).into())),
            (backups, _) => FileLimit::MaxFiles(backups as usize),
        };
        let mut options = OpenOptions::new();
        options.read(true).append(true).create(true).mode(0o600);
        Ok(Self::Rotated(Box::new(FileRotate::new(
            path,
            AppendTimestamp::default(limit),
            ContentLimit::BytesSurpassed(rotation.size_bytes),
            if rotation.compress { Compression::OnRotate(0) } else { Compression::None },
            Some(options),
        ))))
    }

    pub(super) fn is_terminal(&self) -> bool {
        match self {
            Self::Stderr => io::stderr().is_terminal(),
            Self::File(file) => file.is_terminal(),
            Self::Rotated(_) | Self::Journal(_) => false,
        }
    }

    /// Writes a line, which ends with its only line break. As in etcd, standard error replaces a
    /// journal that cannot be reached.
    pub(super) fn write(&mut self, level: Level, line: &str) -> io::Result<()> {
        match self {
            Self::Stderr => io::stderr().write_all(line.as_bytes()),
            Self::File(file) => file.write_all(line.as_bytes()),
            Self::Rotated(file) => file.write_all(line.as_bytes()),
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

/// Opens a file to append to it, and creates it with `mode`. The standard streams are not opened by
/// their paths, which fails if they are sockets, as under journald.
pub(crate) fn append_to(path: &Path, mode: u32) -> io::Result<File> {
    match path.to_str() {
        Some("/dev/stdout" | "/dev/fd/1" | "/proc/self/fd/1") => duplicate(io::stdout()),
        Some("/dev/stderr" | "/dev/fd/2" | "/proc/self/fd/2") => duplicate(io::stderr()),
        _ => OpenOptions::new().append(true).create(true).mode(mode).open(path),
    }
}

fn duplicate(stream: impl AsFd) -> io::Result<File> {
    stream.as_fd().try_clone_to_owned().map(File::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rotation_keeps_whole_lines_and_a_limited_number_of_files() {
        let directory = tempfile::tempdir().unwrap();
        let rotation = Rotation { size_bytes: 100, age_days: 0, backups: 2, compress: false };
        let mut output = Output::file(&directory.path().join("a/log"), Some(rotation)).unwrap();
        for _ in 0..100 {
            output.write(Level::Info, "a whole line\n").unwrap();
        }
        let files: Vec<_> = directory.path().join("a").read_dir().unwrap().collect();
        assert_eq!(files.len(), 3);
        for file in files {
            let text = std::fs::read_to_string(file.unwrap().path()).unwrap();
            assert!(text.len() < 120 && text.lines().all(|line| line == "a whole line"), "{text}");
        }
    }
}
