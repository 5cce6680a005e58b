//! Executes the commands for leases.

use crate::lease::{Expire, LeaseCommand};
use crate::reply::{ApplyError, Response};
use crate::store::StoreState;

impl StoreState {
    /// Executes a lease command.
    pub(crate) fn apply_lease(&mut self, command: &LeaseCommand) -> Result<Response, ApplyError> {
        self.leases.commands += 1;
        match command {
            LeaseCommand::Grant { id: 0, .. } => Err(ApplyError::LeaseNotFound),
            LeaseCommand::Grant { id, ttl } => {
                if !self.leases.grant(*id, *ttl) {
                    return Err(ApplyError::LeaseExists);
                }
                Ok(Response::Lease { revision: self.revision })
            }
            LeaseCommand::Revoke { id } => {
                if !self.leases.contains(*id) {
                    return Err(ApplyError::LeaseNotFound);
                }
                self.end_lease(*id);
                Ok(Response::Lease { revision: self.revision })
            }
            LeaseCommand::TakeOver { term } => {
                let records = &mut self.leases.records;
                records.term = records.term.max(*term);
                // A repeated command still has its effect.
                Ok(Response::Lessor { in_effect: records.term == *term })
            }
            LeaseCommand::Checkpoint(checkpoint) => {
                Ok(Response::Lessor { in_effect: self.leases.record(checkpoint) })
            }
            LeaseCommand::Expire(expire) => {
                let in_effect = self.leases.records.term == expire.term;
                if in_effect {
                    self.expire(expire);
                }
                Ok(Response::Lessor { in_effect })
            }
        }
    }

    fn expire(&mut self, expire: &Expire) {
        let mut deleted = 0;
        for grant in &expire.leases {
            if self.leases.records.get(*grant).is_none() {
                continue;
            }
            self.leases.counts.expired += 1;
            deleted += self.end_lease(grant.id);
            if deleted >= expire.keys_max {
                return;
            }
        }
    }

    /// Removes a lease, and deletes its keys at one revision. Returns their number.
    fn end_lease(&mut self, id: i64) -> u64 {
        let keys = self.leases.remove(id);
        let mut revision = self.begin();
        for key in &keys {
            self.write_tombstone(&mut revision, key);
        }
        self.commit(revision);
        self.operations.add_group(|group| group.deletes += keys.len() as u64);
        keys.len() as u64
    }
}
