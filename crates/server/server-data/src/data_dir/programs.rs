//! The programs and commands of [`operator_tests`](super::operator_tests), with the steps that they take in
//! a member's folders.
//!
//! Each start with no data, and each restore, begins a *generation*. The data directory has its number, and
//! the log has that number and the number of the last write.

use super::simulated::durably;
use super::{DataDir, DataDirError, ETCD_LOG, EtcdDir, FILES, GUARD, HandBack, Inventory};
use super::{Outcome, Refusal, Replacement, ResumeError, Resumed, disk};
use driftless::internal::RealDisk;
use driftless::{NodeId, restore_member};
use driftless_kv::Store;
use driftless_takeover::{Position, Promise};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::{fs, io};

const SEGMENT: &str = "segment-1";
pub(super) const ETCD_SEGMENT: &str = "0.wal";

/// The files with which a takeover recognises a node.
static IDENTITY: LazyLock<[(&str, Vec<u8>); 2]> = LazyLock::new(|| {
    let (home, members) = (tempfile::tempdir().unwrap(), [(NodeId(1), "127.0.0.1:1".to_owned())]);
    restore_member(home.path(), "test", NodeId(1), &members.into(), &mut Store::new(), 0).unwrap();
    ["identity", "boots"].map(|name| (name, fs::read(home.path().join(name)).unwrap()))
});

/// The content of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct State {
    pub(super) generation: u32,
    pub(super) writes: u32,
}

/// The paths in a command line.
#[derive(Clone, Debug)]
pub(super) struct Paths {
    pub(super) root: PathBuf,
    pub(super) wal_dir: Option<PathBuf>,
}

#[derive(Debug)]
pub(super) enum Failure {
    Refused(Refusal),
    Unusable(DataDirError),
}

impl<E: Into<Refusal>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::Refused(error.into())
    }
}

impl State {
    pub(super) fn text(self) -> String {
        format!("{} {}", self.generation, self.writes)
    }

    pub(super) fn read(file: &Path) -> io::Result<Self> {
        let text = fs::read_to_string(file).map_err(disk::naming(file))?;
        let (generation, writes) = text.split_once(' ').expect("a log is whole");
        Ok(Self { generation: generation.parse().unwrap(), writes: writes.parse().unwrap() })
    }
}

pub(super) fn write(path: &Path, content: impl AsRef<[u8]>) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    // The simulated disk takes only new files for durable.
    let _ = fs::remove_file(path);
    fs::write(path, content).unwrap();
}

/// The generation of the data that is in place.
pub(super) fn generation_in(root: &Path) -> Option<u32> {
    let files = [
        "member/driftless/state",
        "member/snap/db",
        "member/takeover/snap/db",
        "member/hand-back/snap/db",
    ];
    files.iter().find_map(|file| fs::read_to_string(root.join(file)).ok()?.parse().ok())
}

fn segment_of(root: &Path) -> PathBuf {
    let files = root.join(FILES);
    RealDisk::log_folder(&files).unwrap().unwrap_or(files).join(SEGMENT)
}

fn create_node(root: &Path, state: State) {
    durably(|| {
        IDENTITY.iter().for_each(|(name, content)| write(&root.join(FILES).join(name), content));
        write(&root.join(FILES).join("state"), state.generation.to_string());
        write(&segment_of(root), state.text());
    });
}

impl Paths {
    fn wal_dir(&self) -> Option<&Path> {
        self.wal_dir.as_deref()
    }

    fn etcd_segment(&self) -> PathBuf {
        self.wal_dir.clone().unwrap_or_else(|| self.root.join(ETCD_LOG)).join(ETCD_SEGMENT)
    }

    pub(super) fn create_etcd(&self, state: State) {
        write(&self.root.join(GUARD).join("db"), state.generation.to_string());
        write(&self.etcd_segment(), state.text());
    }

    /// Reads the log, and appends a write. Returns the state before that.
    fn run_on(&self, segment: &Path) -> State {
        let state = State::read(segment).expect("the member starts without its log");
        assert_eq!(Some(state.generation), generation_in(&self.root), "the log is of other data");
        durably(|| write(segment, State { writes: state.writes + 1, ..state }.text()));
        state
    }

    /// etcd checks nothing, and empties a `--wal-dir` that has no log.
    pub(super) fn run_etcd(&self) -> State {
        self.run_on(&self.etcd_segment())
    }

    /// `driftless serve`. A member without data begins this generation.
    pub(super) fn serve(&self, generation: u32) -> Result<State, Failure> {
        if let Some(directory) = EtcdDir::find(&self.root).map_err(Failure::Unusable)? {
            let state = State::read(&directory.log(self.wal_dir()).join(ETCD_SEGMENT))?;
            if Some(state.generation) != generation_in(&self.root) {
                return Err(io::Error::other("the log does not continue the database").into());
            }
            Inventory::read(&self.root, self.wal_dir())?.check_no_log()?;
            directory.fence()?;
            directory.store(Promise::default(), self.wal_dir())?;
            directory.leave_cluster(None)?;
            disk::create_directory(&self.root.join(FILES))?;
            create_node(&self.root, state);
        }
        let directory = DataDir::open(&self.root).map_err(Failure::Unusable)?;
        directory.claim().map_err(Failure::Unusable)?;
        directory.place_log(self.wal_dir())?;
        if generation_in(&self.root).is_none() {
            disk::create_directory(&self.root.join(FILES))?;
            disk::sync(&self.root.join(super::MEMBER))?;
            create_node(&self.root, State { generation, writes: 0 });
        }
        directory.record_log(self.wal_dir())?;
        directory.keep_files_of_etcd(self.wal_dir())?;
        directory.mark_as_used()?;
        Ok(self.run_on(&segment_of(&self.root)))
    }

    pub(super) fn hand_back(&self) -> Result<(), Failure> {
        let change = HandBack::new(&self.root, self.wal_dir())?;
        match change.resume() {
            Err(ResumeError::Unusable(error)) => return Err(Failure::Unusable(error)),
            Err(ResumeError::Io(error) | ResumeError::Interrupted(error)) => {
                return Err(error.into());
            }
            Ok(Resumed::Done) => {}
            Ok(Resumed::Takeover(directory, _lock)) => {
                directory.leave_cluster(None)?;
                directory.remove_fence()?;
            }
            Ok(Resumed::Node(_)) => {
                let state = State::read(&segment_of(&self.root))?;
                change.begin()?;
                let (database, log) = (state.generation.to_string(), state.text());
                disk::copy(&mut database.as_bytes(), &mut change.create_snap_file("db")?)?;
                disk::copy(&mut log.as_bytes(), &mut change.create_wal_file(ETCD_SEGMENT)?)?;
                change.record(0, Position::default(), 1)?;
                change.commit()?;
                change.finish()?;
            }
        }
        Ok(())
    }

    /// `snapshot restore --replace` for a generation, or `data set-aside` without one.
    pub(super) fn replace(&self, label: &str, generation: Option<u32>) -> Result<Outcome, Failure> {
        let open =
            if generation.is_some() { Replacement::open_or_create } else { Replacement::open };
        let mut replacement = open(&self.root, self.wal_dir(), label)?;
        if let Some(new) = replacement.begin(label)? {
            if let Some(generation) = generation {
                create_node(&new, State { generation, writes: 0 });
            }
            replacement.prepared()?;
        }
        Ok(replacement.finish()?)
    }

    pub(super) fn undo(&self, label: &str) -> Result<Outcome, Failure> {
        Ok(Replacement::open(&self.root, self.wal_dir(), label)?.undo()?)
    }
}
