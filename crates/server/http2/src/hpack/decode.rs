//! The decoder, RFC 7541 sections 3, 5 and 6.

use super::TABLE_BYTES;
use super::huffman;
use super::table::{DynamicTable, ENTRY_OVERHEAD, Entry, STATIC_TABLE};

/// A header block is invalid. The dynamic tables of both sides no longer agree, so that the connection
/// has to be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DecodeError;

/// A header field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Field<'a> {
    /// The name.
    pub name: &'a [u8],
    /// The value.
    pub value: &'a [u8],
    /// Whether all characters are allowed by RFC 9113 section 8.2.1. White space around the value is
    /// accepted, because gRPC requires its implementations to remove it.
    pub is_well_formed: bool,
}

impl Field<'_> {
    /// The contribution of the field to the size of a header list, RFC 9113 section 6.5.2.
    pub fn list_bytes(&self) -> usize {
        self.name.len() + self.value.len() + ENTRY_OVERHEAD
    }
}

/// Decodes the header blocks that a peer sends, in their order.
#[derive(Debug, Default)]
pub struct Decoder {
    table: DynamicTable,
    // The Huffman-decoded strings of a literal field.
    name: Vec<u8>,
    value: Vec<u8>,
}

/// The name index of a literal field whose name is a literal too.
const NEW_NAME: usize = 0;

impl Decoder {
    /// Decodes a complete header block and passes each field to `take`. The memory needed is
    /// proportional to the size of the block and of the dynamic table.
    pub fn decode(
        &mut self,
        block: &[u8],
        mut take: impl FnMut(Field<'_>),
    ) -> Result<(), DecodeError> {
        let mut rest = block;
        let mut may_resize = true;
        while let Some(&first) = rest.first() {
            if first & 0xe0 == 0x20 {
                self.resize(integer(&mut rest, 5)?, may_resize)?;
                continue;
            }
            may_resize = false;
            if first & 0x80 != 0 {
                take(self.indexed(integer(&mut rest, 7)?)?);
            } else if first & 0x40 != 0 {
                let name = integer(&mut rest, 6)?;
                let entry = {
                    let field = self.literal(name, &mut rest)?;
                    Entry::new(field.name, field.value, field.is_well_formed)
                };
                take(field_of(&entry));
                self.table.insert(entry);
            } else {
                // Without indexing, or never indexed: these differ only for intermediaries.
                let name = integer(&mut rest, 4)?;
                take(self.literal(name, &mut rest)?);
            }
        }
        Ok(())
    }

    #[cfg(test)]
    pub(super) fn table_bytes(&self) -> usize {
        self.table.bytes()
    }

    /// Section 6.3: allowed only before the first field, and up to the size that we have announced.
    fn resize(&mut self, bytes: usize, may_resize: bool) -> Result<(), DecodeError> {
        if !may_resize || bytes > TABLE_BYTES {
            return Err(DecodeError);
        }
        self.table.set_bytes_max(bytes);
        Ok(())
    }

    /// Section 2.3.3: the static table comes first, and indexes begin with 1.
    fn indexed(&self, index: usize) -> Result<Field<'_>, DecodeError> {
        let index = index.checked_sub(1).ok_or(DecodeError)?;
        if let Some((name, value)) = STATIC_TABLE.get(index) {
            let (name, value) = (name.as_bytes(), value.as_bytes());
            return Ok(Field { name, value, is_well_formed: true });
        }
        self.table.get(index - STATIC_TABLE.len()).map(field_of).ok_or(DecodeError)
    }

    fn literal<'a, 'b: 'a>(
        &'a mut self,
        name: usize,
        rest: &mut &'b [u8],
    ) -> Result<Field<'a>, DecodeError> {
        self.name.clear();
        self.value.clear();
        if name == NEW_NAME {
            let name = string(rest, &mut self.name)?;
            let value = string(rest, &mut self.value)?;
            let is_well_formed = is_name(name) && is_value(value);
            return Ok(Field { name, value, is_well_formed });
        }
        let value = string(rest, &mut self.value)?;
        let named = if let Some((name, _)) = STATIC_TABLE.get(name - 1) {
            Field { name: name.as_bytes(), value, is_well_formed: true }
        } else {
            let entry = self.table.get(name - 1 - STATIC_TABLE.len());
            entry.map(field_of).ok_or(DecodeError)?
        };
        let is_well_formed = named.is_well_formed && is_value(value);
        Ok(Field { name: named.name, value, is_well_formed })
    }
}

fn field_of(entry: &Entry) -> Field<'_> {
    Field { name: entry.name(), value: entry.value(), is_well_formed: entry.is_well_formed }
}

/// Section 5.1: an integer with a prefix of `prefix_bits`. No valid one here has more than 28 bits;
/// longer ones are refused.
fn integer(rest: &mut &[u8], prefix_bits: u32) -> Result<usize, DecodeError> {
    let mask = (1_usize << prefix_bits) - 1;
    let mut value = usize::from(next_byte(rest)?) & mask;
    if value < mask {
        return Ok(value);
    }
    for shift in [0, 7, 14, 21] {
        let byte = usize::from(next_byte(rest)?);
        value += (byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok(value);
        }
    }
    Err(DecodeError)
}

fn next_byte(rest: &mut &[u8]) -> Result<u8, DecodeError> {
    let (first, others) = rest.split_first().ok_or(DecodeError)?;
    *rest = others;
    Ok(*first)
}

/// Section 5.2: a string of the block itself, or Huffman-decoded into `decoded`.
fn string<'a, 'b: 'a>(
    rest: &mut &'b [u8],
    decoded: &'a mut Vec<u8>,
) -> Result<&'a [u8], DecodeError> {
    let is_huffman = rest.first().is_some_and(|first| first & 0x80 != 0);
    let length = integer(rest, 7)?;
    let (text, others) = rest.split_at_checked(length).ok_or(DecodeError)?;
    *rest = others;
    if !is_huffman {
        return Ok(text);
    }
    huffman::decode(text, decoded).map_err(|_| DecodeError)?;
    Ok(decoded)
}

/// Whether a name is a token in lower case, which may follow the colon of a pseudo-header field.
fn is_name(name: &[u8]) -> bool {
    let token = name.strip_prefix(b":").unwrap_or(name);
    !token.is_empty()
        && token.iter().all(|byte| {
            matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'!' | b'#'..=b'\'' | b'*' | b'+' | b'-'
                | b'.' | b'^'..=b'`' | b'|' | b'~')
        })
}

fn is_value(value: &[u8]) -> bool {
    !value.iter().any(|byte| matches!(byte, 0 | b'\r' | b'\n'))
}
