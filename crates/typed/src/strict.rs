//! A wrapper of a decoder that refuses what programs could read differently: unknown fields, and fields
//! or variants by their position. It also limits the nesting, which the decoder does not do for enums.

use serde::de::value::BorrowedStrDeserializer;
use serde::de::{self, DeserializeSeed, Deserializer, Error as _, Visitor};
use std::cell::Cell;
use std::fmt;

/// Wraps each object of serde's protocol, so that nested values are decoded in the same way.
pub(crate) struct Strict<'a, 'de, T> {
    inner: T,
    levels_left: u32,
    /// The last text that was decoded. Before a value that is skipped, it is the name of the field.
    last_text: &'a Cell<&'de str>,
}

impl<'a, 'de, T> Strict<'a, 'de, T> {
    pub(crate) fn new(decoder: T, levels: u32, last_text: &'a Cell<&'de str>) -> Self {
        Self { inner: decoder, levels_left: levels, last_text }
    }

    fn wrap<U>(&self, inner: U) -> Strict<'a, 'de, U> {
        Strict { inner, levels_left: self.levels_left, last_text: self.last_text }
    }

    fn nested<U, E: de::Error>(&self, inner: U) -> Result<Strict<'a, 'de, U>, E> {
        let too_deep = || E::custom("it is nested too deeply");
        Ok(Strict {
            levels_left: self.levels_left.checked_sub(1).ok_or_else(too_deep)?,
            ..self.wrap(inner)
        })
    }
}

/// Methods that pass a wrapped visitor on.
macro_rules! with_visitor {
    ($($method:ident $(($($name:ident: $type:ty),*))?),*) => {$(
        fn $method<V: Visitor<'de>>(
            self,
            $($($name: $type,)*)?
            visitor: V,
        ) -> Result<V::Value, Self::Error> {
            let visitor = self.wrap(visitor);
            self.inner.$method($($($name,)*)? visitor)
        }
    )*};
}

type Names = &'static [&'static str];

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Strict<'_, 'de, D> {
    type Error = D::Error;

    with_visitor! {
        deserialize_any, deserialize_bool, deserialize_char, deserialize_f32, deserialize_f64,
        deserialize_i8, deserialize_i16, deserialize_i32, deserialize_i64, deserialize_i128,
        deserialize_u8, deserialize_u16, deserialize_u32, deserialize_u64, deserialize_u128,
        deserialize_str, deserialize_string, deserialize_bytes, deserialize_byte_buf,
        deserialize_option, deserialize_unit, deserialize_seq, deserialize_map, deserialize_identifier,
        deserialize_unit_struct(name: &'static str), deserialize_newtype_struct(name: &'static str),
        deserialize_tuple(length: usize), deserialize_tuple_struct(name: &'static str, length: usize),
        deserialize_enum(name: &'static str, variants: Names)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        let visitor = NamedFields(self.wrap(visitor));
        self.inner.deserialize_struct(name, fields, visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, D::Error> {
        Err(D::Error::custom(format_args!("unknown field `{}`", self.last_text.get())))
    }

    fn is_human_readable(&self) -> bool {
        self.inner.is_human_readable()
    }
}

macro_rules! leaves {
    ($($method:ident($($type:ty)?)),*) => {$(
        leaves!(@ $method $(value: $type)?);
    )*};
    (@ $method:ident $($value:ident: $type:ty)?) => {
        fn $method<E: de::Error>(self, $($value: $type)?) -> Result<V::Value, E> {
            self.inner.$method($($value)?)
        }
    };
}

macro_rules! containers {
    ($($method:ident: $trait:ident),*) => {$(
        fn $method<C: de::$trait<'de>>(self, container: C) -> Result<V::Value, C::Error> {
            let container = self.nested(container)?;
            self.inner.$method(container)
        }
    )*};
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Strict<'_, 'de, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.expecting(f)
    }

    leaves! {
        visit_bool(bool), visit_char(char), visit_f32(f32), visit_f64(f64), visit_none(), visit_unit(),
        visit_i8(i8), visit_i16(i16), visit_i32(i32), visit_i64(i64), visit_i128(i128),
        visit_u8(u8), visit_u16(u16), visit_u32(u32), visit_u64(u64), visit_u128(u128),
        visit_str(&str), visit_bytes(&[u8]), visit_borrowed_bytes(&'de [u8])
    }

    fn visit_borrowed_str<E: de::Error>(self, text: &'de str) -> Result<V::Value, E> {
        self.last_text.set(text);
        self.inner.visit_borrowed_str(text)
    }

    containers! {
        visit_some: Deserializer, visit_newtype_struct: Deserializer,
        visit_seq: SeqAccess, visit_map: MapAccess, visit_enum: EnumAccess
    }
}

/// Takes a struct only from a map.
struct NamedFields<V>(V);

impl<'de, V: Visitor<'de>> Visitor<'de> for NamedFields<V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(f)
    }

    fn visit_map<C: de::MapAccess<'de>>(self, fields: C) -> Result<V::Value, C::Error> {
        self.0.visit_map(fields)
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Strict<'_, 'de, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, decoder: D) -> Result<S::Value, D::Error> {
        let decoder = self.wrap(decoder);
        self.inner.deserialize(decoder)
    }
}

/// Methods that pass a wrapped seed on.
macro_rules! with_seed {
    ($($method:ident -> $output:ty),*) => {
        $(
            fn $method<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<$output, Self::Error> {
                let seed = self.wrap(seed);
                self.inner.$method(seed)
            }
        )*

        fn size_hint(&self) -> Option<usize> {
            self.inner.size_hint()
        }
    };
}

impl<'de, C: de::SeqAccess<'de>> de::SeqAccess<'de> for Strict<'_, 'de, C> {
    type Error = C::Error;

    with_seed!(next_element_seed -> Option<S::Value>);
}

impl<'de, C: de::MapAccess<'de>> de::MapAccess<'de> for Strict<'_, 'de, C> {
    type Error = C::Error;

    with_seed!(next_key_seed -> Option<S::Value>, next_value_seed -> S::Value);
}

impl<'a, 'de, C: de::EnumAccess<'de>> de::EnumAccess<'de> for Strict<'a, 'de, C> {
    type Error = C::Error;
    type Variant = Strict<'a, 'de, C::Variant>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), C::Error> {
        let Self { inner, levels_left, last_text } = self;
        let (name, inner) = inner.variant()?;
        let variant = seed.deserialize(BorrowedStrDeserializer::<C::Error>::new(name))?;
        Ok((variant, Strict { inner, levels_left, last_text }))
    }
}

impl<'de, C: de::VariantAccess<'de>> de::VariantAccess<'de> for Strict<'_, 'de, C> {
    type Error = C::Error;

    with_visitor!(tuple_variant(length: usize));

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, C::Error> {
        let visitor = NamedFields(self.wrap(visitor));
        self.inner.struct_variant(fields, visitor)
    }

    fn unit_variant(self) -> Result<(), C::Error> {
        self.inner.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, C::Error> {
        let seed = self.wrap(seed);
        self.inner.newtype_variant_seed(seed)
    }
}
