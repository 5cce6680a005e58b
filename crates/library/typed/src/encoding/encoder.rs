//! Turns serde's data model into tokens for the [`Writer`], and limits the nesting.
//!
//! A level is a `Some`, a newtype struct, an enum, a sequence, a tuple, a map or a struct. A tuple
//! variant and a struct variant have two levels. The decoder never counts more levels than that.

use super::decoder::{Decoder, Mode};
use super::error::Error;
use super::layout::Layout;
use super::writer::{Container, Open, Writer, hash_of_name};
use super::{EXTENSION, LARGE_WIDE, NEGATIVE_WIDE, Summary, prefetch};
use bytes::Bytes;
use serde::ser::{self, Serialize};
use std::any::type_name;

pub(super) struct Encoder<'a> {
    pub(super) writer: Writer<'a>,
    /// The sum of the hashes of all types that serde has shown.
    types: u64,
    levels_left: u32,
    layout: &'a mut Layout,
}

/// The types of serde's data model that share their tokens with another type.
#[derive(Clone, Copy)]
enum Type {
    U8 = 1,
    U16,
    U32,
    U64,
    U128,
    I8,
    I16,
    I32,
    I64,
    I128,
    Char,
    None,
    Some,
    Tuple,
}

impl<'a> Encoder<'a> {
    pub(super) fn new(writer: Writer<'a>, levels: u32, layout: &'a mut Layout) -> Self {
        Self { writer, types: 0, levels_left: levels, layout }
    }

    pub(super) fn summary(&self) -> Summary {
        Summary { fingerprint: self.writer.hash, types: self.types, bytes: self.writer.bytes }
    }

    #[inline]
    fn note(&mut self, shown: Type) {
        // The powers of one odd number have no small multiples that add up to the same sum.
        self.types = self.types.wrapping_add(0x9e37_79b9_7f4a_7c15_u64.wrapping_pow(shown as u32));
    }

    #[inline]
    fn note_name(&mut self, name: &str) {
        self.types = self.types.wrapping_add(hash_of_name(name));
    }

    #[inline]
    fn descend(&mut self) -> Result<(), Error> {
        self.levels_left = self.levels_left.checked_sub(1).ok_or_else(Error::too_deep)?;
        Ok(())
    }

    /// Encodes a part of a value.
    #[inline]
    fn part<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        value.serialize(self).map_err(|error| error.within_type(type_name::<T>()))
    }

    /// Encodes the content of a `Some` or of a newtype struct.
    #[inline]
    fn wrapped<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.descend()?;
        self.part(value)?;
        self.levels_left += 1;
        Ok(())
    }

    /// Begins a container of the struct or enum `name`, which is empty for other types.
    #[inline]
    fn begin(
        &mut self,
        container: Container,
        length: usize,
        name: &'static str,
    ) -> Result<Compound<'_, 'a>, Error> {
        self.descend()?;
        if !name.is_empty() {
            self.note_name(name);
            self.layout.begin(self.writer.bytes, name);
        }
        let open = self.writer.open(container, length);
        Ok(Compound { encoder: self, open, name })
    }

    /// Begins the map whose only entry is a variant.
    #[inline]
    fn begin_variant(&mut self, name: &str, variant: &str) -> Result<Open, Error> {
        self.descend()?;
        self.note_name(name);
        let open = self.writer.open(Container::Map, 1);
        self.writer.text(variant).map(|()| open)
    }

    #[inline]
    fn end_variant(&mut self, mut open: Open) -> Result<(), Error> {
        self.writer.end_element(&mut open);
        self.levels_left += 1;
        self.writer.close(&open)
    }

    /// Encodes an extension type, which serde shows as a tuple of its tag and its bytes.
    #[cold]
    fn extension<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        let mut tuple = Vec::new();
        let writer = Writer::new(Some(&mut tuple));
        Encoder::new(writer, self.levels_left, &mut Layout::default()).wrapped(value)?;
        let decoded = Decoder::new(&tuple, Mode::Strict, 2).decode::<(i8, Bytes)>();
        let (tag, bytes) = decoded.map_err(Error::new)?;
        self.writer.extension(tag, &bytes)
    }
}

macro_rules! integers {
    ($($method:ident($type:ty): $shown:ident as $token:ident),*) => {$(
        #[inline]
        fn $method(self, value: $type) -> Result<(), Error> {
            self.note(Type::$shown);
            self.writer.$token(value.into());
            Ok(())
        }
    )*};
}

impl<'e, 'a> ser::Serializer for &'e mut Encoder<'a> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Compound<'e, 'a>;
    type SerializeTuple = Compound<'e, 'a>;
    type SerializeTupleStruct = Compound<'e, 'a>;
    type SerializeMap = Compound<'e, 'a>;
    type SerializeStruct = Compound<'e, 'a>;
    type SerializeTupleVariant = Variant<'e, 'a>;
    type SerializeStructVariant = Variant<'e, 'a>;

    integers! {
        serialize_u8(u8): U8 as unsigned, serialize_u16(u16): U16 as unsigned,
        serialize_u32(u32): U32 as unsigned, serialize_u64(u64): U64 as unsigned,
        serialize_i8(i8): I8 as signed, serialize_i16(i16): I16 as signed,
        serialize_i32(i32): I32 as signed, serialize_i64(i64): I64 as signed
    }

    fn serialize_u128(self, value: u128) -> Result<(), Error> {
        self.note(Type::U128);
        self.writer.wide(value, &[LARGE_WIDE, 0, 0, 0, 16]);
        Ok(())
    }

    fn serialize_i128(self, value: i128) -> Result<(), Error> {
        self.note(Type::I128);
        self.writer.wide(value as u128, &[NEGATIVE_WIDE, 0, 16]);
        Ok(())
    }

    #[inline]
    fn serialize_bool(self, value: bool) -> Result<(), Error> {
        self.writer.bool(value);
        Ok(())
    }

    #[inline]
    fn serialize_f32(self, value: f32) -> Result<(), Error> {
        self.writer.float32(value);
        Ok(())
    }

    #[inline]
    fn serialize_f64(self, value: f64) -> Result<(), Error> {
        self.writer.float64(value);
        Ok(())
    }

    fn serialize_char(self, value: char) -> Result<(), Error> {
        self.note(Type::Char);
        self.writer.text(value.encode_utf8(&mut [0; 4]))
    }

    #[inline]
    fn serialize_str(self, text: &str) -> Result<(), Error> {
        self.writer.text(text)
    }

    #[inline]
    fn serialize_bytes(self, bytes: &[u8]) -> Result<(), Error> {
        self.writer.binary(bytes)
    }

    #[inline]
    fn serialize_none(self) -> Result<(), Error> {
        self.note(Type::None);
        self.serialize_unit()
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        self.note(Type::Some);
        self.writer.open_somes += 1;
        self.wrapped(value)
    }

    #[inline]
    fn serialize_unit(self) -> Result<(), Error> {
        self.writer.nil();
        Ok(())
    }

    fn serialize_unit_struct(self, name: &'static str) -> Result<(), Error> {
        self.note_name(name);
        let open = self.writer.open(Container::Array, 0);
        self.writer.close(&open)
    }

    #[inline]
    fn serialize_unit_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
    ) -> Result<(), Error> {
        if self.levels_left == 0 {
            return Err(Error::too_deep());
        }
        self.note_name(name);
        self.layout.add_variant(name, variant);
        self.writer.text(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        if name == EXTENSION {
            return self.extension(value);
        }
        self.note_name(name);
        self.wrapped(value).map_err(|error| error.within(name, ""))
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        let open = self.begin_variant(name, variant)?;
        self.part(value).map_err(|error| error.within(name, variant))?;
        self.end_variant(open)
    }

    #[inline]
    fn serialize_seq(self, length: Option<usize>) -> Result<Compound<'e, 'a>, Error> {
        self.begin(self.writer.list(), length.unwrap_or(0), "")
    }

    #[inline]
    fn serialize_tuple(self, length: usize) -> Result<Compound<'e, 'a>, Error> {
        self.note(Type::Tuple);
        self.begin(Container::Array, length, "")
    }

    #[inline]
    fn serialize_tuple_struct(
        self,
        name: &'static str,
        length: usize,
    ) -> Result<Compound<'e, 'a>, Error> {
        self.begin(Container::Array, length, name)
    }

    #[inline]
    fn serialize_map(self, length: Option<usize>) -> Result<Compound<'e, 'a>, Error> {
        // A struct with `flatten` is a map without a length.
        if length.is_none() {
            self.layout.begin(self.writer.bytes, "");
        }
        self.begin(Container::Map, length.unwrap_or(0), "")
    }

    #[inline]
    fn serialize_struct(
        self,
        name: &'static str,
        length: usize,
    ) -> Result<Compound<'e, 'a>, Error> {
        self.begin(Container::Map, length, name)
    }

    #[inline]
    fn serialize_tuple_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<Variant<'e, 'a>, Error> {
        let open = self.begin_variant(name, variant)?;
        Ok(Variant { open, fields: self.begin(Container::Array, length, name)? })
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<Variant<'e, 'a>, Error> {
        let open = self.begin_variant(name, variant)?;
        Ok(Variant { open, fields: self.begin(Container::Map, length, name)? })
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<(), Error> {
        let container =
            if is_hash_set(type_name::<I>()) { Container::Set } else { self.writer.list() };
        if container == Container::Set {
            self.layout.begin(self.writer.bytes, "");
        }
        let mut items = items.into_iter();
        let mut compound = self.begin(container, items.size_hint().0, "")?;
        items.try_for_each(|item| compound.element(&item))?;
        compound.finish()
    }

    fn collect_map<K: Serialize, V: Serialize, I: IntoIterator<Item = (K, V)>>(
        self,
        entries: I,
    ) -> Result<(), Error> {
        let mut entries = entries.into_iter().fuse();
        let length = entries.size_hint().0;
        let mut compound = self.begin(Container::Map, length, "")?;
        if !prefetch::is_worthwhile::<I, K, V>(length) {
            entries.try_for_each(|entry| compound.entry(entry))?;
            return compound.finish();
        }

        let mut next = Vec::new();
        while prefetch::take_next(&mut entries, &mut next) {
            next.drain(..).try_for_each(|entry| compound.entry(entry))?;
        }
        compound.finish()
    }
}

/// Serde shows a hash set as a sequence. Only the name of its type, or that of its iterator, tells them
/// apart.
#[inline]
fn is_hash_set(type_name: &str) -> bool {
    // The compiler removes the search for the most common collections.
    !type_name.starts_with("&alloc::") && is_in_hash_order(type_name)
}

fn is_in_hash_order(type_name: &str) -> bool {
    const KEEP_ELEMENTS: [&str; 5] = ["::Cloned", "::Copied", "::Map", "::Filter", "::FilterMap"];
    const HASH_MODULES: [&str; 3] = ["::hash::set::", "::hash::map::", "hashbrown::"];
    let is_adapter = |path: &str| {
        path.starts_with("core::iter::") && KEEP_ELEMENTS.iter().any(|end| path.ends_with(end))
    };
    let source = type_name.split('<').find(|path| !is_adapter(path)).unwrap_or_default();
    let is_hashed =
        source.ends_with("HashSet") || HASH_MODULES.iter().any(|it| source.contains(it));
    // In the name of an array or a slice, the first path is that of its elements.
    is_hashed && !source.contains('[')
}

/// An array or a map whose elements are being encoded.
pub(super) struct Compound<'e, 'a> {
    encoder: &'e mut Encoder<'a>,
    open: Open,
    name: &'static str,
}

impl Compound<'_, '_> {
    #[inline]
    fn element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.encoder.part(value).map_err(|error| error.within(self.name, ""))?;
        self.encoder.writer.end_element(&mut self.open);
        Ok(())
    }

    #[inline]
    fn entry(&mut self, (key, value): (impl Serialize, impl Serialize)) -> Result<(), Error> {
        self.encoder.part(&key)?;
        self.element(&value)
    }

    #[inline]
    fn field<T: Serialize + ?Sized>(&mut self, field: &str, value: &T) -> Result<(), Error> {
        self.encoder.writer.text(field)?;
        self.encoder.part(value).map_err(|error| error.within(self.name, field))?;
        self.encoder.writer.end_element(&mut self.open);
        Ok(())
    }

    #[inline]
    fn finish(&mut self) -> Result<(), Error> {
        let Encoder { writer, levels_left, layout, .. } = self.encoder;
        *levels_left += 1;
        let bytes = writer.bytes;
        writer.close(&self.open)?;
        if writer.bytes != bytes {
            layout.move_after(self.open.at, writer.bytes.cast_signed() - bytes.cast_signed());
        }
        Ok(())
    }

    #[inline]
    fn skip(&mut self, field: &'static str) {
        self.encoder.layout.skip(self.open.at, field);
    }
}

macro_rules! arrays {
    ($($trait:ident::$method:ident),*) => {$(
        impl ser::$trait for Compound<'_, '_> {
            type Ok = ();
            type Error = Error;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
                self.element(value)
            }

            #[inline]
            fn end(mut self) -> Result<(), Error> {
                self.finish()
            }
        }
    )*};
}

arrays! {
    SerializeSeq::serialize_element, SerializeTuple::serialize_element,
    SerializeTupleStruct::serialize_field
}

impl ser::SerializeMap for Compound<'_, '_> {
    type Ok = ();
    type Error = Error;

    #[inline]
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        self.encoder.part(key)
    }

    #[inline]
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.element(value)
    }

    #[inline]
    fn end(mut self) -> Result<(), Error> {
        self.finish()
    }
}

impl ser::SerializeStruct for Compound<'_, '_> {
    type Ok = ();
    type Error = Error;

    #[inline]
    fn serialize_field<T: Serialize + ?Sized>(
        &mut self,
        key: &str,
        value: &T,
    ) -> Result<(), Error> {
        self.field(key, value)
    }

    #[inline]
    fn skip_field(&mut self, key: &'static str) -> Result<(), Error> {
        self.skip(key);
        Ok(())
    }

    #[inline]
    fn end(mut self) -> Result<(), Error> {
        self.finish()
    }
}

/// The fields of a variant, inside of the map that has its name.
pub(super) struct Variant<'e, 'a> {
    open: Open,
    fields: Compound<'e, 'a>,
}

impl Variant<'_, '_> {
    fn finish(mut self) -> Result<(), Error> {
        self.fields.finish()?;
        self.fields.encoder.end_variant(self.open)
    }
}

impl ser::SerializeTupleVariant for Variant<'_, '_> {
    type Ok = ();
    type Error = Error;

    fn serialize_field<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.fields.element(value)
    }

    fn end(self) -> Result<(), Error> {
        self.finish()
    }
}

impl ser::SerializeStructVariant for Variant<'_, '_> {
    type Ok = ();
    type Error = Error;

    fn serialize_field<T: Serialize + ?Sized>(
        &mut self,
        key: &str,
        value: &T,
    ) -> Result<(), Error> {
        self.fields.field(key, value)
    }

    fn skip_field(&mut self, key: &'static str) -> Result<(), Error> {
        self.fields.skip(key);
        Ok(())
    }

    fn end(self) -> Result<(), Error> {
        self.finish()
    }
}
