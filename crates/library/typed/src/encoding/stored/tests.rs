//! Each version of a type reads the data of each other version, in each shape that serde offers.
#![expect(clippy::disallowed_types, reason = "applications have hash maps")]

use super::{Source, decode_command, decode_stored, encode_state};
use crate::encoding::{decode_strictly, encode, summarize};
use bytes::Bytes;
use fastrand::Rng;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::{Hash, Hasher};
use std::time::Duration;

/// The value of each field of an item, by the field's meaning instead of its name.
type Facts = BTreeMap<&'static str, String>;

trait Part {
    fn draw(random: &mut Rng) -> Self;
    fn text(&self) -> String;
}

macro_rules! numbers {
    ($($type:ty),*) => {$(
        #[allow(clippy::allow_attributes, clippy::cast_lossless, reason = "it depends on the type")]
        impl Part for $type {
            fn draw(random: &mut Rng) -> Self {
                let numbers = [0, 0, 0, 1, 5, 200, 2_000, -5, (1 << 24) + 1, (1 << 53) + 1, 1 << 100];
                random.choice(numbers).unwrap_or(0_i128) as Self / random.choice([1, 1, 3]).unwrap() as Self
            }

            fn text(&self) -> String {
                // This has all digits of a float.
                let text = format!("{self:.160}");
                text.split_once('.').filter(|it| it.1.bytes().all(|it| it == b'0')).map_or(&*text, |it| it.0).into()
            }
        }
    )*};
}

numbers!(u8, i64, u64, i128, u128, f32, f64);

impl Part for bool {
    fn draw(random: &mut Rng) -> Self {
        random.bool()
    }

    fn text(&self) -> String {
        self.to_string()
    }
}

/// A new field keeps its default until the members agree on its version.
type New = (f64, Duration);

impl Part for New {
    fn draw(_: &mut Rng) -> Self {
        new()
    }

    fn text(&self) -> String {
        format!("{self:?}")
    }
}

fn new() -> New {
    (0.5, Duration::from_secs(5))
}

fn yes() -> bool {
    true
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &i64) -> bool {
    *number == 0
}

trait Item: Serialize + DeserializeOwned {
    fn draw(id: u32, random: &mut Rng) -> Self;
    fn id(&self) -> u32;
    fn facts(&self) -> Facts;
}

/// An item in a set, or as a key.
#[derive(Serialize, Deserialize)]
#[serde(transparent)]
struct ById<T>(T);

impl<T: Item> PartialEq for ById<T> {
    fn eq(&self, other: &Self) -> bool {
        self.0.id() == other.0.id()
    }
}

impl<T: Item> Eq for ById<T> {}

impl<T: Item> Hash for ById<T> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.0.id().hash(hasher);
    }
}

#[derive(Serialize, Deserialize)]
#[serde(bound = "T: Item")]
struct State<T> {
    list: Vec<Option<T>>,
    by_name: HashMap<String, T>,
    set: HashSet<ById<T>>,
    keys: HashMap<ById<T>, u32>,
}

impl<T: Item> State<T> {
    /// Most states have one item, so that no other item can cause a refusal.
    fn draw(random: &mut Rng) -> Self {
        let (list, by_name, set, keys) = Default::default();
        let mut state = Self { list, by_name, set, keys };
        for id in 0..random.choice([1, 1, 1, 2, 24]).unwrap() {
            let item = T::draw(id, random);
            match random.u8(..4) {
                0 => state.list.extend([Some(item), None]),
                1 => _ = state.by_name.insert(format!("item {id}"), item),
                2 => _ = state.set.insert(ById(item)),
                _ => _ = state.keys.insert(ById(item), id),
            }
        }
        state
    }

    fn facts(&self) -> BTreeMap<u32, Facts> {
        let hashed = self.set.iter().chain(self.keys.keys()).map(|item| &item.0);
        let items = self.list.iter().flatten().chain(self.by_name.values()).chain(hashed);
        items.map(|item| (item.id(), item.facts())).collect()
    }
}

struct Stored {
    bytes: Vec<u8>,
    facts: BTreeMap<u32, Facts>,
}

struct Program {
    version: &'static str,
    shape: &'static str,
    dropped: &'static [&'static str],
    write: fn(&mut Rng, &[&str]) -> Stored,
    /// Decodes a state, and stores it again.
    read: fn(&[u8], Source) -> Result<Stored, String>,
}

fn stored<T: Item>(state: &State<T>, dropped: &[&str]) -> Stored {
    let mut bytes = Vec::new();
    let summary = encode_state(state, dropped, &mut bytes).unwrap();
    assert_eq!(Ok(summary), summarize(state));
    Stored { bytes, facts: state.facts() }
}

fn program<T: Item>(
    (version, shape): (&'static str, &'static str),
    dropped: &'static [&'static str],
) -> Program {
    Program {
        version,
        shape,
        dropped,
        write: |random, dropped| stored(&State::<T>::draw(random), dropped),
        read: |bytes, source| {
            Ok(stored(&decode_stored::<State<T>>(bytes, source).map_err(|it| it.why)?, &[]))
        },
    }
}

/// Defines each version in each shape. After the `=` of a field stands its meaning.
macro_rules! versions {
    ($($version:ident $dropped:tt { $($(#[$attribute:meta])* $field:ident: $type:ty = $meaning:ident),* })*) => {
        $(mod $version {
            use super::*;

            #[derive(Serialize, Deserialize)]
            #[serde(rename = "Item")]
            pub(super) struct Plain { id: u32, $($(#[$attribute])* $field: $type),* }

            impl Item for Plain {
                fn draw(id: u32, random: &mut Rng) -> Self {
                    Self { id, $($field: Part::draw(random)),* }
                }

                fn id(&self) -> u32 {
                    self.id
                }

                fn facts(&self) -> Facts {
                    [$((stringify!($meaning), self.$field.text())),*].into()
                }
            }

            versions!(@enum External [] { $($(#[$attribute])* $field: $type = $meaning),* });
            versions!(@enum Internal [tag = "kind"] { $($(#[$attribute])* $field: $type = $meaning),* });
            versions!(@enum Adjacent [tag = "kind", content = "of"] { $($(#[$attribute])* $field: $type = $meaning),* });
            versions!(@enum Untagged [untagged] { $($(#[$attribute])* $field: $type = $meaning),* });
        })*

        /// For each shape, its versions.
        fn programs() -> [Vec<Program>; 6] {
            [
                vec![$(program::<$version::Plain>((stringify!($version), "plain"), &$dropped)),*],
                vec![$(program::<$version::External>((stringify!($version), "external"), &$dropped)),*],
                vec![$(program::<$version::Internal>((stringify!($version), "internal"), &$dropped)),*],
                vec![$(program::<$version::Adjacent>((stringify!($version), "adjacent"), &$dropped)),*],
                vec![$(program::<$version::Untagged>((stringify!($version), "untagged"), &$dropped)),*],
                vec![$(program::<Flattened<$version::Plain>>((stringify!($version), "flattened"), &$dropped)),*],
            ]
        }
    };
    (@enum $name:ident [$($form:tt)*] { $($(#[$attribute:meta])* $field:ident: $type:ty = $meaning:ident),* }) => {
        #[derive(Serialize, Deserialize)]
        #[serde(rename = "Item", $($form)*)]
        pub(super) enum $name { Open { id: u32, $($(#[$attribute])* $field: $type),* } }

        impl Item for $name {
            fn draw(id: u32, random: &mut Rng) -> Self {
                Self::Open { id, $($field: Part::draw(random)),* }
            }

            fn id(&self) -> u32 {
                let Self::Open { id, .. } = self;
                *id
            }

            fn facts(&self) -> Facts {
                let Self::Open { $($field,)* .. } = self;
                [$((stringify!($meaning), $field.text())),*].into()
            }
        }
    };
}

#[derive(Serialize, Deserialize)]
struct Flattened<T> {
    #[serde(flatten)]
    fields: T,
}

impl<T: Item> Item for Flattened<T> {
    fn draw(id: u32, random: &mut Rng) -> Self {
        Self { fields: T::draw(id, random) }
    }

    fn id(&self) -> u32 {
        self.fields.id()
    }

    fn facts(&self) -> Facts {
        self.fields.facts()
    }
}

versions! {
    first [] { #[serde(default)] sum: i64 = sum, #[serde(default = "yes")] open: bool = open }
    grown [] {
        #[serde(default = "new")] rate: New = rate,
        #[serde(default = "yes")] open: bool = open,
        #[serde(default, rename = "sum", alias = "total")] cents: i64 = sum
    }
    // With `content`, serde shows the name of the enum in Rust.
    replaced ["Item.sum", "Adjacent.sum"] { #[serde(default = "new")] rate: New = rate, #[serde(default = "yes")] open: bool = open }
    removed ["Other.cents"] { #[serde(default = "yes")] open: bool = open }
    renamed [] { #[serde(default)] cents: i64 = sum, #[serde(default = "yes")] active: bool = open }
    aliased [] {
        #[serde(default, alias = "sum")] cents: i64 = sum,
        #[serde(default = "yes", alias = "open")] active: bool = open
    }
    sparse [] {
        #[serde(default, skip_serializing_if = "is_zero")] sum: i64 = sum,
        #[serde(default = "yes")] open: bool = open
    }
    sparse_grown [] {
        #[serde(default, skip_serializing_if = "is_zero")] sum: i64 = sum,
        #[serde(default = "yes")] open: bool = open,
        #[serde(default = "new")] rate: New = rate
    }
    unsaved [] { #[serde(default, skip_serializing)] sum: i64 = sum, #[serde(default = "yes")] open: bool = open }
    byte [] { #[serde(default)] sum: u8 = sum, #[serde(default = "yes")] open: bool = open }
    unsigned [] { #[serde(default)] sum: u64 = sum, #[serde(default = "yes")] open: bool = open }
    wide [] { #[serde(default)] sum: i128 = sum, #[serde(default = "yes")] open: bool = open }
    wide_unsigned [] { #[serde(default)] sum: u128 = sum, #[serde(default = "yes")] open: bool = open }
    single [] { #[serde(default)] sum: f32 = sum, #[serde(default = "yes")] open: bool = open }
    double [] { #[serde(default)] sum: f64 = sum, #[serde(default = "yes")] open: bool = open }
}

/// States that their own program reads. Serde has no numbers of 128 bits in some shapes, and `unsaved` does not store its sum.
fn states(writer: &Program, count: u64) -> impl Iterator<Item = Stored> {
    let states = (0..count).map(|seed| (writer.write)(&mut Rng::with_seed(seed), writer.dropped));
    states.filter(|state| {
        (writer.read)(&state.bytes, Source::Same).is_ok_and(|it| it.facts == state.facts)
    })
}

/// Whether each stored fact is still there, unless `may_lack` allows its absence.
fn has_kept(old: &Stored, new: &Stored, may_lack: impl Fn(&str) -> bool) -> bool {
    old.facts.iter().all(|(id, facts)| {
        facts.iter().all(|(meaning, value)| match new.facts[id].get(meaning) {
            Some(kept) => kept == value,
            None => may_lack(meaning) || value == "0",
        })
    })
}

#[test]
fn a_program_keeps_the_data_of_any_other_version_or_refuses_it() {
    let mut counts = [0; 2];
    for versions in programs() {
        for (writer, state) in versions.iter().flat_map(|it| states(it, 12).map(move |s| (it, s))) {
            for reader in &versions {
                let case = format!(
                    "{}: {} to {}: {:?}",
                    writer.shape, writer.version, reader.version, state.facts
                );

                let upgraded =
                    (reader.read)(&state.bytes, Source::Other { dropped: reader.dropped });
                counts[usize::from(upgraded.is_ok())] += 1;
                if let Ok(upgraded) = upgraded {
                    let restarted = (reader.read)(&upgraded.bytes, Source::Same);
                    let is_dropped =
                        |meaning: &str| meaning == "sum" && reader.version == "replaced";
                    assert!(has_kept(&state, &restarted.unwrap_or(upgraded), is_dropped), "{case}");
                }

                // With `flatten`, the reader cannot know a field that it skips. But no such writer gets past its first start.
                let is_hidden = reader.shape == "flattened"
                    && reader.version.starts_with("sparse")
                    && matches!(writer.version, "renamed" | "aliased");
                for source in [Source::Unagreed, Source::Same] {
                    if let Ok(read) = (reader.read)(&state.bytes, source) {
                        let is_newer = matches!(source, Source::Unagreed);
                        let is_exempt = is_newer && (is_hidden || reader.version == "unsaved");
                        assert!(is_exempt || has_kept(&state, &read, |_| is_newer), "{case}");
                    }
                }
            }
        }
    }
    assert!(counts.iter().all(|count| *count > 2_000), "{counts:?}");
}

#[test]
fn no_upgrade_that_follows_the_manual_is_refused() {
    let upgrades = [
        ("first", "first"),
        ("first", "grown"),
        ("first", "replaced"),
        ("grown", "grown"),
        ("grown", "replaced"),
        ("sparse", "sparse_grown"),
        ("sparse", "replaced"),
        ("first", "sparse"),
        ("sparse", "first"),
        ("wide", "wide"),
        ("wide_unsigned", "wide_unsigned"),
    ];
    for versions in programs() {
        let find = |version| versions.iter().find(|it| it.version == version).unwrap();
        for (old, new) in upgrades.map(|(old, new)| (find(old), find(new))) {
            for (writer, reader, source) in
                [(old, new, Source::Other { dropped: new.dropped }), (new, old, Source::Unagreed)]
            {
                for state in states(writer, 60) {
                    let why = (reader.read)(&state.bytes, source).err();
                    assert_eq!(
                        why, None,
                        "{}: {} to {}",
                        old.shape, writer.version, reader.version
                    );
                }
            }
        }
    }
}

/// Decodes `old` as the type `T` of a later version.
fn upgraded<T: Serialize + DeserializeOwned>(old: &impl Serialize) -> Result<T, String> {
    let mut bytes = Vec::new();
    encode(old, &mut bytes).unwrap();
    decode_stored(&bytes, Source::Other { dropped: &[] }).map_err(|error| error.why)
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Tier {
    Gold,
    Silver(u8),
    Bronze,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum NewTier {
    #[serde(alias = "Gold")]
    First,
    #[serde(alias = "Silver")]
    Second(u8),
    #[serde(alias = "Bottom")]
    Last,
    #[serde(other)]
    Unknown,
}

#[test]
fn another_type_may_have_the_same_data() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Pair(u8, #[serde(default)] u8);

    assert_eq!(upgraded(&[Tier::Gold, Tier::Silver(2)]), Ok([NewTier::First, NewTier::Second(2)]));
    assert_eq!(
        upgraded(&BTreeMap::from([(Tier::Gold, 1)])),
        Ok(BTreeMap::from([(NewTier::First, 1)]))
    );
    let by_name = BTreeMap::from([("Bottom", 1), ("Gold", 2)]);
    assert_eq!(upgraded(&by_name), Ok(BTreeMap::from([(NewTier::First, 2), (NewTier::Last, 1)])));
    assert_eq!(upgraded(&Bytes::from("ab")), Ok(b"ab".to_vec()));
    assert_eq!(upgraded(&b"ab".to_vec()), Ok(Bytes::from("ab")));
    assert_eq!(upgraded(&[3, 1, 2]), Ok(BTreeSet::from([1, 2, 3])));
    assert_eq!(upgraded(&(7,)), Ok(Pair(7, 0)));
    assert_eq!(upgraded(&(7, 0)), Ok(Duration::from_secs(7)));
    assert_eq!(upgraded(&BTreeMap::from([(-7, 2)])), Ok(BTreeMap::from([(-7_i128, Some(2.0))])));
}

#[test]
fn a_removed_variant_and_a_merged_element_are_refused() {
    assert!(upgraded::<NewTier>(&Tier::Bronze).is_err());
    assert!(upgraded::<BTreeMap<NewTier, u8>>(&BTreeMap::from([(Tier::Bronze, 1)])).is_err());
    assert!(upgraded::<BTreeSet<u8>>(&[1, 2, 1]).is_err());
    assert!(upgraded::<std::num::Saturating<u8>>(&300).is_err());
}

#[test]
fn a_renamed_map_does_not_pass_for_its_default() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Old {
        Open { balances: BTreeMap<String, u8> },
    }

    #[derive(Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Renamed {
        Open {
            #[serde(default)]
            cents: BTreeMap<String, u8>,
        },
    }

    assert!(upgraded::<Renamed>(&Old::Open { balances: [("ann".into(), 0)].into() }).is_err());
}

#[test]
fn a_difference_at_the_bottom_of_a_deep_value_is_found_at_once() {
    #[derive(Serialize, Deserialize)]
    struct Tree<T>(T, Vec<Self>);

    let leaf = |number| Tree(number, Vec::new());
    let tree = (0..100).fold(leaf(0.1), |tree, _| Tree(0.5, vec![leaf(0.5), tree]));
    assert!(upgraded::<Tree<f64>>(&tree).is_ok());
    assert_eq!(upgraded::<Tree<f32>>(&tree).err().as_deref(), Some("a value would change"));
}

#[test]
fn a_command_with_data_that_the_member_would_ignore_is_refused() {
    let mut bytes = Vec::new();
    encode(&first::Internal::Open { id: 1, sum: 5, open: true }, &mut bytes).unwrap();
    assert!(decode_strictly::<removed::Internal>(&bytes).is_ok());

    let why = decode_command::<removed::Internal>(&bytes).err().unwrap();
    assert!(why.to_string().contains("unknown field `sum`"), "{why}");
    assert!(decode_command::<grown::Internal>(&bytes).is_ok());

    // A later version would take the missing element for a loss.
    assert!(decode_command::<BTreeSet<u8>>(b"\x92\x01\x01").is_err());
    assert!(decode_command::<BTreeSet<u8>>(b"\x92\x02\x01").is_ok());
}

/// Whether the older type `T` reads the state `new`.
fn is_read_by<T: Serialize + DeserializeOwned>(new: &impl Serialize) -> bool {
    let mut bytes = Vec::new();
    encode_state(new, &[], &mut bytes).unwrap();
    decode_stored::<T>(&bytes, Source::Unagreed).is_ok()
}

#[test]
fn a_struct_may_get_another_name_in_rust() {
    #[derive(Serialize, Deserialize)]
    struct Job {
        id: u32,
        open: bool,
        #[serde(default, skip_serializing_if = "is_zero")]
        sum: i64,
        tries: u32,
    }

    assert!(is_read_by::<sparse::Plain>(&Job { id: 1, open: true, sum: 0, tries: 0 }));
}

#[test]
fn a_renamed_field_does_not_pass_for_another_variant_of_its_enum() {
    #[derive(Serialize, Deserialize)]
    struct Old {
        #[serde(default = "gold")]
        tier: Tier,
    }

    fn gold() -> Tier {
        Tier::Gold
    }

    #[derive(Serialize)]
    struct Renamed {
        level: Tier,
    }

    assert!(!is_read_by::<(Tier, Old)>(&(Tier::Gold, Renamed { level: Tier::Bronze })));
    assert!(is_read_by::<(Tier, Old)>(&(Tier::Gold, Renamed { level: Tier::Gold })));
}

#[test]
fn the_elements_of_a_set_may_contain_sets_and_may_differ_only_in_their_order() {
    #[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    struct Group(Reverse<(u8, u8)>, BTreeSet<u8>);

    assert!(upgraded::<BTreeSet<Group>>(&[((1, 2), [5, 4]), ((3, 4), [7, 6])]).is_ok());
    assert!(upgraded::<BTreeSet<Group>>(&[((1, 2), [4]), ((2, 1), [4])]).is_ok());
}
