//! Lets changed snapshots and checkpoints pass the check of their blocks. The fuzzer uses it too.

pub fn correct_checksums(bytes: &mut [u8]) {
    let mut at = 12;
    let mut number = 0_u64;
    while at + 13 <= bytes.len() {
        let length = u64::from_le_bytes(bytes[at + 1..at + 9].try_into().expect("eight bytes"));
        let Some(until) =
            usize::try_from(length).ok().and_then(|length| length.checked_add(at + 13))
        else {
            return;
        };
        let Some(payload) = bytes.get(at + 13..until) else { return };
        let crc = crc32c::crc32c(&number.to_le_bytes());
        let crc = crc32c::crc32c_append(crc, &bytes[at..at + 9]);
        let crc = crc32c::crc32c_append(crc, payload);
        bytes[at + 9..at + 13].copy_from_slice(&crc.to_le_bytes());
        number += 1;
        at = until;
    }
}
