//! The *mark* in an empty data directory tells an unchanged application how to start.
//!
//! It has the effect of [`Builder::replace_lost_disk`](crate::Builder::replace_lost_disk) or of
//! [`Builder::start_from`](crate::Builder::start_from), and is removed once the log exists.
//! A start that chooses its own ID leaves a mark too, its [`Intent`].

use super::protocol::AdminError::{self, Refused};
use crate::storage::backup_file;
use crate::storage::disk::{INTENT_PREFIX, START_FROM};
use crate::storage::export_file::{self, ExportFileError};
use crate::storage::restore::{Restoring, files_in};
use crate::system::{Directory, path_from_bytes};
use driftless_node::Report;
use driftless_node::codec::Versions;
use driftless_node::codec::frame::HelloRefusal;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

/// An empty file. The member never opens it, so its owner does not matter.
const REPLACE_DISK: &str = "replace-lost-disk";

/// Follows [`INTENT_PREFIX`] in the name of an empty file, and is followed by the checksum of the verified file. Earlier
/// releases read the whole mark as a path, but ignore and remove such a file.
const VERIFIED: &str = "restore-";

pub(crate) enum Mark {
    ReplaceDisk,
    StartFrom(PathBuf),
}

/// The way of a process into its cluster, which it stores before the cluster can list it. The mark is the name of an
/// empty file, so a crash leaves no part of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Intent {
    Bootstrap,
    /// The process joins under this ID.
    Join(u64),
}

/// Replaces the intent, and the mark of a replacement, which no longer applies.
pub(crate) fn write_intent(directory: &Path, intent: Intent) -> io::Result<()> {
    let name = match intent {
        Intent::Bootstrap => format!("{INTENT_PREFIX}bootstrap"),
        Intent::Join(id) => format!("{INTENT_PREFIX}join-as-{id}"),
    };
    let intents = intent_files(directory)?.into_iter().filter(|name| checksum_in(name).is_none());
    for old in intents.chain([REPLACE_DISK.to_owned()]) {
        match fs::remove_file(directory.join(old)) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    // Otherwise a power loss could keep both intents.
    Directory::open(directory)?.sync()?;
    File::create_new(directory.join(name))?.sync_all()?;
    Directory::open(directory)?.sync()
}

pub(crate) fn read_intent(directory: &Path) -> io::Result<Option<Intent>> {
    let parse = |name: &String| match name.strip_prefix(INTENT_PREFIX)? {
        "bootstrap" => Some(Intent::Bootstrap),
        other => other.strip_prefix("join-as-")?.parse().ok().map(Intent::Join),
    };
    Ok(intent_files(directory)?.iter().find_map(parse))
}

fn intent_files(directory: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        names.extend(entry?.file_name().into_string());
    }
    names.retain(|name| name.starts_with(INTENT_PREFIX));
    Ok(names)
}

/// Marks an empty `directory` as the replacement of a lost disk.
pub fn mark_as_replacement(directory: &Path) -> Result<(), AdminError> {
    write(directory, &[(REPLACE_DISK, &[])])
}

/// Verifies `file`, which is an export or a backup of hosts, and marks an empty `directory` to start from it.
/// Returns a description of the file.
pub fn mark_for_restore(directory: &Path, file: &Path) -> Result<String, AdminError> {
    let verify = || {
        let (description, checksum) = match export_file::read(file) {
            Ok((export, checksum)) => {
                let last = export.last.index.0;
                (
                    format!("an export after entry {last}, for a single cluster and not for hosts"),
                    checksum,
                )
            }
            Err(ExportFileError::NotAnExport) if export_file::is_plain_database(file)? => {
                let (_, checksum) = export_file::read_database(file, Versions::default())?;
                ("an SQLite database, which the member checks when it starts".to_owned(), checksum)
            }
            Err(ExportFileError::NotAnExport) => {
                let backup = backup_file::open(file)?;
                (backup.describe(), backup.id())
            }
            Err(error) => return Err(io::Error::other(error)),
        };
        Ok((file.canonicalize()?, description, checksum))
    };
    let (path, description, checksum) =
        verify().map_err(|error| Refused(format!("cannot restore {}: {error}", file.display())))?;

    let verified = format!("{INTENT_PREFIX}{VERIFIED}{checksum:x}");
    write(directory, &[(&verified, &[]), (START_FROM, path.as_os_str().as_encoded_bytes())])?;
    if is_replaced(directory, &path) {
        // The file has come from a machine whose clock is ahead.
        let date_mark = || {
            let mark = File::options().write(true).open(directory.join(START_FROM))?;
            mark.set_modified(path.metadata()?.modified()?)
        };
        date_mark()
            .map_err(|error| Refused(format!("cannot prepare {}: {error}", directory.display())))?;
    }
    Ok(description)
}

/// The checksum of the file that was verified for the mark. The command of release 0.2.0 records none.
pub(crate) fn verified_checksum(directory: &Path) -> io::Result<Option<u64>> {
    Ok(intent_files(directory)?.iter().find_map(|name| checksum_in(name)))
}

fn checksum_in(name: &str) -> Option<u64> {
    u64::from_str_radix(name.strip_prefix(INTENT_PREFIX)?.strip_prefix(VERIFIED)?, 16).ok()
}

/// Whether `file` was written after the mark that names it. This is all that release 0.2.0 records and checks.
pub(crate) fn is_replaced(directory: &Path, file: &Path) -> bool {
    let modified = |path: &Path| path.metadata().and_then(|it| it.modified()).ok();
    modified(&directory.join(START_FROM)).is_some_and(|marked| modified(file) > Some(marked))
}

/// Replaces any mark by these files, each with its content. The directory must exist, because only the operator knows its owner.
fn write(directory: &Path, files: &[(&str, &[u8])]) -> Result<(), AdminError> {
    let shown = directory.display();
    let failed = |error: io::Error| match error.kind() {
        ErrorKind::NotFound => Refused(format!(
            "{shown} does not exist: create it, with the user of the member as its owner"
        )),
        _ => Refused(format!("cannot prepare {shown}: {error}")),
    };
    let repeats_restore =
        files.iter().any(|(name, _)| *name == START_FROM) && Restoring::is_incomplete(directory);
    if !repeats_restore
        && files_in(directory).map_err(failed)?.iter().any(|file| !file.ends_with(REPLACE_DISK))
    {
        return Err(Refused(format!(
            "{shown} is not empty, so nothing was changed: stop the member, move the files away, \
             and repeat this command"
        )));
    }
    remove(directory);
    let create = |&(name, content): &(&str, &[u8])| {
        let mut mark = File::create_new(directory.join(name))?;
        mark.write_all(content)?;
        mark.sync_all()?;
        Directory::open(directory)?.sync()
    };
    files.iter().try_for_each(create).map_err(failed)
}

pub(crate) fn read(directory: &Path) -> io::Result<Option<Mark>> {
    if directory.join(START_FROM).exists() {
        return Ok(Some(Mark::StartFrom(path_from_bytes(fs::read(directory.join(START_FROM))?))));
    }
    Ok(directory.join(REPLACE_DISK).exists().then_some(Mark::ReplaceDisk))
}

/// To be called once the log exists. A mark that stays has no effect on a directory with a log.
pub(crate) fn remove(directory: &Path) {
    let intents = intent_files(directory).unwrap_or_default();
    for name in intents.iter().map(String::as_str).chain([REPLACE_DISK, START_FROM]) {
        let _ = fs::remove_file(directory.join(name));
    }
}

fn is_about_disk(report: &Report) -> bool {
    matches!(
        report,
        Report::PeerLostItsDisk { .. }
            | Report::RefusedBy { refusal: HelloRefusal::Incarnation, .. }
    )
}

/// The procedure, for the server log of a host that refuses a new disk or is refused with one.
pub(crate) fn hint_for_host(report: &Report) -> Option<&'static str> {
    is_about_disk(report).then_some(
        "a host that lost its disk must start on an empty directory, after `driftless app \
         replace-disk`; the other hosts then re-admit it by themselves",
    )
}

/// The procedure, for the server log of a single member that refuses a new disk or is refused with one.
pub(crate) fn hint(report: &Report) -> Option<&'static str> {
    is_about_disk(report).then_some(
        "a member that lost its disk must start on an empty directory, after `driftless app \
         replace-disk` or with `Builder::replace_lost_disk`; then run `driftless app readmit ID` on \
         another member, unless the leader has the option `readmit_lost_disks`",
    )
}
