//! etcd compares the size of its database file with its quota. That file can be twice as large as the
//! store of Driftless, which counts keys and values.

use driftless_server_data::data_dir::DataDir;
use std::io;

/// etcd's default for `--quota-backend-bytes`.
const DEFAULT_BYTES: i64 = 2 << 30;

/// Fails if etcd would refuse writes with a database of this size. `option` is etcd's quota; by default, the
/// one with which the member has last run.
pub(super) fn check(directory: &DataDir, option: Option<i64>, file_bytes: u64) -> io::Result<()> {
    let quota = option.or_else(|| directory.quota()).filter(|it| *it != 0).unwrap_or(DEFAULT_BYTES);
    // A negative quota is no limit.
    if u64::try_from(quota).is_ok_and(|quota| file_bytes >= quota) {
        let enough = (file_bytes + file_bytes / 2).next_multiple_of(1 << 20);
        return Err(io::Error::other(format!(
            "etcd's database would have {file_bytes} bytes, and etcd refuses all writes beyond its quota \
             of {quota} bytes. Give etcd on each member and this command the option \
             --quota-backend-bytes {enough}, or start Driftless again and compact the history first"
        )));
    }
    Ok(())
}
