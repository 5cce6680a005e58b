//! A type with all of serde's data model, and what must hold for any bytes that are decoded as that
//! type. The tests and the fuzz target `typed_value` share this file.

use bytes::Bytes;
use driftless_typed::{decode_request, decode_strictly, decode_tolerantly, encode, encode_checked};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize, Serializer};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Value {
    UnitVariant,
    Unit(()),
    UnitStruct(UnitStruct),
    Bool(bool),
    Unsigned(u8, u16, u32, u64),
    Signed(i8, i16, i32, i64),
    Wide(u128, i128),
    Floats(f32, f64),
    Char(char),
    Text(String),
    Binary(Bytes),
    Extension(Extension),
    Standard(IpAddr, Duration),
    Json(Option<serde_json::Value>),
    Options(#[expect(clippy::option_option, reason = "it must survive")] Option<Option<()>>),
    Optional(Option<Box<Value>>),
    Newtype(Box<Newtype>),
    Tuple(Box<(Value, Value)>),
    TupleStruct(Box<TupleStruct>),
    List(Vec<Value>),
    UnknownLength(#[serde(serialize_with = "without_length")] Vec<Value>),
    Map(BTreeMap<i64, Value>),
    StructVariant { first: Box<Value>, second: u8 },
    Struct(Box<Struct>),
    Flattened(Box<Flattened>),
    Internal(Box<Internal>),
    Adjacent(Box<Adjacent>),
    Untagged(Box<Untagged>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct UnitStruct;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename = "_ExtStruct")]
pub(crate) struct Extension(pub(crate) (i8, Bytes));

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Newtype(pub(crate) Value);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct TupleStruct(pub(crate) u8, pub(crate) Value);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Struct {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) left: Option<Value>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) right: Option<Value>,
}

/// The key `left` in `others` does not survive.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Flattened {
    #[serde(flatten)]
    pub(crate) known: Struct,
    #[serde(flatten)]
    pub(crate) others: BTreeMap<String, Value>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "kind")]
pub(crate) enum Internal {
    Empty,
    Fields { value: Value },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "kind", content = "content")]
pub(crate) enum Adjacent {
    Empty,
    Content(Value),
}

/// `Large(5)` does not survive.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Untagged {
    Small(u8),
    Large(u64),
    Fields { value: Value },
}

fn without_length<S: Serializer>(values: &[Value], out: S) -> Result<S::Ok, S::Error> {
    out.collect_seq(values.iter().filter(|_| true))
}

/// Decodes as the releases do that use rmp-serde.
pub(crate) fn decoded_by_rmp<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    T::deserialize(&mut rmp_serde::Deserializer::from_read_ref(bytes).with_human_readable()).ok()
}

/// No input causes a panic. The modes agree with each other and with rmp-serde. A request can be stored.
pub(crate) fn check_input(input: &[u8]) {
    let text = |value: &Value| format!("{value:?}");
    let tolerant = decode_tolerantly::<Value>(input).ok().as_ref().map(text);
    let strict = decode_strictly::<Value>(input).ok().as_ref().map(text);
    let request = decode_request::<Value>(input).ok();
    assert!(strict.is_none() || strict == tolerant, "{input:x?}");
    assert!(request.is_none() || request.as_ref().map(text) == strict, "{input:x?}");
    // A longer input may exceed our limit of levels, which rmp-serde does not have.
    // That decoder also lacks the prefix of `Some`, and the sign of a number of 128 bits.
    let has_wide = input.windows(4).any(|it| it == b"Wide");
    if input.len() < 250 && !input.contains(&0xc1) && !has_wide {
        assert_eq!(tolerant, decoded_by_rmp(input).as_ref().map(text), "{input:x?}");
    }
    let mut encoded = Vec::new();
    if let Some(value) = request
        && encode_checked(&value, &mut encoded).is_ok()
    {
        assert_eq!(decode_strictly(&encoded).as_ref().map(text), Ok(text(&value)));
    }
    let _ = decode_tolerantly::<serde_json::Value>(input);
}

/// Encodings with most kinds of tokens.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let known = Struct { left: Some(Value::Options(Some(None))), right: None };
    let others = [("key".to_owned(), Value::Floats(0.5, -1.0))].into();
    let values = [
        Value::List(vec![Value::Wide(1, -1), Value::Signed(-1, -200, -70_000, i64::MIN)]),
        Value::Map([(300, Value::Extension(Extension((1, Bytes::from("abc")))))].into()),
        Value::Struct(known.clone().into()),
        Value::Flattened(Flattened { known, others }.into()),
        Value::Internal(Internal::Fields { value: Value::Text("text".into()) }.into()),
        Value::Untagged(Untagged::Fields { value: Value::UnitVariant }.into()),
    ];
    let encoded = |value| {
        let mut bytes = Vec::new();
        encode(value, &mut bytes).expect("the seed can be encoded");
        bytes
    };
    values.iter().map(encoded).collect()
}
