//! The frames in the log of a continuous backup.

#[path = "../../../crates/server/backup/src/continuous/frame.rs"]
mod frame;

use prost::encoding::{bytes, uint64};

/// Takes the input for the rest of a file. Then writes it as a record: each beginning of that is an
/// incomplete write, and the record with a damaged byte is none.
pub fn frames(input: &[u8]) {
    frame::is_incomplete(0, input);
    let Some((&[at, change, cut], content)) = input.split_first_chunk() else { return };
    let mut message = Vec::new();
    uint64::encode(1, &1, &mut message);
    for event in content.split(|byte| *byte == cut) {
        bytes::encode(3, &event.to_vec(), &mut message);
    }
    uint64::encode(7, &1, &mut message);
    let numbers = [message.len() as u32, frame::checksum(0, &message)];
    let mut record = [numbers.map(u32::to_le_bytes).as_flattened(), &message].concat();
    assert!(frame::is_incomplete(0, &record[..record.len() * usize::from(cut) / 256]));
    let at = usize::from(at) % record.len();
    record[at] ^= change.max(1);
    assert!(!frame::is_incomplete(0, &record));
}

/// A record with two events.
pub fn frame_seeds() -> Vec<Vec<u8>> {
    vec![b"\x01\x40 one two".to_vec()]
}
