//! Executes the renewal after a restore or a recovery.

use crate::renewal::Renewal;
use crate::store::StoreState;
use crate::store::record::{REVISION_MAX, Record};
use std::sync::Arc;

impl StoreState {
    pub(crate) fn renew(
        &mut self,
        Renewal { old_revision, new_revision, old_key, new_key }: Renewal,
    ) {
        // A standby must have the revisions of its source.
        let is_due =
            old_revision > 0 && self.compact_revision <= old_revision && self.standby.is_none();
        if is_due && (self.revision + 1..REVISION_MAX).contains(&new_revision) {
            // The compacted revision needs a change, as after `--bump-revision`. No client can use this key.
            self.load(&Record::tombstone(new_revision, 0, &[]));
            self.revision = new_revision;
            self.compact_revision = new_revision;
        }
        if self.auth.table.token_key() == Some(old_key) {
            Arc::make_mut(&mut self.auth.table).replace_token_key(new_key);
        }
    }
}
