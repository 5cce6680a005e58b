//! A data directory of etcd, while Driftless takes it over (docs/operators/migration.md).
//!
//! ```text
//! member/snap/, member/wal/       etcd can start
//! member/takeover/{snap,wal}/     fenced: `member/snap` is a file, so etcd refuses to start
//! member/takeover/vote            the member whose log this one has chosen
//! member/origin                   the end of etcd's log, which the cluster of this member continues
//! member/etcd/                    the same folder, once the member has a state of Driftless
//! ```

use super::disk::{self, create_directory, exchange, remove, rename, sync};
use super::{DataDir, DataDirError, ETCD_LOG, FILES, GUARD, GUARD_TEXT, MEMBER, RestoreTarget};
use driftless::{RestoreMemberError, Restoring, owner_of};
use rustix::fs::{Access, FlockOperation, access, flock};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

const TAKEOVER: &str = "member/takeover";
const FENCED_DATABASE: &str = "member/takeover/snap";
const FENCED_LOG: &str = "member/takeover/wal";
const VOTE: &str = "member/takeover/vote";
const NEW_VOTE: &str = "member/takeover/vote.new";
const ORIGIN: &str = "member/origin";
const NEW_ORIGIN: &str = "member/takeover/origin.new";
const KEPT: &str = "member/etcd";

/// A data directory whose state is in the files of etcd.
pub struct EtcdDir(DataDir);

impl EtcdDir {
    /// `None` if the directory has no data, or data of Driftless. Completes an interrupted fence.
    pub fn find(root: &Path) -> Result<Option<Self>, DataDirError> {
        let this = Self(DataDir { root: root.to_owned(), has_released_layout: false });
        match DataDir::open(root) {
            Err(DataDirError::EtcdData) if !this.is_fenced() => return Ok(Some(this)),
            Err(DataDirError::EtcdData) if this.0.at(GUARD).is_dir() => {
                return Err(DataDirError::MixedData);
            }
            Err(DataDirError::EtcdData) => {}
            Ok(directory) if this.is_fenced() && !has_owner(&directory.files())? => {}
            other => return other.map(|_| None),
        }
        this.fence().map_err(|error| DataDirError::Open(error.into()))?;
        Ok(Some(this))
    }

    /// A directory in which etcd can start. Nothing is changed.
    pub fn unchanged(root: &Path) -> io::Result<Self> {
        fs::File::open(root.join(GUARD).join("db"))?;
        Ok(Self(DataDir { root: root.to_owned(), has_released_layout: false }))
    }

    /// Whether etcd cannot start here any more.
    pub fn is_fenced(&self) -> bool {
        self.0.at(FENCED_DATABASE).is_dir()
    }

    /// The folder with etcd's database.
    pub fn database(&self) -> PathBuf {
        self.0.at(if self.is_fenced() { FENCED_DATABASE } else { GUARD })
    }

    /// The folder with etcd's log. `wal_dir` may spell out the default.
    pub fn log(&self, wal_dir: Option<&Path>) -> PathBuf {
        let absolute = |path: &Path| std::path::absolute(path).ok();
        match wal_dir.filter(|it| absolute(it) != absolute(&self.0.at(ETCD_LOG))) {
            Some(other) => other.to_owned(),
            None => self.0.at(if self.is_fenced() { FENCED_LOG } else { ETCD_LOG }),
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
            let is_mount_point =
                folder.symlink_metadata()?.dev() != self.member().metadata()?.dev();
            if is_mount_point || folder.read_link().is_ok_and(|target| target.is_relative()) {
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
            self.0.write(FENCED_DATABASE, GUARD_TEXT)?;
            // An earlier call may have been killed before the folder was durable.
            self.sync()?;
            exchange(&at(GUARD), &at(FENCED_DATABASE))?;
        }
        self.0.write(GUARD, GUARD_TEXT)?;
        self.sync()?;
        if at(ETCD_LOG).exists() {
            rename(&at(ETCD_LOG), &at(FENCED_LOG))?;
        }
        self.sync()
    }

    /// Lets etcd start again. Returns `false` if the member has voted: others may rely on its fence.
    /// Fails while either program runs here, also without a fence.
    pub fn remove_fence(&self) -> io::Result<bool> {
        let at = |name| self.0.at(name);
        let database = fs::File::open(self.database().join("db"))?;
        flock(&database, FlockOperation::NonBlockingLockExclusive)
            .map_err(|_| io::Error::other("the member is running: stop it first"))?;
        if self.vote()?.is_some() {
            return Ok(false);
        }
        if self.is_fenced() {
            if at(FENCED_LOG).exists() {
                rename(&at(FENCED_LOG), &at(ETCD_LOG))?;
                self.sync()?;
            }
            exchange(&at(FENCED_DATABASE), &at(GUARD))?;
        }
        // Also after an earlier call that was killed here.
        if at(TAKEOVER).exists() {
            self.sync()?;
        }
        // Left by a start that ended before the member had an identity.
        remove(&at(FILES))?;
        remove(&at(TAKEOVER))?;
        Ok(true)
    }

    /// The member that this one has voted for.
    pub fn vote(&self) -> io::Result<Option<u64>> {
        let damaged = |_| io::Error::other(format!("{} is damaged", self.0.at(VOTE).display()));
        match fs::read_to_string(self.0.at(VOTE)) {
            Ok(text) => u64::from_str_radix(text.trim(), 16).map(Some).map_err(damaged),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Stores the vote durably.
    pub fn set_vote(&self, member: u64) -> io::Result<()> {
        assert!(self.is_fenced(), "only a member that cannot run as etcd may vote");
        self.replace(VOTE, NEW_VOTE, &format!("{member:x}\n"))
    }

    /// Stores durably what the cluster of this member continues.
    pub fn set_origin(&self, origin: &str) -> io::Result<()> {
        self.replace(ORIGIN, NEW_ORIGIN, origin)
    }

    /// The same as [`DataDir::origin`].
    pub fn origin(&self) -> Option<String> {
        self.0.origin()
    }

    fn replace(&self, name: &str, new_name: &str, text: &str) -> io::Result<()> {
        disk::replace(&self.0.at(name), &self.0.at(new_name), text.as_bytes())?;
        self.sync()
    }

    /// Reserves the directory for the state of Driftless.
    pub fn reserve(&self) -> Result<RestoreTarget, RestoreMemberError> {
        let files = self.0.files();
        let restoring = Restoring::begin(&files)?;
        Ok(RestoreTarget { restoring, _created: super::Created { files, paths: Vec::new() } })
    }

    fn sync(&self) -> io::Result<()> {
        create_directory(&self.0.at(TAKEOVER))?;
        sync(&self.0.at(TAKEOVER)).and_then(|()| sync(&self.member()))
    }
}

impl DataDir {
    /// What [`EtcdDir::set_origin`] has stored, if the member has taken part in a takeover.
    pub fn origin(&self) -> Option<String> {
        fs::read_to_string(self.at(ORIGIN)).ok()
    }

    /// Whether a takeover has begun, and [`DataDir::keep_files_of_etcd`] has not ended it.
    pub fn is_taking_over(&self) -> bool {
        self.at(TAKEOVER).exists()
    }

    /// To be called for a member without data, whose cluster may be another one.
    pub fn forget_origin(&self) -> io::Result<()> {
        if self.at(ORIGIN).exists() {
            remove(&self.at(ORIGIN))?;
            sync(&self.at(MEMBER))?;
        }
        Ok(())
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
fn log_files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let names = fs::read_dir(directory)?.map(|file| Ok(PathBuf::from(file?.file_name())));
    let mut names: Vec<_> = names.collect::<io::Result<_>>()?;
    names.retain(|name| name.extension().is_some_and(|extension| extension == "wal"));
    Ok(names)
}

fn has_owner(files: &Path) -> Result<bool, DataDirError> {
    if Restoring::is_incomplete(files) {
        return Ok(false);
    }
    owner_of(files).map(|owner| owner.is_some()).map_err(DataDirError::Open)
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
    fn a_log_that_cannot_be_moved_is_refused_before_the_fence() {
        let home = tempfile::tempdir().unwrap();
        let directory = etcd(home.path());
        directory.check_movable().unwrap();
        fs::rename(directory.log(None), home.path().join("log")).unwrap();
        std::os::unix::fs::symlink("../log", directory.log(None)).unwrap();
        assert!(directory.check_movable().is_err());
    }

    #[test]
    fn a_fence_can_be_removed_until_the_member_has_voted() {
        let home = tempfile::tempdir().unwrap();
        let directory = etcd(home.path());
        directory.fence().unwrap();
        assert!(directory.remove_fence().unwrap() && !directory.is_fenced());
        assert_whole(&directory);
        directory.fence().unwrap();
        directory.set_vote(0xabc).unwrap();
        // The creation of the state is interrupted.
        std::mem::forget(directory.reserve().unwrap());
        let directory = EtcdDir::find(home.path()).unwrap().unwrap();
        assert_eq!(directory.vote().unwrap(), Some(0xabc));
        assert!(!directory.remove_fence().unwrap() && directory.is_fenced());
    }
}
