//! [`Replacement`]: replaces the data of a member by restored data or by none, and undoes that
//! (docs/operators/backup.md).
//!
//! ```text
//! replacement.LABEL.NUMBER.PHASE/source     what the new data was created from
//! replacement.LABEL.NUMBER.PHASE/wal-dir    the option of that name
//! replacement.LABEL.NUMBER.PHASE/old/       the data from before, while the new data is in use
//! replacement.LABEL.NUMBER.PHASE/new/       the new data, while it is not in use
//! WAL_DIR/replacement.LABEL/{old,new}/      the same for the log
//! ```
//!
//! The name of the folder is the whole record of the progress. So only renames follow the preparation,
//! and an undo needs no disk space. The numbers order the replacements of one directory without a clock.

use super::disk::{copy, create_directory, create_file, remove, rename, sync};
use super::{ETCD_LOG, FILES, GUARD, LOCK, MEMBER, Owner, UPGRADED, is_file_of_log, log_dir};
use driftless::RealDisk;
use rustix::fs::{FlockOperation, flock};
use sha1::{Digest as _, Sha1};
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

pub(super) const PREFIX: &str = "replacement.";
const OLD: &str = "old";
const NEW: &str = "new";
const SOURCE: &str = "source";
const WAL_DIR: &str = "wal-dir";

/// The progress of a replacement. No member starts during the four phases that move data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Incomplete,
    Prepared,
    OldOut,
    NewIn,
    Done,
    NewOut,
    OldIn,
    Undone,
}

const PHASES: [(Phase, &str); 8] = [
    (Phase::Incomplete, "incomplete"),
    (Phase::Prepared, "prepared"),
    (Phase::OldOut, "old-out"),
    (Phase::NewIn, "new-in"),
    (Phase::Done, "done"),
    (Phase::NewOut, "new-out"),
    (Phase::OldIn, "old-in"),
    (Phase::Undone, "undone"),
];

/// The name of a replacement's folder.
#[derive(Clone)]
struct Record {
    label: String,
    /// 0 until data is moved.
    number: u64,
    phase: Phase,
}

/// Why a replacement or its undo does not continue.
#[derive(Debug, thiserror::Error)]
pub enum ReplacementError {
    /// A member uses the data.
    #[error("a member still runs in this directory: stop it, and repeat the command")]
    Running,
    /// Another replacement was interrupted.
    #[error(
        "the replacement {0} was interrupted: first repeat its command, or run `driftless data undo {0}`"
    )]
    Unfinished(String),
    /// A later replacement is in effect.
    #[error(
        "the data was replaced again later, under the label {0}. To return to earlier data, first run \
         `driftless data undo {0}`. To replace the data again, choose a new label"
    )]
    Superseded(String),
    /// The label was used for other data.
    #[error(
        "the label {label} was already used with another source or other options ({recorded}): repeat \
         that command, run `driftless data undo {label}`, or choose a new label"
    )]
    OtherSource {
        /// The label.
        label: String,
        /// The description of that data.
        recorded: String,
    },
    /// The label was used, and its undo has begun.
    #[error("the replacement {0} was undone: to begin again, choose a new label")]
    Undone(String),
    /// The option `--wal-dir` is missing or wrong.
    #[error("the log of this member is in {0}: repeat the command with --wal-dir {0}")]
    WalDir(PathBuf),
    /// The option `--wal-dir` is missing, and only etcd knows its value.
    #[error("the log of etcd is not in this directory: repeat the command with etcd's --wal-dir")]
    EtcdWalDir,
    /// The old data cannot be used without its log.
    #[error(
        "the log of the old data is missing in {0}, so nothing was changed. etcd empties its --wal-dir \
         when it starts without data. Restore that folder, or keep the present data"
    )]
    LogMissing(PathBuf),
    /// A file operation failed.
    #[error("{0}. Fix the cause, and repeat the command")]
    Io(#[from] io::Error),
}

/// The effect of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It has moved data.
    Changed,
    /// An earlier call had finished.
    AlreadyFinished,
    /// There is nothing to undo, because no data was moved under this label.
    NeverReplaced,
}

/// One replacement in a data directory, which is locked against other replacements and hand-backs.
pub struct Replacement {
    root: PathBuf,
    wal_dir: Option<PathBuf>,
    record: Record,
    others: Vec<Record>,
    _lock: File,
}

impl Replacement {
    /// Finds the replacement with this label, which must be [valid](Self::parse_label).
    pub fn open(
        root: &Path,
        wal_dir: Option<&Path>,
        label: &str,
    ) -> Result<Self, ReplacementError> {
        let root = std::path::absolute(root)?;
        create_directory(&root)?;
        let lock = File::open(&root)?;
        flock(&lock, FlockOperation::NonBlockingLockExclusive)
            .map_err(|_| io::Error::other("another process has locked the directory"))?;
        // An earlier call may have been killed before its phase, or the directory, was durable.
        sync(&root)?;
        if let Some(parent) = root.parent().filter(|parent| File::open(parent).is_ok()) {
            sync(parent)?;
        }
        let wal_dir = wal_dir.map(std::path::absolute).transpose()?;
        let wal_dir = wal_dir.filter(|it| !it.starts_with(root.join(MEMBER)));
        let (mut own, others): (Vec<_>, _) =
            records_in(&root)?.into_iter().partition(|it| it.label == label);
        let new = Record { label: label.to_owned(), number: 0, phase: Phase::Incomplete };
        Ok(Self { root, wal_dir, record: own.pop().unwrap_or(new), others, _lock: lock })
    }

    /// Accepts a label that can be part of a file name.
    pub fn parse_label(text: &str) -> Result<String, &'static str> {
        let is_allowed = |it: char| it.is_ascii_alphanumeric() || "-_:".contains(it);
        let is_valid = (1..=64).contains(&text.len()) && text.chars().all(is_allowed);
        is_valid.then(|| text.to_owned()).ok_or("use 1 to 64 letters, digits, `-`, `_` or `:`")
    }

    /// Describes a file by its content, for [`Self::begin`].
    pub fn describe_file(path: &Path) -> io::Result<String> {
        let (mut file, mut digest) = (io::BufReader::new(File::open(path)?), Sha1::new());
        while let bytes @ [_, ..] = io::BufRead::fill_buf(&mut file)? {
            let count = bytes.len();
            digest.update(bytes);
            io::BufRead::consume(&mut file, count);
        }
        let digest = digest.finalize().iter().map(|it| format!("{it:02x}")).collect::<Vec<_>>();
        Ok(format!("the file with the SHA-1 {}", digest.concat()))
    }

    /// Returns the data directory in which the caller is to create the new data from `source`, unless an
    /// earlier call has done that. The member may still run.
    pub fn begin(&mut self, source: &str) -> Result<Option<PathBuf>, ReplacementError> {
        if self.record.phase == Phase::Undone {
            return Err(ReplacementError::Undone(self.record.label.clone()));
        }
        self.check()?;
        let (label, recorded) = (self.record.label.clone(), self.read(SOURCE)?);
        match self.record.phase {
            Phase::Incomplete => {}
            Phase::Prepared if recorded != source || self.read(WAL_DIR)? != self.wal_text() => {}
            Phase::NewOut | Phase::OldIn => return Err(ReplacementError::Undone(label)),
            _ if recorded == source => return Ok(None),
            _ => return Err(ReplacementError::OtherSource { label, recorded }),
        }
        self.discard()?;
        for side in [OLD, NEW] {
            create_directory(&self.folder().join(side))?;
        }
        for (name, text) in [(SOURCE, source), (WAL_DIR, &self.wal_text())] {
            let path = self.folder().join(name);
            copy(&mut text.as_bytes(), &mut create_file(&path)?)?;
            sync(&path)?;
        }
        sync(&self.folder())?;
        Ok(Some(self.folder().join(NEW)))
    }

    /// To be called when the new data is durable.
    pub fn prepared(&mut self) -> Result<(), ReplacementError> {
        // The folder `member` may be all that names the owner, and it is about to move.
        Owner::of(&self.root, None).as_ref().map_or(Ok(()), Owner::restore)?;
        Ok(self.advance(Phase::Prepared)?)
    }

    /// Puts the prepared data in place of the old data.
    pub fn finish(&mut self) -> Result<Outcome, ReplacementError> {
        if self.record.phase == Phase::Done {
            return Ok(Outcome::AlreadyFinished);
        }
        let _locks = self.lock_data()?;
        if self.record.phase == Phase::Prepared {
            for place in self.places().iter().filter(|place| place.live.is_dir()) {
                [OLD, NEW].iter().try_for_each(|side| create_directory(&place.kept.join(side)))?;
            }
            self.advance(Phase::OldOut)?;
        }
        if self.record.phase == Phase::OldOut {
            self.places().iter().try_for_each(|place| place.move_out(OLD))?;
            self.advance(Phase::NewIn)?;
        }
        assert_eq!(self.record.phase, Phase::NewIn, "`begin` and `prepared` come first");
        self.places().iter().try_for_each(|place| place.move_in(NEW))?;
        self.advance(Phase::Done)?;
        Ok(Outcome::Changed)
    }

    /// Puts the old data back, from any phase.
    pub fn undo(&mut self) -> Result<Outcome, ReplacementError> {
        match self.record.phase {
            Phase::Incomplete | Phase::Prepared => {
                self.discard()?;
                return Ok(Outcome::NeverReplaced);
            }
            Phase::Undone => return Ok(Outcome::AlreadyFinished),
            _ => self.check()?,
        }
        let _locks = self.lock_data()?;
        if let (Phase::Done, [data, log]) = (self.record.phase, &self.places()[..])
            && has_log_elsewhere(&data.kept.join(OLD))
            && !log.kept.exists()
        {
            return Err(ReplacementError::LogMissing(log.kept.clone()));
        }
        if matches!(self.record.phase, Phase::NewIn | Phase::Done | Phase::NewOut) {
            self.advance(Phase::NewOut)?;
            self.places().iter().try_for_each(|place| place.move_out(NEW))?;
        }
        self.advance(Phase::OldIn)?;
        self.places().iter().try_for_each(|place| place.move_in(OLD))?;
        self.advance(Phase::Undone)?;
        Ok(Outcome::Changed)
    }

    /// The folders with the data that is not in use: the old data, or after an undo the new data.
    pub fn kept(&self) -> Vec<PathBuf> {
        let side = if self.record.phase == Phase::Undone { NEW } else { OLD };
        let folders = self.places().into_iter().map(|place| place.kept.join(side));
        folders.filter(|folder| names_in(folder).is_ok_and(|it| !it.is_empty())).collect()
    }

    /// Whether the new data is in use.
    pub fn is_done(&self) -> bool {
        self.record.phase == Phase::Done
    }

    /// The labels of the other replacements in this directory.
    pub fn other_labels(&self) -> Vec<&str> {
        self.others.iter().map(|it| it.label.as_str()).collect()
    }

    /// Refuses to move data that another replacement has put in place, or only a part of the data.
    fn check(&self) -> Result<(), ReplacementError> {
        if let Some(other) = self.others.iter().find(|it| it.is_moving()) {
            return Err(ReplacementError::Unfinished(other.label.clone()));
        }
        let has_moved = self.record.number > 0;
        let done = self.others.iter().filter(|it| it.phase == Phase::Done);
        if let Some(last) = done.max_by_key(|it| it.number)
            && has_moved
            && last.number > self.record.number
        {
            return Err(ReplacementError::Superseded(last.label.clone()));
        }
        let is_etcd = self.root.join(GUARD).is_dir();
        if !has_moved && self.wal_dir.is_none() && is_etcd && has_log_elsewhere(&self.root) {
            return Err(ReplacementError::EtcdWalDir);
        }
        let given = self.read(WAL_DIR)?;
        let given = (has_moved && !given.is_empty()).then(|| PathBuf::from(given));
        // A log that is lost with its disk does not matter.
        let log = RealDisk::log_folder(&self.root.join(FILES)).ok().flatten();
        let in_use = log.filter(|it| it.exists()).and_then(|it| Some(it.parent()?.to_owned()));
        match in_use.or(given) {
            Some(needed) if self.wal_dir.as_ref() != Some(&needed) => {
                Err(ReplacementError::WalDir(needed))
            }
            _ => Ok(()),
        }
    }

    /// Takes the locks that a running member holds, whether it runs Driftless or etcd.
    fn lock_data(&self) -> Result<Vec<File>, ReplacementError> {
        let mut paths = vec![self.root.join(LOCK), self.root.join(GUARD).join("db")];
        paths.extend(self.wal_dir.iter().map(|it| it.join(log_dir::FOLDER)));
        let mut folders = vec![self.root.join(MEMBER)];
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder).into_iter().flatten() {
                let entry = entry?;
                if entry.file_type()?.is_dir() {
                    folders.push(entry.path());
                } else if entry.file_name() == LOCK || entry.file_name() == "db" {
                    paths.push(entry.path());
                }
            }
        }
        paths.retain(|path| path.is_file() || path.is_dir());
        paths.sort();
        paths.dedup();
        let lock = |path| {
            let file = File::open(path)?;
            let locked = flock(&file, FlockOperation::NonBlockingLockExclusive);
            locked.map(|()| file).map_err(|_| ReplacementError::Running)
        };
        paths.iter().map(lock).collect()
    }

    /// Deletes new data that was never in use.
    fn discard(&mut self) -> io::Result<()> {
        assert_eq!(self.record.number, 0, "the folder has no old data");
        self.advance(Phase::Incomplete)?;
        remove(&self.folder())?;
        sync(&self.root)
    }

    fn advance(&mut self, phase: Phase) -> io::Result<()> {
        let mut next = Record { phase, ..self.record.clone() };
        if phase == Phase::OldOut {
            next.number = self.others.iter().map(|it| it.number).max().unwrap_or(0) + 1;
        }
        if phase != self.record.phase {
            // An earlier call may have been killed after it had moved data.
            self.places().iter().try_for_each(Place::sync)?;
            rename(&self.folder(), &self.root.join(next.name()))?;
            self.record = next;
        }
        sync(&self.root)
    }

    fn places(&self) -> Vec<Place> {
        let data = Place { live: self.root.clone(), kept: self.folder(), is_data };
        let log = self.wal_dir.iter().map(|live| {
            let kept = live.join(format!("{PREFIX}{}", self.record.label));
            Place { live: live.clone(), kept, is_data: is_log }
        });
        [data].into_iter().chain(log).collect()
    }

    fn folder(&self) -> PathBuf {
        self.root.join(self.record.name())
    }

    fn wal_text(&self) -> String {
        self.wal_dir.as_ref().map(|it| it.to_string_lossy().into_owned()).unwrap_or_default()
    }

    fn read(&self, name: &str) -> io::Result<String> {
        match fs::read(self.folder().join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
            bytes => Ok(String::from_utf8_lossy(&bytes?).into_owned()),
        }
    }
}

/// The label of a replacement that was interrupted while it moved the data of this directory.
pub(super) fn unfinished_in(root: &Path) -> Option<String> {
    records_in(root).ok()?.into_iter().find(Record::is_moving).map(|it| it.label)
}

/// Whether the data in this directory, of either program, has its log in a `--wal-dir`.
fn has_log_elsewhere(root: &Path) -> bool {
    root.join(GUARD).is_dir() && names_in(&root.join(ETCD_LOG)).is_ok_and(|names| names.is_empty())
        || root.join(FILES).join(RealDisk::LOG_FOLDER).exists()
}

/// The data directory or the directory of the log.
struct Place {
    live: PathBuf,
    kept: PathBuf,
    /// Whether an entry of `live` belongs to the state of the member.
    is_data: fn(&str) -> bool,
}

/// Earlier releases have their files beside the folder `member`.
fn is_data(name: &str) -> bool {
    [MEMBER, LOCK, UPGRADED].contains(&name) || is_file_of_log(name)
}

/// The log of Driftless, one that is on its way there, and the log of etcd.
fn is_log(name: &str) -> bool {
    name.strip_suffix(".new").unwrap_or(name) == log_dir::FOLDER
        || Path::new(name).extension().is_some_and(|it| it.as_bytes() == b"wal")
}

impl Place {
    fn move_out(&self, side: &str) -> io::Result<()> {
        self.move_data(&self.live, &self.kept.join(side))
    }

    fn move_in(&self, side: &str) -> io::Result<()> {
        self.move_data(&self.kept.join(side), &self.live)
    }

    fn move_data(&self, from: &Path, to: &Path) -> io::Result<()> {
        // Root must not follow a link that the user of the member has put here.
        if [&self.kept, &self.kept.join(OLD), &self.kept.join(NEW)].iter().any(|it| it.is_symlink())
        {
            return Err(io::Error::other(format!("{} has a symbolic link", self.kept.display())));
        }
        for name in names_in(from)?.iter().filter(|name| (self.is_data)(name)) {
            create_directory(to)?;
            let (from, to) = (from.join(name), to.join(name));
            let renamed = match to.symlink_metadata() {
                Ok(_) => Err(io::ErrorKind::AlreadyExists.into()),
                Err(_) => rename(&from, &to),
            };
            renamed.map_err(|error| {
                let text = format!("cannot rename {} to {}: {error}", from.display(), to.display());
                io::Error::new(error.kind(), text)
            })?;
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let folders = [&self.kept.join(OLD), &self.kept.join(NEW), &self.kept, &self.live];
        folders.into_iter().filter(|it| it.is_dir()).try_for_each(|folder| sync(folder))
    }
}

impl Record {
    fn parse(name: &str) -> Option<Self> {
        let [label, number, phase] = *name.strip_prefix(PREFIX)?.split('.').collect::<Vec<_>>()
        else {
            return None;
        };
        let (phase, _) = PHASES.into_iter().find(|(_, name)| *name == phase)?;
        Some(Self { label: label.to_owned(), number: number.parse().ok()?, phase })
    }

    fn name(&self) -> String {
        let (_, phase) = PHASES.iter().find(|(it, _)| *it == self.phase).expect("all are listed");
        format!("{PREFIX}{}.{}.{phase}", self.label, self.number)
    }

    fn is_moving(&self) -> bool {
        matches!(self.phase, Phase::OldOut | Phase::NewIn | Phase::NewOut | Phase::OldIn)
    }
}

fn records_in(root: &Path) -> io::Result<Vec<Record>> {
    Ok(names_in(root)?.iter().filter_map(|name| Record::parse(name)).collect())
}

/// The sorted names in a folder, which may be missing.
fn names_in(folder: &Path) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut names = Vec::new();
    for entry in entries {
        names.extend(entry?.file_name().into_string());
    }
    names.sort();
    Ok(names)
}
