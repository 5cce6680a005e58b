//! An operator runs random commands and starts, makes mistakes, and is interrupted at any operation.
//! The operator varies the place of the log, unmounts either volume, mistypes paths, uses copies and deletes old data.
//!
//! No acknowledged write is ever deleted, no member starts with an outdated log, and no files of others move.
//! In the end, the messages lead to a member that serves, and the undos lead back to its first data.

use super::programs::{ETCD_SEGMENT, Failure, Paths, State, generation_in, write};
use super::replacement_names::Phase;
use super::simulated::{Fault, Image, boot, image_of, power_off, with_fault, write_image};
use super::{DataDir, DataDirError, Inventory, Outcome, Refusal, Stage};
use fastrand::Rng;
use rustix::fs::{FlockOperation, flock};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

const STEPS: usize = 14;
const REMEDIES_MAX: usize = 8;
/// Two of them have names that the released layout has too.
const OPERATORS_FILES: [&str; 3] = ["data/snapshots/monday.db", "data/peers", "wal/notes"];
/// The folders of two other members: a stopped one of Driftless, and a running one of etcd.
const NEIGHBOURS: [&str; 4] = ["other", "other-wal", "etcd", "etcd-wal"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Command {
    Serve,
    HandBack,
    /// The number is the label. An even one is a restore, and an odd one is `data set-aside`.
    Replace(u32),
    Undo(u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mistake {
    None,
    NoWalDir,
    WalDir(&'static str),
    DataDir(&'static str),
    OnCopy,
    Unmounted(&'static str),
}

struct Operator {
    random: Rng,
    disk: PathBuf,
    usual: Paths,
    /// The number of acknowledged writes of each generation that the operator has not deleted.
    acknowledged: BTreeMap<u32, u32>,
    /// The generation that each label has replaced.
    replaced: BTreeMap<u32, Option<u32>>,
    neighbours: [Image; 4],
    /// Whether a mistake may have left a log that the data directory does not know.
    may_have_stray_log: bool,
    /// The last label, generation, or suffix of a renamed folder.
    number: u32,
}

impl Operator {
    fn new(disk: PathBuf, seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        let paths = |root, wal_dir: Option<&str>| Paths {
            root: disk.join(root),
            wal_dir: wal_dir.map(|it| disk.join(it)),
        };
        let places = [
            None,
            Some("data/member/wal"),
            Some("data/member/log"),
            Some("wal"),
            Some("wal"),
            Some("wal"),
        ];
        let usual = paths("data", random.choice(places).unwrap());
        for file in OPERATORS_FILES {
            write(&disk.join(file), "own");
        }
        paths("other", Some("other-wal")).serve(1000).unwrap();
        paths("etcd", Some("etcd-wal")).create_etcd(State { generation: 1001, writes: 0 });
        if random.bool() {
            usual.create_etcd(State { generation: 0, writes: 1 });
        } else {
            usual.serve(0).unwrap();
        }
        let neighbours = NEIGHBOURS.map(|name| image_of(&disk.join(name)));
        Self {
            random,
            disk,
            usual,
            acknowledged: [(0, 1)].into(),
            replaced: BTreeMap::new(),
            neighbours,
            may_have_stray_log: false,
            number: 0,
        }
    }

    fn next_number(&mut self) -> u32 {
        self.number += 1;
        self.number
    }

    fn inventory(&self) -> Inventory {
        Inventory::read(&self.usual.root, self.usual.wal_dir.as_deref()).unwrap()
    }

    fn step(&mut self) {
        let inventory = self.inventory();
        let known =
            self.random.choice(self.replaced.keys().copied().collect::<Vec<_>>()).unwrap_or(0);
        let recent = inventory.unfinished().map_or(known, |label| label.parse().unwrap());
        let command = match self.random.u8(..20) {
            0..=4 => Command::Serve,
            5..=8 => Command::HandBack,
            9..=11 => Command::Replace(self.next_number()),
            12 | 13 => Command::Replace(recent),
            14..=16 => Command::Undo(recent),
            _ if inventory.unfinished().is_some() => Command::Replace(recent),
            17 | 18 if inventory.stage == Stage::Etcd => {
                let state = self.usual.run_etcd();
                return self.acknowledge(state);
            }
            _ => return self.delete(&inventory),
        };
        let mistake = self.choose_mistake(command, &inventory);
        let fault = [Fault::End, Fault::End, Fault::FullDisk].get(self.random.usize(..8)).copied();
        let fault = fault.map(|fault| (fault, self.random.usize(..70)));
        let result = self.run(command, mistake, fault);
        println!("{command:?}, {mistake:?}, {fault:?}: {result:?}");
        self.may_have_stray_log |= matches!(command, Command::Replace(_))
            && matches!(mistake, Mistake::DataDir(_) | Mistake::Unmounted("data"));
        let names_nothing = matches!(mistake, Mistake::DataDir(_)) && !is_restore(command);
        assert!(!names_nothing || result.is_err(), "a mistyped path is taken for success");
    }

    /// Leaves out the mistakes that are valid commands, such as a first start with another `--wal-dir`.
    fn choose_mistake(&mut self, command: Command, inventory: &Inventory) -> Mistake {
        let is_outside = inventory.given.is_some();
        let has_node_log = inventory.named.is_some()
            && inventory.has_identity
            && inventory.stage != Stage::HandingBack;
        let has_log = has_node_log
            || is_outside && (inventory.stage == Stage::Etcd || inventory.unfinished().is_some());
        let is_settled = has_node_log
            && inventory.unfinished().is_none()
            && self.disk.join("wal/driftless/segment-1").exists();
        let mut mistakes = Vec::new();
        if command != Command::Serve {
            mistakes.push(Mistake::DataDir("typo"));
            mistakes.extend(is_settled.then_some(Mistake::OnCopy));
        }
        if command != Command::Serve && !is_restore(command) {
            mistakes.push(Mistake::DataDir(""));
        }
        if has_log {
            mistakes.extend([
                Mistake::NoWalDir,
                Mistake::Unmounted("wal"),
                Mistake::Unmounted("wal"),
            ]);
            mistakes.extend(
                ["typo-wal", "other-wal", "etcd-wal", "etcd-wal", "etcd-wal"].map(Mistake::WalDir),
            );
        }
        mistakes.extend(is_settled.then_some(Mistake::Unmounted("data")));
        self.random.choice(mistakes).filter(|_| self.random.u8(..5) < 2).unwrap_or(Mistake::None)
    }

    fn run(
        &mut self,
        command: Command,
        mistake: Mistake,
        fault: Option<(Fault, usize)>,
    ) -> Result<(), Failure> {
        let (mut paths, at) = (self.usual.clone(), |name: &str| self.disk.join(name));
        if command == Command::HandBack {
            paths.wal_dir = None;
        }
        match mistake {
            Mistake::None => {}
            Mistake::NoWalDir => paths.wal_dir = None,
            Mistake::WalDir(name) => paths.wal_dir = Some(at(name)),
            Mistake::DataDir(name) => {
                // Earlier mistakes must not have made it a data directory.
                paths.root = if name.is_empty() {
                    at("")
                } else {
                    at(&format!("{name}.{}", self.random.u32(..)))
                };
            }
            Mistake::OnCopy => {
                paths.root = at("copy");
                write_image(&image_of(&self.usual.root), &paths.root);
                // A start that fails before it opens the log.
                let _ = DataDir::open(&paths.root)
                    .map(|it| it.place_log(self.usual.wal_dir.as_deref()));
            }
            Mistake::Unmounted(name) => {
                fs::rename(at(name), at("volume")).and_then(|()| fs::create_dir(at(name))).unwrap();
            }
        }
        if fault.is_some() {
            boot(&image_of(&self.disk), &self.disk);
        }
        let etcd = File::open(at("etcd-wal").join(ETCD_SEGMENT)).unwrap();
        flock(&etcd, FlockOperation::LockExclusive).unwrap();
        let mut result = Ok(());
        match fault {
            None => result = self.execute(command, &paths),
            Some((fault, after)) => {
                with_fault(fault, after, || result = self.execute(command, &paths));
                power_off(if self.random.bool() { u32::MAX } else { self.random.u32(..) });
            }
        }
        if let Mistake::Unmounted(name) = mistake {
            let folder = self.disk.join(name);
            fs::remove_dir_all(&folder)
                .and_then(|()| fs::rename(self.disk.join("volume"), folder))
                .unwrap();
        }
        let _ = fs::remove_dir_all(self.disk.join("copy"));
        result
    }

    fn execute(&mut self, command: Command, paths: &Paths) -> Result<(), Failure> {
        let is_own = paths.root == self.usual.root && paths.root.join("peers").exists();
        match command {
            Command::Serve => {
                let state = paths.serve(self.next_number() + 100)?;
                self.acknowledge(state);
            }
            Command::HandBack => paths.hand_back()?,
            Command::Replace(label) => {
                let has_moved = |it: Inventory| {
                    it.replaced(&label.to_string()).is_some_and(|it| it.name.number > 0)
                };
                if is_own && !has_moved(self.inventory()) {
                    self.replaced.insert(label, generation_in(&paths.root));
                }
                let generation = is_restore(command).then(|| self.next_number() + 100);
                paths.replace(&label.to_string(), generation)?;
            }
            Command::Undo(label) => {
                if paths.undo(&label.to_string())? == Outcome::Changed && is_own {
                    assert_eq!(generation_in(&paths.root), self.replaced[&label], "after the undo");
                }
            }
        }
        Ok(())
    }

    /// A program has found this state, and has acknowledged a further write.
    fn acknowledge(&mut self, found: State) {
        let before = self.acknowledged.insert(found.generation, found.writes + 1);
        assert_eq!(found.writes, before.unwrap_or(0), "the log is outdated");
    }

    /// Deletes the folder `member`, or the old data of a replacement.
    fn delete(&mut self, inventory: &Inventory) {
        let done = inventory.replacements.iter().filter(|it| it.name.phase == Phase::Done);
        let old = done.map(|it| self.usual.root.join(it.name.text()).join("old"));
        let root =
            self.random.choice(old.chain([self.usual.root.clone()]).collect::<Vec<_>>()).unwrap();
        if let Some(generation) = generation_in(&root).filter(|_| self.random.bool()) {
            println!("deletes {}", root.display());
            self.acknowledged.remove(&generation);
            self.may_have_stray_log = true;
            fs::remove_dir_all(root.join("member")).unwrap();
        }
    }

    fn check(&self) {
        let image = image_of(&self.disk);
        let has = |text: String| {
            image.values().any(|content| content.as_deref() == Some(text.as_bytes()))
        };
        for (&generation, &writes) in &self.acknowledged {
            let state = State { generation, writes };
            assert!(has(generation.to_string()) && has(state.text()), "{state:?} is lost");
        }
        for file in OPERATORS_FILES {
            assert!(image.contains_key(Path::new(file)), "{file} has moved");
        }
        for (name, before) in NEIGHBOURS.iter().zip(&self.neighbours) {
            let now = image_of(&self.disk.join(name));
            assert!(
                before.iter().all(|(path, content)| now.get(path) == Some(content)),
                "{name} has changed"
            );
        }
    }

    /// Repeats a command, and does what its messages say. Returns false if they say to keep the present data.
    fn follow_messages(&mut self, command: Command) -> bool {
        for _ in 0..REMEDIES_MAX {
            let Err(failure) = self.run(command, Mistake::None, None) else { return true };
            println!("{command:?}: {failure:?}");
            let unfinished =
                self.inventory().unfinished().map(|label| Command::Undo(label.parse().unwrap()));
            match failure {
                Failure::Unusable(DataDirError::HandingBack) => {
                    assert!(self.follow_messages(Command::HandBack));
                }
                Failure::Unusable(DataDirError::Open(_))
                | Failure::Refused(Refusal::Unfinished(_)) => {
                    assert!(self.follow_messages(unfinished.unwrap()));
                }
                Failure::Refused(Refusal::OldDataMissing(_)) => return false,
                Failure::Refused(
                    Refusal::UnknownLog(path) | Refusal::LogOfOther { data_dir: path, .. },
                ) if self.may_have_stray_log => self.rename(&path),
                Failure::Refused(Refusal::LogSetAside { found, folder }) => {
                    self.rename(&folder);
                    fs::rename(found, folder).unwrap();
                }
                Failure::Refused(Refusal::Io(error))
                    if error.kind() == ErrorKind::AlreadyExists =>
                {
                    let text = error.to_string();
                    self.rename(Path::new(
                        text.split_once("because ").unwrap().1.trim_end_matches(" exists"),
                    ));
                }
                other => panic!("no remedy for {other:?}"),
            }
        }
        panic!("the remedies do not help");
    }

    fn rename(&mut self, path: &Path) {
        let _ = fs::rename(path, format!("{}.{}", path.display(), self.next_number()));
    }

    /// Each undo must lead to a member that serves the last write of its generation.
    fn finish(&mut self) {
        assert!(self.follow_messages(Command::Serve));
        loop {
            let inventory = self.inventory();
            let done = inventory
                .replacements
                .iter()
                .map(|it| &it.name)
                .filter(|it| it.phase == Phase::Done);
            let Some(last) = done.max_by_key(|it| it.number) else { break };
            let label = last.label.parse().unwrap();
            if !self.follow_messages(Command::Undo(label)) {
                let old = self.usual.root.join(last.text()).join("old");
                return assert_eq!(generation_in(&old), None, "the old data exists");
            }
            assert!(self.follow_messages(Command::Serve));
            self.check();
        }
        if self.acknowledged.contains_key(&0) {
            assert_eq!(generation_in(&self.usual.root), Some(0));
        }
    }
}

fn is_restore(command: Command) -> bool {
    matches!(command, Command::Replace(label) if label % 2 == 0)
}

fn run_seeds(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let home = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let mut operator = Operator::new(home.path().join("disk"), seed);
        println!("seed {seed}: {:?}", operator.usual);
        for _ in 0..STEPS {
            operator.step();
            operator.check();
        }
        operator.finish();
    }
}

#[test]
fn no_sequence_of_commands_mistakes_and_crashes_loses_a_write_or_strands_the_operator() {
    run_seeds(0..10);
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn no_further_sequence_loses_a_write_or_strands_the_operator() {
    run_seeds(10..200);
}

/// `cargo test -p driftless-server-data -- --ignored suites::`.
mod suites {
    #[test]
    #[ignore = "takes several minutes"]
    fn many_sequences() {
        super::run_seeds(200..5000);
    }
}
