//! Converts requests to the types of the store, for the server and for the import of etcd's log.
//!
//! Only values that the store's types cannot represent are refused. `driftless_kv::check` has the other
//! rules.

use crate as pb;
use driftless_kv as kv;

/// A value that the store's types cannot represent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvalidRequest {
    /// An unknown sort order or target.
    SortOption,
    /// An operation of a transaction without a request.
    EmptyOperation,
    /// An unknown result or target of a condition.
    UnknownCompare,
}

/// Converts a range request.
#[inline]
pub fn range(request: pb::RangeRequest) -> Result<kv::RangeRequest, InvalidRequest> {
    let (Some(sort_order), Some(sort_target)) = (
        kv::SortOrder::from_i32(request.sort_order),
        kv::SortTarget::from_i32(request.sort_target),
    ) else {
        return Err(InvalidRequest::SortOption);
    };
    Ok(kv::RangeRequest {
        key: request.key,
        range_end: request.range_end,
        limit: request.limit,
        revision: request.revision,
        sort_order,
        sort_target,
        serializable: request.serializable,
        keys_only: request.keys_only,
        count_only: request.count_only,
        min_mod_revision: request.min_mod_revision,
        max_mod_revision: request.max_mod_revision,
        min_create_revision: request.min_create_revision,
        max_create_revision: request.max_create_revision,
    })
}

/// Converts a put request.
#[inline]
pub fn put(request: pb::PutRequest) -> kv::PutRequest {
    kv::PutRequest {
        key: request.key,
        value: request.value,
        lease: request.lease,
        prev_kv: request.prev_kv,
        ignore_value: request.ignore_value,
        ignore_lease: request.ignore_lease,
    }
}

/// Converts a delete request.
#[inline]
pub fn delete_range(request: pb::DeleteRangeRequest) -> kv::DeleteRangeRequest {
    kv::DeleteRangeRequest {
        key: request.key,
        range_end: request.range_end,
        prev_kv: request.prev_kv,
    }
}

/// Converts a compaction request.
pub fn compact(request: pb::CompactionRequest) -> kv::CompactionRequest {
    kv::CompactionRequest { revision: request.revision, physical: request.physical }
}

/// Converts a transaction, including nested ones.
#[inline]
pub fn txn(request: pb::TxnRequest) -> Result<kv::TxnRequest, InvalidRequest> {
    Ok(kv::TxnRequest {
        compare: request.compare.into_iter().map(compare).collect::<Result<_, _>>()?,
        success: request.success.into_iter().map(request_op).collect::<Result<_, _>>()?,
        failure: request.failure.into_iter().map(request_op).collect::<Result<_, _>>()?,
    })
}

fn request_op(op: pb::RequestOp) -> Result<kv::RequestOp, InvalidRequest> {
    use pb::request_op::Request;
    Ok(match op.request {
        None => return Err(InvalidRequest::EmptyOperation),
        Some(Request::RequestRange(request)) => kv::RequestOp::Range(range(request)?),
        Some(Request::RequestPut(request)) => kv::RequestOp::Put(put(request)),
        Some(Request::RequestDeleteRange(request)) => {
            kv::RequestOp::DeleteRange(delete_range(request))
        }
        Some(Request::RequestTxn(request)) => kv::RequestOp::Txn(txn(request)?),
    })
}

/// For an unknown result, etcd treats the condition as true, and for an unknown target as
/// equal. Clients never send these values. They are refused, so that no write depends on an
/// unknown condition.
fn compare(compare: pb::Compare) -> Result<kv::Compare, InvalidRequest> {
    use pb::compare::TargetUnion;
    const UNKNOWN: InvalidRequest = InvalidRequest::UnknownCompare;
    let result = kv::CompareResult::from_i32(compare.result).ok_or(UNKNOWN)?;
    let target = pb::CompareTarget::try_from(compare.target).map_err(|_| UNKNOWN)?;
    // A value of the wrong type counts as zero.
    let union = compare.target_union;
    let target = match target {
        pb::CompareTarget::Version => kv::CompareTarget::Version(match union {
            Some(TargetUnion::Version(version)) => version,
            _ => 0,
        }),
        pb::CompareTarget::Create => kv::CompareTarget::CreateRevision(match union {
            Some(TargetUnion::CreateRevision(revision)) => revision,
            _ => 0,
        }),
        pb::CompareTarget::Mod => kv::CompareTarget::ModRevision(match union {
            Some(TargetUnion::ModRevision(revision)) => revision,
            _ => 0,
        }),
        pb::CompareTarget::Value => kv::CompareTarget::Value(match union {
            Some(TargetUnion::Value(value)) => value,
            _ => bytes::Bytes::new(),
        }),
        pb::CompareTarget::Lease => kv::CompareTarget::Lease(match union {
            Some(TargetUnion::Lease(lease)) => lease,
            _ => 0,
        }),
    };
    Ok(kv::Compare { result, target, key: compare.key, range_end: compare.range_end })
}

/// Converts the permission of a role.
pub fn permission(permission: kv::auth::Permission) -> pb::Permission {
    let kv::auth::Permission { access, key, range_end } = permission;
    pb::Permission { perm_type: access as i32, key, range_end }
}

/// Converts the permission of a request. `None` if its type is unknown.
pub fn key_permission(permission: pb::Permission) -> Option<kv::auth::Permission> {
    let pb::Permission { perm_type, key, range_end } = permission;
    Some(kv::auth::Permission { access: kv::auth::Access::from_i32(perm_type)?, key, range_end })
}
