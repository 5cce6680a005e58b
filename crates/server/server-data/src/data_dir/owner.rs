//! Gives the files that root writes into a data directory to the user who runs the member.
//!
//! That user can change the directory meanwhile. So no link below it is followed, and a file with
//! several names is left alone: both could lead to other files of root.

use super::replacement_names::PREFIX;
use super::{FILES, LOCK, MEMBER, UPGRADED, is_file_of_log};
use driftless::internal::RealDisk;
use rustix::fs::{CWD, Dir, Mode, OFlags, openat};
use rustix::io::Errno;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};

/// The user of a data directory, determined before root writes into it.
pub struct Owner {
    user: u32,
    group: u32,
    root: PathBuf,
    data_dir: Place,
    log_folder: Option<Place>,
}

/// A directory that may be missing: its nearest ancestor that exists, and the path from there.
struct Place {
    existing: File,
    missing: PathBuf,
}

impl Owner {
    /// The owner of the folder `member`, or else of the directory, or of the ancestor in which it will be
    /// created. `None` if that is root, or if this process does not run as root.
    pub fn of(root: &Path, wal_dir: Option<&Path>) -> Option<Self> {
        let data_dir = Place::of(root).filter(|_| rustix::process::geteuid().is_root())?;
        let candidates = [root.join(MEMBER).symlink_metadata(), data_dir.existing.metadata()];
        let owner = candidates.into_iter().flatten().find(|it| it.uid() != 0)?;
        let log_folder = wal_dir.and_then(Place::of).map(|Place { existing, missing }| Place {
            existing,
            missing: missing.join(super::log_records::FOLDER),
        });
        let (user, group, root) = (owner.uid(), owner.gid(), root.to_owned());
        Some(Self { user, group, root, data_dir, log_folder })
    }

    /// The owner as in [`Self::of`], but only if a member of that user has run in the directory.
    pub fn of_member(root: &Path, wal_dir: Option<&Path>) -> Option<Self> {
        root.join(MEMBER).symlink_metadata().ok().filter(|it| it.uid() != 0)?;
        Self::of(root, wal_dir)
    }

    /// Gives the member's files and the directories that were created for them to the owner. The error
    /// names the remedy.
    pub fn restore(&self) -> io::Result<()> {
        self.give_all().map_err(|error| {
            let (user, group, root) = (self.user, self.group, self.root.display());
            io::Error::other(format!(
                "cannot give the new files to the owner of {root}: {error}. Run `chown -R \
                 {user}:{group}` on the data directory and on --wal-dir"
            ))
        })
    }

    fn give_all(&self) -> io::Result<()> {
        if let Some(root) = self.give_created(&self.data_dir)? {
            let is_ours = |name: &str| {
                [MEMBER, LOCK, UPGRADED, "fixtures"].contains(&name)
                    || is_file_of_log(name)
                    || name.starts_with(PREFIX)
            };
            self.give_entries(&root, &is_ours)?;
        }
        if let Some(place) = self.log_folder.as_ref().filter(|it| it.missing.iter().count() == 1) {
            self.give_entries(&place.existing, &|name| name.starts_with(PREFIX))?;
        }
        let named = self.log_folder.as_ref().map(|place| self.give_created(place)).transpose()?;
        // The user can write this record, so only the files of a log count in the folder that it names.
        let recorded = RealDisk::log_folder(&self.root.join(FILES)).ok().flatten();
        let recorded = recorded.and_then(|path| open(CWD, path.as_os_str()).ok().flatten());
        let recorded = recorded.filter(|it| it.metadata().is_ok_and(|it| it.uid() == self.user));
        let is_in_log =
            |name: &str| RealDisk::is_segment(name) || name == super::log_records::LOG_SIDE;
        let mut folders = named.flatten().into_iter().chain(recorded);
        folders.try_for_each(|folder| self.give_entries(&folder, &is_in_log))
    }

    /// Returns the directory, unless it is still missing.
    fn give_created(&self, place: &Place) -> io::Result<Option<File>> {
        let mut directory = place.existing.try_clone()?;
        for name in &place.missing {
            let Some(created) = open(&directory, name)?.filter(|_| name != "..") else {
                return Ok(None);
            };
            self.give(&created)?;
            directory = created;
        }
        Ok(Some(directory))
    }

    /// Gives away the entries with these names, and everything below them.
    fn give_entries(&self, directory: &File, is_ours: &dyn Fn(&str) -> bool) -> io::Result<()> {
        for entry in Dir::read_from(directory)? {
            let entry = entry?;
            let name = OsStr::from_bytes(entry.file_name().to_bytes());
            if name != "."
                && name != ".."
                && is_ours(&name.to_string_lossy())
                && let Some(file) = open(directory, name)?
            {
                self.give(&file)?;
                if file.metadata()?.is_dir() {
                    self.give_entries(&file, &|_| true)?;
                }
            }
        }
        Ok(())
    }

    fn give(&self, file: &File) -> io::Result<()> {
        let found = file.metadata()?;
        if found.uid() == 0 && (found.is_dir() || found.is_file() && found.nlink() == 1) {
            fchown(file, Some(self.user), Some(self.group))?;
            file.sync_all()?;
        }
        Ok(())
    }
}

impl Place {
    fn of(path: &Path) -> Option<Self> {
        let path = std::path::absolute(path).ok()?;
        let existing = path.ancestors().find(|it| it.is_dir())?;
        let missing = path.strip_prefix(existing).ok()?.to_owned();
        Some(Self { existing: File::open(existing).ok()?, missing })
    }
}

/// `None` for a missing file, a symbolic link or a socket.
fn open(directory: impl AsFd, name: &OsStr) -> io::Result<Option<File>> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    match openat(directory, name, flags, Mode::empty()) {
        Ok(file) => Ok(Some(file.into())),
        Err(Errno::NOENT | Errno::LOOP | Errno::NXIO) => Ok(None),
        Err(error) => Err(error.into()),
    }
}
