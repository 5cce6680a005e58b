//! Decides whether a new snapshot file may replace the file that is in its way.

use crate::BackupError;
use crate::database::DatabaseFile;
use crate::supplement::Supplement;
use driftless_etcd_files::schema::{self, Meta};
use std::path::Path;

/// Whether `old` is provably an earlier snapshot of the history of `new`.
pub(crate) fn supersedes(new: &Path, old: &Path) -> bool {
    let compare = || is_later(&DatabaseFile::unverified(new)?, &DatabaseFile::unverified(old)?);
    compare().unwrap_or(false)
}

fn is_later(new: &DatabaseFile, old: &DatabaseFile) -> Result<bool, BackupError> {
    // A restore or an emptied cluster begins its log again.
    let index = |file: &DatabaseFile| file.read(Meta::read).map(|meta| meta.consistent_index);
    let old_revision = old.read(schema::revision)?;
    if index(new)? < index(old)? || new.read(schema::revision)? < old_revision {
        return Ok(false);
    }

    let bootstrap = |file: &DatabaseFile| file.read(Supplement::read).map(|it| it.bootstrap_id);
    match (bootstrap(new)?, bootstrap(old)?) {
        (0, _) | (_, 0) => has_versions_of(new, old, old_revision),
        (new, old) => Ok(new == old),
    }
}

/// For the files of etcd, which name no history: whether `old` has all versions that `new` has up to `old_revision`, and
/// there is such a version.
fn has_versions_of(
    new: &DatabaseFile,
    old: &DatabaseFile,
    old_revision: i64,
) -> Result<bool, BackupError> {
    let mut old_versions = old.read(schema::versions)?.map_while(Result::ok);
    let mut has_common_version = old_revision == 1;
    for version in new.read(schema::versions)? {
        let (revision, entry) = version.map_err(|error| new.damaged(error))?;
        if revision.main > old_revision {
            break;
        }
        // A compaction may or may not leave a deletion behind.
        if revision.is_deletion {
            continue;
        }
        let found = old_versions.find(|(old_revision, _)| *old_revision >= revision);
        if found.is_none_or(|(_, old_entry)| old_entry != entry) {
            return Ok(false);
        }
        has_common_version = true;
    }
    Ok(has_common_version)
}
