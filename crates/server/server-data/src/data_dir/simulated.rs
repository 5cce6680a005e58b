//! A simulated disk with folders, for the operations in [`disk`](super::disk).
//!
//! The operations change a real folder, which stands for the kernel's cache, so that the code can read
//! it as usual. This model knows what is durable: a change of names once all folders that it touches are
//! synced, and the content of a file once that is synced. In a power failure, any subset of the other
//! changes survives.

use super::disk::Effect;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

type Inode = u64;
/// A folder, and a name in it.
type Name = (Inode, OsString);

/// All paths below a folder, with the content of each file.
pub(super) type Image = BTreeMap<PathBuf, Option<Vec<u8>>>;

/// The fault that begins at an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// The process ends, because it is killed or the power fails.
    End,
    /// Operations that need space fail.
    FullDisk,
    /// One operation fails, as on a network file system.
    OneError,
}

thread_local!(static DISK: RefCell<Option<Disk>> = const { RefCell::new(None) });

#[derive(Default)]
struct Disk {
    root: PathBuf,
    nodes: BTreeMap<Inode, Node>,
    names: BTreeMap<Name, Inode>,
    history: Vec<Change>,
    /// With the number of operations that succeed before it.
    fault: Option<(Fault, usize)>,
    has_struck: bool,
}

struct Node {
    /// Also keeps its number from being reused.
    file: File,
    /// `None` for a folder.
    content: Option<Vec<u8>>,
    durable: Vec<u8>,
}

/// The changes of names by one operation.
struct Change {
    names: Vec<(Name, Option<Inode>)>,
    unsynced: BTreeSet<Inode>,
}

/// Runs an operation, on the simulated disk if this thread has one.
pub(super) fn perform<T>(
    effect: Effect<'_>,
    operation: impl FnOnce() -> io::Result<T>,
) -> io::Result<T> {
    let Some(mut disk) = DISK.take() else { return operation() };
    let result = disk.admit(effect).and_then(|()| {
        disk.scan();
        let result = match effect {
            Effect::Syncs(path) => disk.sync(path.metadata()?.ino()),
            Effect::Allocates | Effect::Renames => Ok(()),
        };
        result.and_then(|()| operation())
    });
    if result.is_err() || !matches!(effect, Effect::Syncs(_)) {
        disk.scan();
    }
    DISK.set(Some(disk));
    result
}

/// Writes an image to a new folder, which is the simulated disk of this thread from now on.
pub(super) fn boot(image: &Image, root: &Path) {
    DISK.take();
    write_image(image, root);
    DISK.set(Some(Disk { root: root.to_owned(), ..Disk::default() }));
    durably(|| ());
}

/// Replaces the content of a folder.
pub(super) fn write_image(image: &Image, root: &Path) {
    let _ = fs::remove_dir_all(root);
    fs::create_dir(root).unwrap();
    for (path, content) in image {
        match content {
            None => fs::create_dir(root.join(path)).unwrap(),
            Some(content) => fs::write(root.join(path), content).unwrap(),
        }
    }
}

/// Lets `work` change the disk in one durable step, as code does that has its own tests for that.
pub(super) fn durably<T>(work: impl FnOnce() -> T) -> T {
    let Some(mut disk) = DISK.take() else { return work() };
    let (known, changes): (Vec<_>, _) = (disk.nodes.keys().copied().collect(), disk.history.len());
    let result = work();
    disk.scan();
    disk.history[changes..].iter_mut().for_each(|change| change.unsynced.clear());
    for (_, node) in disk.nodes.iter_mut().filter(|(inode, _)| !known.contains(inode)) {
        node.durable = node.content.clone().unwrap_or_default();
    }
    DISK.set(Some(disk));
    result
}

/// Runs `work` with a fault after this many operations. Returns whether the fault has occurred.
pub(super) fn with_fault(fault: Fault, after: usize, work: impl FnOnce()) -> bool {
    DISK.with_borrow_mut(|disk| disk.as_mut().unwrap().fault = Some((fault, after)));
    work();
    DISK.with_borrow_mut(|disk| {
        let disk = disk.as_mut().unwrap();
        disk.fault = None;
        std::mem::take(&mut disk.has_struck)
    })
}

/// All that is below a folder.
pub(super) fn image_of(root: &Path) -> Image {
    let (mut image, mut folders) = (Image::new(), vec![root.to_owned()]);
    while let Some(folder) = folders.pop() {
        for path in fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path()) {
            image.insert(path.strip_prefix(root).unwrap().to_owned(), fs::read(&path).ok());
            folders.extend(path.is_dir().then_some(path));
        }
    }
    image
}

/// Lets the power fail, and ends the simulation. Each bit of `survivors` keeps a change that is not durable.
pub(super) fn power_off(survivors: u32) {
    let disk = DISK.take().unwrap();
    write_image(&disk.image(survivors), &disk.root);
}

/// Everything that a power failure could leave now.
pub(super) fn crash_images() -> BTreeSet<Image> {
    DISK.with_borrow(|disk| {
        let disk = disk.as_ref().unwrap();
        let pending = disk.history.iter().filter(|change| !change.unsynced.is_empty()).count();
        assert!(pending <= 10, "too many changes wait for a sync");
        (0..2_u32 << pending).map(|survivors| disk.image(survivors)).collect()
    })
}

impl Disk {
    fn admit(&mut self, effect: Effect<'_>) -> io::Result<()> {
        let error = match (&mut self.fault, effect) {
            (Some((Fault::End, 0)), _) => io::Error::other("the process has ended"),
            (Some((Fault::FullDisk, 0)), Effect::Allocates) => io::ErrorKind::StorageFull.into(),
            (fault @ Some((Fault::OneError, 0)), _) => {
                *fault = None;
                io::Error::other("the file server does not answer")
            }
            (fault, _) => {
                *fault = fault.map(|(fault, left)| (fault, left.saturating_sub(1)));
                return Ok(());
            }
        };
        self.has_struck = true;
        Err(error)
    }

    fn sync(&mut self, inode: Inode) -> io::Result<()> {
        let node = self.nodes.get_mut(&inode).ok_or(io::ErrorKind::CrossesDevices)?;
        node.durable = node.content.clone().unwrap_or_default();
        self.history.iter_mut().for_each(|change| _ = change.unsynced.remove(&inode));
        Ok(())
    }

    /// Records what has changed in the real folder.
    fn scan(&mut self) {
        let (mut now, mut seen) = (BTreeMap::new(), BTreeSet::new());
        let mut paths = vec![(None, self.root.clone())];
        while let Some((name, path)) = paths.pop() {
            // This runs twice for each operation, so it makes few system calls.
            let metadata = path.metadata().unwrap();
            let inode = metadata.ino();
            let new = || Node { file: File::open(&path).unwrap(), content: None, durable: vec![] };
            let node = self.nodes.entry(inode).or_insert_with(new);
            if metadata.is_dir() {
                for entry in fs::read_dir(&path).into_iter().flatten().map(Result::unwrap) {
                    paths.push((Some((inode, entry.file_name())), entry.path()));
                }
            } else {
                let content = node.content.insert(vec![0; metadata.len() as usize]);
                node.file.read_exact_at(content, 0).unwrap();
            }
            now.extend(name.map(|name| (name, inode)));
            seen.insert(inode);
        }
        if now == self.names {
            return;
        }
        // The names in a folder that was removed do not matter.
        let all: BTreeSet<&Name> = self.names.keys().chain(now.keys()).collect();
        let changed = all.into_iter().filter(|it| self.names.get(it) != now.get(it));
        let changed = changed.filter(|(folder, _)| seen.contains(folder));
        let names: Vec<_> = changed.map(|name| (name.clone(), now.get(name).copied())).collect();
        let unsynced = names.iter().map(|((folder, _), _)| *folder).collect();
        self.history.extend((!names.is_empty()).then_some(Change { names, unsynced }));
        self.names = now;
    }

    /// The first bit of `survivors` stands for all contents, and each other one for a change of names.
    fn image(&self, mut survivors: u32) -> Image {
        let (has_contents, mut names) = (survivors & 1 == 1, BTreeMap::new());
        for change in &self.history {
            survivors >>= u32::from(!change.unsynced.is_empty());
            if change.unsynced.is_empty() || survivors & 1 == 1 {
                // A file has one name, also if an earlier rename of it is lost.
                let moved = |it: &Option<Inode>| change.names.iter().any(|(_, new)| new == it);
                names.retain(|_, inode| !moved(inode));
                names.extend(change.names.iter().cloned());
            }
        }
        let mut image = Image::new();
        let mut folders = vec![(self.root.metadata().unwrap().ino(), PathBuf::new())];
        while let Some((folder, path)) = folders.pop() {
            for ((_, name), inode) in names.iter().filter(|((parent, _), _)| *parent == folder) {
                let Some(inode) = inode else { continue };
                let Node { content, durable, .. } = &self.nodes[inode];
                let content = content.as_ref().map(|it| if has_contents { it } else { durable });
                folders.extend(content.is_none().then(|| (*inode, path.join(name))));
                image.insert(path.join(name), content.cloned());
            }
        }
        image
    }
}
