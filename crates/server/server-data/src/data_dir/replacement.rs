//! [`Replacement`]: replaces the data of a member by restored data or by none, and undoes that
//! (docs/operators/backup.md).
//!
//! ```text
//! replacement.LABEL.NUMBER.PHASE/source     what the new data was created from
//! replacement.LABEL.NUMBER.PHASE/wal-dir    the option of that name
//! replacement.LABEL.NUMBER.PHASE/had-data   an empty file, unless the member had no data before
//! replacement.LABEL.NUMBER.PHASE/old/       the data from before, while the new data is in use
//! replacement.LABEL.NUMBER.PHASE/new/       the new data, while it is not in use
//! WAL_DIR/replacement.LABEL/{old,new}/      the same for the log
//! ```
//!
//! The name of the folder is the whole record of the progress. So only renames follow the preparation,
//! and an undo needs no disk space. The numbers order the replacements of one directory without a clock.

use super::disk::{
    copy, create_directory, create_file, names_in, naming, remove, rename, sync, try_lock,
};
use super::inventory::LOCKED_FILES;
use super::renewal::renew_after_undo;
use super::replacement_names::{
    FolderName, HAD_DATA, NEW, OLD, Phase, SOURCE, WAL_DIR, log_folder,
};
use super::{DataDir, Inventory, Owner, Refusal, Stage};
use rustix::fs::{FlockOperation, flock};
use sha1::{Digest as _, Sha1};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

/// The end of the file `source`. Data that release 0.1.4 has prepared lacks it, and is prepared again, because
/// that data has another cluster ID.
const SOURCE_END: &str = ", since release 0.1.5";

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
    /// The option `--wal-dir`.
    option: Option<PathBuf>,
    /// The directory in which this replacement moves logs, as an absolute path.
    wal_dir: Option<PathBuf>,
    name: FolderName,
    others: Vec<FolderName>,
    _lock: File,
}

impl Replacement {
    /// The source of a replacement that leaves the member without data.
    pub const SET_ASIDE: &str = "`driftless data set-aside`";

    /// Finds the replacement with this label, which must be [valid](Self::parse_label), in the directory of a
    /// member.
    pub fn open(root: &Path, wal_dir: Option<&Path>, label: &str) -> Result<Self, Refusal> {
        Inventory::read(root, wal_dir)?.check_paths()?;
        Self::lock(root, wal_dir, label)
    }

    /// Also accepts the paths of a member that has never run.
    pub fn open_or_create(
        root: &Path,
        wal_dir: Option<&Path>,
        label: &str,
    ) -> Result<Self, Refusal> {
        Inventory::read(root, wal_dir)?.check_paths_of_restore()?;
        Self::lock(root, wal_dir, label)
    }

    fn lock(root: &Path, wal_dir: Option<&Path>, label: &str) -> Result<Self, Refusal> {
        let root = std::path::absolute(root)?;
        create_directory(&root)?;
        let lock = File::open(&root).map_err(naming(&root))?;
        flock(&lock, FlockOperation::NonBlockingLockExclusive)
            .map_err(|_| io::Error::other("another process has locked the directory"))?;
        // An earlier call may have been killed before its phase, or the directory, was durable.
        sync(&root)?;
        if let Some(parent) = root.parent().filter(|parent| File::open(parent).is_ok()) {
            sync(parent)?;
        }
        let Inventory { given, replacements, .. } = Inventory::read(&root, wal_dir)?;
        let names = replacements.into_iter().map(|it| it.name);
        let (mut own, others): (Vec<_>, _) = names.partition(|it| it.label == label);
        let new = FolderName { label: label.to_owned(), number: 0, phase: Phase::Incomplete };
        let (option, wal_dir) = (wal_dir.map(Path::to_owned), given.map(|it| it.path));
        let mut replacement =
            Self { root, option, wal_dir, name: own.pop().unwrap_or(new), others, _lock: lock };
        replacement.discard_if_failed()?;
        Ok(replacement)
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
    pub fn begin(&mut self, source: &str) -> Result<Option<PathBuf>, Refusal> {
        let (label, inventory) = (self.name.label.clone(), self.inventory()?);
        let (released_source, source) = (source, &format!("{source}{SOURCE_END}"));
        match self.name.phase {
            Phase::NewOut | Phase::OldIn | Phase::Undone => return Err(Refusal::Undone(label)),
            Phase::Done => inventory.check_order(&label)?,
            _ => _ = inventory.check_move(&label)?,
        }
        if let Some(replaced) =
            inventory.replaced(&label).filter(|_| self.name.phase != Phase::Incomplete)
        {
            let content = replaced.content.as_ref().map_err(|it| io::Error::other(it.clone()))?;
            match self.name.phase {
                Phase::Prepared if content.source != *source || content.wal_dir != self.wal_dir => {
                }
                _ if content.source == *source || content.source == released_source => {
                    return Ok(None);
                }
                _ => return Err(Refusal::OtherSource { label, recorded: content.source.clone() }),
            }
        }
        self.discard()?;
        for side in [OLD, NEW] {
            create_directory(&self.folder().join(side))?;
        }
        let wal_dir = self.wal_dir.as_deref().map_or_default(Path::to_string_lossy);
        for (name, text) in [(SOURCE, source.as_str()), (WAL_DIR, &wal_dir)] {
            let path = self.folder().join(name);
            copy(&mut text.as_bytes(), &mut create_file(&path)?)?;
            sync(&path)?;
        }
        sync(&self.folder())?;
        Ok(Some(self.folder().join(NEW)))
    }

    /// To be called when the new data is durable.
    pub fn prepared(&mut self) -> Result<(), Refusal> {
        // The folder `member` may be all that names the owner, and it is about to move.
        Owner::of(&self.root, None).as_ref().map_or(Ok(()), Owner::restore)?;
        Ok(self.advance(Phase::Prepared)?)
    }

    /// The data directory with the new data, while that is prepared and nothing has moved.
    pub fn prepared_data(&self) -> Option<PathBuf> {
        (self.name.phase == Phase::Prepared).then(|| self.folder().join(NEW))
    }

    /// Puts the prepared data in place of the old data. After a failure, the old data is in place again if possible.
    pub fn finish(&mut self) -> Result<Outcome, Refusal> {
        if self.name.phase == Phase::Done {
            return Ok(Outcome::AlreadyFinished);
        }
        let (inventory, _locks) = self.begin_to_move()?;
        let exchanged = self.exchange(&inventory);
        if exchanged.is_err() {
            // If this fails too, the member refuses to start, and names the commands that continue.
            let _ = self.take_back_exchange();
        }
        exchanged.map(|()| Outcome::Changed)
    }

    fn exchange(&mut self, inventory: &Inventory) -> Result<(), Refusal> {
        if self.name.phase == Phase::Prepared {
            self.create_log_folder()?;
            remove(&self.folder().join(HAD_DATA))?;
            if inventory.stage.has_data() {
                create_file(&self.folder().join(HAD_DATA))?;
            }
            self.advance(Phase::OldOut)?;
        }
        if self.name.phase == Phase::OldOut {
            self.move_out(inventory, OLD)?;
            self.advance(Phase::NewIn)?;
        }
        assert_eq!(self.name.phase, Phase::NewIn, "`begin` and `prepared` come first");
        self.places().iter().try_for_each(|place| place.move_in(NEW))?;
        // From now on, the new data names its log to every command.
        let wal_dir = self
            .wal_dir
            .as_deref()
            .or(self.option.as_deref().filter(|_| inventory.given.is_none()));
        let inventory = Inventory::read(&self.root, wal_dir)?;
        if inventory.stage == Stage::Node {
            self.places().iter().try_for_each(Place::sync)?;
            let owner = Owner::of(&self.root, wal_dir);
            let restored = DataDir::new(&self.root);
            restored.move_log(&inventory)?;
            restored.record_log(wal_dir)?;
            owner.as_ref().map_or(Ok(()), Owner::restore)?;
        }
        Ok(self.advance(Phase::Done)?)
    }

    /// Takes the phases of [`Self::exchange`] backwards, so that the command can be repeated.
    fn take_back_exchange(&mut self) -> io::Result<()> {
        let was_moved_in = self.name.phase == Phase::NewIn;
        if was_moved_in {
            self.move_out(&self.inventory()?, NEW)?;
            self.advance(Phase::OldOut)?;
        }
        if self.name.phase == Phase::OldOut {
            self.places().iter().try_for_each(|place| place.move_in(OLD))?;
            // A part of the new log may be on the volume of the log by now, and the data must then be prepared again.
            self.advance(if was_moved_in { Phase::Failed } else { Phase::Prepared })?;
        }
        self.discard_if_failed()
    }

    fn discard_if_failed(&mut self) -> io::Result<()> {
        if self.name.phase != Phase::Failed {
            return Ok(());
        }
        // The folder itself stays, because an empty `member/wal` would look like that of etcd.
        let folder = self.wal_dir.as_ref().map(|wal_dir| log_folder(wal_dir, &self.name.label));
        if let Some(folder) = folder.filter(|folder| folder.exists()) {
            remove(&folder.join(NEW))?;
            sync(&folder)?;
        }
        self.discard()
    }

    /// Puts the old data back, from any phase. After a failure, the data that was in use is in place again if possible.
    pub fn undo(&mut self) -> Result<Outcome, Refusal> {
        match self.name.phase {
            Phase::Incomplete | Phase::Prepared => {
                self.discard()?;
                return Ok(Outcome::NeverReplaced);
            }
            Phase::Undone => return Ok(Outcome::AlreadyFinished),
            _ => {}
        }
        let (inventory, _locks) = self.begin_to_move()?;
        let was_done = self.name.phase == Phase::Done;
        if was_done {
            let content =
                inventory.replaced(&self.name.label).and_then(|it| it.content.as_ref().ok());
            let is_restored = content.is_none_or(|it| !it.source.starts_with(Self::SET_ASIDE));
            renew_after_undo(&self.root, &self.folder().join(OLD), is_restored)?;
        }

        let moved = self.move_old_back(&inventory);
        if moved.is_err() && was_done {
            // If this fails too, the member refuses to start, and names the command that continues.
            let _ = self.take_back_undo();
        }
        Ok(moved.map(|()| Outcome::Changed)?)
    }

    fn move_old_back(&mut self, inventory: &Inventory) -> io::Result<()> {
        if matches!(self.name.phase, Phase::NewIn | Phase::Done | Phase::NewOut) {
            self.create_log_folder()?;
            self.advance(Phase::NewOut)?;
            self.move_out(inventory, NEW)?;
        }
        self.advance(Phase::OldIn)?;
        self.places().iter().try_for_each(|place| place.move_in(OLD))?;
        self.advance(Phase::Undone)
    }

    /// Takes the phases of [`Self::move_old_back`] backwards.
    fn take_back_undo(&mut self) -> io::Result<()> {
        if self.name.phase == Phase::OldIn {
            self.move_out(&self.inventory()?, OLD)?;
            self.advance(Phase::NewOut)?;
        }
        if self.name.phase == Phase::NewOut {
            self.places().iter().try_for_each(|place| place.move_in(NEW))?;
            self.advance(Phase::Done)?;
        }
        Ok(())
    }

    /// The folders with the data that is not in use: the old data, or after an undo the new data.
    pub fn kept(&self) -> Vec<PathBuf> {
        let folders = self.places().into_iter().map(|place| place.kept.join(self.name.kept_side()));
        folders.filter(|folder| names_in(folder).is_ok_and(|it| !it.is_empty())).collect()
    }

    /// Whether the new data is in use.
    pub fn is_done(&self) -> bool {
        self.name.phase == Phase::Done
    }

    /// The labels of the other replacements in this directory.
    pub fn other_labels(&self) -> Vec<&str> {
        self.others.iter().map(|it| it.label.as_str()).collect()
    }

    fn inventory(&self) -> io::Result<Inventory> {
        Inventory::read(&self.root, self.option.as_deref())
    }

    /// Checks the folders, and takes the locks that a running member holds.
    fn begin_to_move(&mut self) -> Result<(Inventory, Vec<File>), Refusal> {
        let inventory = self.inventory()?;
        let wal_dir = inventory.check_move(&self.name.label)?;
        inventory.check_stopped(wal_dir)?;
        self.wal_dir = wal_dir.map(|it| it.path.clone());
        let lock = |path: PathBuf| try_lock(&path)?.ok_or(Refusal::Running);
        let paths =
            LOCKED_FILES.iter().map(|name| self.root.join(name)).filter(|path| path.is_file());
        let locks = paths.map(lock).collect::<Result<_, _>>()?;
        Ok((inventory, locks))
    }

    /// While data is moved, this folder shows that the volume of the log is mounted.
    fn create_log_folder(&self) -> io::Result<()> {
        let Some(wal_dir) = &self.wal_dir else { return Ok(()) };
        [OLD, NEW].iter().try_for_each(|side| {
            create_directory(&log_folder(wal_dir, &self.name.label).join(side))
        })
    }

    /// Moves the data that is in place to this side. After a crash, the rest still shows what belongs to it.
    fn move_out(&self, inventory: &Inventory, side: &str) -> io::Result<()> {
        let places = self.places();
        if let (Some(place), Some(given)) = (places.get(1), &inventory.given) {
            place.move_out(&inventory.names_of_log(given), side)?;
        }
        inventory.names_of_data().iter().try_for_each(|names| places[0].move_out(names, side))
    }

    /// Deletes new data that was never in use.
    fn discard(&mut self) -> io::Result<()> {
        assert_eq!(self.name.number, 0, "the folder has no old data");
        self.advance(Phase::Incomplete)?;
        remove(&self.folder())?;
        sync(&self.root)
    }

    fn advance(&mut self, phase: Phase) -> io::Result<()> {
        let mut next = FolderName { phase, ..self.name.clone() };
        if phase == Phase::OldOut {
            next.number = self.others.iter().map(|it| it.number).max().unwrap_or(0) + 1;
        } else if matches!(phase, Phase::Prepared | Phase::Failed) {
            next.number = 0;
        }
        if phase != self.name.phase {
            // An earlier call may have been killed after it had moved data.
            self.places().iter().try_for_each(Place::sync)?;
            rename(&self.folder(), &self.root.join(next.text()))?;
            self.name = next;
        }
        sync(&self.root)
    }

    /// The data directory, and the directory of the log.
    fn places(&self) -> Vec<Place> {
        let data = Place { live: self.root.clone(), kept: self.folder() };
        let log = self
            .wal_dir
            .iter()
            .map(|live| Place { live: live.clone(), kept: log_folder(live, &self.name.label) });
        [data].into_iter().chain(log).collect()
    }

    fn folder(&self) -> PathBuf {
        self.root.join(self.name.text())
    }
}

/// The data directory or the directory of the log.
struct Place {
    live: PathBuf,
    kept: PathBuf,
}

impl Place {
    fn move_out(&self, names: &[String], side: &str) -> io::Result<()> {
        self.move_data(names, &self.live, &self.kept.join(side))?;
        self.sync()
    }

    fn move_in(&self, side: &str) -> io::Result<()> {
        let kept = self.kept.join(side);
        self.move_data(&names_in(&kept)?, &kept, &self.live)
    }

    fn move_data(&self, names: &[String], from: &Path, to: &Path) -> io::Result<()> {
        // Root must not follow a link that the user of the member has put here.
        if [&self.kept, &self.kept.join(OLD), &self.kept.join(NEW)].iter().any(|it| it.is_symlink())
        {
            return Err(io::Error::other(format!("{} has a symbolic link", self.kept.display())));
        }
        for name in names {
            create_directory(to)?;
            let (from, to) = (from.join(name), to.join(name));
            if to.symlink_metadata().is_ok() {
                let text =
                    format!("cannot move {}, because {} exists", from.display(), to.display());
                return Err(io::Error::new(io::ErrorKind::AlreadyExists, text));
            }
            rename(&from, &to)?;
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let folders = [&self.kept.join(OLD), &self.kept.join(NEW), &self.kept, &self.live];
        folders.into_iter().filter(|it| it.is_dir()).try_for_each(|folder| sync(folder))
    }
}
