//! Small records in JSON. Their last field is a checksum, which earlier releases neither write nor read.

use super::disk::{naming, replace};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::path::Path;
use std::{fs, io};

const FIELD: &str = r#","crc32c":"#;

/// Replaces the file in one step. Its folder is not synced.
pub(super) fn write(path: &Path, record: &impl Serialize) -> io::Result<()> {
    let text = serde_json::to_string(record)?;
    let fields = text.strip_suffix('}').expect("a record is a struct");
    replace(path, &path.with_extension("new"), with_checksum(fields).as_bytes())
}

/// `None` if the file does not exist.
pub(super) fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    read_with(path, |text| serde_json::from_str(text).ok())
}

/// Reads a record that has had other formats.
pub(super) fn read_with<T>(
    path: &Path,
    parse: impl FnOnce(&str) -> Option<T>,
) -> io::Result<Option<T>> {
    let bytes = match fs::read(path) {
        Err(error) if super::disk::is_missing(&error) => return Ok(None),
        bytes => bytes.map_err(naming(path))?,
    };
    let is_intact = |text: &&str| {
        text.rsplit_once(FIELD).is_none_or(|(fields, _)| with_checksum(fields) == text.trim_end())
    };
    match str::from_utf8(&bytes).ok().filter(is_intact).and_then(parse) {
        Some(record) => Ok(Some(record)),
        None => Err(io::Error::other(format!("{} is damaged", path.display()))),
    }
}

/// The content of a file without a format. It is empty if the file does not exist.
pub(super) fn read_text(path: &Path) -> io::Result<String> {
    match fs::read(path) {
        Err(error) if super::disk::is_missing(&error) => Ok(String::new()),
        bytes => Ok(String::from_utf8_lossy(&bytes.map_err(naming(path))?).into_owned()),
    }
}

fn with_checksum(fields: &str) -> String {
    format!("{fields}{FIELD}{}}}", crc32c::crc32c(fields.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftless_takeover::Promise;

    #[test]
    fn a_flipped_bit_is_never_read_as_another_value_and_a_record_without_a_checksum_opens() {
        let home = tempfile::tempdir().unwrap();
        let (path, promise) =
            (home.path().join("vote"), Promise { term: 12, ..Promise::default() });
        write(&path, &promise).unwrap();
        let whole = fs::read(&path).unwrap();
        assert_eq!(
            serde_json::from_slice::<Promise>(&whole).unwrap(),
            promise,
            "as 0.1.4 reads it"
        );
        for bit in 0..8 * whole.len() {
            let mut damaged = whole.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            fs::write(&path, damaged).unwrap();
            match read::<Promise>(&path) {
                Ok(read) => assert_eq!(read, Some(promise)),
                Err(error) => assert!(error.to_string().ends_with("vote is damaged")),
            }
        }
        fs::write(&path, serde_json::to_vec(&promise).unwrap()).unwrap();
        assert_eq!(read(&path).unwrap(), Some(promise));
    }
}
