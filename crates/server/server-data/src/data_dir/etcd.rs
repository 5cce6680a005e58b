//! A data directory of etcd, while Driftless takes it over (docs/operators/migration.md).
//!
//! ```text
//! member/snap/, member/wal/       etcd can start
//! member/takeover/{snap,wal}/     fenced: `member/snap` is a file, so etcd refuses to start
//! member/takeover/vote            what the member has promised since (`takeover.rs`)
//! member/etcd/                    the same folder, once the takeover has ended for this member
//! ```

use super::disk::try_lock;
use super::disk::{create_directory, exchange, is_mount_point, names_in, remove, rename, sync};
use super::fence::{FENCED_DATABASE, FENCED_LOG, KEPT, PROMISE, TAKEOVER};
use super::inventory::is_file_of_etcd_log;
use super::{DataDir, DataDirError, ETCD_LOG, GUARD, GUARD_TEXT, Inventory, MEMBER, Stage};
use driftless::OpenError;
use driftless_takeover::Position;
use rustix::fs::{Access, access};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// A data directory whose state is in the files of etcd, or may still return to them.
pub struct EtcdDir(pub(super) DataDir);

impl EtcdDir {
    /// `None` if the directory has no data, or if its takeover has ended. Completes an interrupted fence.
    pub fn find(root: &Path) -> Result<Option<Self>, DataDirError> {
        let this = Self(DataDir::new(root));
        match DataDir::stage_for_start(root)? {
            Stage::Etcd => return Ok(Some(this)),
            Stage::Fencing => {}
            Stage::Fenced if !this.has_ended().map_err(DataDirError::Open)? => {}
            stage => return DataDir::open_at(root, stage).map(|_| None),
        }
        let keep_node = |()| if this.0.files().exists() { Ok(()) } else { this.0.keep_node() };
        let completed = this.fence().and_then(keep_node);
        completed.map_err(|error| DataDirError::Open(error.into()))?;
        Ok(Some(this))
    }

    /// Release 0.1.2 has no record of its takeover, which ends when the member has a node.
    fn has_ended(&self) -> Result<bool, OpenError> {
        let node = self.node_log(Position::default())?;
        Ok(self.has_node()? && node.is_none_or(|node| node.is_committed()))
    }

    /// The directory, if etcd can start in it. Nothing is changed.
    pub fn unchanged(inventory: &Inventory) -> Option<Self> {
        (inventory.stage == Stage::Etcd).then(|| Self(DataDir::new(&inventory.root)))
    }

    /// Whether etcd cannot start here any more.
    pub fn is_fenced(&self) -> bool {
        self.0.is_fenced()
    }

    /// The folders that may have etcd's log from before the last takeover.
    pub fn earlier_logs(&self, wal_dir: Option<&Path>) -> Vec<PathBuf> {
        let outdated = self.0.has_outdated_takeover().then(|| self.0.at(FENCED_LOG));
        let kept = [Some(self.0.at(KEPT).join("wal")), wal_dir.map(|it| it.join("etcd"))];
        outdated.into_iter().chain(kept.into_iter().flatten()).collect()
    }

    /// The record of this member. It is empty if the file is damaged, which [`EtcdDir::files`] reports.
    pub fn record(&self) -> super::Record {
        self.0.record().unwrap_or_default()
    }

    /// The directory of the node's log and snapshots.
    pub fn node_files(&self) -> PathBuf {
        self.0.files()
    }

    /// The folder with etcd's database.
    pub fn database(&self) -> PathBuf {
        self.0.at(if self.is_fenced() { FENCED_DATABASE } else { GUARD })
    }

    /// The folder with etcd's log. `wal_dir` may spell out the default.
    pub fn log(&self, wal_dir: Option<&Path>) -> PathBuf {
        let absolute = |path: &Path| std::path::absolute(path).ok();
        let below_default = |path: &Path| {
            Some(absolute(path)?.strip_prefix(absolute(&self.0.at(ETCD_LOG))?).ok()?.to_owned())
        };
        let default = self.0.at(if self.is_fenced() { FENCED_LOG } else { ETCD_LOG });
        match wal_dir.map(|path| (path, below_default(path))) {
            Some((other, None)) => other.to_owned(),
            Some((_, Some(below))) => default.components().chain(below.components()).collect(),
            None => default,
        }
    }

    /// The folder for temporary files.
    pub fn member(&self) -> PathBuf {
        self.0.at(MEMBER)
    }

    /// Checks that the fence can move etcd's folders.
    pub fn check_movable(&self) -> io::Result<()> {
        for folder in [GUARD, ETCD_LOG].map(|name| self.0.at(name)).iter().filter(|it| it.is_dir())
        {
            let is_mounted = is_mount_point(folder)
                || folder.symlink_metadata()?.dev() != self.member().metadata()?.dev();
            if is_mounted || folder.read_link().is_ok_and(|target| target.is_relative()) {
                return Err(io::Error::other(format!(
                    "{} is a mount point or a relative link, and cannot be moved: make it a link to \
                     an absolute path, or use --wal-dir for the log",
                    folder.display()
                )));
            }
            for folder in [folder, &self.member()] {
                access(folder, Access::WRITE_OK).map_err(|error| {
                    let text = format!("{}: {error}. Run Driftless as its owner", folder.display());
                    io::Error::new(error.kind(), text)
                })?;
            }
        }
        Ok(())
    }

    /// Makes the log durable, although etcd may have been killed.
    pub fn sync_log(log: &Path) -> io::Result<()> {
        log_files(log)?.iter().try_for_each(|file| sync(&log.join(file)))?;
        sync(log)
    }

    /// Makes sure durably that etcd cannot start here. Every step can be repeated.
    pub fn fence(&self) -> io::Result<()> {
        let at = |name| self.0.at(name);
        if !self.is_fenced() {
            self.clear_takeover()?;
            self.0.write(FENCED_DATABASE, GUARD_TEXT)?;
            // An earlier call may have been killed before the folder was durable.
            self.sync()?;
            exchange(&at(GUARD), &at(FENCED_DATABASE))?;
        }
        self.0.write(GUARD, GUARD_TEXT)?;
        self.sync()?;
        // A node creates the folder again, without files.
        if self.0.has_log_of_etcd() {
            rename(&at(ETCD_LOG), &at(FENCED_LOG))?;
        }
        self.sync()
    }

    /// Keeps both programs out. Fails while one of them uses etcd's files.
    pub(crate) fn lock(&self) -> io::Result<fs::File> {
        let lock = try_lock(&self.database().join("db"))?;
        lock.ok_or_else(|| io::Error::other("the member is running: stop it first"))
    }

    /// Lets etcd start again. Its log must contain all promises of the member, and the node must have no
    /// files. Every step can be repeated.
    pub fn remove_fence(&self) -> io::Result<()> {
        let at = |name| self.0.at(name);
        if self.is_fenced() {
            remove(&at(PROMISE))?;
            if at(FENCED_LOG).exists() {
                rename(&at(FENCED_LOG), &at(ETCD_LOG))?;
            }
            self.sync()?;
            exchange(&at(FENCED_DATABASE), &at(GUARD))?;
        }
        self.clear_takeover()
    }

    /// Removes the folder of the takeover from a directory in which etcd can start.
    fn clear_takeover(&self) -> io::Result<()> {
        if self.0.has_outdated_takeover() {
            return self.0.keep_files_of_etcd(None).map(drop);
        }
        // An earlier call may have been killed before the exchange was durable.
        if self.0.at(TAKEOVER).exists() {
            self.sync()?;
        }
        remove(&self.0.at(TAKEOVER))
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        create_directory(&self.0.at(TAKEOVER))?;
        sync(&self.0.at(TAKEOVER)).and_then(|()| sync(&self.member()))
    }
}

impl DataDir {
    /// Whether a takeover has begun, and [`DataDir::keep_files_of_etcd`] has not ended it.
    pub(crate) fn is_taking_over(&self) -> bool {
        self.at(TAKEOVER).exists()
    }

    /// Whether etcd's log was in the data directory before the last takeover.
    pub(super) fn has_kept_log_of_etcd(&self) -> bool {
        let log = self.at(KEPT).join("wal");
        !log.is_symlink() && names_in(&log).is_ok_and(|names| !names.is_empty())
    }

    /// To be called when the member has the state. Ends a takeover, so that the member never returns to
    /// etcd's files. Returns the folders in which they still exist.
    pub fn keep_files_of_etcd(&self, wal_dir: Option<&Path>) -> io::Result<Vec<PathBuf>> {
        let (takeover, kept) = (self.at(TAKEOVER), self.at(KEPT));
        if takeover.exists() {
            if kept.exists() {
                // From an earlier takeover.
                rename(&kept, &takeover.join("earlier"))?;
            }
            rename(&takeover, &kept)?;
            sync(&self.at(MEMBER))?;
        }
        let kept_log = wal_dir.map(|directory| directory.join("etcd"));
        // A later restore or hand-back must not find the old log in its place.
        if let (Some(directory), Some(kept_log)) = (wal_dir, &kept_log)
            && kept.exists()
            && !self.has_kept_log_of_etcd()
            && directory.exists()
        {
            let files = log_files(directory)?;
            if !files.is_empty() {
                create_directory(kept_log).and_then(|()| sync(directory))?;
            }
            for file in files {
                rename(&directory.join(&file), &kept_log.join(&file))?;
            }
            [kept_log, directory].into_iter().filter(|it| it.exists()).try_for_each(sync)?;
        }
        Ok([kept].into_iter().chain(kept_log).filter(|folder| folder.exists()).collect())
    }
}

/// The names of the files of etcd's log.
fn log_files(directory: &Path) -> io::Result<Vec<String>> {
    Ok(names_in(directory)?.into_iter().filter(|name| is_file_of_etcd_log(name)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn etcd(root: &Path) -> EtcdDir {
        for folder in [GUARD, ETCD_LOG] {
            fs::create_dir_all(root.join(folder)).unwrap();
            fs::write(root.join(folder).join("db"), folder).unwrap();
        }
        EtcdDir::find(root).unwrap().unwrap()
    }

    #[track_caller]
    fn assert_whole(directory: &EtcdDir) {
        assert_eq!(fs::read_to_string(directory.database().join("db")).unwrap(), GUARD);
        assert_eq!(fs::read_to_string(directory.log(None).join("db")).unwrap(), ETCD_LOG);
        assert_eq!(directory.0.at(GUARD).is_file(), directory.is_fenced());
    }

    #[test]
    fn a_fence_that_is_interrupted_after_any_step_is_completed_or_has_not_begun() {
        for steps in 0..=5 {
            let home = tempfile::tempdir().unwrap();
            let at = |name| home.path().join(name);
            etcd(home.path());
            // Those of a file system that cannot exchange.
            let all: [&dyn Fn() -> io::Result<()>; 5] = [
                &|| fs::create_dir(at(TAKEOVER)).and_then(|()| fs::write(at(FENCED_DATABASE), "")),
                &|| fs::remove_file(at(FENCED_DATABASE)),
                &|| fs::rename(at(GUARD), at(FENCED_DATABASE)),
                &|| fs::write(at(GUARD), ""),
                &|| fs::rename(at(ETCD_LOG), at(FENCED_LOG)),
            ];
            all[..steps].iter().try_for_each(|step| step()).unwrap();
            let directory = EtcdDir::find(home.path()).unwrap().unwrap();
            assert_eq!(directory.is_fenced(), steps >= 3);
            assert_whole(&directory);
            directory.fence().unwrap();
            assert!(directory.is_fenced());
            assert_whole(&directory);
        }
    }

    #[test]
    fn a_damaged_record_does_not_end_a_takeover() {
        let home = tempfile::tempdir().unwrap();
        let directory = etcd(home.path());
        directory.fence().unwrap();
        let (first, (origin, history)) = (Position { term: 3, index: 9 }, Default::default());
        let cluster = driftless_takeover::Successor { id: 7, first, origin, history };
        let entry =
            super::super::ClusterEntry { cluster, etcd_members: vec![1], cluster_version: None };
        directory.enter_cluster(entry, None).unwrap();
        directory.prepare_node(5, 1, 3).unwrap();
        assert!(EtcdDir::find(home.path()).unwrap().is_some());

        let path = home.path().join("member/origin");
        let whole = fs::read(&path).unwrap();
        for damaged in [&[][..], &whole[..whole.len() / 2], &[0xff; 9]] {
            fs::write(&path, damaged).unwrap();
            assert!(matches!(EtcdDir::find(home.path()), Err(DataDirError::Open(_))));
        }
    }

    #[test]
    fn a_log_that_cannot_be_moved_is_refused_before_the_fence() {
        let home = tempfile::tempdir().unwrap();
        let directory = etcd(home.path());
        directory.check_movable().unwrap();
        fs::rename(directory.log(None), home.path().join("log")).unwrap();
        std::os::unix::fs::symlink("../log", directory.log(None)).unwrap();
        assert!(directory.check_movable().is_err());
    }

    #[test]
    fn the_folder_that_a_hand_back_of_release_0_1_3_has_left_is_moved_aside() {
        let home = tempfile::tempdir().unwrap();
        etcd(home.path()).fence().unwrap();
        fs::write(home.path().join(FENCED_DATABASE).join("db"), "outdated").unwrap();
        fs::write(home.path().join(PROMISE), "abc\n").unwrap();
        fs::remove_file(home.path().join(GUARD)).unwrap();
        let directory = etcd(home.path());
        assert_whole(&directory);
        directory.fence().unwrap();
        assert_whole(&directory);
        assert!(!directory.has_promised().unwrap());
        assert_eq!(fs::read_to_string(home.path().join(KEPT).join("snap/db")).unwrap(), "outdated");
    }
}
