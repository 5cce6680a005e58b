//! Applies the changes of members in etcd's write-ahead log that its database does not contain.
//!
//! etcd checks a change when it applies it (`ValidateConfigurationChange`), so the log also contains
//! changes without effect.

use crate::BackupError;
use bytes::Bytes;
use driftless_etcd_files::schema::Member;
use driftless_etcd_files::wal::LogEntry;
use prost::Message;

/// `raftpb.ConfChange`.
#[derive(Clone, PartialEq, Eq, Message)]
struct MemberChange {
    #[prost(int32, tag = "2")]
    kind: i32,
    #[prost(uint64, tag = "3")]
    id: u64,
    /// The member as JSON.
    #[prost(bytes = "bytes", tag = "4")]
    context: Bytes,
}

/// The kinds of a [`MemberChange`].
const ADD_OR_PROMOTE: i32 = 0;
const REMOVE: i32 = 1;
const UPDATE: i32 = 2;
const ADD_LEARNER: i32 = 3;

pub(crate) fn replay_members(
    members: &mut Vec<Member>,
    entries: &[LogEntry],
) -> Result<(), BackupError> {
    for entry in entries.iter().filter(|entry| entry.kind != 0) {
        let learners = |members: &[Member]| members.iter().filter(|it| it.is_learner).count();
        let before = learners(members);
        apply(members, &entry.data).ok_or(BackupError::Entry { index: entry.index })?;
        // Whether etcd accepts it depends on `--max-learners`, which no file contains.
        if learners(members) > before.max(1) {
            return Err(BackupError::UndecidedLearner);
        }
    }
    Ok(())
}

/// `None` if the change is invalid.
fn apply(members: &mut Vec<Member>, change: &[u8]) -> Option<()> {
    let MemberChange { kind, id, context } = MemberChange::decode(change).ok()?;
    if kind == REMOVE {
        members.retain(|member| member.id != id);
        return Some(());
    }
    let mut context: serde_json::Value = serde_json::from_slice(&context).ok()?;
    let is_promotion = context["isPromote"] == true;
    // A promotion has no URLs.
    context.as_object_mut()?.retain(|_, value| !value.is_null());
    let new: Member = serde_json::from_value(context).ok()?;
    let has_url = |other: &Member| other.peer_urls.iter().any(|url| new.peer_urls.contains(url));
    let is_url_taken = members.iter().any(|other| other.id != id && has_url(other));
    match (kind, members.iter_mut().find(|member| member.id == id)) {
        (ADD_OR_PROMOTE, Some(member)) if is_promotion => member.is_learner = false,
        (ADD_OR_PROMOTE | ADD_LEARNER, None) if !is_promotion && !is_url_taken => members.push(new),
        (UPDATE, Some(member)) if !is_url_taken => member.peer_urls = new.peer_urls,
        (ADD_OR_PROMOTE | ADD_LEARNER | UPDATE, _) => {}
        _ => return None,
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_learner_is_refused_because_etcd_may_have_refused_it() {
        let add_learner = |id: u64| {
            let peer_urls = vec![format!("http://m{id}:2380")];
            let context = Member { id, is_learner: true, peer_urls, ..Member::default() }.entry();
            let change = MemberChange { kind: ADD_LEARNER, id, context: context.value };
            LogEntry { term: 1, index: id, kind: 1, data: change.encode_to_vec().into() }
        };
        let mut members = Vec::new();
        replay_members(&mut members, &[add_learner(1)]).unwrap();
        assert_eq!(members.len(), 1);
        let refused = replay_members(&mut members, &[add_learner(2)]);
        assert!(matches!(refused, Err(BackupError::UndecidedLearner)));
    }
}
