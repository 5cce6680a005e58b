//! The notes in the marks of a host's log.

use driftless_log::{Notes, replay_notes};
use driftless_raft::GroupId;

/// Takes the input as the notes of a mark. Valid notes are encoded as the same bytes again.
pub fn notes(input: &[u8]) {
    if let Some(notes) = replay_notes(input) {
        assert_eq!(notes.as_bytes(), input);
    }
}

/// Valid inputs for [`notes`].
pub fn notes_seeds() -> Vec<Vec<u8>> {
    let copy = GroupId(u64::MAX - 1);
    let mut notes = Notes::default();
    notes.set(GroupId(2), &[7; 64]);
    notes.set(copy, &[]);
    notes.replace_with_copy(GroupId(2));
    notes.remove(GroupId(2));
    vec![notes.as_bytes().to_vec()]
}
