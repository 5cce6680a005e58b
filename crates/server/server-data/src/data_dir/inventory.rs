//! [`Inventory`]: the content of a member's folders.
//!
//! Each command reads it once, and [`decisions`](super::decisions) derives the command's steps and its
//! advice from it. Reading changes nothing, and damage in the member's files does not make it fail.

use super::disk::{is_missing, is_mount_point, names_in, naming};
use super::fence::{FENCED_LOG, KEPT, PROMISE, promised_wal_dir};
use super::log_records::{self, DataSide, LogSide};
use super::replacement_names::{self, FolderName, HAD_DATA, NEW, OLD, PREFIX, SOURCE, WAL_DIR};
use super::{
    DataDir, ETCD_LOG, FILES, GUARD, IDENTITY, LOCK, MEMBER, MOVING, UPGRADED, checked,
    identity_of_newer_format, is_file_of_log,
};
use crate::read_only::{cluster_of, problem_of_log_in};
use driftless::internal::RealDisk;
use rustix::fs::{FlockOperation, fcntl_lock, flock};
use rustix::io::Errno;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// A running member locks one of these files, whether it runs Driftless or etcd.
pub(super) const LOCKED_FILES: [&str; 4] =
    [LOCK, "member/driftless/lock", "member/snap/db", "member/takeover/snap/db"];

/// The content of a data directory and of the folders of its log.
#[derive(Debug)]
pub struct Inventory {
    /// An absolute path.
    pub(super) root: PathBuf,
    /// The program to which the data belongs.
    pub stage: Stage,
    /// The cluster of the node, if it has a readable identity.
    pub(super) cluster_id: Option<u64>,
    pub(super) has_identity: bool,
    pub(super) is_in_use: bool,
    /// The entries of the directory that are the member's state.
    pub(super) own_names: Vec<String>,
    /// Whether the directory has files of the operator or of another program.
    pub(super) has_other_files: bool,
    /// The directory of the node's log, if the records name one.
    pub(super) named: Option<WalDir>,
    /// The option `--wal-dir`, unless it is inside the folder `member`.
    pub(super) given: Option<WalDir>,
    /// A `--wal-dir` inside the folder `member`, relative to that folder.
    pub(super) given_inside: Option<PathBuf>,
    pub(super) etcd_log: EtcdLog,
    pub(super) replacements: Vec<Replaced>,
    /// The folders of the member and of its log that are mount points.
    pub(super) mount_points: Vec<PathBuf>,
}

/// The state of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The directory does not exist.
    Missing,
    /// It has no data of a member.
    Empty,
    /// etcd can start.
    Etcd,
    /// A takeover has locked etcd out, and must still move etcd's log.
    Fencing,
    /// A takeover has locked etcd out, and has not moved etcd's files aside.
    Fenced,
    /// Driftless has its files in the folder `member`.
    Node,
    /// Driftless has its files where releases before 0.1.2 have them.
    ReleasedLayout,
    /// The move of those files into the folder `member` was interrupted.
    MovingFiles,
    /// A hand-back was interrupted.
    HandingBack,
    /// It has data of both programs.
    Mixed,
    /// It has the released layout, and the folder `member` does not match those files.
    MemberFolderChanged,
    /// The folder `member` points to files of the released layout that do not exist.
    FilesMissing,
}

/// The place of etcd's log, now or before the takeover.
#[derive(Debug, Default)]
pub(super) struct EtcdLog {
    /// Whether etcd has, or has had, its log in a `--wal-dir`.
    pub(super) is_outside: bool,
    /// That option, if the records have it.
    pub(super) wal_dir: Option<PathBuf>,
    /// The target of `member/wal`, if that is a link.
    pub(super) link: Option<PathBuf>,
}

/// The content of a `--wal-dir`.
#[derive(Clone, Debug)]
pub(super) struct WalDir {
    /// An absolute path.
    pub(super) path: PathBuf,
    pub(super) exists: bool,
    /// Whether the records name this directory, by any path.
    pub(super) is_named: bool,
    pub(super) log: NodeLog,
    /// Another data directory whose hand-back has written etcd's log here.
    pub(super) handed_back_in: Option<PathBuf>,
    pub(super) is_in_use: bool,
    pub(super) names: Vec<String>,
    /// The logs that replacements keep here.
    pub(super) set_aside: Vec<SetAside>,
}

/// The content of the folder `driftless` in a `--wal-dir`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum NodeLog {
    /// The folder does not exist.
    Missing,
    /// It has no segments.
    Empty,
    Own,
    /// The records name the log, but this copy of the data directory has last used it.
    SharedWith(PathBuf),
    /// The log belongs to this other data directory.
    UsedBy(PathBuf),
    /// The data directory has no data, and the log names no other directory.
    Orphaned,
    /// The log belongs to other data, whose directory is unknown or gone.
    Unknown,
    /// The records name another folder, and this log does not open, for this reason.
    Unusable(String),
    /// The records name the folder, and reading it fails with this error. The log may have moved since.
    Unreadable(String),
}

/// A folder in which a replacement keeps a log.
#[derive(Clone, Debug)]
pub(super) struct SetAside {
    pub(super) path: PathBuf,
    /// Whether it has the log of the data that is in place.
    pub(super) is_own: bool,
}

/// The folder of a replacement.
#[derive(Debug)]
pub(super) struct Replaced {
    pub(super) name: FolderName,
    /// An error concerns only the commands with this label.
    pub(super) content: Result<ReplacedContent, String>,
}

#[derive(Debug)]
pub(super) struct ReplacedContent {
    /// The description of the new data.
    pub(super) source: String,
    pub(super) wal_dir: Option<PathBuf>,
    /// Whether that directory has the folder of this replacement.
    pub(super) has_log_folder: bool,
    pub(super) is_old_deleted: bool,
    pub(super) has_old_log_outside: bool,
    /// The cluster of the data that is not in use.
    pub(super) kept_cluster_id: Option<u64>,
}

impl Stage {
    /// Whether the directory has the state of a member, whole or damaged.
    pub fn has_data(self) -> bool {
        !matches!(self, Self::Missing | Self::Empty)
    }
}

impl Inventory {
    /// Reads a data directory, the option `--wal-dir`, and the folder that the records name.
    pub fn read(root: &Path, wal_dir: Option<&Path>) -> io::Result<Self> {
        let root = std::path::absolute(root)?;
        let directory = DataDir::new(&root);
        let names = names_in(&root)?;
        let stage = stage_of(&directory)?;
        let files = files_of(&directory, stage);

        // The records name the directory of the node's log. Once a hand-back has moved that log aside, it is etcd's.
        let mut named = log_records::named_in(&files)?;
        let mut etcd_log = etcd_log_of(&directory, stage, &files)?;
        if stage == Stage::HandingBack && has_moved_log_aside(&directory) {
            etcd_log.wal_dir = named.take();
        }

        // A `--wal-dir` inside the folder `member` moves with that folder, and is not read separately.
        let wal_dir = wal_dir.map(std::path::absolute).transpose()?;
        let member = root.join(MEMBER);
        let given_inside =
            wal_dir.as_deref().and_then(|path| path.strip_prefix(&member).ok()).map(Path::to_owned);
        let given = if given_inside.is_some() { None } else { wal_dir };

        let (own_names, other_names): (Vec<_>, Vec<_>) =
            names.into_iter().partition(|name| is_own_name(name, stage));
        let replacements = other_names.iter().filter_map(|name| FolderName::parse(name));
        let replacements = replacements.map(|name| Replaced {
            content: read_replaced(&root, &name).map_err(|error| error.to_string()),
            name,
        });
        let log = given.as_ref().or(named.as_ref()).map(|path| path.join(log_records::FOLDER));
        let folders =
            own_names.iter().map(|name| root.join(name)).chain([root.join(FILES)]).chain(log);

        // The log may have moved away from the named directory, so only the given one must be readable.
        let records = Records {
            root: &root,
            files: &files,
            has_data: stage.has_data(),
            named: named.as_deref(),
            log_id: DataSide::read(&files).and_then(|record| record.log_id),
        };
        let named_content = named.as_deref().map(|path| {
            records.read_wal_dir(path).unwrap_or_else(|error| WalDir::unreadable(path, &error))
        });
        let given_content = given.as_deref().map(|path| records.read_wal_dir(path)).transpose()?;

        Ok(Self {
            stage,
            mount_points: folders.filter(|folder| is_mount_point(folder)).collect(),
            cluster_id: cluster_of(&files),
            has_identity: files.join(IDENTITY).exists(),
            is_in_use: LOCKED_FILES.iter().any(|name| is_locked(&root.join(name))),
            own_names,
            has_other_files: other_names
                .iter()
                .any(|name| is_foreign_name(&root, name, given.as_deref())),
            named: named_content,
            given: given_content,
            given_inside,
            etcd_log,
            replacements: replacements.collect(),
            root,
        })
    }
}

/// Whether a hand-back has moved aside both the node's folder and its segments in `--wal-dir`.
fn has_moved_log_aside(directory: &DataDir) -> bool {
    !directory.at(FILES).exists() && directory.last_kept().len() > 1
}

/// Whether this entry of a data directory is part of the member's state.
fn is_own_name(name: &str, stage: Stage) -> bool {
    let has_files_in_root =
        matches!(stage, Stage::ReleasedLayout | Stage::MovingFiles | Stage::MemberFolderChanged);
    [MEMBER, UPGRADED, IDENTITY].contains(&name)
        || has_files_in_root && (name == LOCK || is_file_of_log(name))
}

/// Whether an entry of `root` that is not the member's state belongs to the operator or to another program.
fn is_foreign_name(root: &Path, name: &str, wal_dir: Option<&Path>) -> bool {
    let has_log = wal_dir.is_some_and(|wal_dir| wal_dir.starts_with(root.join(name)));
    // `fixtures` has the certificates of --auto-tls, which outlive `member` as in etcd.
    name != "lost+found" && name != "fixtures" && !name.starts_with(PREFIX) && !has_log
}

impl WalDir {
    fn unreadable(path: &Path, error: &io::Error) -> Self {
        Self {
            path: path.to_owned(),
            exists: true,
            is_named: true,
            log: NodeLog::Unreadable(error.to_string()),
            handed_back_in: None,
            is_in_use: false,
            names: Vec::new(),
            set_aside: Vec::new(),
        }
    }
}

/// Several stages can match the files of a directory, so the order of the checks decides.
fn stage_of(directory: &DataDir) -> io::Result<Stage> {
    match directory.root.metadata() {
        Err(error) if is_missing(&error) => return Ok(Stage::Missing),
        found => found.map_err(naming(&directory.root))?,
    };
    // A folder that cannot be read must not look empty.
    names_in(&directory.at(MEMBER))?;

    // An interrupted step leaves files of two stages, so its mark decides first.
    if directory.is_handing_back() {
        return Ok(Stage::HandingBack);
    }
    if directory.at(UPGRADED).exists() && directory.at(MOVING).exists() {
        return Ok(Stage::MovingFiles);
    }

    if has_released_files(&directory.root)? {
        return Ok(stage_with_released_files(directory));
    }
    // In the released layout, `FILES` is a file that points to the root.
    if directory.at(FILES).is_file() {
        return Ok(Stage::FilesMissing);
    }

    if has_files_of_etcd(directory) {
        return Ok(stage_with_files_of_etcd(directory));
    }
    if directory.is_fenced() {
        return Ok(Stage::Fenced);
    }

    let left_by_refused_start = [LOCK, "snapshots", log_records::DATA_SIDE];
    let names = names_in(&directory.at(FILES))?;
    let has_data = names.iter().any(|name| !left_by_refused_start.contains(&name.as_str()));
    Ok(if has_data { Stage::Node } else { Stage::Empty })
}

/// The node's files are in the root. The folder `member` must then have no data, and must still belong to them.
fn stage_with_released_files(directory: &DataDir) -> Stage {
    let has_own_data = has_files_of_etcd(directory) || directory.at(FILES).is_dir();
    let is_removed_or_older = directory.at(UPGRADED).exists()
        && (!directory.at(FILES).exists() || directory.count(FILES) < directory.count(UPGRADED));
    if has_own_data || is_removed_or_older {
        Stage::MemberFolderChanged
    } else {
        Stage::ReleasedLayout
    }
}

fn stage_with_files_of_etcd(directory: &DataDir) -> Stage {
    let is_fenced = directory.is_fenced();
    // The fence is a file at `GUARD`. A folder there is etcd's.
    let has_etcd_beside_fence = is_fenced && directory.at(GUARD).is_dir();
    if directory.at(FILES).exists() || has_etcd_beside_fence {
        Stage::Mixed
    } else if is_fenced {
        Stage::Fencing
    } else {
        Stage::Etcd
    }
}

fn has_files_of_etcd(directory: &DataDir) -> bool {
    directory.at(GUARD).is_dir() || directory.has_log_of_etcd()
}

/// Whether the node's files are in `root` itself, as before release 0.1.2.
fn has_released_files(root: &Path) -> io::Result<bool> {
    let is_newer = fs::read(root.join(IDENTITY)).is_ok_and(|it| it == identity_of_newer_format());
    // Without its identity, the log is refused as damaged, and must not be overlooked.
    Ok(!is_newer
        && names_in(root)?.iter().any(|name| name == IDENTITY || name.starts_with("segment-")))
}

/// The folder with the records of the node.
fn files_of(directory: &DataDir, stage: Stage) -> PathBuf {
    let files = directory.at(FILES);
    match stage {
        Stage::ReleasedLayout => directory.root.clone(),
        Stage::HandingBack if !files.exists() => {
            directory.last_kept().into_iter().next().unwrap_or(files)
        }
        _ => files,
    }
}

fn etcd_log_of(directory: &DataDir, stage: Stage, files: &Path) -> io::Result<EtcdLog> {
    let link = directory.at(ETCD_LOG).read_link().ok().filter(|_| stage == Stage::Etcd);
    let is_outside = match stage {
        Stage::Etcd => names_in(&directory.at(ETCD_LOG))?.is_empty(),
        Stage::Fenced => names_in(&directory.at(FENCED_LOG))?.is_empty(),
        Stage::Node => directory.at(KEPT).exists() && !directory.has_kept_log_of_etcd(),
        Stage::HandingBack => true,
        _ => false,
    };
    let inside = DataSide::read(files).and_then(|record| record.wal_dir_inside);
    let inside = inside.map(|path| directory.at(MEMBER).join(path));
    let promised = match stage {
        Stage::Fenced => promised_wal_dir(&directory.at(PROMISE)),
        // An option inside `member` may have been dropped since.
        Stage::Node | Stage::HandingBack => promised_wal_dir(&directory.at(KEPT).join("vote"))
            .filter(|it| !it.starts_with(directory.at(MEMBER))),
        _ => None,
    };
    Ok(EtcdLog { is_outside, wal_dir: inside.or(promised), link })
}

/// The records of a member that tie a log to it.
struct Records<'a> {
    root: &'a Path,
    files: &'a Path,
    has_data: bool,
    named: Option<&'a Path>,
    log_id: Option<u64>,
}

impl Records<'_> {
    fn read_wal_dir(&self, path: &Path) -> io::Result<WalDir> {
        let names = names_in(path)?;
        let is_named = self.named.is_some_and(|named| is_same(named, path));
        let newest = names.iter().rfind(|name| is_file_of_etcd_log(name));
        let is_in_use = is_locked(&path.join(log_records::FOLDER))
            || newest.is_some_and(|name| is_locked_by_etcd(&path.join(name)));
        let kept = names.iter().filter(|name| name.starts_with(PREFIX));
        let kept = kept.flat_map(|name| [OLD, NEW].map(|side| path.join(name).join(side)));
        let set_aside =
            kept.filter(|it| !names_in(it).is_ok_and(|names| names.is_empty())).map(|path| {
                let id = LogSide::read(&path.join(log_records::FOLDER)).map(|it| it.log_id);
                SetAside { path, is_own: id.is_some() && id == self.log_id }
            });
        let mut handed_back = names.iter().filter(|name| name.starts_with("driftless.old"));
        Ok(WalDir {
            path: path.to_owned(),
            exists: path.is_dir(),
            is_named,
            log: self.read_log(path, is_named)?,
            handed_back_in: handed_back
                .find_map(|name| self.other_user(&path.join(name), &format!("{MEMBER}/{name}"))),
            is_in_use,
            set_aside: set_aside.collect(),
            names,
        })
    }

    fn read_log(&self, wal_dir: &Path, is_named: bool) -> io::Result<NodeLog> {
        let folder = wal_dir.join(log_records::FOLDER);
        let owner = LogSide::read(&folder);
        let has_other_id =
            owner.as_ref().zip(self.log_id).is_some_and(|(owner, id)| owner.log_id != id);
        let was_used_here = owner.is_none_or(|it| is_same(Path::new(&it.data_dir), self.root));
        Ok(match self.other_user(&folder, FILES) {
            _ if !folder.is_dir() => NodeLog::Missing,
            Some(user) if is_named && !has_other_id => NodeLog::SharedWith(user),
            Some(user) => NodeLog::UsedBy(user),
            None if log_records::segments_in(&folder)?.is_empty() => NodeLog::Empty,
            None if !self.has_data && was_used_here => NodeLog::Orphaned,
            None if self.named.is_none() || has_other_id => NodeLog::Unknown,
            None if is_named => NodeLog::Own,
            None => problem_of_log_in(self.files, &folder).map_or(NodeLog::Own, NodeLog::Unusable),
        })
    }

    /// The data directory that has last used the log in `folder`, if that is another one, and its folder `files`
    /// still names the log.
    fn other_user(&self, folder: &Path, files: &str) -> Option<PathBuf> {
        let LogSide { log_id, data_dir } = LogSide::read(folder)?;
        let (user, wal_dir) = (PathBuf::from(data_dir), folder.parent()?);
        let names_log = is_same(&log_records::named_in(&user.join(files)).ok()??, wal_dir)
            && DataSide::read(&user.join(files))?.log_id == Some(log_id);
        (names_log && !is_same(&user, self.root)).then_some(user)
    }
}

fn read_replaced(root: &Path, name: &FolderName) -> io::Result<ReplacedContent> {
    let folder = root.join(name.text());
    let read = |name| checked::read_text(&folder.join(name));
    let wal_dir = Some(read(WAL_DIR)?).filter(|text| !text.is_empty()).map(PathBuf::from);
    let old = DataDir::new(&folder.join(OLD));
    let (stage, files) = (stage_of(&old)?, old.at(FILES));
    let needs_etcd_log = matches!(stage, Stage::Etcd | Stage::Fenced)
        && etcd_log_of(&old, stage, &files)?.is_outside;
    Ok(ReplacedContent {
        source: read(SOURCE)?,
        has_log_folder: wal_dir
            .as_ref()
            .is_some_and(|it| replacement_names::log_folder(it, &name.label).exists()),
        wal_dir,
        is_old_deleted: stage == Stage::Missing
            || stage == Stage::Empty && folder.join(HAD_DATA).exists(),
        has_old_log_outside: needs_etcd_log || log_records::named_in(&files)?.is_some(),
        kept_cluster_id: cluster_of(&RealDisk::locate(&folder.join(name.kept_side()))),
    })
}

pub(super) fn is_file_of_etcd_log(name: &str) -> bool {
    Path::new(name).extension().is_some_and(|extension| extension == "wal")
}

fn is_same(one: &Path, other: &Path) -> bool {
    let inode = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    one == other || inode(one).is_some() && inode(one) == inode(other)
}

fn is_locked(path: &Path) -> bool {
    let Ok(file) = File::open(path) else { return false };
    let locked = flock(&file, FlockOperation::NonBlockingLockShared);
    // Closing would not unlock it while a new child process has a copy of the descriptor.
    let _ = flock(&file, FlockOperation::Unlock);
    locked == Err(Errno::WOULDBLOCK)
}

/// etcd locks the newest file of its log, with `fcntl` where it can.
fn is_locked_by_etcd(path: &Path) -> bool {
    let lock = |file: File| fcntl_lock(file, FlockOperation::NonBlockingLockShared);
    matches!(File::open(path).map(lock), Ok(Err(Errno::WOULDBLOCK | Errno::ACCESS)))
        || is_locked(path)
}
