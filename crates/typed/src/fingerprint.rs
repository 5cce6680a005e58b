//! A hash of a value that does not depend on the order of its maps and hash sets. Encodings do: two
//! members with the same `HashMap` write different bytes.
//!
//! Members of one version compare these hashes, so a change here needs a new version of the protocol.

use crate::agenda::mix;
use serde::Serialize;
use serde::de::value::Error;
use serde::ser::{self, Error as _};

/// The hash of `value`. Fails for a value that would not be decoded as itself.
pub fn fingerprint<T: Serialize + ?Sized>(value: &T) -> Result<u64, String> {
    let mut hasher = Hasher::default();
    value.serialize(&mut hasher).map(|()| hasher.hash).map_err(|error| error.to_string())
}

#[derive(Default)]
struct Hasher {
    hash: u64,
    /// Whether the last thing that was added is `Some`.
    is_in_some: bool,
}

/// Words that separate values.
const NIL: u64 = 0x6e69_6c00_0000_0001;
const SOME: u64 = NIL + 1;
const END: u64 = NIL + 2;

impl Hasher {
    #[inline]
    fn word(&mut self, word: u64) -> &mut Self {
        self.hash = mix(self.hash.wrapping_add(0x9e37_79b9_7f4a_7c15) ^ word);
        self.is_in_some = false;
        self
    }

    #[inline]
    fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        let (words, rest) = bytes.as_chunks();
        for word in words {
            self.word(u64::from_le_bytes(*word));
        }
        let rest = rest.iter().fold(bytes.len() as u64, |word, byte| word << 8 | u64::from(*byte));
        self.word(rest)
    }

    /// `None` and `()` have one encoding, and `Some` has none of its own.
    #[inline]
    fn nil(&mut self) -> Result<(), Error> {
        if self.is_in_some {
            return Err(Error::custom(
                "it contains Some(None) or Some(()), which would be decoded as None: use an enum",
            ));
        }
        self.word(NIL);
        Ok(())
    }
}

macro_rules! numbers {
    ($($method:ident: $type:ty => $word:expr),*) => {$(
        #[inline]
        fn $method(self, value: $type) -> Result<(), Error> {
            let wide = $word(value) as u128;
            self.word(wide as u64 ^ ((wide >> 64) as u64).wrapping_mul(END));
            Ok(())
        }
    )*};
}

macro_rules! compounds {
    ($($method:ident($($ignored:ty),*)),*; $($variant:ident),*) => {
        $(
            #[inline]
            fn $method(self, $(_: $ignored),*) -> Result<Self, Error> {
                self.is_in_some = false;
                Ok(self)
            }
        )*
        $(
            #[inline]
            fn $variant(self, _: &str, _: u32, variant: &str, _: usize) -> Result<Self, Error> {
                Ok(self.bytes(variant.as_bytes()))
            }
        )*
    };
}

impl<'a> ser::Serializer for &'a mut Hasher {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;
    type SerializeMap = Unordered<'a>;

    numbers! {
        serialize_bool: bool => u128::from, serialize_char: char => u128::from,
        serialize_u8: u8 => u128::from, serialize_u16: u16 => u128::from,
        serialize_u32: u32 => u128::from, serialize_u64: u64 => u128::from,
        serialize_i8: i8 => i128::from, serialize_i16: i16 => i128::from,
        serialize_i32: i32 => i128::from, serialize_i64: i64 => i128::from,
        serialize_u128: u128 => u128::from, serialize_i128: i128 => i128::from,
        serialize_f32: f32 => |value| float(f64::from(value)), serialize_f64: f64 => float
    }

    compounds! {
        serialize_seq(Option<usize>), serialize_tuple(usize), serialize_tuple_struct(&str, usize),
        serialize_struct(&str, usize);
        serialize_tuple_variant, serialize_struct_variant
    }

    #[inline]
    fn serialize_str(self, text: &str) -> Result<(), Error> {
        self.serialize_bytes(text.as_bytes())
    }

    #[inline]
    fn serialize_bytes(self, bytes: &[u8]) -> Result<(), Error> {
        self.bytes(bytes);
        Ok(())
    }

    #[inline]
    fn serialize_none(self) -> Result<(), Error> {
        self.nil()
    }

    #[inline]
    fn serialize_unit(self) -> Result<(), Error> {
        self.nil()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        self.word(SOME).is_in_some = true;
        value.serialize(self)
    }

    fn serialize_unit_struct(self, _: &str) -> Result<(), Error> {
        self.serialize_u64(END)
    }

    fn serialize_unit_variant(self, _: &str, _: u32, variant: &str) -> Result<(), Error> {
        self.serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &str,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        _: u32,
        variant: &str,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(self.bytes(variant.as_bytes()))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Unordered<'a>, Error> {
        Ok(Unordered { outer: self, sum: 0, entry: Hasher::default() })
    }

    /// Serde presents a set as a sequence. Only the name of its type tells them apart.
    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<(), Error> {
        let name = std::any::type_name::<I>();
        if name.split('<').next().is_some_and(|outer| outer.ends_with("HashSet")) {
            return self.collect_map(items.into_iter().map(|item| (item, ())));
        }
        self.is_in_some = false;
        items.into_iter().try_for_each(|item| item.serialize(&mut *self))?;
        self.serialize_u64(END)
    }
}

/// Processors differ in the bits of a NaN that they compute.
fn float(value: f64) -> u128 {
    if value.is_nan() { NIL.into() } else { value.to_bits().into() }
}

macro_rules! in_order {
    ($($trait:ident::$method:ident($($name:ty)?)),*) => {$(
        impl ser::$trait for &mut Hasher {
            type Ok = ();
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $(_: $name,)? value: &T) -> Result<(), Error> {
                value.serialize(&mut **self)
            }

            #[inline]
            fn end(self) -> Result<(), Error> {
                self.word(END);
                Ok(())
            }
        }
    )*};
}

in_order! {
    SerializeSeq::serialize_element(), SerializeTuple::serialize_element(),
    SerializeTupleStruct::serialize_field(), SerializeTupleVariant::serialize_field(),
    SerializeStruct::serialize_field(&'static str), SerializeStructVariant::serialize_field(&'static str)
}

/// Adds up the hashes of the entries of a map.
struct Unordered<'a> {
    outer: &'a mut Hasher,
    sum: u64,
    entry: Hasher,
}

impl ser::SerializeMap for Unordered<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        key.serialize(&mut self.entry)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        value.serialize(&mut self.entry)?;
        self.sum = self.sum.wrapping_add(std::mem::take(&mut self.entry).hash);
        Ok(())
    }

    fn end(self) -> Result<(), Error> {
        self.outer.word(self.sum);
        Ok(())
    }
}
