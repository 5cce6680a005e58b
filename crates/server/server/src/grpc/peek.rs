//! Reads single fields of an encoded request, for statistics. The results are hints: the message is not
//! validated.

use driftless_etcd_api::field::{
    campaign_request, compare, delete_range_request, leader_request, lock_request, put_request,
    range_request, request_op, txn_request, unlock_request,
};
use driftless_etcd_api::method::Method;
use prost::encoding::decode_varint;

/// The key, or the first one, of a request for keys. The name of a lock or an election counts as one.
/// Other requests have none.
pub(crate) fn key_of(method: Method, message: &[u8]) -> Option<&[u8]> {
    let number = match method {
        Method::Range | Method::RangeStream => range_request::KEY,
        Method::Put => put_request::KEY,
        Method::DeleteRange => delete_range_request::KEY,
        Method::Lock => lock_request::NAME,
        Method::Unlock => unlock_request::KEY,
        Method::Campaign => campaign_request::NAME,
        Method::Leader | Method::Observe => leader_request::NAME,
        Method::Txn => return key_of_txn(message),
        _ => return None,
    };
    field(message, number)
}

/// Whether the key of a request is the first of a range.
pub(crate) fn is_range(method: Method, message: &[u8]) -> bool {
    let number = match method {
        Method::Range => range_request::RANGE_END,
        Method::DeleteRange => delete_range_request::RANGE_END,
        _ => return false,
    };
    field(message, number).is_some_and(|end| !end.is_empty())
}

/// The key of the first condition, or else that of the first operation.
fn key_of_txn(txn: &[u8]) -> Option<&[u8]> {
    let compared = field(txn, txn_request::COMPARE).and_then(|it| field(it, compare::KEY));
    compared.or_else(|| {
        let op = field(txn, txn_request::SUCCESS).or_else(|| field(txn, txn_request::FAILURE))?;
        let kinds = [
            (request_op::REQUEST_RANGE, Method::Range),
            (request_op::REQUEST_PUT, Method::Put),
            (request_op::REQUEST_DELETE_RANGE, Method::DeleteRange),
        ];
        kinds.into_iter().find_map(|(number, method)| Some(key_of(method, field(op, number)?)))?
    })
}

/// The first field with this number in an encoded message, if it is a byte string or a message.
fn field(mut message: &[u8], number: u32) -> Option<&[u8]> {
    loop {
        let tag = decode_varint(&mut message).ok()?;
        let length = match tag & 7 {
            0 => decode_varint(&mut message).ok().map(|_| 0)?,
            1 => 8,
            2 => usize::try_from(decode_varint(&mut message).ok()?).ok()?,
            5 => 4,
            _ => return None,
        };
        let value = message.split_off(..length)?;
        if tag == u64::from(number) << 3 | 2 {
            return Some(value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftless_etcd_api::{self as pb, request_op::Request};
    use prost::Message;

    #[test]
    fn keys_are_found_in_messages() {
        let put = pb::PutRequest { key: "k".into(), value: "v".into(), ..Default::default() };
        assert_eq!(key_of(Method::Put, &put.encode_to_vec()), Some(&b"k"[..]));
        let compare = pb::Compare { result: 1, target: 1, key: "c".into(), ..Default::default() };
        let operation = pb::RequestOp { request: Some(Request::RequestPut(put.clone())) };
        let txn = pb::TxnRequest {
            compare: vec![compare],
            success: vec![operation.clone()],
            failure: Vec::new(),
        };
        assert_eq!(key_of(Method::Txn, &txn.encode_to_vec()), Some(&b"c"[..]));
        for (success, failure) in [(vec![operation.clone()], vec![]), (vec![], vec![operation])] {
            let txn = pb::TxnRequest { compare: Vec::new(), success, failure };
            assert_eq!(key_of(Method::Txn, &txn.encode_to_vec()), Some(&b"k"[..]));
        }
        assert_eq!(key_of(Method::UserAdd, &put.encode_to_vec()), None);
    }

    #[test]
    fn invalid_messages_have_no_key() {
        for message in [&b""[..], b"\x0a", b"\x0a\x05k", b"\xff\xff", &[0xff; 12], b"\x0b\x01"] {
            assert_eq!(key_of(Method::Put, message), None, "{message:?}");
        }
    }
}
