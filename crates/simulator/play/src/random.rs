//! Random numbers that depend only on what they are for, not on how many were drawn before. So a
//! change in a run does not change the election timeouts of servers that it does not concern.

/// A random number that is determined by these words.
pub(crate) fn random(words: &[u64]) -> u64 {
    words.iter().fold(0, |state, word| mix(state ^ word))
}

/// The step of SplitMix64 (Steele, Lea and Flood 2014).
fn mix(state: u64) -> u64 {
    let mut bits = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

/// A number of this range, both ends included.
pub(crate) fn between((from, until): (u64, u64), random: u64) -> u64 {
    from + random % (until - from + 1)
}
