//! A replacement of the data and its undo on the simulated disk, with a power failure, a kill and a full
//! disk at every operation.

use super::simulated::{Fault, Image, boot, crash_images, durably, with_fault};
use super::{DataDir, DataDirError, Outcome, Refusal, Replacement};
use driftless::OpenError;
use rustix::fs::{FlockOperation, flock};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

const STATE: &str = "data/member/driftless/state";
/// A member with `--wal-dir`.
const OLD_FILES: [&str; 2] = [STATE, "wal/driftless/segment-1"];
/// A member of an earlier release, whose files are beside the folder `member`.
const RELEASED_FILES: [&str; 4] =
    ["data/identity", "data/boots", "data/snapshots/1", "data/segment-1"];

type Step = fn(&Machine, &str) -> Result<Outcome, Refusal>;

/// The content of each file of a member is the label of its restore, or `old`.
struct Machine(TempDir);

impl Machine {
    fn with(files: &[&str]) -> Self {
        let home = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let this = Self(home);
        this.boot(&Image::new());
        durably(|| files.iter().for_each(|file| write(&this.at(file), b"old")));
        if files.contains(&OLD_FILES[1]) {
            let (record, log) =
                (this.at("data/member/driftless/log-folder"), this.at("wal/driftless"));
            durably(|| write(&record, log.as_os_str().as_bytes()));
        }
        this
    }

    fn boot(&self, image: &Image) {
        boot(image, &self.0.path().join("disk"));
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join("disk").join(name)
    }

    fn open(&self, label: &str) -> Result<Replacement, Refusal> {
        Replacement::open_or_create(&self.at("data"), Some(&self.at("wal")), label)
    }

    fn restore(&self, label: &str) -> Result<Outcome, Refusal> {
        let mut replacement = self.open(label)?;
        if let Some(new) = replacement.begin(label)? {
            let files = ["state", "segment-1"].map(|name| new.join(super::FILES).join(name));
            durably(|| files.iter().for_each(|file| write(file, label.as_bytes())));
            replacement.prepared()?;
        }
        replacement.finish()
    }

    fn undo(&self, label: &str) -> Result<Outcome, Refusal> {
        self.open(label)?.undo()
    }

    /// The contents of the files with which a member would start. `None` if it refuses to start.
    fn live(&self) -> Option<Vec<String>> {
        match DataDir::open(&self.at("data")) {
            Err(DataDirError::Open(OpenError::RestoreInterrupted)) => return None,
            opened => opened.unwrap(),
        };
        let files = OLD_FILES.iter().chain(&RELEASED_FILES);
        Some(files.filter_map(|file| fs::read_to_string(self.at(file)).ok()).collect())
    }

    /// Everything that two interrupted steps and a power failure can leave.
    fn interrupt(&self, first: Step, second: Option<Step>) -> BTreeSet<Image> {
        let (start, mut images) = (image(), BTreeSet::new());
        let mut explored = BTreeSet::new();
        for fault in [Fault::End, Fault::FullDisk] {
            for operations in 0.. {
                let fails = || {
                    self.boot(&start);
                    with_fault(fault, operations, || drop(first(self, "b")))
                };
                if !fails() {
                    break;
                }
                let left = crash_images();
                images.extend(left.iter().cloned());
                // If all is durable, the second step begins as it does after a power failure.
                if let Some(second) = second.filter(|_| left.len() > 1 && explored.insert(left)) {
                    for more in (0..12).step_by(4).chain([usize::MAX]) {
                        fails();
                        with_fault(Fault::End, more, || drop(second(self, "b")));
                        images.extend(crash_images());
                    }
                }
            }
        }
        self.boot(&start);
        images
    }
}

fn write(path: &Path, content: &[u8]) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    // The simulated disk takes only new files for durable.
    let _ = fs::remove_file(path);
    fs::write(path, content).unwrap();
}

/// The disk after a finished step, which has left nothing unsynced.
#[track_caller]
fn image() -> Image {
    let mut images = crash_images();
    assert_eq!(images.len(), 1);
    images.pop_last().unwrap()
}

fn copies_of(content: &str) -> usize {
    let is_copy = |(path, it): &(PathBuf, Option<Vec<u8>>)| {
        !path.ends_with("source") && it.as_deref() == Some(content.as_bytes())
    };
    image().into_iter().filter(is_copy).count()
}

#[test]
fn a_restore_that_fails_leaves_the_old_data_in_place() {
    for files in [&OLD_FILES[..], &RELEASED_FILES] {
        let mut failures = 0;
        for operations in 0.. {
            let (machine, mut result) = (Machine::with(files), None);
            if !with_fault(Fault::FullDisk, operations, || result = Some(machine.restore("b"))) {
                break;
            }
            if result.unwrap().is_err() {
                failures += 1;
                assert_eq!(
                    machine.live(),
                    Some(vec!["old".to_owned(); files.len()]),
                    "{operations}"
                );
            }
            machine.restore("b").unwrap();
            assert_eq!(machine.live().unwrap(), ["b"; 2]);
        }
        assert!(failures > 8, "the faults have had no effect");
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn an_interrupted_restore_can_be_finished_or_undone() {
    for files in [&OLD_FILES[..], &RELEASED_FILES, &[]] {
        let (machine, old) = (Machine::with(files), vec!["old".to_owned(); files.len()]);
        let images =
            machine.interrupt(Machine::restore, (files == OLD_FILES).then_some(Machine::restore));
        assert!(images.len() > 8, "the faults have had no effect");
        for image in &images {
            println!("{:?}", image.keys());
            machine.boot(image);
            assert!(machine.live().is_none_or(|live| live == old || live == ["b"; 2]));
            machine.restore("b").unwrap();
            assert_eq!(machine.live().unwrap(), ["b"; 2]);
            assert_eq!(copies_of("old"), files.len());
            machine.boot(image);
            with_fault(Fault::FullDisk, 3, || _ = machine.undo("b").unwrap());
            assert_eq!(machine.live().unwrap(), old);
        }
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn an_interrupted_undo_keeps_both_states_and_never_returns_to_an_earlier_one() {
    let machine = Machine::with(&OLD_FILES);
    let serve = |label: &str| {
        durably(|| OLD_FILES.iter().for_each(|file| write(&machine.at(file), label.as_bytes())));
    };
    machine.restore("a").unwrap();
    serve("a");
    let mut images = machine.interrupt(Machine::restore, Some(Machine::undo));
    machine.restore("b").unwrap();
    serve("served");
    images.extend(machine.interrupt(Machine::undo, Some(Machine::undo)));
    for image in images {
        println!("{:?}", image.keys());
        machine.boot(&image);
        let served = copies_of("served");
        assert!([0, 2].contains(&served));
        let is_whole = |live: Vec<_>| live == ["a"; 2] || live == ["b"; 2] || live == ["served"; 2];
        assert!(machine.live().is_none_or(is_whole));
        for _ in 0..2 {
            machine.undo("b").unwrap();
            assert_eq!(machine.live().unwrap(), ["a"; 2]);
        }
        assert_eq!([copies_of("old"), copies_of("served")], [2, served]);
    }
}

#[test]
fn a_finished_step_changes_nothing_and_replacements_are_undone_in_order() {
    let machine = Machine::with(&OLD_FILES);
    // The order is not that of the labels, or of the preparations.
    let mut later = machine.open("a").unwrap();
    later.begin("another source").unwrap();
    later.prepared().unwrap();
    drop(later);
    machine.restore("z").unwrap();
    machine.restore("a").unwrap();
    let before = image();
    assert_eq!(machine.restore("a").unwrap(), Outcome::AlreadyFinished);
    assert_eq!(machine.undo("unknown").unwrap(), Outcome::NeverReplaced);
    let other = machine.open("a").unwrap().begin("another source");
    assert!(matches!(other, Err(Refusal::OtherSource { .. })));
    for step in [Machine::restore, Machine::undo] {
        assert!(matches!(step(&machine, "z"), Err(Refusal::Superseded(it)) if it == "a"));
    }
    assert_eq!(image(), before);

    assert_eq!(machine.undo("a").unwrap(), Outcome::Changed);
    assert_eq!(machine.undo("a").unwrap(), Outcome::AlreadyFinished);
    assert!(matches!(machine.restore("a"), Err(Refusal::Undone(_))));
    assert_eq!(machine.live().unwrap(), ["z"; 2]);
    machine.undo("z").unwrap();
    assert_eq!(machine.live().unwrap(), ["old"; 2]);
}

#[test]
fn an_interrupted_replacement_holds_up_the_others() {
    let machine = Machine::with(&OLD_FILES);
    machine.restore("a").unwrap();
    let start = image();
    let is_moving = |operations: &usize| {
        machine.boot(&start);
        with_fault(Fault::End, *operations, || drop(machine.restore("b")));
        machine.live().is_none()
    };
    (0..100).find(is_moving).unwrap();
    for refused in [machine.undo("a"), machine.restore("c")] {
        assert!(matches!(refused, Err(Refusal::Unfinished(it)) if it == "b"));
    }
}

#[test]
fn the_data_of_a_running_member_stays_in_place() {
    for lock in ["data/lock", "data/member/driftless/lock", "data/member/takeover/snap/db"] {
        let machine = Machine::with(&[STATE, "wal/0.wal", lock]);
        let running = File::open(machine.at(lock)).unwrap();
        flock(&running, FlockOperation::LockExclusive).unwrap();
        assert!(matches!(machine.restore("a"), Err(Refusal::Running)), "{lock}");
        assert_eq!(machine.live().unwrap(), ["old"]);
        drop(running);
        machine.restore("a").unwrap();
    }
}

#[test]
fn a_log_in_another_directory_needs_its_option() {
    let machine = Machine::with(&OLD_FILES);
    let without = || Replacement::open(&machine.at("data"), None, "a").unwrap();
    assert!(matches!(without().begin("a"), Err(Refusal::WalDir(_))));
    machine.restore("a").unwrap();
    assert!(matches!(without().undo(), Err(Refusal::WalDir(_))));
}

#[test]
fn the_log_of_etcd_is_neither_left_behind_nor_missing_after_an_undo() {
    let machine = Machine::with(&["data/member/snap/db", "wal/0.wal"]);
    let without_option = Replacement::open(&machine.at("data"), None, "a").unwrap().begin("a");
    assert!(matches!(without_option, Err(Refusal::EtcdWalDir(_))));
    machine.restore("a").unwrap();
    // As etcd does when it starts without data.
    durably(|| fs::remove_dir_all(machine.at("wal/replacement.a")).unwrap());
    assert!(matches!(machine.undo("a"), Err(Refusal::OldLogMissing(_))));
    assert!(machine.at(STATE).exists());
}

#[test]
fn data_with_a_damaged_record_of_its_log_can_be_set_aside() {
    let machine = Machine::with(&OLD_FILES);
    durably(|| write(&machine.at("data/member/driftless/log-folder"), &[0; 20]));
    durably(|| fs::rename(machine.at("wal/driftless"), machine.at("wal/renamed")).unwrap());
    let Err(Refusal::VolumeMissing(folder)) = machine.restore("a") else { panic!("no refusal") };
    durably(|| fs::create_dir(folder).unwrap());
    assert_eq!(machine.restore("a").unwrap(), Outcome::Changed);
}

#[test]
fn a_mistyped_directory_does_not_take_a_log_of_release_0_1_4() {
    let machine = Machine::with(&OLD_FILES);
    let opened = Replacement::open_or_create(&machine.at("typo"), Some(&machine.at("wal")), "a");
    assert!(matches!(opened, Err(Refusal::NoDirectory(_))));
}

#[test]
fn an_undo_that_fails_leaves_the_member_able_to_start() {
    let mut failures = 0;
    for operations in 0.. {
        let machine = Machine::with(&OLD_FILES);
        machine.restore("b").unwrap();
        let mut result = None;
        if !with_fault(Fault::OneError, operations, || result = Some(machine.undo("b"))) {
            break;
        }
        // If only the last sync has failed, the old data is in place.
        let live =
            machine.live().unwrap_or_else(|| panic!("the member cannot start after {operations}"));
        assert!(live == ["b"; 2] || live == ["old"; OLD_FILES.len()], "{operations}: {live:?}");
        failures += usize::from(result.unwrap().is_err() && live == ["b"; 2]);
        machine.undo("b").unwrap();
        assert_eq!(machine.live().unwrap(), vec!["old"; OLD_FILES.len()]);
    }
    assert!(failures > 4, "the faults have had no effect");
}
