//! Conversions in both directions, for every message, and invalid input.

use super::routes::find;
use super::{JsonWriter, to_json, to_protobuf};
use crate::grpc::METHODS;
use driftless_etcd_api as pb;
use driftless_etcd_api::descriptor::{Field, Kind, Label, Message, Scalar};
use driftless_etcd_api::json::*;
use fastrand::Rng;
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};

fn json(message: &'static Message, bytes: &[u8]) -> String {
    let mut out = String::new();
    to_json(message, bytes, &mut out).unwrap();
    out
}

/// A random message in the usual encoding: fields in order, and no default values but in a oneof.
fn random_message(message: &Message, depth: usize, rng: &mut Rng) -> Vec<u8> {
    let mut out = Vec::new();
    let oneofs = message.fields.iter().filter(|field| field.label == Label::Oneof).count();
    let mut chosen_oneof = rng.usize(..=oneofs);
    for field in message.fields {
        let count = match field.label {
            Label::Single => rng.usize(..2),
            Label::Repeated => rng.usize(..4),
            Label::Oneof => {
                chosen_oneof = chosen_oneof.wrapping_sub(1);
                usize::from(chosen_oneof == 0)
            }
        };
        for _ in 0..count {
            put_random_value(field, depth, rng, &mut out);
        }
    }
    out
}

fn put_random_value(field: &Field, depth: usize, rng: &mut Rng, out: &mut Vec<u8>) {
    let bytes = match &field.kind {
        Kind::Scalar(scalar) => {
            let value = match scalar {
                Scalar::Bool => 1,
                Scalar::Int64 | Scalar::Uint64 => rng.u64(1..) >> rng.u32(..63),
                Scalar::Uint32 => rng.u32(1..).into(),
                // Some have no name.
                Scalar::Enum(names) => rng.u64(1..names.len() as u64 + 2),
            };
            // A oneof can be set to 0.
            let is_zero = field.label == Label::Oneof && rng.bool();
            encode_key(field.number, WireType::Varint, out);
            return encode_varint(if is_zero { 0 } else { value.max(1) }, out);
        }
        Kind::String => (0..rng.usize(1..9)).map(|_| rng.char(..)).collect::<String>().into(),
        Kind::Bytes => (0..rng.usize(1..9)).map(|_| rng.u8(..)).collect(),
        Kind::Message(_) if depth == 0 => Vec::new(),
        Kind::Message(message) => random_message(message, depth - 1, rng),
    };
    encode_key(field.number, WireType::LengthDelimited, out);
    encode_varint(bytes.len() as u64, out);
    out.extend(bytes);
}

#[test]
fn every_message_is_the_same_after_both_conversions() {
    let mut rng = Rng::with_seed(1);
    for (name, message) in ALL {
        assert!(message.fields.len() <= 64);
        assert!(message.fields.is_sorted_by_key(|field| field.number), "{name}");
        for _ in 0..200 {
            let encoded = random_message(message, 4, &mut rng);
            let text = json(message, &encoded);
            assert_eq!(to_protobuf(message, text.as_bytes()).unwrap(), encoded, "{name}: {text}");
            // With spaces, and in another order.
            let value: serde_json::Value = serde_json::from_str(&text).unwrap();
            let decoded = to_protobuf(message, format!("{value:#}").as_bytes()).unwrap();
            let same: serde_json::Value = serde_json::from_str(&json(message, &decoded)).unwrap();
            assert_eq!(same, value, "{name}");
        }
    }
}

#[test]
fn a_message_in_pieces_has_the_same_json() {
    let mut rng = Rng::with_seed(2);
    for (name, message) in ALL {
        for _ in 0..100 {
            let (encoded, mut text) = (random_message(message, 4, &mut rng), String::new());
            let mut writer = JsonWriter::begin(message, encoded.len(), &mut text);
            writer.write(&[], &mut text).unwrap();
            for piece in encoded.chunks(rng.usize(1..12)) {
                writer.write(piece, &mut text).unwrap();
            }
            assert_eq!(text, json(message, &encoded), "{name}");
        }
    }
    let cut = pb::PutRequest { value: "value".into(), ..Default::default() }.encode_to_vec();
    assert!(to_json(&PutRequest, &cut[..cut.len() - 1], &mut String::new()).is_err());
}

/// The types that the services use must have the same fields as the table.
#[test]
fn the_table_matches_the_types_of_the_services() {
    fn check<M: prost::Message + Default>(name: &str, message: &'static Message) {
        let mut rng = Rng::with_seed(2);
        for _ in 0..200 {
            let encoded = random_message(message, 4, &mut rng);
            let typed = M::decode(&encoded[..]).unwrap();
            let same = json(message, &typed.encode_to_vec());
            assert_eq!(same, json(message, &encoded), "{name}");
        }
    }
    macro_rules! check_all {
        ($( $name:ident )*) => {
            $( check::<pb::$name>(stringify!($name), &$name); )*
        };
    }
    check_all! {
        RangeRequest RangeResponse PutRequest PutResponse DeleteRangeRequest DeleteRangeResponse
        TxnRequest TxnResponse CompactionRequest CompactionResponse WatchRequest WatchResponse
        MemberAddRequest MemberAddResponse MemberRemoveRequest MemberRemoveResponse
        MemberUpdateRequest MemberUpdateResponse MemberListRequest MemberListResponse
        MemberPromoteRequest MemberPromoteResponse AlarmRequest AlarmResponse StatusResponse
        DefragmentResponse HashResponse HashKvRequest HashKvResponse MoveLeaderRequest
        MoveLeaderResponse
    }
}

/// The expected texts are responses of etcd 3.7.
#[test]
fn responses_have_the_form_of_etcd() {
    let header = Some(pb::ResponseHeader { revision: 2, ..pb::ResponseHeader::default() });
    let kv = pb::KeyValue {
        key: "foo".into(),
        create_revision: 2,
        mod_revision: 2,
        version: 1,
        value: "bar".into(),
        lease: 0,
    };
    let range = pb::RangeResponse { header, kvs: vec![kv.clone()], more: false, count: 1 };
    let kvs = r#""kvs":[{"key":"Zm9v","create_revision":"2","mod_revision":"2","version":"1","value":"YmFy"}]"#;
    let expected = format!(r#"{{"header":{{"revision":"2"}},{kvs},"count":"1"}}"#);
    assert_eq!(json(&RangeResponse, &range.encode_to_vec()), expected);

    let delete = pb::Event { r#type: pb::EventType::Delete as i32, kv: None, prev_kv: Some(kv) };
    let watch = pb::WatchResponse {
        watch_id: -1,
        events: vec![pb::Event::default(), delete],
        ..pb::WatchResponse::default()
    };
    let text = json(&WatchResponse, &watch.encode_to_vec());
    assert!(
        text.starts_with(r#"{"watch_id":"-1","events":[{},{"type":"DELETE","prev_kv":{"#),
        "{text}"
    );

    let member = pb::Member {
        id: u64::MAX,
        name: "\"a\"\n".into(),
        peer_urls: vec!["http://a:1".into(), "http://b:1".into()],
        client_urls: Vec::new(),
        is_learner: true,
        role: pb::MemberRole::Learner as i32,
    };
    let text = r#"{"ID":"18446744073709551615","name":"\"a\"\n","peerURLs":["http://a:1","http://b:1"],"isLearner":true}"#;
    assert_eq!(json(&Member, &member.encode_to_vec()), text, "the role is not a field of etcd");

    let hash = pb::HashResponse { header: None, hash: u32::MAX };
    assert_eq!(json(&HashResponse, &hash.encode_to_vec()), r#"{"hash":4294967295}"#);
}

fn range(text: &str) -> Result<pb::RangeRequest, String> {
    let message = to_protobuf(&RangeRequest, text.as_bytes()).map_err(|error| error.to_string())?;
    Ok(pb::RangeRequest::decode(&message[..]).unwrap())
}

/// Each form was tried with etcd 3.7.
#[test]
fn requests_are_accepted_in_all_forms_that_etcd_accepts() {
    let expected = pb::RangeRequest {
        key: vec![0xfb, 0xff, 0xfe, 0xff].into(),
        limit: 5,
        sort_order: pb::SortOrder::Ascend as i32,
        ..pb::RangeRequest::default()
    };
    for text in [
        r#"{"key":"+//+/w==","limit":"5","sort_order":"ASCEND"}"#,
        r#"{"key":"+//+/w","limit":5,"sortOrder":"ASCEND"}"#,
        r#"{"key":"-__-_w==","limit":5.0,"sort_order":1}"#,
        r#"{"key":"-__-_w","limit":"5.0","sort_order":"1"}"#,
        r#" { "key" : "\u002b//+/w\n" , "limit" : 5e0 , "sort_order" : 1.0 , "revision" : null } "#,
        r#"{"key":"+//+/w==","limit":"5","sort_order":"ASCEND","unknown":[1,{"a":null}],"sort_target":"?"}"#,
    ] {
        let mut found = range(text).unwrap();
        if text.contains(r#""sort_order":"1""#) {
            // This is the name of no value.
            assert_eq!(std::mem::replace(&mut found.sort_order, 1), 0);
        }
        assert_eq!(found, expected, "{text}");
    }
    assert_eq!(range("{}"), Ok(pb::RangeRequest::default()));
    let packed = pb::WatchCreateRequest { filters: vec![0, 1, 7], ..Default::default() };
    let text = json(&WatchCreateRequest, &packed.encode_to_vec());
    assert_eq!(text, r#"{"filters":["NOPUT","NODELETE",7]}"#);
    let decoded = to_protobuf(&WatchCreateRequest, text.as_bytes()).unwrap();
    assert_eq!(pb::WatchCreateRequest::decode(&decoded[..]), Ok(packed));
}

#[test]
fn invalid_requests_are_refused_with_the_field() {
    for (text, expected) in [
        (r#"{"key":5}"#, "base64 for key"),
        (r#"{"key":"***"}"#, "base64 for key"),
        (r#"{"key":["Zm9v"]}"#, "base64 for key"),
        (r#"{"limit":5.5}"#, "integer for limit"),
        (r#"{"limit":" 5"}"#, "integer for limit"),
        (r#"{"limit":"five"}"#, "integer for limit"),
        (r#"{"limit":9223372036854775808}"#, "integer for limit"),
        (r#"{"limit":1e300}"#, "integer for limit"),
        (r#"{"limit":true}"#, "integer for limit"),
        (r#"{"serializable":1}"#, "true or false for serializable"),
        (r#"{"serializable":"true"}"#, "true or false for serializable"),
        (r#"{"sort_order":2147483648}"#, "value for sort_order"),
        (r#"{"key":"","key":""}"#, "duplicate field key"),
        (r#"{"range_end":"","rangeEnd":""}"#, "duplicate field range_end"),
        ("[]", "an object"),
        ("null", "an object"),
        (r#"{"key":"#, "EOF"),
        ("{} {}", "trailing"),
        ("{\"key\":\"\u{1}\"}", "control character"),
    ] {
        let error = range(text).unwrap_err();
        assert!(error.contains(expected), "{text}: {error}");
    }
    for (text, expected) in [
        (r#"{"compare":[{"value":"","version":"0"}]}"#, "version cannot be combined"),
        (r#"{"success":[null]}"#, "an object"),
        (r#"{"success":{}}"#, "a list for success"),
    ] {
        let error = to_protobuf(&TxnRequest, text.as_bytes()).unwrap_err().to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
    let unset = r#"{"compare":[{"value":null,"version":"0"}]}"#;
    assert!(to_protobuf(&TxnRequest, unset.as_bytes()).is_ok());
}

#[test]
fn random_and_deeply_nested_input_causes_no_panic() {
    let mut rng = Rng::with_seed(3);
    let (mut accepted, mut refused) = (0, 0);
    for _ in 0..20_000 {
        let (_, message) = ALL[rng.usize(..ALL.len())];
        let mut text = json(message, &random_message(message, 3, &mut rng)).into_bytes();
        for _ in 0..rng.usize(..4) {
            let at = rng.usize(..text.len());
            match rng.u8(..3) {
                0 => text[at] = rng.u8(..),
                1 => text.insert(at, rng.choice(*b"{}[]\",:0-1.en\\").unwrap()),
                _ => drop(text.splice(at..(at + rng.usize(..9)).min(text.len()), [])),
            }
            if text.is_empty() {
                break;
            }
        }
        match to_protobuf(message, &text) {
            Ok(encoded) => {
                accepted += 1;
                json(message, &encoded);
            }
            Err(_) => refused += 1,
        }
    }
    assert!(accepted > 1_000 && refused > 1_000, "{accepted} {refused}");
    for (open, close) in [(r#"{"success":[{"request_txn":"#, "}]}"), (r#"{"a":["#, "]}")] {
        let text = format!("{}{{}}{}", open.repeat(100_000), close.repeat(100_000));
        let nested = to_protobuf(&TxnRequest, text.as_bytes());
        assert_eq!(nested.is_err(), open.contains("request_txn"), "unknown fields are skipped");
    }
    for _ in 0..20_000 {
        let (_, message) = ALL[rng.usize(..ALL.len())];
        let mut bytes = random_message(message, 3, &mut rng);
        if let Some(byte) = rng.choice(&mut bytes) {
            *byte = rng.u8(..);
        }
        let _ = to_json(message, &bytes, &mut String::new());
    }
}

#[test]
fn every_method_of_etcd_has_a_path() {
    for method in METHODS {
        for path in method.routes() {
            for prefix in ["/v3/", "/v3beta/"] {
                assert_eq!(find(&format!("{prefix}{path}")).unwrap().method, *method);
            }
        }
        // etcd serves these only to gRPC clients, and the last service not at all.
        let is_grpc_only = method.name() == "RangeStream"
            || ["grpc.health.v1.Health", "driftless.Maintenance"].contains(&method.service());
        assert_eq!(method.routes().is_empty(), is_grpc_only, "{}", method.name());
    }
    for path in ["", "/v3", "/v3/", "/v3/kv", "/v3/kv/range/", "/v3/kv/Range", "/v2/kv/range"] {
        assert!(find(path).is_none(), "{path}");
    }
}
