//! The steps and the refusals of all commands, derived from an [`Inventory`] without I/O.

use super::inventory::{
    Inventory, NodeLog, Replaced, ReplacedContent, Stage, WalDir, is_file_of_etcd_log,
};
use super::log_records::{FOLDER, STAGED};
use super::replacement_names::{FolderName, OLD, Phase, log_folder};
use super::{ETCD_LOG, FILES, IDENTITY, MEMBER, Refusal, UPGRADED};
use std::io;
use std::path::{Path, PathBuf};

/// The step that brings the log of a member to the place that its options name.
pub(super) enum LogStep<'a> {
    /// The log stays in the data directory.
    Stay,
    /// The segments are copied to this `--wal-dir`.
    Copy(&'a Path),
    /// The copies are complete and recorded, and must still get their name.
    Rename(&'a Path),
    /// The log is there, and the data directory must name it.
    Record(&'a Path),
}

/// The start of a member.
impl Inventory {
    pub(super) fn log_step(&self) -> Result<LogStep<'_>, Refusal> {
        let (named, given) = match (&self.named, &self.given) {
            (Some(named), None) => return Err(Refusal::WalDir(named.path.clone())),
            (Some(named), Some(given)) => (named, given),
            (None, Some(given)) if self.stage != Stage::ReleasedLayout => {
                return self.check_no_log().map(|()| LogStep::Copy(&given.path));
            }
            (None, _) => return Ok(LogStep::Stay),
        };
        match given.log {
            NodeLog::Missing | NodeLog::Empty if given.is_named && given.has(STAGED) => {
                Ok(LogStep::Rename(&given.path))
            }
            // The first start has not created the log yet.
            NodeLog::Empty if given.is_named && !self.has_identity => {
                Ok(LogStep::Record(&given.path))
            }
            _ => given.check_own(named).map(|()| LogStep::Record(&given.path)),
        }
    }

    /// Refuses a `--wal-dir` that contains a log, for a member that has none there.
    pub fn check_no_log(&self) -> Result<(), Refusal> {
        let Some(given) = &self.given else { return Ok(()) };
        match &given.log {
            NodeLog::Missing | NodeLog::Empty => Ok(()),
            NodeLog::UsedBy(data_dir) => Err(given.used_by(data_dir)),
            _ => Err(Refusal::UnknownLog(given.folder())),
        }
    }

    /// A warning if the takeover would move the log off the disk that etcd uses for it.
    pub fn warning_of_takeover(&self) -> Option<String> {
        let target = self.etcd_log.link.as_ref().filter(|_| self.given.is_none())?.display();
        Some(format!(
            "member/wal is a link to {target}, but Driftless keeps its log in the data directory, and so \
             does etcd after a rollback. To keep the log on that disk, give both --wal-dir {target}"
        ))
    }

    /// The label of a replacement that was interrupted while it moved data.
    pub(super) fn unfinished(&self) -> Option<&str> {
        self.replacements.iter().find(|it| it.name.is_moving()).map(|it| it.name.label.as_str())
    }
}

/// The hand-back.
impl Inventory {
    /// Returns the directory for etcd's log.
    pub(super) fn check_hand_back(&self) -> Result<PathBuf, Refusal> {
        if let Some(label) = self.unfinished() {
            return Err(Refusal::Unfinished(label.to_owned()));
        }
        self.check_mounts_except(MEMBER)?;
        if let Some(named) = &self.named {
            if self.moved_log().is_none() && !named.has(STAGED) {
                named.check_own(named)?;
            }
            if let Some(given) = self.given.as_ref().filter(|it| !it.exists) {
                return Err(Refusal::NoDirectory(given.path.clone()));
            }
        }
        if self.given.as_ref().is_some_and(|it| !it.is_named && it.log != NodeLog::Own) {
            self.check_no_log()?;
        }
        let inside = self.given_inside.as_ref().map(|it| self.root.join(MEMBER).join(it));
        let option = self.given.as_ref().map(|it| it.path.clone()).or(inside);
        let recorded = self.named.as_ref().map(|it| &it.path).or(self.etcd_log.wal_dir.as_ref());
        Ok(option.or(recorded.cloned()).unwrap_or_else(|| self.root.join(ETCD_LOG)))
    }

    /// The `--wal-dir` from which a hand-back reads the node's log, if the records are not up to date.
    pub(super) fn log_to_place(&self) -> Option<&Path> {
        let staged = self.named.as_ref().filter(|it| it.has(STAGED));
        self.moved_log()
            .or(staged)
            .map(|it| it.path.as_path())
            .filter(|_| self.stage != Stage::HandingBack)
    }

    /// The label of a restore after which the data has kept its cluster ID, as with release 0.1.4. etcd would
    /// not keep out a member that has missed that restore, or its undo.
    pub fn restore_with_same_ids(&self) -> Option<&str> {
        let id = self.cluster_id?;
        // That release has recorded the ID only in this text.
        let has_same_id = |content: &ReplacedContent| {
            content.source.contains(&format!(" of cluster {id:x},"))
                && content.kept_cluster_id.is_none_or(|it| it == id)
        };
        let mut moved = self.replacements.iter().filter(|it| it.name.number > 0);
        moved.find(|it| it.content.as_ref().is_ok_and(has_same_id)).map(|it| it.name.label.as_str())
    }

    /// The option, if the operator has moved or copied the log there.
    fn moved_log(&self) -> Option<&WalDir> {
        let is_gone = self.named.as_ref().is_some_and(|named| named.log != NodeLog::Own);
        self.given.as_ref().filter(|given| is_gone && given.log == NodeLog::Own)
    }
}

/// The recovery from one survivor.
impl Inventory {
    /// Refuses a copy of a data directory that names the log of the original, because a recovery writes to the log.
    /// Returns the option `--wal-dir`, if the log has moved there.
    pub(super) fn check_recovery(&self) -> Result<Option<&Path>, Refusal> {
        let Some(named) = &self.named else { return self.check_no_log().map(|()| None) };
        if let Some(given) = self.given.as_ref().filter(|it| !it.is_named) {
            return given.check_own(named).map(|()| Some(given.path.as_path()));
        }
        match &named.log {
            NodeLog::SharedWith(data_dir) | NodeLog::UsedBy(data_dir) => {
                Err(named.used_by(data_dir))
            }
            _ => Ok(None),
        }
    }
}

/// Replacements and their undo.
impl Inventory {
    /// Refuses paths that are probably mistyped.
    pub(super) fn check_paths(&self) -> Result<(), Refusal> {
        self.check_data_dir()?;
        match &self.given {
            Some(given) if !given.exists && self.named.is_none() => {
                Err(Refusal::NoDirectory(given.path.clone()))
            }
            _ => Ok(()),
        }
    }

    /// A restore may create its directories, unless it would take a log that may be another member's.
    pub(super) fn check_paths_of_restore(&self) -> Result<(), Refusal> {
        let takes_log = self.given.as_ref().is_some_and(|it| it.log == NodeLog::Orphaned);
        if takes_log { self.check_data_dir() } else { Ok(()) }
    }

    fn check_data_dir(&self) -> Result<(), Refusal> {
        let has_had_member =
            self.own_names.iter().any(|it| it == MEMBER) || !self.replacements.is_empty();
        match self.stage {
            Stage::Missing => Err(Refusal::NoDirectory(self.root.clone())),
            Stage::Empty if self.has_other_files && !has_had_member => Err(Refusal::NoMember),
            _ => Ok(()),
        }
    }

    pub(super) fn replaced(&self, label: &str) -> Option<&Replaced> {
        self.replacements.iter().find(|it| it.name.label == label)
    }

    /// Refuses to move data that another replacement has put in place.
    pub(super) fn check_order(&self, label: &str) -> Result<(), Refusal> {
        if let Some(other) = self.unfinished().filter(|it| *it != label) {
            return Err(Refusal::Unfinished(other.to_owned()));
        }
        let number = self.replaced(label).map_or(0, |it| it.name.number);
        let done = self.replacements.iter().map(|it| &it.name).filter(|it| it.phase == Phase::Done);
        match done.max_by_key(|it| it.number) {
            Some(last) if number > 0 && last.number > number => {
                Err(Refusal::Superseded(last.label.clone()))
            }
            _ => Ok(()),
        }
    }

    /// Refuses to move only a part of the data. Returns the directory of the log, if that moves too.
    pub(super) fn check_move(&self, label: &str) -> Result<Option<&WalDir>, Refusal> {
        self.check_order(label)?;
        let Some(Replaced { name, content }) = self.replaced(label).filter(|it| it.name.number > 0)
        else {
            return self.check_beginning(label);
        };
        let content = content.as_ref().map_err(|error| io::Error::other(error.clone()))?;
        if name.is_moving() {
            self.check_continuation(label, content)
        } else {
            self.check_undo(name, content)
        }
    }

    fn check_beginning(&self, label: &str) -> Result<Option<&WalDir>, Refusal> {
        self.check_mounts_except(FILES)?;
        self.check_log_of_node()?;
        self.check_log_of_etcd()?;
        match self.given.iter().flat_map(|it| it.set_aside_under(label)).next() {
            Some(folder) => Err(Refusal::LabelHasLog(folder.to_owned())),
            None => Ok(self.given.as_ref()),
        }
    }

    fn check_continuation(
        &self,
        label: &str,
        content: &ReplacedContent,
    ) -> Result<Option<&WalDir>, Refusal> {
        let named = self.named.as_ref().map(|it| &it.path);
        let Some(needed) = content.wal_dir.as_ref().or(named) else { return Ok(None) };
        let wal_dir = self.place_of_kept_logs(needed, label, content)?;
        wal_dir.check_is_mounted(label).map(|()| Some(wal_dir))
    }

    fn check_undo(
        &self,
        name: &FolderName,
        content: &ReplacedContent,
    ) -> Result<Option<&WalDir>, Refusal> {
        if content.is_old_deleted {
            return Err(Refusal::OldDataMissing(self.root.join(name.text()).join(OLD)));
        }
        self.check_mounts_except(FILES)?;
        self.check_log_of_node()?;
        self.check_log_of_etcd()?;
        let Some(needed) = &content.wal_dir else { return Ok(self.given.as_ref()) };
        let wal_dir = self.place_of_kept_logs(needed, &name.label, content)?;
        let old = log_folder(&wal_dir.path, &name.label).join(OLD);
        if content.has_old_log_outside && wal_dir.set_aside.iter().all(|it| it.path != old) {
            return Err(Refusal::OldLogMissing(old));
        }
        wal_dir.check_is_mounted(&name.label).map(|()| Some(wal_dir))
    }

    /// The option, if it is the `--wal-dir` of this replacement, or the place to which the operator has moved that.
    fn place_of_kept_logs(
        &self,
        needed: &Path,
        label: &str,
        content: &ReplacedContent,
    ) -> Result<&WalDir, Refusal> {
        let is_new_place = |it: &WalDir| {
            !content.has_log_folder
                && it.check_is_mounted(label).is_ok()
                && !matches!(it.log, NodeLog::UsedBy(_))
        };
        let given =
            self.given.as_ref().filter(|it| it.path == needed || it.is_named || is_new_place(it));
        given.ok_or_else(|| Refusal::WalDir(needed.to_owned()))
    }

    /// Refuses mount points, except at the folder that the command does not rename.
    fn check_mounts_except(&self, name: &str) -> Result<(), Refusal> {
        let found = self.mount_points.iter().find(|it| **it != self.root.join(name));
        found.map_or(Ok(()), |folder| Err(Refusal::MountPoint(folder.clone())))
    }

    /// The log must move with its data. An empty folder `driftless` is the operator's statement that it is lost.
    fn check_log_of_node(&self) -> Result<(), Refusal> {
        let named = match (&self.named, &self.given) {
            (None, Some(given)) if given.log == NodeLog::Orphaned => return Ok(()),
            (None, _) => return self.check_no_log(),
            (Some(_), _) if self.moved_log().is_some() => return Ok(()),
            // The record may be damaged.
            (Some(named), Some(given)) if !named.exists && given.log == NodeLog::Empty => {
                return Ok(());
            }
            (Some(named), _) => named,
        };
        match named.check_own(named) {
            Err(Refusal::LogMissing { .. }) if named.has(FOLDER) || named.has(STAGED) => {}
            Err(Refusal::LogMissing { .. }) => {
                let given =
                    self.given.as_ref().filter(|it| !named.exists && it.log == NodeLog::Missing);
                return Err(Refusal::VolumeMissing(given.unwrap_or(named).folder()));
            }
            checked => checked?,
        }
        let is_given = self.given.as_ref().is_some_and(|it| it.is_named);
        if is_given { Ok(()) } else { Err(Refusal::WalDir(named.path.clone())) }
    }

    fn check_log_of_etcd(&self) -> Result<(), Refusal> {
        if !self.needs_etcd_log_outside() || self.given_inside.is_some() {
            return Ok(());
        }
        match (&self.given, &self.etcd_log.wal_dir) {
            (None, Some(promised)) => Err(Refusal::WalDir(promised.clone())),
            (None, None) => Err(Refusal::EtcdWalDir(self.root.join(ETCD_LOG))),
            (Some(given @ WalDir { handed_back_in: Some(data_dir), .. }), _) => {
                Err(Refusal::LogOfOther { folder: given.path.clone(), data_dir: data_dir.clone() })
            }
            (Some(given), _) if given.has(FOLDER) || given.etcd_files().next().is_some() => Ok(()),
            (Some(given), _) => Err(Refusal::VolumeMissing(given.folder())),
        }
    }

    fn needs_etcd_log_outside(&self) -> bool {
        self.etcd_log.is_outside && matches!(self.stage, Stage::Etcd | Stage::Fenced)
    }

    /// Refuses to move files that a program uses.
    pub(super) fn check_stopped(&self, wal_dir: Option<&WalDir>) -> Result<(), Refusal> {
        match wal_dir {
            _ if self.is_in_use => Err(Refusal::Running),
            Some(it) if it.is_in_use => Err(Refusal::LogInUse(it.path.clone())),
            _ => Ok(()),
        }
    }

    /// The entries of a `--wal-dir` that belong to the data in place.
    pub(super) fn names_of_log(&self, wal_dir: &WalDir) -> Vec<String> {
        let has_own_folder =
            matches!(wal_dir.log, NodeLog::Own | NodeLog::Empty | NodeLog::Orphaned);
        // An interrupted takeover or hand-back leaves files of etcd beside the node's log.
        let is_recorded = wal_dir.is_named || self.etcd_log.wal_dir.as_ref() == Some(&wal_dir.path);
        let has_etcd_log = self.needs_etcd_log_outside() || self.etcd_log.is_outside && is_recorded;
        let is_own = |name: &&String| {
            *name == FOLDER && has_own_folder
                || *name == STAGED
                || has_etcd_log && is_file_of_etcd_log(name)
        };
        wal_dir.names.iter().filter(is_own).cloned().collect()
    }

    /// The entries of the data directory in two groups. The second one shows that the log and the first one are
    /// the member's, so it moves last.
    pub(super) fn names_of_data(&self) -> [Vec<String>; 2] {
        let is_evidence = |name: &String| {
            [MEMBER, UPGRADED, IDENTITY].contains(&name.as_str()) || name.starts_with("segment-")
        };
        let (last, first) = self.own_names.iter().cloned().partition(is_evidence);
        [first, last]
    }
}

impl WalDir {
    fn folder(&self) -> PathBuf {
        self.path.join(FOLDER)
    }

    fn has(&self, name: &str) -> bool {
        self.names.iter().any(|it| it == name)
    }

    fn etcd_files(&self) -> impl Iterator<Item = &String> {
        self.names.iter().filter(|name| is_file_of_etcd_log(name))
    }

    fn set_aside_under(&self, label: &str) -> impl Iterator<Item = &Path> {
        let folder = log_folder(&self.path, label);
        self.set_aside.iter().map(|it| it.path.as_path()).filter(move |it| it.starts_with(&folder))
    }

    /// A replacement creates its folder here before it moves data.
    fn check_is_mounted(&self, label: &str) -> Result<(), Refusal> {
        let folder = log_folder(&self.path, label);
        let has_folder = self.names.iter().any(|name| folder.ends_with(name));
        if has_folder { Ok(()) } else { Err(Refusal::VolumeMissing(folder)) }
    }

    fn used_by(&self, data_dir: &Path) -> Refusal {
        Refusal::LogOfOther { folder: self.folder(), data_dir: data_dir.to_owned() }
    }

    /// Fails unless this directory has the log of a member whose records name the directory `named`.
    fn check_own(&self, named: &Self) -> Result<(), Refusal> {
        let (wanted, recorded) = (self.folder(), named.folder());
        Err(match (&self.log, self.set_aside.iter().find(|it| it.is_own)) {
            (NodeLog::Own, _) => return Ok(()),
            (NodeLog::SharedWith(data_dir) | NodeLog::UsedBy(data_dir), _) => {
                self.used_by(data_dir)
            }
            (NodeLog::Unreadable(error), _) => io::Error::other(error.clone()).into(),
            (_, Some(kept)) => {
                Refusal::LogSetAside { found: kept.path.join(FOLDER), folder: wanted }
            }
            (NodeLog::Missing | NodeLog::Empty, None) => Refusal::LogMissing { wanted, recorded },
            (NodeLog::Orphaned | NodeLog::Unknown, None) => Refusal::UnknownLog(wanted),
            (NodeLog::Unusable(problem), None) => {
                Refusal::LogUnusable { wanted, recorded, problem: problem.clone() }
            }
        })
    }
}
