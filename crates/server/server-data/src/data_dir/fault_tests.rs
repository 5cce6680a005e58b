//! A takeover and both rollbacks on the simulated disk, with a power failure, a kill and a full disk at
//! every operation.
//!
//! The power also fails during the next attempt, and any subset of the changes that were not synced survives.
//! etcd must never start with only a part of its files, or after a fence that other members know of.

use super::simulated::{Fault, Image, boot, crash_images, durably, with_fault};
use super::{DataDir, ETCD_LOG, EtcdDir, FILES, GUARD, HandBack, Resumed, disk};
use driftless::{NodeId, restore_member};
use driftless_kv::Store;
use driftless_takeover::{Position, Promise};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

const LOG_FILES: [&str; 2] = ["0.wal", "1.wal"];

/// The actions of the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Plan {
    TakeOver,
    RemoveFence,
    HandBack,
}

struct Machine {
    root: PathBuf,
    wal_dir: Option<PathBuf>,
    /// The files of a member of Driftless.
    state: PathBuf,
    told: Told,
}

/// The progress that a program has announced to the other members, its clients or the operator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Told {
    #[default]
    Nothing,
    Fenced,
    Voted,
    Serves,
    EtcdStarts,
}

impl Machine {
    fn new(home: &Path, has_wal_dir: bool) -> (Self, Image) {
        let (disk, state) = (home.join("disk"), home.join("state"));
        let members = [(NodeId(1), "127.0.0.1:1".to_owned())].into();
        restore_member(&state, "test", NodeId(1), &members, &mut Store::new(), 0).unwrap();
        let log = Path::new(if has_wal_dir { "wal" } else { "data/member/wal" });
        let mut image = Image::new();
        let files = LOG_FILES.map(|name| log.join(name));
        for file in files.into_iter().chain(["data/member/snap/db".into()]) {
            let folders = file.ancestors().skip(1).filter(|it| it.file_name().is_some());
            image.extend(folders.map(|folder| (folder.to_owned(), None)));
            image.insert(file, Some(b"old".into()));
        }
        let wal_dir = has_wal_dir.then(|| disk.join(log));
        (Self { root: disk.join("data"), wal_dir, state, told: Told::Nothing }, image)
    }

    fn boot(&mut self, image: &Image, told: Told) {
        boot(image, self.root.parent().unwrap());
        self.told = told;
    }

    fn run(&mut self, plan: Plan) -> io::Result<()> {
        match plan {
            Plan::TakeOver => self.take_over(),
            Plan::RemoveFence | Plan::HandBack => self.hand_back(),
        }
    }

    fn find(&self) -> io::Result<Option<EtcdDir>> {
        EtcdDir::find(&self.root).map_err(|error| io::Error::other(format!("{error:?}")))
    }

    /// The steps of `driftless serve`, in its order.
    fn take_over(&mut self) -> io::Result<()> {
        if let Some(directory) = self.find()? {
            if !directory.is_fenced() {
                directory.fence()?;
            }
            self.told = self.told.max(Told::Fenced);
            directory.store(Promise { term: 3, ..Promise::default() }, self.wal_dir.as_deref())?;
            directory.leave_cluster(None)?;
            self.told = Told::Voted;
            disk::create_directory(&self.root.join(FILES))?;
            let copy = |name| fs::copy(self.state.join(name), self.root.join(FILES).join(name));
            durably(|| copy("identity").and_then(|_| copy("boots")))?;
        }
        let directory = DataDir::open(&self.root).unwrap();
        directory.claim().map_err(|_| io::ErrorKind::Other)?;
        self.told = Told::Serves;
        directory.keep_files_of_etcd(self.wal_dir.as_deref())?;
        directory.mark_as_used()
    }

    /// The steps of `driftless hand-back`, in its order.
    fn hand_back(&mut self) -> io::Result<()> {
        self.told = Told::Nothing;
        let change =
            HandBack::new(&self.root, self.wal_dir.as_deref()).map_err(io::Error::other)?;
        match change.resume().map_err(|error| io::Error::other(format!("{error:?}")))? {
            Resumed::Done => {}
            Resumed::Takeover(directory, _lock) => {
                directory.leave_cluster(None)?;
                directory.remove_fence()?;
            }
            Resumed::Node(_) => {
                change.begin()?;
                disk::copy(&mut &b"new"[..], &mut change.create_snap_file("db")?)?;
                for name in LOG_FILES {
                    disk::copy(&mut &b"new"[..], &mut change.create_wal_file(name)?)?;
                }
                change.record(0, Position::default(), 1)?;
                change.commit()?;
                change.finish()?;
            }
        }
        self.told = Told::EtcdStarts;
        Ok(())
    }

    /// Checks the invariants that hold at any moment, and before any program has repaired anything.
    fn check(&self, plan: Plan) {
        let at = |name| self.root.join(name);
        if at(GUARD).is_file() {
            assert_ne!(self.told, Told::EtcdStarts);
        } else {
            assert!(matches!(self.told, Told::Nothing | Told::EtcdStarts), "etcd can start");
            let expected = if plan == Plan::HandBack { "new" } else { "old" };
            assert_whole(&at(GUARD), &self.wal_dir.clone().unwrap_or(at(ETCD_LOG)), expected);
        }
        if self.told >= Told::Voted && plan == Plan::TakeOver {
            assert!(self.told == Told::Serves || at("member/takeover/vote").exists());
        }
    }

    /// The operator repeats the command, and it has its effect.
    fn complete(&mut self, plan: Plan) {
        if let (Plan::TakeOver, Some(directory)) = (plan, self.find().ok().flatten()) {
            assert_ne!(self.told, Told::Serves, "the member returns to etcd's files");
            assert_whole(&directory.database(), &directory.log(self.wal_dir.as_deref()), "old");
            assert!(directory.has_promised().unwrap() || self.told < Told::Voted);
        }
        self.run(plan).unwrap();
        self.check(plan);
        if plan == Plan::TakeOver {
            let kept = self.root.join("member/etcd");
            let log = self.wal_dir.as_ref().map_or(kept.join("wal"), |it| it.join("etcd"));
            assert_whole(&kept.join("snap"), &log, "old");
        }
    }
}

#[track_caller]
fn assert_whole(database: &Path, log: &Path, expected: &str) {
    for file in LOG_FILES.map(|name| log.join(name)).into_iter().chain([database.join("db")]) {
        assert_eq!(fs::read_to_string(&file).ok().as_deref(), Some(expected), "{}", file.display());
    }
}

/// Interrupts the plan at each operation. The power fails in the next attempt: at each of its first
/// operations, which build on what is not durable yet, or after its last one.
fn interrupt_everywhere(plan: Plan, has_wal_dir: bool) {
    let home = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
    let (mut machine, mut start) = Machine::new(home.path(), has_wal_dir);
    machine.boot(&start, Told::Nothing);
    match plan {
        Plan::TakeOver => {}
        Plan::RemoveFence => {
            let directory = machine.find().unwrap().unwrap();
            directory.fence().and_then(|()| directory.store(Promise::default(), None)).unwrap();
        }
        Plan::HandBack => machine.take_over().unwrap(),
    }
    start = crash_images().pop_last().unwrap();
    let mut outcomes = BTreeSet::new();
    for (fault, repairs) in [(Fault::End, 8), (Fault::FullDisk, 0)] {
        'first: for first in 0.. {
            for second in (0..repairs).chain([usize::MAX]) {
                machine.boot(&start, Told::Nothing);
                if !with_fault(fault, first, || drop(machine.run(plan))) {
                    break 'first;
                }
                let told = machine.told;
                with_fault(Fault::End, second, || drop(machine.run(plan)));
                outcomes.extend(crash_images().into_iter().map(|it| (it, machine.told.max(told))));
            }
        }
    }
    assert!(outcomes.len() > 3, "the faults have had no effect");
    for (image, told) in outcomes {
        println!("{told:?}, with {:?}", image.keys());
        machine.boot(&image, told);
        machine.check(plan);
        machine.complete(plan);
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_takeover_keeps_its_promises_and_can_be_completed() {
    interrupt_everywhere(Plan::TakeOver, false);
    interrupt_everywhere(Plan::TakeOver, true);
}

#[test]
fn etcd_starts_only_with_all_its_files_while_a_fence_is_removed() {
    interrupt_everywhere(Plan::RemoveFence, false);
    interrupt_everywhere(Plan::RemoveFence, true);
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn etcd_starts_only_with_all_new_files_during_a_hand_back() {
    interrupt_everywhere(Plan::HandBack, false);
    interrupt_everywhere(Plan::HandBack, true);
}

#[test]
fn a_node_has_its_segments_or_no_files_while_they_are_moved_aside_and_back() {
    let home = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
    let (mut machine, mut start) = Machine::new(home.path(), true);
    let segments = machine.wal_dir.as_ref().unwrap().join("driftless");
    let files = Path::new("data").join(FILES);
    start.extend([files.clone(), "wal/driftless".into()].map(|folder| (folder, None)));
    start.extend(
        [files.join("identity"), "wal/driftless/segment-1".into()].map(|it| (it, Some(vec![]))),
    );
    start.insert(files.join("log-folder"), Some(segments.to_str().unwrap().into()));
    let directory = DataDir::new(&machine.root);
    let mut images = BTreeSet::new();
    for after in 0.. {
        machine.boot(&start, Told::Nothing);
        let moves = || drop(directory.keep_node().and_then(|()| directory.bring_back_node(0)));
        let is_interrupted = with_fault(Fault::End, after, moves);
        images.extend(crash_images());
        if !is_interrupted {
            break;
        }
    }
    assert!(images.len() >= 3);
    for image in images {
        machine.boot(&image, Told::Nothing);
        if !directory.files().exists() {
            directory.keep_node().unwrap();
            assert!(directory.is_kept(0) && !segments.exists());
            directory.bring_back_node(0).unwrap();
        }
        assert!(directory.files().join("identity").exists() && segments.join("segment-1").exists());
    }
}

#[test]
fn a_fence_can_be_removed_on_a_full_disk() {
    let home = tempfile::tempdir().unwrap();
    let (mut machine, start) = Machine::new(home.path(), false);
    for after in 0..100 {
        machine.boot(&start, Told::Nothing);
        with_fault(Fault::FullDisk, after, || drop(machine.take_over()));
        if machine.told <= Told::Fenced {
            with_fault(Fault::FullDisk, 0, || machine.complete(Plan::RemoveFence));
        }
    }
}
