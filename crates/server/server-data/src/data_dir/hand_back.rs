//! Replaces the files of Driftless in a data directory by those of etcd.
//!
//! | step | starts afterwards |
//! |---|---|
//! | etcd's files are written to `member/hand-back.new` | Driftless |
//! | that folder is renamed to `member/hand-back` | neither: the remaining steps can be repeated |
//! | the write-ahead log is copied to its place | neither |
//! | `member/driftless`, and `driftless` in `--wal-dir`, are renamed to `driftless.old` | neither |
//! | the file `member/snap` is exchanged with etcd's folder | etcd |

use super::disk::{self, create_directory, create_file, exchange, naming, remove, rename, sync};
use super::{
    DataDir, DataDirError, ETCD_LOG, EtcdDir, GUARD, GUARD_TEXT, Inventory, MEMBER, Refusal,
};
use driftless_takeover::Position;
use rustix::fs::{FlockOperation, Mode, OFlags, flock, open};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};

const INCOMPLETE: &str = "member/hand-back.new";
const COMPLETE: &str = "member/hand-back";
const SNAP: &str = "snap";
const WAL: &str = "wal";

impl DataDir {
    /// Whether a hand-back has begun to replace the files, and has not ended.
    pub(super) fn is_handing_back(&self) -> bool {
        self.at(COMPLETE).join(SNAP).is_dir()
    }

    /// Whether the files are where releases before 0.1.2 have them.
    pub fn has_released_layout(&self) -> bool {
        self.has_released_layout
    }
}

/// The state of the directory that [`HandBack::resume`] has found.
pub enum Resumed {
    /// etcd can start.
    Done,
    /// The takeover has not ended. The directory is locked.
    Takeover(EtcdDir, File),
    /// Driftless has its state here.
    Node(DataDir),
}

/// Why [`HandBack::resume`] has failed. The caller has the messages.
#[derive(Debug)]
pub enum ResumeError {
    /// Neither program can use the directory.
    Unusable(DataDirError),
    /// A program uses the directory, or it cannot be changed.
    Io(io::Error),
    /// etcd's files are written, but not in their place.
    Interrupted(io::Error),
}

impl From<io::Error> for ResumeError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// The change of a data directory. etcd's files are removed if this is dropped before
/// [`HandBack::commit`].
pub struct HandBack {
    directory: DataDir,
    wal_directory: PathBuf,
    /// The `--wal-dir` in which an interrupted takeover may have left etcd's old log.
    old_wal_directory: Option<PathBuf>,
    /// Keeps out a second hand-back.
    _lock: File,
}

impl HandBack {
    /// Locks the directory. `wal_directory` is etcd's `--wal-dir`; by default, that of Driftless.
    pub fn new(root: &Path, wal_directory: Option<&Path>) -> Result<Self, Refusal> {
        let (directory, lock) = (DataDir::new(&std::path::absolute(root)?), File::open(root)?);
        flock(&lock, FlockOperation::NonBlockingLockExclusive)
            .map_err(|_| io::Error::other("another process has locked the directory"))?;
        let inventory = Inventory::read(root, wal_directory)?;
        let wal_directory = inventory.check_hand_back()?;
        let placed = inventory.log_to_place();
        if placed.is_some() {
            directory.place_log(placed)?;
        }
        let named = placed.or(inventory.named.as_ref().map(|it| it.path.as_path()));
        let old = named.or(inventory.etcd_log.wal_dir.as_deref()).map(Path::to_owned);
        Ok(Self { directory, wal_directory, old_wal_directory: old, _lock: lock })
    }

    /// etcd's database as the last takeover has kept it. It may have been deleted.
    pub fn old_database(&self) -> PathBuf {
        self.directory.at("member/etcd/snap/db")
    }

    /// etcd's `--wal-dir`, or its default.
    pub fn wal_directory(&self) -> &Path {
        &self.wal_directory
    }

    /// Completes an interrupted hand-back, or finds what is to be handed back.
    pub fn resume(&self) -> Result<Resumed, ResumeError> {
        let root = &self.directory.root;
        match EtcdDir::find(root) {
            Ok(None) => {
                return DataDir::open(root).map(Resumed::Node).map_err(ResumeError::Unusable);
            }
            Ok(Some(directory)) => {
                let lock = directory.lock()?;
                if directory.is_fenced() {
                    return Ok(Resumed::Takeover(directory, lock));
                }
                // An earlier call may have been killed before its last syncs.
                directory.remove_fence().and_then(|()| self.clean_up())?;
            }
            Err(DataDirError::HandingBack) => self.finish().map_err(ResumeError::Interrupted)?,
            Err(error) => return Err(ResumeError::Unusable(error)),
        }
        Ok(Resumed::Done)
    }

    /// Records what a later takeover needs: that the node's log is committed up to `commit_index` and ends with
    /// `last`, and that etcd's continues the history of the cluster with this bootstrap ID.
    pub fn record(&self, commit_index: u64, last: Position, bootstrap_id: u64) -> io::Result<()> {
        let mut record = self.directory.record()?;
        let mut history = record.cluster.as_ref().map_or_default(|it| it.history.clone());
        // A member that was added after the takeover has no record of it.
        let cluster = record.cluster.as_ref().map_or(bootstrap_id, |cluster| cluster.id);
        if let Some(cluster) = &record.cluster {
            history.add_period(cluster, commit_index);
        }
        history.add_cluster(cluster);
        history.add_cluster(bootstrap_id);
        record.handed_back = Some((last, history));
        record.note_kept(cluster, self.directory.next_kept_number(), last);
        self.directory.set_record(&record)
    }

    /// Creates the empty folders for etcd's files.
    pub fn begin(&self) -> io::Result<()> {
        // A member may have been stopped before it has ended its takeover.
        let is_default = self.wal_directory == self.directory.at(ETCD_LOG);
        let option =
            (!is_default && self.directory.is_taking_over()).then_some(&self.wal_directory);
        self.directory
            .keep_files_of_etcd(self.old_wal_directory.as_ref().or(option).map(PathBuf::as_path))?;
        for name in [INCOMPLETE, COMPLETE] {
            remove(&self.directory.at(name))?;
        }
        self.check_wal_directory()?;
        [SNAP, WAL].iter().try_for_each(|name| create_directory(&self.incomplete(name)))
    }

    /// Creates a file for the folder `snap`.
    pub fn create_snap_file(&self, name: &str) -> io::Result<File> {
        create_file(&self.incomplete(SNAP).join(name))
    }

    /// Creates a file of the write-ahead log.
    pub fn create_wal_file(&self, name: &str) -> io::Result<File> {
        create_file(&self.incomplete(WAL).join(name))
    }

    /// Makes etcd's files durable. Driftless does not start afterwards.
    pub fn commit(&self) -> io::Result<()> {
        for folder in [SNAP, WAL].map(|name| self.incomplete(name)) {
            for file in fs::read_dir(&folder)? {
                self.persist(&file?.path())?;
            }
            self.persist(&folder)?;
        }
        // A mistake in `--wal-dir` shows while Driftless can still start.
        if self.wal_directory != self.directory.at(ETCD_LOG) {
            self.create_wal_directory()?;
            tempfile::tempfile_in(&self.wal_directory).map_err(naming(&self.wal_directory))?;
        }
        self.directory.write(GUARD, GUARD_TEXT)?;
        self.persist(&self.directory.at(INCOMPLETE))?;
        rename(&self.directory.at(INCOMPLETE), &self.directory.at(COMPLETE))?;
        sync(&self.directory.at(MEMBER))
    }

    /// Does the steps after [`HandBack::commit`].
    pub fn finish(&self) -> io::Result<()> {
        let (member, complete) = (self.directory.at(MEMBER), self.directory.at(COMPLETE));
        // The commit may have been killed before its sync.
        sync(&member)?;
        self.check_wal_directory()?;
        self.create_wal_directory()?;
        for file in fs::read_dir(complete.join(WAL))? {
            let (file, copy) = (file?, self.wal_directory.join("hand-back.tmp"));
            let _ = fs::remove_file(&copy);
            disk::copy(&mut File::open(file.path())?, &mut create_file(&copy)?)?;
            self.persist(&copy)?;
            rename(&copy, &self.wal_directory.join(file.file_name()))?;
        }
        sync(&self.wal_directory)?;
        self.directory.keep_node()?;
        exchange(&complete.join(SNAP), &self.directory.at(GUARD))?;
        // The repeated command has exchanged two folders if etcd has created one meanwhile.
        if complete.join(SNAP).is_dir() {
            rename(&complete.join(SNAP), &complete.join("replaced"))?;
        }
        self.clean_up()
    }

    fn clean_up(&self) -> io::Result<()> {
        let complete = self.directory.at(COMPLETE);
        if complete.exists() {
            sync(&complete)?;
        }
        sync(&self.directory.at(MEMBER))?;
        remove(&complete)
    }

    /// Where the last hand-back has put the files of Driftless, if they still exist.
    pub fn kept(&self) -> Vec<PathBuf> {
        self.directory.last_kept()
    }

    /// Refuses a log other than the one of this hand-back: it may belong to another member.
    fn check_wal_directory(&self) -> io::Result<()> {
        for file in fs::read_dir(&self.wal_directory).into_iter().flatten() {
            let file = file?;
            let own = self.directory.at(COMPLETE).join(WAL).join(file.file_name());
            if own.extension().is_some_and(|extension| extension == "wal")
                && !(own.exists() && fs::read(own)? == fs::read(file.path())?)
            {
                return Err(io::Error::other(format!(
                    "{} contains a write-ahead log: move it away if it is an old one of this member",
                    self.wal_directory.display()
                )));
            }
        }
        Ok(())
    }

    fn create_wal_directory(&self) -> io::Result<()> {
        if self.wal_directory.is_dir() {
            return Ok(());
        }
        create_directory(&self.wal_directory)?;
        self.persist(&self.wal_directory)
    }

    /// Syncs a file or folder, and gives it the owner of `member`, because root may run the command.
    fn persist(&self, path: &Path) -> io::Result<()> {
        let owner = self.directory.at(MEMBER).metadata()?;
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let file =
            File::from(open(path, flags, Mode::empty()).map_err(|it| naming(path)(it.into()))?);
        let _ = fchown(&file, Some(owner.uid()), Some(owner.gid()));
        disk::sync_open(&file, path)
    }

    fn incomplete(&self, name: &str) -> PathBuf {
        self.directory.at(INCOMPLETE).join(name)
    }
}

impl Drop for HandBack {
    fn drop(&mut self) {
        let _ = remove(&self.directory.at(INCOMPLETE));
    }
}
