//! Reads whether [etcd's data directory](super::etcd) is fenced, and what the member has promised since.

use super::{DataDir, GUARD, checked};
use driftless_takeover::Promise;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::{Path, PathBuf};

pub(super) const TAKEOVER: &str = "member/takeover";
pub(super) const FENCED_DATABASE: &str = "member/takeover/snap";
pub(super) const FENCED_LOG: &str = "member/takeover/wal";
pub(super) const PROMISE: &str = "member/takeover/vote";
pub(super) const KEPT: &str = "member/etcd";

impl DataDir {
    /// Whether etcd cannot start here any more.
    pub(super) fn is_fenced(&self) -> bool {
        self.at(FENCED_DATABASE).is_dir() && !self.has_outdated_takeover()
    }

    /// A hand-back by release 0.1.3 could leave the folder of the takeover beside etcd's new files.
    pub(super) fn has_outdated_takeover(&self) -> bool {
        let at = |name| self.at(name);
        at(GUARD).is_dir()
            && at(FENCED_DATABASE).is_dir()
            && (at(FENCED_LOG).exists() || at(PROMISE).exists())
    }
}

/// The file `member/takeover/vote`. Release 0.1.3 has written a member ID there, and refuses this.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct StoredPromise {
    pub(super) promise: Promise,
    /// etcd's `--wal-dir`, for a hand-back.
    pub(super) wal_dir: Option<PathBuf>,
}

/// etcd's `--wal-dir`, if the promise in this file was stored with one.
pub(super) fn promised_wal_dir(path: &Path) -> Option<PathBuf> {
    read_promise(path).ok()??.wal_dir
}

pub(super) fn read_promise(path: &Path) -> io::Result<Option<StoredPromise>> {
    checked::read_with(path, |text| {
        if u64::from_str_radix(text.trim(), 16).is_ok() {
            let promise = Promise { needs_all_voters: true, ..Promise::default() };
            return Some(StoredPromise { promise, wal_dir: None });
        }
        serde_json::from_str(text).ok()
    })
}
