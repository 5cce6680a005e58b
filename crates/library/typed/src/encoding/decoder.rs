//! Turns MessagePack into serde's data model, and limits the nesting. The input may be any bytes.

use super::error::Error;
use super::layout::names_field;
use super::reader::{Reader, Scalar, Token};
use super::{EXTENSION, NIL, SOME};
use crate::failures::EncodingError;
use serde::Deserialize;
use serde::de::value::{
    BorrowedBytesDeserializer, BorrowedStrDeserializer, I8Deserializer, SeqAccessDeserializer,
    SeqDeserializer,
};
use serde::de::{self, DeserializeSeed, Deserializer, Error as _, Unexpected, Visitor};

pub(super) struct Decoder<'de> {
    pub(super) reader: Reader<'de>,
    mode: Mode,
    levels_left: u32,
    /// The last text that was decoded. Before the value of a field, it is the name of the field.
    last_text: &'de str,
    /// Before the value of a field, this is the name of its struct or enum.
    owner: &'static str,
    /// Whether the decoder has given away data without knowing its use: to `tag`, `untagged`, `flatten` or `other`, or as a float
    /// of another size.
    pub(super) may_have_lost_data: bool,
    /// If they are collected: the names and the aliases of the variants of each enum.
    pub(super) enums: Option<Vec<Names>>,
}

#[derive(Clone, Copy)]
pub(super) enum Mode {
    /// Skips unknown fields.
    Tolerant,
    /// Like `Tolerant`, but skips only these fields, each of which has the form `Type.field`.
    Dropping(Names),
    /// Refuses what programs could read differently: unknown fields, structs as arrays, and variants by
    /// their number.
    Strict,
    /// Also refuses fields by their number. A log may have such commands, so `Strict` accepts them.
    Request,
}

impl Mode {
    /// Whether a struct may be an array, and a variant a number.
    #[inline]
    fn accepts_positions(self) -> bool {
        matches!(self, Self::Tolerant | Self::Dropping(_))
    }
}

impl<'de> Decoder<'de> {
    pub(super) fn new(bytes: &'de [u8], mode: Mode, levels: u32) -> Self {
        let reader = Reader { rest: bytes };
        Self {
            reader,
            mode,
            levels_left: levels,
            last_text: "",
            owner: "",
            may_have_lost_data: false,
            enums: None,
        }
    }

    pub(super) fn decode<T: Deserialize<'de>>(&mut self) -> Result<T, EncodingError> {
        T::deserialize(self).map_err(|error| EncodingError(error.to_string()))
    }

    /// Decodes something that is one level deeper.
    #[inline]
    fn nested<T>(
        &mut self,
        decode: impl FnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.levels_left = self.levels_left.checked_sub(1).ok_or_else(Error::too_deep)?;
        let decoded = decode(self);
        self.levels_left += 1;
        decoded
    }

    #[inline]
    fn visit<V: Visitor<'de>>(&mut self, token: Token<'de>, visitor: V) -> Result<V::Value, Error> {
        match token {
            Token::Scalar(scalar) => scalar.visit(visitor),
            Token::Some => self.nested(|decoder| visitor.visit_some(decoder)),
            Token::Text(bytes) => match str::from_utf8(bytes) {
                Ok(text) => {
                    self.last_text = text;
                    visitor.visit_borrowed_str(text)
                }
                Err(_) => visitor.visit_borrowed_bytes(bytes),
            },
            Token::Binary(bytes) => visitor.visit_borrowed_bytes(bytes),
            Token::Extension(tag, bytes) => {
                let parts = Extension { tag: Some(tag), bytes: Some(bytes) };
                visitor.visit_newtype_struct(SeqAccessDeserializer::new(parts))
            }
            // This may be a unit struct, for which the encoder counts no level.
            Token::Array(0) => visitor.visit_seq(Elements::new(self, 0, "")),
            Token::Array(length) => self.nested(|decoder| {
                let mut elements = Elements::new(decoder, length, "");
                visitor.visit_seq(&mut elements).and_then(|value| elements.end().map(|()| value))
            }),
            Token::Map(length) => self.visit_map(length, "", visitor),
        }
    }

    /// Visits the fields of the struct `name`, or the entries of a map if the name is empty.
    fn visit_map<V: Visitor<'de>>(
        &mut self,
        length: u32,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.nested(|decoder| {
            let mut entries = Elements::new(decoder, length, name);
            visitor.visit_map(&mut entries).and_then(|value| entries.end().map(|()| value))
        })
    }

    /// Visits a sequence. A binary counts as a sequence of bytes, so that a `Vec<u8>` can replace `Bytes`.
    fn visit_sequence<V: Visitor<'de>>(
        &mut self,
        token: Token<'de>,
        visitor: V,
    ) -> Result<V::Value, Error> {
        match token {
            Token::Binary(bytes) => visitor.visit_seq(SeqDeserializer::new(bytes.iter().copied())),
            token => self.visit(token, visitor),
        }
    }
}

macro_rules! scalars {
    ($($method:ident),*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            match self.reader.token()? {
                Token::Scalar(scalar) => scalar.visit(visitor),
                token => Err(token.refused(&visitor)),
            }
        }
    )*};
}

/// For the types that have a token of their own.
macro_rules! tokens {
    ($($method:ident),*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            let token = self.reader.token()?;
            self.visit(token, visitor)
        }
    )*};
}

macro_rules! floats {
    ($($method:ident: $exact:ident),*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            match self.reader.token()? {
                Token::Scalar(scalar) => {
                    self.may_have_lost_data |= !matches!(scalar, Scalar::$exact(_));
                    scalar.visit(visitor)
                }
                token => Err(token.refused(&visitor)),
            }
        }
    )*};
}

type Names = &'static [&'static str];

impl<'de> Deserializer<'de> for &mut Decoder<'de> {
    type Error = Error;

    tokens! {
        deserialize_char, deserialize_str, deserialize_string, deserialize_identifier,
        deserialize_bytes, deserialize_byte_buf, deserialize_unit, deserialize_map
    }

    floats!(deserialize_f32: F32, deserialize_f64: F64);

    scalars! {
        deserialize_bool,
        deserialize_u8, deserialize_u16, deserialize_u32, deserialize_u64,
        deserialize_i8, deserialize_i16, deserialize_i32, deserialize_i64
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.may_have_lost_data = true;
        let token = self.reader.token()?;
        self.visit(token, visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let may_skip = match self.mode {
            Mode::Tolerant => true,
            Mode::Dropping(names) => names_field(names, self.owner, self.last_text),
            Mode::Strict | Mode::Request => false,
        };
        if !may_skip {
            return Err(Error::unknown(self.owner, self.last_text));
        }

        // The parts of the value are skipped with it.
        let mode = std::mem::replace(&mut self.mode, Mode::Tolerant);
        let skipped = self.deserialize_any(visitor);
        self.mode = mode;
        skipped
    }

    fn deserialize_i128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_i128(self.reader.i128()?)
    }

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_u128(self.reader.u128()?)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.reader.rest {
            [NIL, rest @ ..] => {
                self.reader.rest = rest;
                return visitor.visit_none();
            }
            [SOME, ..] => drop(self.reader.token()?),
            _ => {}
        }
        self.nested(|decoder| visitor.visit_some(decoder))
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.reader.token()? {
            Token::Array(0) => visitor.visit_unit(),
            token => self.visit(token, visitor),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        if name != EXTENSION {
            return self.nested(|decoder| visitor.visit_newtype_struct(decoder));
        }
        match self.reader.token()? {
            token @ Token::Extension(..) => self.visit(token, visitor),
            token => Err(token.refused(&visitor)),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let token = self.reader.token()?;
        self.visit_sequence(token, visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor).map_err(|error| error.within(name, ""))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        _: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.reader.token()? {
            Token::Map(length) => {
                self.visit_map(length, name, visitor).map_err(|error| error.within(name, ""))
            }
            token if self.mode.accepts_positions() => self.visit_sequence(token, visitor),
            token => Err(token.refused(&visitor)),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        if let Some(enums) = &mut self.enums
            && !enums.iter().any(|known| std::ptr::eq(*known, variants))
        {
            enums.push(variants);
        }

        let has_content = matches!(self.reader.rest, [0x80..=0x8f | 0xde | 0xdf, ..]);
        if has_content && !matches!(self.reader.token()?, Token::Map(1)) {
            return Err(Error::new("a variant must be a map with one entry").within(name, ""));
        }
        self.nested(|decoder| visitor.visit_enum(Variant { decoder, name, variants, has_content }))
            .map_err(|error| error.within(name, ""))
    }
}

/// The elements of an array, or the entries of a map.
struct Elements<'a, 'de> {
    decoder: &'a mut Decoder<'de>,
    left: u32,
    /// The name of the struct or enum whose fields these are. It is empty for other types.
    name: &'static str,
}

impl<'a, 'de> Elements<'a, 'de> {
    #[inline]
    fn new(decoder: &'a mut Decoder<'de>, length: u32, name: &'static str) -> Self {
        Self { decoder, left: length, name }
    }

    #[inline]
    fn end(&self) -> Result<(), Error> {
        match self.left {
            0 => Ok(()),
            left => {
                Err(Error::new(format_args!("it has more elements than its type ({left} more)")))
            }
        }
    }
}

impl<'de> de::SeqAccess<'de> for Elements<'_, 'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        seed.deserialize(&mut *self.decoder).map(Some)
    }

    /// An element has at least one byte, whichever length the header has announced.
    fn size_hint(&self) -> Option<usize> {
        Some(self.decoder.reader.rest.len().min(self.left as usize))
    }
}

impl<'de> de::MapAccess<'de> for Elements<'_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let is_number = matches!(self.decoder.reader.rest, [0x00..=0x7f | 0xcc..=0xd3, ..]);
        let needs_name = matches!(self.decoder.mode, Mode::Request) && !self.name.is_empty();
        if is_number && needs_name && self.left > 0 {
            return Err(Error::new("a field has a number instead of a name"));
        }
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        let field = self.decoder.last_text;
        self.decoder.owner = self.name;
        seed.deserialize(&mut *self.decoder).map_err(|error| error.within(self.name, field))
    }

    fn size_hint(&self) -> Option<usize> {
        Some((self.decoder.reader.rest.len() / 2).min(self.left as usize))
    }
}

/// A variant of the enum `name`: only its name, or the entry of a map.
struct Variant<'a, 'de> {
    decoder: &'a mut Decoder<'de>,
    name: &'static str,
    variants: Names,
    has_content: bool,
}

impl<'a, 'de> Variant<'a, 'de> {
    #[inline]
    fn content(self) -> Result<&'a mut Decoder<'de>, Error> {
        let missing = || Error::invalid_type(Unexpected::UnitVariant, &"a variant with content");
        self.has_content.then_some(self.decoder).ok_or_else(missing)
    }
}

impl<'de> de::EnumAccess<'de> for Variant<'_, 'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        let variant = if self.decoder.mode.accepts_positions() {
            seed.deserialize(&mut *self.decoder)
        } else {
            seed.deserialize(BorrowedStrDeserializer::new(<&str>::deserialize(&mut *self.decoder)?))
        };
        Ok((variant?, self))
    }
}

impl<'de> de::VariantAccess<'de> for Variant<'_, 'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        self.decoder.may_have_lost_data |= !self.variants.contains(&self.decoder.last_text);
        if self.has_content { <()>::deserialize(self.decoder) } else { Ok(()) }
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        let (name, variant) = (self.name, self.decoder.last_text);
        seed.deserialize(self.content()?).map_err(|error| error.within(name, variant))
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        let (name, variant) = (self.name, self.decoder.last_text);
        self.content()?.deserialize_seq(visitor).map_err(|error| error.within(name, variant))
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, Error> {
        let name = self.name;
        self.content()?.deserialize_struct(name, fields, visitor)
    }
}

/// The parts of an extension type that have not been visited.
struct Extension<'de> {
    tag: Option<i8>,
    bytes: Option<&'de [u8]>,
}

impl<'de> de::SeqAccess<'de> for Extension<'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        if let Some(tag) = self.tag.take() {
            return seed.deserialize(I8Deserializer::new(tag)).map(Some);
        }
        let bytes = self.bytes.take().map(BorrowedBytesDeserializer::new);
        bytes.map(|bytes| seed.deserialize(bytes)).transpose()
    }
}
