//! The description of a message, as far as its JSON depends on it. The tables are in `json`.

/// A message.
pub struct Message {
    /// At most 64.
    pub fields: &'static [Field],
}

/// A field of a message.
pub struct Field {
    /// The number in the schema.
    pub number: u32,
    /// The name in JSON.
    pub name: &'static str,
    /// How often it occurs.
    pub label: Label,
    /// Its type.
    pub kind: Kind,
}

/// How often a field occurs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Label {
    /// At most once.
    Single,
    /// As a list.
    Repeated,
    /// At most one of these fields is in a message. None of etcd's messages has several such groups.
    Oneof,
}

/// The type of a field.
pub enum Kind {
    /// A number.
    Scalar(Scalar),
    /// Text in UTF-8.
    String,
    /// Bytes, which JSON has in Base64.
    Bytes,
    /// Another message.
    Message(&'static Message),
}

/// The types that are encoded as a number of variable length.
#[derive(Clone, Copy)]
#[expect(missing_docs, reason = "the names are those of Protobuf")]
pub enum Scalar {
    Bool,
    Int64,
    Uint64,
    Uint32,
    /// The names of the values, which are numbered from 0.
    Enum(&'static [&'static str]),
}

impl Message {
    /// The field with this number.
    pub fn by_number(&self, number: u32) -> Option<&'static Field> {
        self.fields.iter().find(|field| field.number == number)
    }

    /// The position of the field with this name, as it is in the schema or in camel case.
    pub fn position(&self, name: &str) -> Option<usize> {
        self.fields
            .iter()
            .position(|field| field.name == name || name.chars().eq(camel_case(field.name)))
    }
}

/// Protobuf's other name for a field in JSON: `range_end` is also `rangeEnd`.
fn camel_case(name: &str) -> impl Iterator<Item = char> + '_ {
    let mut is_after_underscore = false;
    name.chars().filter_map(move |character| {
        if character == '_' {
            is_after_underscore = true;
            return None;
        }
        let is_upper = std::mem::take(&mut is_after_underscore);
        Some(if is_upper { character.to_ascii_uppercase() } else { character })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_have_two_names() {
        for (name, other) in
            [("key", "key"), ("range_end", "rangeEnd"), ("remaining_TTL", "remainingTTL")]
        {
            assert!(other.chars().eq(camel_case(name)));
        }
    }
}
