//! The IDs of members and clusters on the command line.

/// Parses an ID, with or without `0x`.
pub(crate) fn parse(text: &str) -> Result<u64, String> {
    u64::from_str_radix(text.trim_start_matches("0x"), 16).map_err(|error| error.to_string())
}
