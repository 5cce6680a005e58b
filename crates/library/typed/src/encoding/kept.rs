//! Checks that a decoded value has kept the stored data, by comparing the stored bytes with a new encoding of that value.
//!
//! The result does not depend on the attributes of serde. Fields may be new, the order of maps and sets may differ, and a
//! number may have another type if its value is the same.

use super::error::Error;
use super::layout::{Layout, names_field};
use super::pairing::{hash_of, pairs};
use super::reader::{Leaf, Reader, Token};

pub(super) struct Comparison<'a> {
    /// The new encoding.
    pub(super) own: &'a [u8],
    pub(super) layout: &'a Layout,
    /// The names and the aliases of the variants of each enum that was decoded.
    pub(super) enums: &'a [&'a [&'a str]],
    pub(super) direction: Direction<'a>,
    /// Set if the new value may be a default, and not the result of decoding. Its variants and keys must then be the stored ones.
    pub(super) is_exact: bool,
}

#[derive(Clone, Copy)]
pub(super) enum Direction<'a> {
    /// Each stored field must stay, except for the dropped ones, which have the form `Type.field`.
    Forward { dropped: &'a [&'a str] },
    /// A newer program has stored the value, so it may have further fields. It has named those that it has left out, unless it
    /// was built with 0.2.0.
    Backward { omitted: Option<&'a [&'a str]> },
}

/// An entry of a map. Both parts are encoded.
#[derive(Clone, Copy)]
struct Entry<'a> {
    /// Orders a large map without reading its keys again.
    hash: u64,
    key: &'a [u8],
    value: &'a [u8],
}

impl Comparison<'_> {
    /// Fails if the new encoding lacks a part of `stored`, or has another value for it.
    pub(super) fn check(&self, stored: &[u8]) -> Result<(), Error> {
        self.slices(stored, self.own)
    }

    fn slices(&self, stored: &[u8], own: &[u8]) -> Result<(), Error> {
        self.values(&mut Reader { rest: stored }, &mut Reader { rest: own })
    }

    fn values(&self, stored: &mut Reader<'_>, own: &mut Reader<'_>) -> Result<(), Error> {
        let at = own.rest.as_ptr().addr() - self.own.as_ptr().addr();
        let is_same = match (stored.token()?, own.token()?) {
            (Token::Some, Token::Some) => return self.values(stored, own),
            (Token::Map(old), Token::Map(new)) => return self.maps(at, (old, stored), (new, own)),
            (Token::Array(old), Token::Array(new)) if old == new => {
                return self.lists(at, old, stored, own);
            }
            // A tuple struct has gained fields.
            (Token::Array(old), Token::Array(new))
                if old < new && self.layout.name_at(at).is_some_and(|name| !name.is_empty()) =>
            {
                (0..old).try_for_each(|_| self.values(stored, own))?;
                return own.skip((new - old).into());
            }
            // A tuple has become a struct.
            (Token::Array(old), Token::Map(new)) if old <= new => {
                (0..old).try_for_each(|_| own.skip(1).and_then(|()| self.values(stored, own)))?;
                return own.skip(2 * u64::from(new - old));
            }
            (Token::Binary(bytes), Token::Array(length)) => lists_bytes(own, length, bytes)?,
            (Token::Array(length), Token::Binary(bytes)) => lists_bytes(stored, length, bytes)?,
            (Token::Text(old), Token::Text(new)) => old == new || self.are_variants(old, new),
            (old, Token::Array(0)) => old.leaf() == Some(Leaf::Nil),
            (old, new) => old.leaf().is_some_and(|old| new.leaf() == Some(old)),
        };
        if is_same { Ok(()) } else { Err(Error::changed()) }
    }

    /// Compares the elements in their order, or else as sets.
    fn lists(
        &self,
        at: usize,
        length: u32,
        stored: &mut Reader<'_>,
        own: &mut Reader<'_>,
    ) -> Result<(), Error> {
        let starts = (stored.rest, own.rest);
        let difference = |index| Some((index, self.values(stored, own).err()?));
        let Some((index, error)) = (0..length as usize).find_map(difference) else { return Ok(()) };

        (stored.rest, own.rest) = starts;
        let (old, new) = (stored.values(length)?, own.values(length)?);
        match pairs(&old, &new)? {
            // Comparing the same pair again would double the time at each level of a deep value.
            Some(pairs) if !pairs.contains(&(index, index)) => {
                pairs.into_iter().try_for_each(|(one, other)| self.slices(old[one], new[other]))
            }
            // The elements at one position of two hash sets have nothing in common.
            None if self.layout.name_at(at) == Some("") => Err(Error::changed()),
            _ => Err(error),
        }
    }

    /// The new map begins at the offset `at`. The numbers are those of the entries.
    fn maps(
        &self,
        at: usize,
        (mut old_length, stored): (u32, &mut Reader<'_>),
        (mut new_length, own): (u32, &mut Reader<'_>),
    ) -> Result<(), Error> {
        // Most maps begin with the same keys, which need no index.
        while old_length > 0 && new_length > 0 {
            let starts = (stored.rest, own.rest);
            let key = stored.value()?;
            if key != own.value()? {
                (stored.rest, own.rest) = starts;
                break;
            }
            self.entry(at, key, stored, own)?;
            old_length -= 1;
            new_length -= 1;
        }
        if old_length == 0 && (new_length == 0 || self.layout.name_at(at).is_some()) {
            return own.skip(2 * u64::from(new_length));
        }

        let (mut lost, mut gained) = (Vec::new(), Vec::new());
        let mut new_entries = sorted_entries(own, new_length)?.into_iter().peekable();
        for old in sorted_entries(stored, old_length)? {
            gained.extend(std::iter::from_fn(|| {
                new_entries.next_if(|new| new.order() < old.order())
            }));
            match new_entries.next_if(|new| new.order() == old.order()) {
                Some(new) => self.entries(at, old, new)?,
                None => lost.push(old),
            }
        }
        gained.extend(new_entries);

        let Some(name) = self.layout.name_at(at) else {
            return self.changed_keys(at, lost, gained);
        };
        let unknown = match self.direction {
            Direction::Forward { .. } => self.find_lost_field(at, &lost, gained),
            Direction::Backward { omitted } => {
                self.find_replacing_field(at, lost, &gained, omitted)
            }
        };
        unknown.map_or(Ok(()), |field| Err(Error::unknown(name, text(field.key))))
    }

    fn entries(&self, at: usize, old: Entry<'_>, new: Entry<'_>) -> Result<(), Error> {
        self.entry(at, old.key, &mut Reader { rest: old.value }, &mut Reader { rest: new.value })
    }

    /// Compares the values of one key. A field that the program declares as dropped may change.
    fn entry(
        &self,
        at: usize,
        key: &[u8],
        stored: &mut Reader<'_>,
        own: &mut Reader<'_>,
    ) -> Result<(), Error> {
        let starts = (stored.rest, own.rest);
        let Err(error) = self.values(stored, own) else { return Ok(()) };
        if !self.is_dropped(at, text(key)) {
            return Err(error.within(self.layout.name_at(at).unwrap_or_default(), text(key)));
        }
        (stored.rest, own.rest) = starts;
        stored.skip(1).and_then(|()| own.skip(1))
    }

    /// Compares the entries of a map whose keys have other bytes: variants with an alias, or structs that have gained a field.
    fn changed_keys<'e>(
        &self,
        at: usize,
        mut lost: Vec<Entry<'e>>,
        mut gained: Vec<Entry<'e>>,
    ) -> Result<(), Error> {
        // A struct with a `Serialize` of its own may look like a map, and the newer one has further fields.
        let older =
            if matches!(self.direction, Direction::Forward { .. }) { &lost } else { &gained };
        if older.is_empty() && !self.is_exact {
            return Ok(());
        }

        for old in lost.extract_if(.., |old| !text(old.key).is_empty()) {
            let is_same = |new: &Entry<'_>| {
                self.slices(old.key, new.key).is_ok() && self.slices(old.value, new.value).is_ok()
            };
            gained.swap_remove(gained.iter().position(is_same).ok_or_else(Error::changed)?);
        }

        let old_keys = Vec::from_iter(lost.iter().map(|entry| entry.key));
        let new_keys = Vec::from_iter(gained.iter().map(|entry| entry.key));
        for (old, new) in pairs(&old_keys, &new_keys)?.ok_or_else(Error::changed)? {
            self.slices(lost[old].key, gained[new].key)?;
            self.entries(at, lost[old], gained[new])?;
        }
        Ok(())
    }

    /// Each stored field that the new encoding lacks must be dropped, skipped, or there under another name.
    fn find_lost_field<'a>(
        &self,
        at: usize,
        lost: &[Entry<'a>],
        mut gained: Vec<Entry<'_>>,
    ) -> Option<Entry<'a>> {
        // With `flatten`, serde does not say which fields it skips.
        let may_be_skipped = self.is_flattened(at) && gained.is_empty();
        for &old in lost {
            let field = text(old.key);
            if self.is_dropped(at, field)
                || self.layout.skipped_at(at).any(|skipped| skipped == field)
                || may_be_skipped && is_empty(old.value)
            {
                continue;
            }
            match gained.iter().position(|new| self.is_renamed(at, old, *new)) {
                Some(renamed) => _ = gained.swap_remove(renamed),
                None => return Some(old),
            }
        }
        None
    }

    /// An unknown field is new, unless it may stand for a field of this program that has got its default instead.
    fn find_replacing_field<'a>(
        &self,
        at: usize,
        mut unknown: Vec<Entry<'a>>,
        defaults: &[Entry<'_>],
        omitted: Option<&[&str]>,
    ) -> Option<Entry<'a>> {
        let is_omitted = |field| omitted.unwrap_or_default().contains(&field);
        let mut is_missing = false;
        for skipped in self.layout.skipped_at(at) {
            match unknown.iter().position(|old| text(old.key) == skipped) {
                Some(known) => _ = unknown.swap_remove(known),
                None => is_missing |= omitted.is_some() && !is_omitted(skipped),
            }
        }
        for &new in defaults.iter().filter(|new| !is_omitted(text(new.key))) {
            match unknown.iter().position(|old| self.is_renamed(at, *old, new)) {
                Some(renamed) => _ = unknown.swap_remove(renamed),
                None => is_missing = true,
            }
        }
        unknown.first().copied().filter(|_| is_missing)
    }

    /// Whether these fields have the same value. With `flatten`, an older program may be unable to notice a new name.
    fn is_renamed(&self, at: usize, old: Entry<'_>, new: Entry<'_>) -> bool {
        let exact = Self { is_exact: true, ..*self };
        !self.is_flattened(at) && exact.slices(old.value, new.value).is_ok()
    }

    /// If one enum knows both names, the first is an alias of the second. `#[serde(other)]` takes only unknown names.
    fn are_variants(&self, old: &[u8], new: &[u8]) -> bool {
        let has = |names: &[&str], name| names.iter().any(|it| it.as_bytes() == name);
        !self.is_exact && self.enums.iter().any(|names| has(names, old) && has(names, new))
    }

    /// With `tag` and `content`, serde gives a struct the name of its variant. The program may name the enum instead.
    fn is_dropped(&self, at: usize, field: &str) -> bool {
        let Direction::Forward { dropped } = self.direction else { return false };
        let Some(owner) = self.layout.name_at(at) else { return false };
        self.layout.enums_with(owner).chain([owner]).any(|name| names_field(dropped, name, field))
    }

    fn is_flattened(&self, at: usize) -> bool {
        self.layout.name_at(at) == Some("")
    }
}

impl<'a> Entry<'a> {
    fn order(self) -> (u64, &'a [u8]) {
        (self.hash, self.key)
    }
}

fn sorted_entries<'a>(reader: &mut Reader<'a>, length: u32) -> Result<Vec<Entry<'a>>, Error> {
    let mut entries = Vec::with_capacity(reader.rest.len().min(length as usize));
    for _ in 0..length {
        let key = reader.value()?;
        entries.push(Entry { hash: hash_of(key), key, value: reader.value()? });
    }
    entries.sort_unstable_by_key(|entry| entry.order());
    Ok(entries)
}

/// Whether the next `length` values are these bytes.
fn lists_bytes(reader: &mut Reader<'_>, length: u32, bytes: &[u8]) -> Result<bool, Error> {
    for byte in bytes.iter().take(length as usize) {
        if reader.token()?.leaf() != Some(Leaf::Integer((*byte).into())) {
            return Ok(false);
        }
    }
    Ok(bytes.len() == length as usize)
}

fn is_empty(value: &[u8]) -> bool {
    Reader { rest: value }.token().is_ok_and(|token| match token {
        Token::Array(length) | Token::Map(length) => length == 0,
        _ => matches!(
            token.leaf(),
            Some(Leaf::Nil | Leaf::Bool(false) | Leaf::Integer(0) | Leaf::Bytes([]))
        ),
    })
}

/// The text of a key. It is empty for any other value.
fn text(key: &[u8]) -> &str {
    let Ok(Token::Text(bytes)) = (Reader { rest: key }).token() else { return "" };
    str::from_utf8(bytes).unwrap_or_default()
}
