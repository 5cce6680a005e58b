//! Names of clients and key prefixes.

use std::fmt;
use std::hash::{Hash, Hasher};

/// The length of a label. Longer ones are cut.
const BYTES_MAX: usize = 39;

/// A short name that needs no memory of its own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Label {
    bytes: [u8; BYTES_MAX],
    length: u8,
}

impl Label {
    pub(crate) fn new(name: &[u8]) -> Self {
        // A character is not cut, so that text stays readable. It has at most three bytes after its first.
        let cut = name.len().min(BYTES_MAX);
        let is_boundary = |at: &usize| name.get(*at).is_none_or(|byte| begins_character(*byte));
        let length = (cut.saturating_sub(3)..=cut).rfind(is_boundary).unwrap_or(cut);
        let mut bytes = [0; BYTES_MAX];
        bytes[..length].copy_from_slice(&name[..length]);
        Self { bytes, length: length as u8 }
    }

    /// The prefix to which a key belongs: up to its second slash, not counting one at the beginning. Of a
    /// key without a slash, the first eight characters.
    pub(crate) fn of_key(key: &[u8]) -> Self {
        const PLAIN_CHARACTERS: usize = 8;
        let slashes = (1..key.len().min(BYTES_MAX)).filter(|at| key[*at] == b'/').take(2);
        let mut characters = (0..key.len().min(BYTES_MAX)).filter(|at| begins_character(key[*at]));
        let end =
            slashes.last().map(|slash| slash + 1).or_else(|| characters.nth(PLAIN_CHARACTERS));
        Self::new(&key[..end.unwrap_or(key.len())])
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.length)]
    }

    /// A hash that is never 0.
    pub(super) fn fingerprint(&self) -> u64 {
        // The last word overlaps the one before.
        let words = self.bytes.as_chunks::<8>().0.iter().chain(self.bytes.last_chunk());
        let hash = words.fold(u64::from(self.length), |hash, word| {
            (hash.rotate_left(23) ^ u64::from_le_bytes(*word)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
        });
        hash | 1
    }
}

/// Whether a byte is no continuation in UTF-8.
fn begins_character(byte: u8) -> bool {
    byte & 0xc0 != 0x80
}

impl Hash for Label {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_bytes().hash(state);
    }
}

impl fmt::Debug for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.as_bytes().escape_ascii())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_belong_to_a_prefix() {
        let long = format!("{}/a/b", "x".repeat(50));
        for (key, prefix) in [
            ("/registry/pods/default/web", "/registry/pods/"),
            ("/registry/pods", "/registry/"),
            ("app/users/7", "app/users/"),
            ("app/users", "app/"),
            ("/", "/"),
            ("", ""),
            ("name", "name"),
            ("key-000017", "key-0000"),
            (&long, "xxxxxxxx"),
            ("配置中心", "配置中心"),
            ("/привет-всем", "/привет-"),
        ] {
            assert_eq!(Label::of_key(key.as_bytes()).as_bytes(), prefix.as_bytes(), "{key}");
        }
        for length in 30..50 {
            let name = format!("{}🦀é配", "x".repeat(length));
            let label = Label::new(name.as_bytes());
            assert!(name.starts_with(str::from_utf8(label.as_bytes()).unwrap()));
            assert!(label.as_bytes().len() >= name.len().min(BYTES_MAX - 3));
        }
        assert_ne!(Label::new(b"a").fingerprint(), Label::new(b"a\0").fingerprint());
    }
}
