//! Translates an entry into the request of etcd that has the same effect on the same state.
//!
//! The effect is observed in the store. So conditions, permissions and repeated commands need no
//! counterpart in etcd, and an entry without an effect becomes an empty one.

use super::{HandBackError, unsettled};
use crate::replay::request;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use driftless_etcd_api as pb;
use driftless_etcd_api::request_op::Request;
use driftless_etcd_files::wal::TRANSLATED_END;
use driftless_kv::auth::AuthCommand;
use driftless_kv::lease::LeaseCommand;
use driftless_kv::{Command, Event, EventKind, KeyValue, Reader};
use driftless_server_data::stopped::{StoppedError, StoppedMember};
use prost::Message;

/// Applies an entry that contains `command`, and returns the data of etcd's entry.
pub(super) fn request(
    member: &mut StoppedMember,
    command: Option<Command>,
    apply: impl FnOnce(&mut StoppedMember) -> Result<(), StoppedError>,
) -> Result<Vec<u8>, HandBackError> {
    let store = member.reader();
    let (members, revision) = (member.members(), store.revision());
    let (compacted, users) = (store.compact_revision().max(0), users_version(&store));
    let mut leases = named_leases(command.as_ref(), &store);
    apply(member)?;
    leases.retain(|(id, existed)| store.lease(*id).is_some() != *existed);
    if member.members() != members {
        return Err(unsettled("a change of members is not known to be committed"));
    }
    if leases.len() > 1 || store.revision() > revision + 1 {
        return Err(unsettled("the expiry of several leases is not known to be committed"));
    }
    if store.standby_status().source.is_some() {
        return Err(unsettled("the cluster may have become a standby"));
    }
    Ok(match (command, leases.first()) {
        (Some(Command::Lease(LeaseCommand::Grant { id, ttl })), Some(_)) => {
            encode(request::LEASE_GRANT, &pb::LeaseGrantRequest { id, ttl })
        }
        (_, Some(&(id, _))) => encode(request::LEASE_REVOKE, &pb::LeaseRevokeRequest { id }),
        (Some(Command::Auth(command)), _) if users_version(&store) != users => {
            auth_request(command).ok_or_else(|| unsettled("etcd has no such change of users"))?
        }
        _ if store.revision() > revision => {
            let read = store.events(revision + 1, 1, usize::MAX);
            let read = read.expect("the last revision is not compacted");
            let success = read.revisions.iter().flat_map(|it| &it.events).map(operation).collect();
            encode(request::TXN, &pb::TxnRequest { success, ..Default::default() })
        }
        _ if store.compact_revision() > compacted => {
            let revision = store.compact_revision();
            encode(request::COMPACTION, &pb::CompactionRequest { revision, physical: false })
        }
        _ => Vec::new(),
    })
}

/// Enabling authentication is the only change that keeps the auth revision.
fn users_version(store: &Reader) -> (u64, bool) {
    let users = store.auth();
    (users.revision(), users.is_enabled())
}

/// The leases that a command may grant or end, and whether each exists.
fn named_leases(command: Option<&Command>, store: &Reader) -> Vec<(i64, bool)> {
    let ids = match command {
        Some(Command::Lease(LeaseCommand::Grant { id, .. } | LeaseCommand::Revoke { id })) => {
            vec![*id]
        }
        Some(Command::Lease(LeaseCommand::Expire(expire))) => {
            expire.leases.iter().map(|grant| grant.id).collect()
        }
        _ => Vec::new(),
    };
    ids.into_iter().map(|id| (id, store.lease(id).is_some())).collect()
}

fn operation(event: &Event) -> pb::RequestOp {
    let KeyValue { key, value, lease, .. } = event.kv.clone();
    let request = match event.kind {
        EventKind::Put => {
            Request::RequestPut(pb::PutRequest { key, value, lease, ..Default::default() })
        }
        EventKind::Delete => {
            Request::RequestDeleteRange(pb::DeleteRangeRequest { key, ..Default::default() })
        }
    };
    pb::RequestOp { request: Some(request) }
}

fn auth_request(command: AuthCommand) -> Option<Vec<u8>> {
    let password = String::new();
    Some(match command {
        AuthCommand::Enable { .. } => encode(request::AUTH_ENABLE, &()),
        AuthCommand::Disable => encode(request::AUTH_DISABLE, &()),
        AuthCommand::AddUser { name, password: hash } => {
            let options = Some(pb::UserAddOptions { no_password: hash.is_none() });
            let hashed_password = hash.map_or_default(|hash| STANDARD.encode(hash.0));
            let add = pb::AuthUserAddRequest { name, password, options, hashed_password };
            encode(request::USER_ADD, &add)
        }
        AuthCommand::DeleteUser { name } => {
            encode(request::USER_DELETE, &pb::AuthUserDeleteRequest { name })
        }
        AuthCommand::ChangePassword { name, password: hash } => {
            let hashed_password = STANDARD.encode(hash.0);
            let change = pb::AuthUserChangePasswordRequest { name, password, hashed_password };
            encode(request::USER_CHANGE_PASSWORD, &change)
        }
        AuthCommand::GrantRole { user, role } => {
            encode(request::USER_GRANT_ROLE, &pb::AuthUserGrantRoleRequest { user, role })
        }
        AuthCommand::RevokeRole { user: name, role } => {
            encode(request::USER_REVOKE_ROLE, &pb::AuthUserRevokeRoleRequest { name, role })
        }
        AuthCommand::AddRole { name } => {
            encode(request::ROLE_ADD, &pb::AuthRoleAddRequest { name })
        }
        AuthCommand::DeleteRole { name: role } => {
            encode(request::ROLE_DELETE, &pb::AuthRoleDeleteRequest { role })
        }
        AuthCommand::GrantPermission { role: name, permission } => {
            let perm = Some(pb::store::permission(permission));
            encode(
                request::ROLE_GRANT_PERMISSION,
                &pb::AuthRoleGrantPermissionRequest { name, perm },
            )
        }
        AuthCommand::RevokePermission { role, key, range_end } => {
            let revoke = pb::AuthRoleRevokePermissionRequest { role, key, range_end };
            encode(request::ROLE_REVOKE_PERMISSION, &revoke)
        }
        _ => return None,
    })
}

/// An `InternalRaftRequest` of the user `root`, who has all permissions while authentication is enabled.
fn encode(number: u32, message: &impl Message) -> Vec<u8> {
    let mut data = Vec::new();
    prost::encoding::message::encode(number, message, &mut data);
    data.extend_from_slice(TRANSLATED_END);
    data
}

#[cfg(test)]
#[test]
fn the_end_of_a_translated_request_is_a_header_of_root() {
    let header = crate::replay::Header { user: "root".to_owned(), auth_revision: u64::MAX };
    let mut data = Vec::new();
    prost::encoding::message::encode(request::HEADER, &header, &mut data);
    assert_eq!(data, TRANSLATED_END);
}
