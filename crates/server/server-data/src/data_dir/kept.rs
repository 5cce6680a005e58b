//! Moves the files of a node aside, to `member/driftless.old.NUMBER`, and back.
//!
//! The segments in `--wal-dir` get the same name there. They move last and return first, so a node never
//! starts without them.

use super::disk::{rename, sync};
use super::{DataDir, FILES, MEMBER};
use driftless::internal::RealDisk;
use std::path::{Path, PathBuf};
use std::{fs, io};

const KEPT: &str = "member/driftless.old";

impl DataDir {
    /// The number that [`DataDir::keep_node`] uses next.
    pub(super) fn next_kept_number(&self) -> u64 {
        let mut number = self.kept_numbers().last().map_or(0, |last| last + 1);
        // Data from before a restore or a wipe may have left folders in `--wal-dir`.
        while self.segments_as(&self.at(FILES), number).is_some_and(|(_, kept)| kept.exists()) {
            number += 1;
        }
        number
    }

    /// Moves the files of the node aside, or completes that.
    pub(super) fn keep_node(&self) -> io::Result<()> {
        if self.at(FILES).exists() {
            rename(&self.at(FILES), &self.kept_folder(self.next_kept_number()))?;
        }
        sync(&self.at(MEMBER))?;
        for number in self.kept_numbers().into_iter().rev() {
            if let Some((segments, kept)) = self.segments_of(number) {
                if segments.exists() && !kept.exists() {
                    rename(&segments, &kept)?;
                }
                segments.parent().filter(|it| it.exists()).map_or(Ok(()), sync)?;
            }
        }
        Ok(())
    }

    /// Makes the files with this number those of the node again. The node must have none.
    pub(super) fn bring_back_node(&self, number: u64) -> io::Result<()> {
        if let Some((segments, kept)) = self.segments_of(number) {
            rename(&kept, &segments)?;
            segments.parent().map_or(Ok(()), sync)?;
        }
        rename(&self.kept_folder(number), &self.at(FILES))?;
        sync(&self.at(MEMBER))
    }

    /// Whether the operator has deleted none of the folders with this number.
    pub(super) fn is_kept(&self, number: u64) -> bool {
        RealDisk::is_at(&self.kept_folder(number))
            && self.segments_of(number).is_none_or(|(_, kept)| kept.exists())
    }

    /// The number and the folder of the files that were moved aside last, if they are complete.
    pub(super) fn last_kept_folder(&self) -> Option<(u64, PathBuf)> {
        let number = self.kept_numbers().pop().filter(|number| self.is_kept(*number))?;
        Some((number, self.kept_folder(number)))
    }

    /// The folders that were moved aside last, if they still exist.
    pub(super) fn last_kept(&self) -> Vec<PathBuf> {
        let Some(number) = self.kept_numbers().pop() else { return Vec::new() };
        let segments = self.segments_of(number).map(|(_, kept)| kept).filter(|it| it.exists());
        std::iter::once(self.kept_folder(number)).chain(segments).collect()
    }

    /// The folder in `--wal-dir` from which a node reads these segments, and the one that keeps them.
    fn segments_of(&self, number: u64) -> Option<(PathBuf, PathBuf)> {
        self.segments_as(&self.kept_folder(number), number)
    }

    fn segments_as(&self, files: &Path, number: u64) -> Option<(PathBuf, PathBuf)> {
        let segments = RealDisk::log_folder(files).ok()??;
        let kept = segments.with_file_name(self.kept_folder(number).file_name()?);
        Some((segments, kept))
    }

    fn kept_folder(&self, number: u64) -> PathBuf {
        self.at(&if number == 0 { KEPT.to_owned() } else { format!("{KEPT}.{number}") })
    }

    /// In ascending order.
    fn kept_numbers(&self) -> Vec<u64> {
        let entries = fs::read_dir(self.at(MEMBER)).into_iter().flatten().flatten();
        let number = |entry: fs::DirEntry| match format!("{MEMBER}/{}", entry.file_name().to_str()?)
            .strip_prefix(KEPT)?
        {
            "" => Some(0),
            number => number.strip_prefix('.')?.parse::<u32>().ok().map(u64::from),
        };
        let mut numbers: Vec<_> = entries.filter_map(number).collect();
        numbers.sort_unstable();
        numbers
    }
}
