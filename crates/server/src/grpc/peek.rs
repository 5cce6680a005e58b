//! Reads single fields of an encoded request, for statistics and for prefetching. The results are hints:
//! the message is not validated.

use super::Method;

/// A range request for a single key.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Get<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) is_serializable: bool,
}

impl<'a> Get<'a> {
    /// `None` if the request is another one.
    pub(crate) fn of(method: Method, message: &'a [u8]) -> Option<Self> {
        if method != Method::Range {
            return None;
        }
        let mut get = Self { key: &[], is_serializable: false };
        for field in fields(message) {
            match field {
                (1, Value::Bytes(key)) => get.key = key,
                (2, Value::Bytes([_, ..])) => return None,
                (7, Value::Number(flag)) => get.is_serializable = flag != 0,
                _ => {}
            }
        }
        Some(get)
    }
}

/// The key, or the first one, of a request for keys. The name of a lock or an election counts as one.
/// Other requests have none.
pub(crate) fn key_of(method: Method, message: &[u8]) -> Option<&[u8]> {
    match method {
        Method::Range
        | Method::RangeStream
        | Method::Put
        | Method::DeleteRange
        | Method::Lock
        | Method::Unlock
        | Method::Campaign
        | Method::Leader
        | Method::Observe => field(message, 1),
        Method::Txn => {
            let compared = field(message, 1).and_then(|compare| field(compare, 3));
            compared.or_else(|| {
                let operation = field(message, 2).or_else(|| field(message, 3))?;
                // A range, a put or a deletion.
                field((1..=3).find_map(|kind| field(operation, kind))?, 1)
            })
        }
        _ => None,
    }
}

/// The first field with this number in an encoded message, if it is a byte string or a message.
fn field(message: &[u8], number: u64) -> Option<&[u8]> {
    fields(message).find_map(|field| match field {
        (found, Value::Bytes(bytes)) if found == number => Some(bytes),
        _ => None,
    })
}

enum Value<'a> {
    Number(u64),
    /// A byte string or a message.
    Bytes(&'a [u8]),
    /// A number of fixed size.
    Fixed,
}

/// The numbers and values of the fields, up to the first invalid one.
fn fields(mut message: &[u8]) -> impl Iterator<Item = (u64, Value<'_>)> {
    std::iter::from_fn(move || {
        let tag = varint(&mut message)?;
        let value = match tag & 7 {
            0 => Value::Number(varint(&mut message)?),
            1 => message.split_off(..8).map(|_| Value::Fixed)?,
            2 => {
                let length = usize::try_from(varint(&mut message)?).ok()?;
                Value::Bytes(message.split_off(..length)?)
            }
            5 => message.split_off(..4).map(|_| Value::Fixed)?,
            _ => return None,
        };
        Some((tag >> 3, value))
    })
}

fn varint(message: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = message.split_first()?;
        *message = rest;
        number |= u64::from(byte & 0x7f) << shift;
        if *byte < 0x80 {
            return Some(number);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pb::{self, request_op::Request};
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
    fn gets_are_ranges_without_an_end() {
        for is_serializable in [false, true] {
            let get = pb::RangeRequest {
                key: "k".into(),
                revision: 300,
                serializable: is_serializable,
                keys_only: true,
                ..Default::default()
            };
            let message = get.encode_to_vec();
            assert_eq!(Get::of(Method::Range, &message), Some(Get { key: b"k", is_serializable }));
            assert_eq!(Get::of(Method::DeleteRange, &message), None);
            let list = pb::RangeRequest { range_end: "l".into(), ..get };
            assert_eq!(Get::of(Method::Range, &list.encode_to_vec()), None);
        }
    }

    #[test]
    fn gets_equal_those_of_the_decoder_in_damaged_messages() {
        let get = pb::RangeRequest { key: "key".into(), serializable: true, ..Default::default() };
        let mut compared = 0;
        for seed in 0..20_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut message = get.encode_to_vec().repeat(random.usize(1..3));
            for _ in 0..random.usize(1..4) {
                let at = random.usize(..message.len());
                message[at] = random.u8(..) >> random.u32(..8);
            }
            // Groups (wire type 3) are obsolete, and end the search.
            let may_have_group = message.iter().any(|byte| byte & 7 == 3 && *byte > 3);
            let found = Get::of(Method::Range, &message);
            if !may_have_group && let Ok(range) = pb::RangeRequest::decode(&message[..]) {
                let expected = Get { key: &range.key, is_serializable: range.serializable };
                assert_eq!(found, range.range_end.is_empty().then_some(expected), "{message:?}");
                compared += 1;
            }
        }
        assert!(compared > 1_000, "{compared}");
    }

    #[test]
    fn invalid_messages_have_no_key() {
        for message in [&b""[..], b"\x0a", b"\x0a\x05k", b"\xff\xff", &[0xff; 12], b"\x0b\x01"] {
            assert_eq!(key_of(Method::Put, message), None, "{message:?}");
        }
    }
}
