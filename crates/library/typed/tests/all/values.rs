//! The encoding of values: round trips, fingerprints, depth, and agreement with rmp-serde.
#![expect(clippy::disallowed_types, reason = "applications have hash maps")]

#[path = "../fuzz/values.rs"]
mod model;

use bytes::Bytes;
use driftless_typed::{
    decode_request, decode_strictly, decode_tolerantly, encode, encode_checked, encode_request,
    fingerprint, summarize,
};
use fastrand::Rng;
use model::{
    Adjacent, Extension, Flattened, Internal, Newtype, Struct, TupleStruct, UnitStruct, Untagged,
    Value, check_input, decoded_by_rmp, seeds,
};
use serde::de::DeserializeOwned;
use serde::ser::SerializeMap as _;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::json;
use std::borrow::Cow;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt::Debug;
use std::time::Duration;

/// A number at or near a power of two, where the forms of MessagePack change.
fn number(random: &mut Rng) -> u128 {
    let bits = if random.bool() { random.u32(..9) } else { random.u32(..128) };
    let near = (1_u128 << bits).wrapping_add(random.u128(..3)).wrapping_sub(1);
    if random.bool() { near } else { near.wrapping_neg() }
}

fn generated(random: &mut Rng, levels: u32) -> Value {
    let [a, b, c, d] = [(); 4].map(|()| number(random));
    let length = random.choice([0, 1, 2, 3, 4, 8, 16, 17, 31, 32, 255, 256]).unwrap();
    let count = random.choice([0, 1, 1, 2, 2, 3, 15, 16]).unwrap();
    let (choice, coin) = (random.usize(..3), random.bool());
    let kind = random.u8(..if levels == 0 { 15 } else { 40 });
    let mut inner = || generated(random, levels.saturating_sub(if count > 3 { 3 } else { 1 }));
    let bytes = || Bytes::from(vec![a as u8; length]);
    let json = || [json!(null), json!(a as i64), json!({ "a": [1.5, null, b as u64] })];
    match kind {
        0 => Value::UnitVariant,
        1 => Value::Unit(()),
        2 => Value::UnitStruct(UnitStruct),
        3 => Value::Bool(coin),
        4 => Value::Unsigned(a as u8, b as u16, c as u32, d as u64),
        5 => Value::Signed(a as i8, b as i16, c as i32, d as i64),
        6 => Value::Wide(a, b as i128),
        7 => Value::Floats(a as i128 as f32, [-0.0, f64::NAN, b as f64][choice]),
        8 => Value::Char(['\0', 'é', '🦀'][choice]),
        9 => Value::Text(["\0", "a", "é"][choice].repeat(length)),
        10 => Value::Binary(bytes()),
        11 => Value::Extension(Extension((b as i8, bytes()))),
        12 => Value::Standard(a.to_be_bytes().into(), Duration::from_nanos(b as u64)),
        13 => Value::Json(coin.then(|| json()[choice].clone())),
        14 => Value::Options([None, Some(None), Some(Some(()))][choice]),
        15 | 16 => Value::Optional(coin.then(|| inner().into())),
        17 | 18 => Value::Newtype(Newtype(inner()).into()),
        19 | 20 => Value::Tuple((inner(), inner()).into()),
        21 => Value::TupleStruct(TupleStruct(a as u8, inner()).into()),
        22 | 23 => Value::List((0..count).map(|_| inner()).collect()),
        24 | 25 => Value::UnknownLength((0..count).map(|_| inner()).collect()),
        26 | 27 => Value::Map((0..count).map(|key| (key ^ a as i64, inner())).collect()),
        28 | 29 => Value::StructVariant { first: inner().into(), second: a as u8 },
        30 | 31 => {
            let (left, right) = (coin.then(&mut inner), (choice == 0).then(inner));
            Value::Struct(Struct { left, right }.into())
        }
        32 | 33 => {
            let known = Struct { left: coin.then(&mut inner), right: None };
            let key = |key| if key == 2 { "left".to_owned() } else { format!("key {key}") };
            let others = (0..count).map(|at| (key(at + choice as i64 * 2), inner())).collect();
            Value::Flattened(Flattened { known, others }.into())
        }
        34 if coin => Value::Internal(Internal::Empty.into()),
        34 | 35 => Value::Internal(Internal::Fields { value: inner() }.into()),
        36 if coin => Value::Adjacent(Adjacent::Empty.into()),
        36 | 37 => Value::Adjacent(Adjacent::Content(inner()).into()),
        38 if coin => Value::Untagged(Untagged::Small(a as u8).into()),
        38 => Value::Untagged(Untagged::Large(a as u64).into()),
        _ => Value::Untagged(Untagged::Fields { value: inner() }.into()),
    }
}

fn values(count: u64) -> impl Iterator<Item = Value> {
    (0..count).map(|seed| generated(&mut Rng::with_seed(seed), 4))
}

fn encoded(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode(value, &mut bytes).unwrap();
    bytes
}

fn encoded_by_rmp(value: &impl Serialize) -> Vec<u8> {
    let mut encoder =
        rmp_serde::Serializer::new(Vec::new()).with_struct_map().with_human_readable();
    value.serialize(&mut encoder).unwrap();
    encoder.into_inner()
}

/// Values are compared by this text, which tells 0.0 from -0.0 and has one NaN.
fn text(value: &impl Debug) -> String {
    format!("{value:?}")
}

#[test]
fn a_value_is_refused_exactly_if_it_does_not_survive() {
    let mut refused = 0;
    for value in values(4_000) {
        let bytes = encoded(&value);
        let survives = decode_strictly::<Value>(&bytes).is_ok_and(|it| text(&it) == text(&value));
        let mut out = vec![7];
        assert_eq!(encode_checked(&value, &mut out).is_ok(), survives, "{value:?}");
        assert_eq!(out[1..], if survives { &bytes[..] } else { &[] }[..]);
        refused += u32::from(!survives);
    }
    assert!((100..1_000).contains(&refused), "{refused}");
}

#[test]
fn values_without_the_prefix_have_the_bytes_of_plain_messagepack() {
    let mut prefixed = 0;
    let long = [65_535, 65_536].into_iter().flat_map(|length| {
        [
            Value::Text("a".repeat(length)),
            Value::Binary(vec![1; length].into()),
            Value::Extension(Extension((1, vec![1; length].into()))),
            Value::UnknownLength(vec![Value::UnitVariant; length]),
            Value::Map((0..length as i64).map(|key| (key, Value::UnitVariant)).collect()),
        ]
    });
    for value in values(4_000).chain(long) {
        let (ours, theirs, shown) = (encoded(&value), encoded_by_rmp(&value), text(&value));
        let is_prefixed =
            ["Some(None)", "Some(())", "Some(Null)"].iter().any(|it| shown.contains(it));
        let has_long_header = [&b"\xc5\0\x10"[..], b"\xc6\0\0\0\x10"]
            .iter()
            .any(|header| ours.windows(header.len()).any(|it| it == *header));
        if !(shown.contains("Wide(") && has_long_header) {
            assert_eq!(ours != theirs, is_prefixed, "{shown}");
        }
        let expected = text(&decoded_by_rmp::<Value>(&theirs));
        assert_eq!(text(&decode_tolerantly::<Value>(&theirs).ok()), expected);
        assert_eq!(text(&decode_strictly::<Value>(&theirs).ok()), expected);
        prefixed += u32::from(is_prefixed);
    }
    assert!((100..2_000).contains(&prefixed), "{prefixed}");
}

#[test]
fn different_encodings_have_different_fingerprints() {
    let mut by_fingerprint = BTreeMap::new();
    for value in values(10_000) {
        let bytes = encoded(&value);
        let earlier = by_fingerprint.insert(fingerprint(&value).unwrap(), bytes.clone());
        assert!(earlier.is_none_or(|earlier| earlier == bytes), "{value:?}");
    }
    let encodings: BTreeSet<_> = by_fingerprint.values().collect();
    assert_eq!(encodings.len(), by_fingerprint.len());
    assert!(encodings.len() > 5_000, "{}", encodings.len());
}

#[test]
fn fingerprints_tell_values_apart() {
    type Value = (Vec<Vec<u8>>, [String; 2], Option<i128>, HashMap<u8, u8>);
    let texts = [["", ""], ["a", ""], ["", "a"], ["\0", ""], ["12345678", ""], ["1234567", "8"]];
    let mut values: Vec<Value> = Vec::new();
    for lists in [vec![], vec![vec![]], vec![vec![0]], vec![vec![1, 2]], vec![vec![2, 1]]] {
        for texts in texts {
            for number in [None, Some(0), Some(-1), Some(1 << 64)] {
                for map in [[(1, 2), (3, 4)], [(1, 4), (3, 2)], [(2, 1), (4, 3)]] {
                    values.push((lists.clone(), texts.map(String::from), number, map.into()));
                }
            }
        }
    }
    let hashes: BTreeSet<u64> = values.iter().map(|value| fingerprint(value).unwrap()).collect();
    assert_eq!(hashes.len(), values.len());
}

#[test]
fn fingerprints_cover_names_kinds_and_the_bounds_of_containers() {
    let in_field = |left, right| fingerprint(&Struct { left, right });
    let hashes = [
        in_field(Some(Value::UnitVariant), None),
        in_field(None, Some(Value::UnitVariant)),
        fingerprint(&json!([[], 1])),
        fingerprint(&json!([[1]])),
        fingerprint(&json!([1, []])),
        fingerprint(&json!([])),
        fingerprint(&json!({})),
        fingerprint(""),
        fingerprint(&Bytes::new()),
        fingerprint(&false),
        fingerprint(&0),
        fingerprint(&0_u128),
        fingerprint(&0_f32),
        fingerprint(&0_f64),
        fingerprint(&-1),
        fingerprint(&u64::MAX),
        fingerprint(&()),
        fingerprint(&Some(())),
        fingerprint(&Some(Some(()))),
    ];
    assert_eq!(hashes.iter().flatten().collect::<BTreeSet<_>>().len(), hashes.len());
    assert_eq!(fingerprint(&f64::NAN), fingerprint(&-f64::NAN));
    assert_eq!(fingerprint(&Duration::ZERO), fingerprint(&json!({ "secs": 0, "nanos": 0 })));
    assert_eq!(fingerprint(&Untagged::Small(5)), fingerprint(&Untagged::Large(5)));
    assert_ne!(summarize(&Untagged::Small(5)), summarize(&Untagged::Large(5)));
}

/// Is serialized as the sequence that its function returns.
struct Iterated<F>(F);

impl<F: Fn() -> I, I: IntoIterator<Item: Serialize>> Serialize for Iterated<F> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.collect_seq(self.0())
    }
}

#[test]
fn only_the_order_in_maps_and_hash_sets_does_not_matter() {
    let [first, second] = [(); 2].map(|()| {
        let set: HashSet<u64> = (0..100).collect();
        let map: HashMap<_, _> = (0..100).map(|key| (key, set.clone())).collect();
        let iterators =
            (Iterated(|| set.iter()), Iterated(|| set.iter().copied()), Iterated(|| map.keys()));
        (encoded(&(&map, &iterators)), summarize(&(&map, &iterators)).unwrap())
    });
    assert_ne!(first.0, second.0);
    assert_eq!(first.1, second.1);
    let [a, b] = [1, 2].map(|element| HashSet::from([element]));
    assert_ne!(fingerprint(&vec![&a, &b]), fingerprint(&vec![&b, &a]));
    assert_ne!(fingerprint(&Iterated(|| [&a, &b])), fingerprint(&Iterated(|| [&b, &a])));
}

#[test]
fn common_types_survive() {
    fn survives<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: T) {
        let mut bytes = Vec::new();
        encode_request(&value, &mut bytes).unwrap();
        assert_eq!(decode_request(&bytes), Ok(value));
    }
    survives((Some(None::<u8>), Some(Some(None::<u8>)), Some(()), Some(json!(null))));
    survives(json!([1_u8, 1_i64, -1, 0.1_f32, u64::MAX, { "a": null }]));
    survives((Cow::Borrowed("a"), Box::<[u8]>::from([1]), Bytes::from("a"), Ok::<_, ()>(1..2)));
    survives((std::net::SocketAddr::from(([10, 0, 0, 1], 80)), Duration::MAX));
    survives((0..50).map(|key| (key, (0..key).collect())).collect::<HashMap<u8, HashSet<u8>>>());
    assert_eq!(encoded(&Some(Some(None::<u8>))), [0xc1, 0xc1, 0xc0]);
    let buffered = Internal::Fields { value: Value::Options(Some(None)) };
    assert_eq!(encode_checked(&buffered, &mut Vec::new()), Ok(()));
}

#[test]
fn errors_name_the_type() {
    let why = encode_checked(&vec![Untagged::Large(5)], &mut Vec::new()).unwrap_err();
    assert!(
        why.to_string().starts_with("`Vec<Untagged>` would be decoded as another value: make"),
        "{why}"
    );
    let early = std::time::UNIX_EPOCH - Duration::from_secs(1);
    let why = fingerprint(&[early]).unwrap_err();
    assert!(why.to_string().starts_with("`SystemTime` cannot be encoded ("), "{why}");
    let why = decode_strictly::<Struct>(b"\x81\xa4left\x81\xa4Bool\x05").unwrap_err();
    assert!(why.to_string().ends_with("expected a boolean, in `Bool` of `Value`"), "{why}");
}

#[test]
fn only_requests_refuse_trailing_bytes_and_numbered_fields() {
    for bytes in [&b"\x81\xa4left\xc0\x00"[..], b"\x81\x00\xc0"] {
        assert!(decode_request::<Struct>(bytes).is_err());
        assert!(decode_strictly::<Struct>(bytes).is_ok());
    }
    for bytes in [&b"\x81\xa3new\xc1\xc0"[..], b"\x92\xc0\xc0", b"\x81\xa4left\x00"] {
        assert!(decode_strictly::<Struct>(bytes).is_err());
        assert!(decode_tolerantly::<Struct>(bytes).is_ok());
    }
    assert!(decode_tolerantly::<Option<u8>>(b"\xc1\x05").is_err());
    assert!(decode_tolerantly::<Vec<u64>>(b"\xdd\xff\xff\xff\xff\x01").is_err());
}

#[test]
fn a_map_that_is_written_as_a_list_is_accepted_in_any_order() {
    #[derive(Clone, Serialize, Deserialize)]
    #[serde(from = "Vec<(u8, u8)>", into = "Vec<(u8, u8)>")]
    struct Pairs(HashMap<u8, u8>);
    impl From<Vec<(u8, u8)>> for Pairs {
        fn from(pairs: Vec<(u8, u8)>) -> Self {
            Self(pairs.into_iter().collect())
        }
    }
    impl From<Pairs> for Vec<(u8, u8)> {
        fn from(pairs: Pairs) -> Self {
            pairs.0.into_iter().collect()
        }
    }
    let pairs = Pairs((0..200).map(|key| (key, key / 2)).collect());
    assert_eq!(encode_request(&pairs, &mut Vec::new()), Ok(()));
}

#[test]
fn damaged_bytes_are_decoded_as_by_rmp_serde_or_refused() {
    let mut random = Rng::with_seed(1);
    let valid = values(1_500).map(|value| encoded(&value)).filter(|bytes| bytes.len() < 400);
    for valid in valid.chain(seeds()) {
        for _ in 0..30 {
            let mut bytes = valid.clone();
            for _ in 0..random.usize(..3) {
                bytes[random.usize(..valid.len())] = random.u8(..);
            }
            bytes.truncate(random.usize(..valid.len() * 8));
            check_input(&bytes);
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Link {
    tags: Vec<u8>,
    next: Option<Box<Link>>,
}

/// Its recursion has no token in the encoding but the prefix of `Some`.
#[derive(Default, Serialize, Deserialize)]
#[serde(transparent)]
struct Bare(Option<Box<Bare>>);

/// Checks that `wrap` may be applied `times` times to `leaf`, and not once more.
fn assert_limit<T: Serialize + DeserializeOwned>(
    leaf: T,
    wrap: fn(T) -> T,
    times: u32,
    name: &str,
) {
    let deepest = (0..times).fold(leaf, |inner, _| wrap(inner));
    assert_eq!(encode_checked(&deepest, &mut Vec::new()), Ok(()), "{name}");
    assert!(decode_tolerantly::<T>(&encoded(&deepest)).is_ok(), "{name}");
    let (too_deep, mut out) = (wrap(deepest), vec![7]);
    let expected = format!(
        "`{name}` is nested more than 250 levels deep: store the elements in a Vec or a map"
    );
    assert_eq!(
        (encode(&too_deep, &mut out), out),
        (Err(driftless_typed::EncodingError(expected)), vec![7])
    );
}

fn on_small_stack(test: fn()) {
    std::thread::Builder::new().stack_size(2 << 20).spawn(test).unwrap().join().unwrap();
}

#[test]
fn the_encoder_and_the_decoder_have_the_same_limit_of_levels() {
    type Wrap = fn(Value) -> Value;
    on_small_stack(|| {
        let link = |next: Link| Link { tags: vec![], next: Some(next.into()) };
        assert_limit(Link::default(), link, 124, "Link");
        assert_limit(Bare(None), |inner| Bare(Some(inner.into())), 250, "Box<Bare>");
        assert_limit(json!(1), |inner| vec![inner].into(), 250, "Value");
        let wraps: [(Wrap, u32); 4] = [
            (|inner| Value::Optional(Some(inner.into())), 124),
            (|inner| Value::StructVariant { first: inner.into(), second: 0 }, 124),
            (|inner| Value::Map([(0, inner)].into()), 124),
            (|inner| Value::List(vec![inner]), 124),
        ];
        for (wrap, times) in wraps {
            assert_limit(Value::UnitVariant, wrap, times, "Value");
            let too_deep = (0..=times).fold(Value::UnitVariant, |inner, _| wrap(inner));
            assert!(decode_tolerantly::<Value>(&encoded_by_rmp(&too_deep)).is_err());
        }
        let untagged = |value| Value::Untagged(Untagged::Fields { value }.into());
        assert_limit(Value::UnitVariant, untagged, 124, "Untagged");

        let nested = |levels| (0..levels).fold(json!(1), |inner, _| vec![inner].into());
        assert!(encode_request(&nested(100), &mut Vec::new()).is_ok());
        assert!(encode_request(&nested(101), &mut Vec::new()).is_err());
        assert!(decode_request::<serde_json::Value>(&encoded(&nested(101))).is_err());
    });
}

#[test]
fn no_depth_overflows_the_stack() {
    on_small_stack(|| {
        let link = |next: Link, _| Link { tags: vec![], next: Some(next.into()) };
        let mut chain = (0..100_000).fold(Link::default(), link);
        assert!(fingerprint(&chain).is_err());
        while let Some(next) = chain.next.take() {
            chain = *next;
        }
        for level in [&b"\x91"[..], b"\xc1", b"\x81\x00"] {
            let bytes = [&b"\x81\xa3new"[..], &level.repeat(100_000), b"\xc0"].concat();
            let why = decode_tolerantly::<Struct>(&bytes).unwrap_err();
            assert!(why.to_string().contains("nested too deeply"), "{why}");
        }
        assert!(decode_tolerantly::<Bare>(b"\x05").is_err());
    });
}

/// Writes a map entry by entry, which the encoder cannot read ahead.
struct EntryByEntry<'a, K, V>(&'a BTreeMap<K, V>);

impl<K: Serialize, V: Serialize> Serialize for EntryByEntry<'_, K, V> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let mut map = out.serialize_map(Some(self.0.len()))?;
        self.0.iter().try_for_each(|(key, value)| map.serialize_entry(key, value))?;
        map.end()
    }
}

/// Counts how often it is serialized.
#[derive(Default)]
struct Counted(Cell<u64>);

impl Serialize for Counted {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_u64(self.0.replace(self.0.get() + 1))
    }
}

/// Gives each key its length as a value, from a cell that all entries share.
struct Lengths<'a>(&'a BTreeMap<String, String>);

impl Serialize for Lengths<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let length = Cell::new(0);
        let keys = self.0.keys().inspect(|key| length.set(key.len()));
        out.collect_map(keys.map(|key| (key, &length)).by_ref())
    }
}

#[test]
fn reading_ahead_in_a_large_map_changes_nothing() {
    let text = |number: usize| "é".repeat(number % 3) + &number.to_string()[..number % 2];
    for length in [1_023, 1_024, 1_025, 5_000] {
        let texts: BTreeMap<_, _> = (0..length).map(|it| (it.to_string(), text(it))).collect();
        assert_eq!(encoded(&texts), encoded_by_rmp(&texts));
        assert_eq!(fingerprint(&texts), fingerprint(&EntryByEntry(&texts)));
        assert_eq!(encoded(&Lengths(&texts)), encoded_by_rmp(&Lengths(&texts)));

        let counted: BTreeMap<_, _> =
            texts.into_keys().map(|it| (it, Counted::default())).collect();
        encoded(&counted);
        assert!(counted.values().all(|it| it.0.get() == 1));
    }
}
