//! Loads the texts of the next entries of a large map into the processor's cache.
//!
//! Each `String` of a large state is a cache miss. An encoder does so much work between two of them that the processor
//! waits for one miss at a time. A loop that only reads the texts lets their misses overlap.

use serde::ser::{self, Impossible, Serialize};
use std::any::type_name;
use std::fmt;
use std::hint::black_box;

/// The number of entries whose texts are read together.
const ENTRIES_AT_ONCE: usize = 32;
/// A smaller map is likely to be in the cache.
const FROM_ENTRIES: usize = 1_024;

/// Whether the map `M` gains from [`take_next`]. It must be a collection of the standard library: any other
/// iterator may change or lock something for each entry.
#[inline]
pub(super) fn is_worthwhile<M, K, V>(entries: usize) -> bool {
    let is_in = |module| type_name::<M>().starts_with(module);
    let is_standard = || is_in("&alloc::collections::") || is_in("&std::collections::");
    entries >= FROM_ENTRIES && (is_text::<K>() || is_text::<V>()) && is_standard()
}

/// Appends the next entries to `next`, and reads their texts. Returns false at the end of the map.
#[inline]
pub(super) fn take_next<K: Serialize, V: Serialize>(
    entries: &mut impl Iterator<Item = (K, V)>,
    next: &mut Vec<(K, V)>,
) -> bool {
    next.extend(entries.take(ENTRIES_AT_ONCE));
    black_box(next.iter().fold(0, |all, (key, value)| all ^ read_ends(key) ^ read_ends(value)));
    !next.is_empty()
}

/// Other types are not serialized twice, because their `Serialize` may be slow, or work only once.
#[inline]
fn is_text<T>() -> bool {
    type_name::<T>() == type_name::<&String>()
}

#[inline]
fn read_ends<T: Serialize>(value: &T) -> u8 {
    if is_text::<T>() { value.serialize(TextEnds).unwrap_or(0) } else { 0 }
}

/// Combines the first and the last byte of a text, and refuses all other values.
struct TextEnds;

macro_rules! refuse {
    ($($method:ident($($type:ty),*) -> $result:ty;)*) => {$(
        fn $method(self, $(_: $type),*) -> Result<$result, fmt::Error> {
            Err(fmt::Error)
        }
    )*};
}

type Never = Impossible<u8, fmt::Error>;
type Name = &'static str;

impl ser::Serializer for TextEnds {
    type Ok = u8;
    type Error = fmt::Error;
    type SerializeSeq = Never;
    type SerializeTuple = Never;
    type SerializeTupleStruct = Never;
    type SerializeTupleVariant = Never;
    type SerializeMap = Never;
    type SerializeStruct = Never;
    type SerializeStructVariant = Never;

    #[inline]
    fn serialize_str(self, text: &str) -> Result<u8, fmt::Error> {
        Ok(match text.as_bytes() {
            [first, .., last] => first ^ last,
            _ => 0,
        })
    }

    refuse! {
        serialize_bool(bool) -> u8; serialize_char(char) -> u8; serialize_bytes(&[u8]) -> u8;
        serialize_i8(i8) -> u8; serialize_i16(i16) -> u8; serialize_i32(i32) -> u8; serialize_i64(i64) -> u8;
        serialize_u8(u8) -> u8; serialize_u16(u16) -> u8; serialize_u32(u32) -> u8; serialize_u64(u64) -> u8;
        serialize_f32(f32) -> u8; serialize_f64(f64) -> u8;
        serialize_none() -> u8; serialize_unit() -> u8; serialize_unit_struct(Name) -> u8;
        serialize_unit_variant(Name, u32, Name) -> u8;
        serialize_seq(Option<usize>) -> Never; serialize_map(Option<usize>) -> Never;
        serialize_tuple(usize) -> Never; serialize_tuple_struct(Name, usize) -> Never;
        serialize_struct(Name, usize) -> Never;
        serialize_tuple_variant(Name, u32, Name, usize) -> Never;
        serialize_struct_variant(Name, u32, Name, usize) -> Never;
    }

    fn serialize_some<T: ?Sized>(self, _: &T) -> Result<u8, fmt::Error> {
        Err(fmt::Error)
    }

    fn serialize_newtype_struct<T: ?Sized>(self, _: Name, _: &T) -> Result<u8, fmt::Error> {
        Err(fmt::Error)
    }

    fn serialize_newtype_variant<T: ?Sized>(
        self,
        _: Name,
        _: u32,
        _: Name,
        _: &T,
    ) -> Result<u8, fmt::Error> {
        Err(fmt::Error)
    }
}
