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
        let length = name.len().min(BYTES_MAX);
        let mut bytes = [0; BYTES_MAX];
        bytes[..length].copy_from_slice(&name[..length]);
        Self { bytes, length: length as u8 }
    }

    /// The prefix to which a key belongs: up to its second slash, not counting one at the beginning. Of a
    /// key without a slash, the first eight bytes.
    pub(crate) fn of_key(key: &[u8]) -> Self {
        const PLAIN_BYTES: usize = 8;
        let slashes = (1..key.len().min(BYTES_MAX)).filter(|at| key[*at] == b'/').take(2);
        let length = slashes.last().map_or(PLAIN_BYTES, |slash| slash + 1);
        Self::new(&key[..length.min(key.len())])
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
        ] {
            assert_eq!(Label::of_key(key.as_bytes()).as_bytes(), prefix.as_bytes(), "{key}");
        }
        assert_ne!(Label::new(b"a").fingerprint(), Label::new(b"a\0").fingerprint());
    }
}
