//! Decides what `revert` does with one key.

use bytes::Bytes;
use clap::Args;
use driftless_etcd_api as pb;

/// The changes that are allowed besides the creation of missing keys.
#[derive(Args, Clone, Copy)]
pub(super) struct Scope {
    /// Also give changed keys their old values
    #[arg(long)]
    overwrite: bool,
    /// Also delete the keys that did not exist then
    #[arg(long)]
    delete_newer: bool,
}

/// What became of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    Created,
    Overwritten,
    Deleted,
    Same,
    KeptChanged,
    KeptNewer,
    /// A released lock would block all clients, and a deleted one would have two holders.
    Lock,
    LeaseEnded,
    LeaseForbidden,
    /// A client has changed it between the read and the write.
    Conflict,
    /// A transaction is a little larger than the put that has written the key.
    TooLarge,
}

/// A write, with the revision of the key that was read.
#[derive(Debug)]
pub(super) enum Change {
    /// `seen` is 0 if the key was missing.
    Put {
        old: pb::KeyValue,
        seen: i64,
    },
    Delete {
        key: Bytes,
        seen: i64,
    },
}

impl Scope {
    /// The change that makes `current` like `old`, or the reason why the key stays as it is.
    pub(super) fn decide(
        self,
        old: Option<pb::KeyValue>,
        current: Option<pb::KeyValue>,
    ) -> Result<Change, Outcome> {
        match (old, current) {
            (None, None) => Err(Outcome::Same),
            (Some(old), Some(now)) if old.value == now.value && old.lease == now.lease => {
                Err(Outcome::Same)
            }
            (old, now) if old.iter().chain(&now).any(is_lock) => Err(Outcome::Lock),
            (Some(old), None) => Ok(Change::Put { old, seen: 0 }),
            (Some(old), Some(now)) if self.overwrite => {
                Ok(Change::Put { old, seen: now.mod_revision })
            }
            (Some(_), Some(_)) => Err(Outcome::KeptChanged),
            (None, Some(now)) if self.delete_newer => {
                Ok(Change::Delete { key: now.key, seen: now.mod_revision })
            }
            (None, Some(_)) => Err(Outcome::KeptNewer),
        }
    }
}

/// The locks and elections of etcd's clients name each key after its lease.
fn is_lock(kv: &pb::KeyValue) -> bool {
    kv.lease != 0 && kv.key.ends_with(format!("/{:x}", kv.lease).as_bytes())
}

impl Change {
    pub(super) fn key(&self) -> &Bytes {
        match self {
            Self::Put { old, .. } => &old.key,
            Self::Delete { key, .. } => key,
        }
    }

    /// The lease that it needs; 0 if there is none.
    pub(super) fn lease(&self) -> i64 {
        match self {
            Self::Put { old, .. } => old.lease,
            Self::Delete { .. } => 0,
        }
    }

    /// Its size in a transaction, which has the key twice.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Put { old, .. } => 2 * old.key.len() + old.value.len(),
            Self::Delete { key, .. } => 2 * key.len(),
        }
    }

    /// The outcome if it is written.
    pub(super) fn outcome(&self) -> Outcome {
        match self {
            Self::Put { seen: 0, .. } => Outcome::Created,
            Self::Put { .. } => Outcome::Overwritten,
            Self::Delete { .. } => Outcome::Deleted,
        }
    }

    pub(super) fn verb(&self) -> &'static str {
        match self {
            Self::Put { seen: 0, .. } => "create",
            Self::Put { .. } => "overwrite",
            Self::Delete { .. } => "delete",
        }
    }

    /// Holds while no client has changed the key. A missing key has the revision 0.
    pub(super) fn condition(&self) -> pb::Compare {
        let (Self::Put { seen, .. } | Self::Delete { seen, .. }) = *self;
        pb::Compare {
            key: self.key().clone(),
            target: pb::CompareTarget::Mod as i32,
            result: pb::CompareResult::Equal as i32,
            target_union: Some(pb::compare::TargetUnion::ModRevision(seen)),
            ..Default::default()
        }
    }

    pub(super) fn request(&self) -> pb::RequestOp {
        let key = self.key().clone();
        let request = match self {
            Self::Put { old, .. } => {
                let put = pb::PutRequest {
                    key,
                    value: old.value.clone(),
                    lease: old.lease,
                    ..Default::default()
                };
                pb::request_op::Request::RequestPut(put)
            }
            Self::Delete { .. } => {
                pb::request_op::Request::RequestDeleteRange(pb::DeleteRangeRequest {
                    key,
                    ..Default::default()
                })
            }
        };
        pb::RequestOp { request: Some(request) }
    }
}
