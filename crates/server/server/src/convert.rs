//! Converts between the messages of the API and the types of the store.
//!
//! Both use etcd's names. Byte strings are shared, not copied. Invalid values that the store's
//! types cannot represent (an unknown sort order, a missing operation) are refused here, with
//! etcd's errors and in etcd's order.

use crate::status::{Code, Status};
use driftless_etcd_api as pb;
use driftless_etcd_api::store::{self, InvalidRequest};
use driftless_kv as kv;
use driftless_kv::auth::AuthError;
use driftless_kv::check::TXN_OPS_MAX_DEFAULT;

pub use store::{compact, permission};

/// Converts and checks a range request.
pub fn range(request: pb::RangeRequest) -> Result<kv::RangeRequest, Status> {
    if request.key.is_empty() {
        return Err(Status::EMPTY_KEY);
    }
    Ok(store::range(request)?)
}

/// Converts and checks a put request.
pub(crate) fn put(request: pb::PutRequest) -> Result<kv::PutRequest, Status> {
    let put = store::put(request);
    kv::check::check_put(&put)?;
    Ok(put)
}

/// Converts and checks a delete request.
pub(crate) fn delete_range(
    request: pb::DeleteRangeRequest,
) -> Result<kv::DeleteRangeRequest, Status> {
    let delete = store::delete_range(request);
    kv::check::check_delete_range(&delete)?;
    Ok(delete)
}

/// Converts and checks a transaction, including nested ones.
pub(crate) fn txn(request: pb::TxnRequest, ops_max: usize) -> Result<kv::TxnRequest, Status> {
    // Check the message first: etcd's order of errors includes values that the store's types
    // cannot represent.
    check_txn(&request, ops_max)?;
    let txn = store::txn(request)?;
    kv::check::check_txn(&txn, ops_max)?;
    Ok(txn)
}

/// Checks a transaction in etcd's order: number of operations, keys of the conditions, then
/// each operation.
fn check_txn(txn: &pb::TxnRequest, ops_max: usize) -> Result<(), Status> {
    let ops = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
    if ops > ops_max {
        return Err(Status::TOO_MANY_OPS);
    }
    if txn.compare.iter().any(|compare| compare.key.is_empty()) {
        return Err(Status::EMPTY_KEY);
    }
    for op in txn.success.iter().chain(&txn.failure) {
        use pb::request_op::Request;
        match &op.request {
            None => return Err(Status::KEY_NOT_FOUND),
            Some(Request::RequestRange(range)) => {
                if range.key.is_empty() {
                    return Err(Status::EMPTY_KEY);
                }
                if kv::SortOrder::from_i32(range.sort_order).is_none()
                    || kv::SortTarget::from_i32(range.sort_target).is_none()
                {
                    return Err(Status::INVALID_SORT_OPTION);
                }
            }
            Some(Request::RequestPut(put)) => {
                if put.key.is_empty() {
                    return Err(Status::EMPTY_KEY);
                }
                if put.ignore_value && !put.value.is_empty() {
                    return Err(Status::VALUE_PROVIDED);
                }
                if put.ignore_lease && put.lease != 0 {
                    return Err(Status::LEASE_PROVIDED);
                }
            }
            Some(Request::RequestDeleteRange(delete)) => {
                if delete.key.is_empty() {
                    return Err(Status::EMPTY_KEY);
                }
            }
            Some(Request::RequestTxn(nested)) => check_txn(nested, ops_max - ops)?,
        }
    }
    Ok(())
}

impl From<InvalidRequest> for Status {
    fn from(error: InvalidRequest) -> Self {
        match error {
            InvalidRequest::SortOption => Self::INVALID_SORT_OPTION,
            InvalidRequest::EmptyOperation => Self::KEY_NOT_FOUND,
            InvalidRequest::UnknownCompare => Self::new(
                Code::InvalidArgument,
                "etcdserver: unknown result or target of a compare in txn request",
            ),
        }
    }
}

/// The default of `--max-txn-ops`.
pub(crate) const TXN_OPS_MAX: usize = TXN_OPS_MAX_DEFAULT;

/// Converts a key-value pair.
pub(crate) fn key_value(kv: kv::KeyValue) -> pb::KeyValue {
    pb::KeyValue {
        key: kv.key,
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        value: kv.value,
        lease: kv.lease,
    }
}

/// The header of a response within a transaction: only the revision.
fn nested_header(revision: i64) -> pb::ResponseHeader {
    pb::ResponseHeader { revision, ..pb::ResponseHeader::default() }
}

/// Converts a range response.
pub fn range_response(
    response: kv::RangeResponse,
    header: pb::ResponseHeader,
) -> pb::RangeResponse {
    pb::RangeResponse {
        header: Some(header),
        kvs: response.kvs.into_iter().map(key_value).collect(),
        more: response.more,
        count: response.count,
    }
}

/// Converts the permission of a request.
pub(crate) fn key_permission(permission: pb::Permission) -> Result<kv::auth::Permission, Status> {
    Ok(store::key_permission(permission).ok_or(AuthError::InvalidManagement)?)
}

/// Converts a put response.
pub(crate) fn put_response(
    response: kv::PutResponse,
    header: pb::ResponseHeader,
) -> pb::PutResponse {
    pb::PutResponse { header: Some(header), prev_kv: response.prev_kv.map(key_value) }
}

/// Converts a delete response.
pub(crate) fn delete_range_response(
    response: kv::DeleteRangeResponse,
    header: pb::ResponseHeader,
) -> pb::DeleteRangeResponse {
    pb::DeleteRangeResponse {
        header: Some(header),
        deleted: response.deleted,
        prev_kvs: response.prev_kvs.into_iter().map(key_value).collect(),
    }
}

/// Converts a transaction response.
pub(crate) fn txn_response(
    response: kv::TxnResponse,
    header: pb::ResponseHeader,
) -> pb::TxnResponse {
    pb::TxnResponse {
        header: Some(header),
        succeeded: response.succeeded,
        responses: response.responses.into_iter().map(response_op).collect(),
    }
}

fn response_op(response: kv::ResponseOp) -> pb::ResponseOp {
    use pb::response_op::Response;
    let response = match response {
        kv::ResponseOp::Range(response) => {
            let header = nested_header(response.revision);
            Response::ResponseRange(range_response(response, header))
        }
        kv::ResponseOp::Put(response) => {
            let header = nested_header(response.revision);
            Response::ResponsePut(put_response(response, header))
        }
        kv::ResponseOp::DeleteRange(response) => {
            let header = nested_header(response.revision);
            Response::ResponseDeleteRange(delete_range_response(response, header))
        }
        kv::ResponseOp::Txn(response) => {
            let header = nested_header(response.revision);
            Response::ResponseTxn(txn_response(response, header))
        }
    };
    pb::ResponseOp { response: Some(response) }
}
