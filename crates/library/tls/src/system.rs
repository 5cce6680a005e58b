//! The calls that differ between operating systems.

use std::fs::Metadata;

/// The file that gives host names to addresses: hosts(5).
pub(crate) const HOSTS_FILE: &str =
    if cfg!(windows) { r"C:\Windows\System32\drivers\etc\hosts" } else { "/etc/hosts" };

/// Numbers that change when a file is written or replaced.
pub(crate) type FileVersion = [i128; 4];

/// The inode, the size, and the time of the last change.
#[cfg(unix)]
pub(crate) fn file_version(file: &Metadata) -> FileVersion {
    use std::os::unix::fs::MetadataExt;
    [file.ino().into(), file.size().into(), file.ctime().into(), file.ctime_nsec().into()]
}

/// The time of the creation, the size, and the time of the last write.
#[cfg(windows)]
pub(crate) fn file_version(file: &Metadata) -> FileVersion {
    use std::os::windows::fs::MetadataExt;
    [file.creation_time().into(), file.file_size().into(), file.last_write_time().into(), 0]
}
