//! A log file that is renamed when it is large. A thread of its own compresses and removes old files.
//!
//! No failure ends the log: it continues in the file that is open.

use crate::config::Rotation;
use flate2::write::GzEncoder;
use jiff::ZonedDateTime;
use jiff::civil::DateTime;
use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant};

/// The time in the name of an old file: `member.log.TIME`, and etcd's `member-TIME.log`.
const TIME: &str = "%Y%m%dT%H%M%S";
const TIME_OF_ETCD: &str = "%Y-%m-%dT%H-%M-%S%.f";

/// The delay before a failed rotation is repeated.
const RETRY_DELAY: Duration = Duration::from_secs(10);

pub(super) struct RotatedFile {
    path: PathBuf,
    file: File,
    bytes_max: u64,
    retry_at: Instant,
    /// Passes the result of each rotation to the thread, which can log without a deadlock.
    results: Sender<io::Result<()>>,
}

impl RotatedFile {
    /// `file` is open at the absolute `path`.
    pub(super) fn new(path: PathBuf, file: File, rotation: Rotation) -> io::Result<Self> {
        let (results, received) = channel::<io::Result<()>>();
        let log = path.clone();
        std::thread::Builder::new().name("log-rotation".to_owned()).spawn(move || {
            for result in std::iter::once(Ok(())).chain(received) {
                if let Err(error) = result.and_then(|()| clean_up(&log, rotation)) {
                    let path = log.display();
                    super::warn_everywhere(&format!("cannot rotate the log {path}: {error}"));
                }
            }
        })?;
        let bytes_max = rotation.size_bytes as u64;
        Ok(Self { path, file, bytes_max, retry_at: Instant::now(), results })
    }

    pub(super) fn write(&mut self, line: &str) -> io::Result<()> {
        // Another program may have truncated the file.
        let full = self.file.metadata().ok().filter(|it| it.len() > self.bytes_max);
        if let Some(full) = full.filter(|_| Instant::now() >= self.retry_at) {
            let result = self.rotate(&full);
            if result.is_err() {
                self.retry_at = Instant::now() + RETRY_DELAY;
            }
            let _ = self.results.send(result);
        }
        self.file.write_all(line.as_bytes())
    }

    fn rotate(&mut self, full: &Metadata) -> io::Result<()> {
        self.path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let time = ZonedDateTime::now().strftime(TIME).to_string();
        let mut old = with_suffix(&self.path, &time);
        for number in 1.. {
            if !old.exists() && !with_suffix(&old, "gz").exists() {
                break;
            }
            old = with_suffix(&self.path, &format!("{time}.{number}"));
        }
        match fs::rename(&self.path, old) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => self.file = create_like(&self.path, full)?,
        }
        Ok(())
    }
}

/// Removes the old files beyond the limits, and compresses the others. A failure does not keep the
/// remaining files from their turn.
fn clean_up(log: &Path, rotation: Rotation) -> io::Result<()> {
    let mut files = Vec::new();
    for entry in fs::read_dir(log.parent().unwrap_or(log))? {
        let entry = entry?;
        if is_old_file(log, &entry.file_name().to_string_lossy()) && entry.file_type()?.is_file() {
            files.push((entry.metadata()?.modified()?, entry.path()));
        }
    }
    files.sort_unstable();
    let age_max = Duration::from_secs(u64::from(rotation.age_days) * 24 * 3600);
    let results = files.iter().rev().enumerate().map(|(newer, (modified, path))| {
        let is_surplus = rotation.backups > 0 && newer >= rotation.backups as usize;
        if is_surplus || !age_max.is_zero() && modified.elapsed().is_ok_and(|age| age > age_max) {
            fs::remove_file(path)
        } else if rotation.compress && path.extension().is_none_or(|it| it != "gz") {
            compress(path, &with_suffix(log, "compressing"))
        } else {
            Ok(())
        }
    });
    results.collect::<Vec<_>>().into_iter().collect()
}

/// Whether a rotation of `log`, by Driftless or by etcd, gives a file this name.
fn is_old_file(log: &Path, name: &str) -> bool {
    let name = name.strip_suffix(".gz").unwrap_or(name);
    let own = log.file_name().unwrap_or_default().to_string_lossy();
    let (stem, extension) = own.split_at(own.rfind('.').unwrap_or(own.len()));
    let ours = || {
        let rest = name.strip_prefix(&*own)?.strip_prefix('.')?;
        let (time, number) = rest.split_once('.').unwrap_or((rest, "0"));
        number.parse::<u32>().ok().and(DateTime::strptime(TIME, time).ok())
    };
    let of_etcd = || {
        let time = name.strip_prefix(stem)?.strip_prefix('-')?.strip_suffix(extension)?;
        DateTime::strptime(TIME_OF_ETCD, time).ok()
    };
    ours().or_else(of_etcd).is_some()
}

/// The compressed file gets its name when it is complete, and keeps the time of the last line.
fn compress(path: &Path, temporary: &Path) -> io::Result<()> {
    let write = || {
        let mut original = File::open(path)?;
        let metadata = original.metadata()?;
        let output = create_like(temporary, &metadata)?;
        let mut encoder = GzEncoder::new(output, flate2::Compression::default());
        io::copy(&mut original, &mut encoder)?;
        let output = encoder.finish()?;
        output.set_modified(metadata.modified()?)?;
        output.sync_all()?;
        fs::rename(temporary, with_suffix(path, "gz"))?;
        fs::remove_file(path)
    };
    let _ = fs::remove_file(temporary);
    write().inspect_err(|_| drop(fs::remove_file(temporary)))
}

/// Creates a file with the mode and the owner of another one, as far as this process may set them.
fn create_like(path: &Path, other: &Metadata) -> io::Result<File> {
    let file = OpenOptions::new().append(true).create_new(true).mode(0o600).open(path)?;
    let _ = fchown(&file, Some(other.uid()), Some(other.gid()));
    let _ = file.set_permissions(other.permissions());
    Ok(file)
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{suffix}"));
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;
    use std::time::SystemTime;

    const KEEP_ALL: Rotation =
        Rotation { size_bytes: 10, age_days: 0, backups: 0, compress: false };

    /// A log without its thread, and the results that the thread would get.
    fn open(path: &Path) -> (RotatedFile, std::sync::mpsc::Receiver<io::Result<()>>) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        let (file, (results, received)) = (File::create(path).unwrap(), channel());
        let (path, retry_at) = (path.to_owned(), Instant::now());
        (RotatedFile { path, file, bytes_max: 10, retry_at, results }, received)
    }

    fn files(folder: &Path) -> Vec<PathBuf> {
        let mut files: Vec<_> = folder.read_dir().unwrap().map(|it| it.unwrap().path()).collect();
        files.sort();
        files
    }

    #[test]
    fn old_files_keep_their_lines_and_their_mode_and_are_compressed_later() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("log");
        let (mut log, _) = open(&path);
        fs::set_permissions(&path, fs::Permissions::from_mode(0o660)).unwrap();
        (0..4).for_each(|_| log.write("a whole line\n").unwrap());
        clean_up(&path, Rotation { backups: 2, compress: true, ..KEEP_ALL }).unwrap();
        let files = files(home.path());
        assert_eq!(files.len(), 3);
        assert!(files.iter().all(|it| it.metadata().unwrap().mode() & 0o777 == 0o660));
        for old in &files[1..] {
            let text = io::read_to_string(flate2::read::GzDecoder::new(File::open(old).unwrap()));
            assert_eq!(text.unwrap(), "a whole line\n");
        }
    }

    #[test]
    fn a_failed_rotation_is_reported_once_and_repeated_later() {
        let home = tempfile::tempdir().unwrap();
        let (folder, path) = (home.path().join("a"), home.path().join("a/b/log"));
        let (mut log, results) = open(&path);
        fs::remove_dir_all(&folder).unwrap();
        fs::write(&folder, "").unwrap();
        (0..5).for_each(|_| log.write("a whole line\n").unwrap());
        assert_eq!(results.try_iter().map(|it| it.is_ok()).collect::<Vec<_>>(), [false]);
        fs::remove_file(&folder).unwrap();
        log.retry_at = Instant::now();
        log.write("again\n").unwrap();
        assert_eq!(fs::read_to_string(path).unwrap(), "again\n");
    }

    #[test]
    fn both_limits_apply_to_the_old_files_of_both_programs_and_to_no_others() {
        let home = tempfile::tempdir().unwrap();
        let old = [
            "m.log.20260105T100000.1",
            "m-2026-01-04T10-00-00.000.log",
            "m.log.20260103T100000.gz",
            "m-2026-01-02T10-00-00.123.log.gz",
        ];
        let others = ["m.log", "m.log.1", "m-2.log", "m-2-2026-01-02T10-00-00.000.log"];
        for (days, name) in (0..).zip(old.iter().chain(&others)) {
            let time = SystemTime::now() - Duration::from_secs(days * 24 * 3600 + 60);
            File::create(home.path().join(name)).unwrap().set_modified(time).unwrap();
        }
        for (backups, age_days, kept) in [(0, 0, 4), (3, 9, 3), (3, 1, 1)] {
            let rotation = Rotation { age_days, backups, ..KEEP_ALL };
            clean_up(&home.path().join("m.log"), rotation).unwrap();
            assert!(old[..kept].iter().chain(&others).all(|it| home.path().join(it).exists()));
            assert_eq!(files(home.path()).len(), kept + others.len());
        }
    }
}
