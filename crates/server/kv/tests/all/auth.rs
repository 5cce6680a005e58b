//! Users, roles and their permissions, with etcd's rules.

use crate::support::{apply, put, range, snapshot, then};
use driftless_kv::auth::{
    Access, AuthCommand, AuthError, Caller, PasswordHash, Permission, TokenKey,
};
use driftless_kv::lease::LeaseCommand;
use driftless_kv::{
    ApplyError, Command, Compare, CompareResult, CompareTarget, DeleteRangeRequest, PutRequest,
    RangePart, ReadError, Reply, RequestOp, Response, Store, TxnRequest,
};
use driftless_machine::{AppliedPosition, Batch, StateMachine};
use std::sync::Arc;

const DENIED: AuthError = AuthError::PermissionDenied;

pub fn caller(store: &Store, user: &str) -> Caller {
    Caller { user: user.to_owned(), revision: store.reader().auth().revision() }
}

/// Applies a command on behalf of a user, who was authenticated just now.
pub fn apply_as(
    store: &mut Store,
    caller: Option<&Caller>,
    command: &Command,
) -> Result<Response, ApplyError> {
    let commands = [command.encode_for(caller)];
    let through = AppliedPosition { term: 1, index: 1 };
    let batch = Batch { through, ..Batch::new(&commands) };
    Reply::decode(&store.apply(&batch)[0]).expect("our own reply").0
}

pub fn change(store: &mut Store, command: AuthCommand) -> Result<(), AuthError> {
    let root = caller(store, "root");
    match apply_as(store, Some(&root), &Command::Auth(command)) {
        Ok(Response::Auth { .. }) => Ok(()),
        Err(ApplyError::Auth(error)) => Err(error),
        other => panic!("{other:?}"),
    }
}

pub fn add_user(name: &str) -> AuthCommand {
    AuthCommand::AddUser { name: name.into(), password: Some(PasswordHash("hash".into())) }
}

pub fn grant_role(user: &str, role: &str) -> AuthCommand {
    AuthCommand::GrantRole { user: user.into(), role: role.into() }
}

pub fn permit(role: &str, access: Access, key: &str, range_end: &str) -> AuthCommand {
    let (key, range_end) = (key.to_owned().into(), range_end.to_owned().into());
    AuthCommand::GrantPermission {
        role: role.into(),
        permission: Permission { access, key, range_end },
    }
}

pub fn enable(store: &mut Store) -> Result<(), AuthError> {
    change(store, AuthCommand::Enable { token_key: TokenKey([7; 32]) })
}

/// A store with authentication, and a user with a role of the same name and these permissions.
fn store_with(user: &str, permissions: &[(Access, &str, &str)]) -> Store {
    let mut store = Store::new();
    for command in [
        add_user("root"),
        grant_role("root", "root"),
        add_user(user),
        AuthCommand::AddRole { name: user.into() },
        grant_role(user, user),
    ] {
        change(&mut store, command).unwrap();
    }
    for (access, key, range_end) in permissions {
        change(&mut store, permit(user, *access, key, range_end)).unwrap();
    }
    enable(&mut store).unwrap();
    store
}

#[expect(clippy::needless_pass_by_value, reason = "shorter calls")]
fn run(store: &mut Store, user: &str, command: Command) -> Result<(), AuthError> {
    let user = caller(store, user);
    match apply_as(store, Some(&user), &command) {
        Ok(_) => Ok(()),
        Err(ApplyError::Auth(error)) => Err(error),
        Err(other) => panic!("{other:?}"),
    }
}

#[test]
fn changes_of_users_and_roles_have_etcds_errors() {
    let mut store = Store::new();
    let role = |name: &str| AuthCommand::AddRole { name: name.into() };
    let delete = |name: &str| AuthCommand::DeleteUser { name: name.into() };
    let revoke =
        |user: &str, role: &str| AuthCommand::RevokeRole { user: user.into(), role: role.into() };
    let withdraw = |key: &str, range_end: &str| AuthCommand::RevokePermission {
        role: "r".into(),
        key: key.to_owned().into(),
        range_end: range_end.to_owned().into(),
    };
    let (read, both) = (Access::Read, Access::ReadWrite);
    for (command, expected) in [
        (AuthCommand::Enable { token_key: TokenKey([1; 32]) }, Err(AuthError::RootUserNotFound)),
        (add_user("root"), Ok(())),
        (AuthCommand::Enable { token_key: TokenKey([1; 32]) }, Err(AuthError::RootRoleNotGranted)),
        (add_user(""), Err(AuthError::UserEmpty)),
        (add_user("root"), Err(AuthError::UserExists)),
        (grant_role("nobody", "root"), Err(AuthError::UserNotFound)),
        (grant_role("root", "r"), Err(AuthError::RoleNotFound)),
        (grant_role("root", "root"), Ok(())),
        (role(""), Err(AuthError::RoleEmpty)),
        (role("r"), Ok(())),
        (role("r"), Err(AuthError::RoleExists)),
        (permit("none", read, "a", ""), Err(AuthError::RoleNotFound)),
        (permit("r", read, "", ""), Err(AuthError::InvalidManagement)),
        (permit("r", read, "b", "a"), Err(AuthError::InvalidManagement)),
        (permit("r", read, "b", "b"), Err(AuthError::InvalidManagement)),
        (permit("r", read, "b", "\0"), Ok(())),
        (permit("r", read, "a", "c"), Ok(())),
        (permit("r", both, "a", "c"), Ok(())),
        (withdraw("a", ""), Err(AuthError::PermissionNotGranted)),
        (withdraw("b", "\0"), Ok(())),
        (revoke("root", "r"), Err(AuthError::RoleNotGranted)),
        (delete("nobody"), Err(AuthError::UserNotFound)),
        (AuthCommand::Enable { token_key: TokenKey([1; 32]) }, Ok(())),
        (delete("root"), Err(AuthError::InvalidManagement)),
        (revoke("root", "root"), Err(AuthError::InvalidManagement)),
        (AuthCommand::DeleteRole { name: "root".into() }, Err(AuthError::InvalidManagement)),
        (AuthCommand::DeleteRole { name: "none".into() }, Err(AuthError::RoleNotFound)),
    ] {
        assert_eq!(change(&mut store, command.clone()), expected, "{command:?}");
    }
    let auth = store.reader().auth();
    // Nine changes after revision 1.
    assert_eq!(auth.revision(), 8, "only changes are counted, and not that it was enabled");
    let permissions = auth.permissions("r").unwrap();
    assert_eq!(permissions, [Permission { access: both, key: "a".into(), range_end: "c".into() }]);
}

#[test]
fn deleting_a_role_removes_it_from_its_users() {
    let mut store = store_with("u", &[(Access::ReadWrite, "a", "")]);
    run(&mut store, "u", Command::Put(put("a", "1"))).unwrap();
    change(&mut store, AuthCommand::DeleteRole { name: "u".into() }).unwrap();
    assert_eq!(store.reader().auth().user("u").unwrap().roles().count(), 0);
    assert_eq!(run(&mut store, "u", Command::Put(put("a", "1"))), Err(DENIED));
}

#[test]
fn a_command_is_checked_when_it_is_applied() {
    let mut store = store_with("u", &[(Access::Write, "a", "b")]);
    let user = caller(&store, "u");
    let write = Command::Put(put("a", "1"));
    assert!(apply_as(&mut store, Some(&user), &write).is_ok());
    let revoked =
        AuthCommand::RevokePermission { role: "u".into(), key: "a".into(), range_end: "b".into() };
    change(&mut store, revoked).unwrap();
    // This one was on its way when the permission ended.
    assert_eq!(apply_as(&mut store, Some(&user), &write), Err(DENIED.into()));
    change(&mut store, permit("u", Access::Write, "a", "")).unwrap();
    assert!(apply_as(&mut store, Some(&user), &write).is_ok());

    let password = PasswordHash("new".into());
    change(&mut store, AuthCommand::ChangePassword { name: "u".into(), password }).unwrap();
    let refused = apply_as(&mut store, Some(&user), &write);
    assert_eq!(refused, Err(AuthError::OldRevision.into()));
    // A new user with the same name is another one.
    let user = caller(&store, "u");
    change(&mut store, AuthCommand::DeleteUser { name: "u".into() }).unwrap();
    assert_eq!(apply_as(&mut store, Some(&user), &write), Err(DENIED.into()));
    change(&mut store, add_user("u")).unwrap();
    change(&mut store, grant_role("u", "u")).unwrap();
    let refused = apply_as(&mut store, Some(&user), &write);
    assert_eq!(refused, Err(AuthError::OldRevision.into()));
}

#[test]
fn requests_without_a_user_are_refused_only_while_authentication_is_enabled() {
    let mut store = store_with("u", &[]);
    let empty = Err(ApplyError::Auth(AuthError::UserEmpty));
    for command in [
        Command::Put(put("a", "1")),
        Command::DeleteRange(DeleteRangeRequest::default()),
        Command::Txn(TxnRequest::default()),
        Command::Lease(LeaseCommand::Grant { id: 1, ttl: 1 }),
        Command::Lease(LeaseCommand::Revoke { id: 1 }),
        Command::Auth(AuthCommand::Disable),
    ] {
        assert_eq!(apply(&mut store, command.clone()), empty, "{command:?}");
    }
    let reader = store.reader();
    assert_eq!(reader.range(&range("a", "")), Err(ReadError::Auth(AuthError::UserEmpty)));
    assert!(reader.lease_ids().is_err() && reader.lease_keys(1).is_err());
    // The lessor has no user.
    apply(&mut store, Command::Lease(LeaseCommand::TakeOver { term: 1 })).unwrap();

    assert_eq!(run(&mut store, "u", Command::Auth(AuthCommand::Disable)), Err(DENIED));
    change(&mut store, AuthCommand::Disable).unwrap();
    assert_eq!(store.reader().auth_epoch(), 0);
    apply(&mut store, Command::Put(put("a", "1"))).unwrap();
    assert!(reader.range(&range("a", "")).is_ok());
}

#[test]
fn previous_values_need_the_permission_to_read() {
    let mut store = store_with("u", &[(Access::Write, "a", "c"), (Access::Read, "b", "")]);
    let with_previous = |key| PutRequest { prev_kv: true, ..put(key, "2") };
    assert_eq!(run(&mut store, "u", Command::Put(with_previous("a"))), Err(DENIED));
    run(&mut store, "u", Command::Put(with_previous("b"))).unwrap();
    let delete = |key: &'static str, prev_kv| {
        Command::DeleteRange(DeleteRangeRequest { key: key.into(), range_end: "c".into(), prev_kv })
    };
    assert_eq!(run(&mut store, "u", delete("a", true)), Err(DENIED));
}

#[test]
fn writes_do_not_show_which_keys_exist() {
    let mut store = store_with("u", &[(Access::Write, "a", "c"), (Access::Read, "b", "")]);
    run(&mut store, "root", Command::Put(put("a", "1"))).unwrap();
    run(&mut store, "root", Command::Put(put("b", "1"))).unwrap();
    let delete = |key: &'static str| DeleteRangeRequest { key: key.into(), ..Default::default() };
    let deletion = |key| Command::DeleteRange(delete(key));
    let keeping = |key| {
        [
            PutRequest { ignore_value: true, ..put(key, "") },
            PutRequest { ignore_lease: true, ..put(key, "2") },
        ]
    };
    // The number of deleted keys, and `key not found`, would show it. `a0` does not exist.
    for key in ["a", "a0"] {
        for command in
            [deletion(key), Command::Txn(then(vec![RequestOp::DeleteRange(delete(key))]))]
        {
            assert_eq!(run(&mut store, "u", command), Err(DENIED));
        }
        for put in keeping(key) {
            assert_eq!(run(&mut store, "u", Command::Put(put)), Err(DENIED));
        }
        run(&mut store, "u", Command::Put(put(key, "2"))).unwrap();
    }
    for put in keeping("b") {
        run(&mut store, "u", Command::Put(put)).unwrap();
    }
    run(&mut store, "u", deletion("b")).unwrap();
    // etcd executes these writes, and its log must have the same result here.
    let reader = store.reader().with_caller(Some(Arc::new(caller(&store, "u"))));
    assert!(reader.may_write_in_etcd(&deletion("a")));
    assert!(!reader.may_write_in_etcd(&deletion("c")));
}

#[test]
fn all_branches_and_conditions_of_nested_transactions_are_checked() {
    let mut store = store_with("u", &[(Access::ReadWrite, "a", "b")]);
    let secret = RequestOp::Range(range("secret", ""));
    let nested =
        then(vec![RequestOp::Txn(TxnRequest { failure: vec![secret], ..TxnRequest::default() })]);
    let compare = Compare {
        result: CompareResult::Equal,
        target: CompareTarget::Version(0),
        key: "a".into(),
        range_end: "\0".into(),
    };
    let wide = TxnRequest { compare: vec![compare], ..TxnRequest::default() };
    for txn in [nested, wide] {
        let reader = store.reader().with_caller(Some(Arc::new(caller(&store, "u"))));
        assert_eq!(reader.txn(&txn), Some(Err(ReadError::Auth(DENIED))));
        assert_eq!(run(&mut store, "u", Command::Txn(txn)), Err(DENIED));
    }
}

#[test]
fn a_lease_belongs_to_those_who_may_write_its_keys() {
    let mut store = store_with("u", &[(Access::ReadWrite, "a", "b"), (Access::Read, "c", "")]);
    let lease = |command| Command::Lease(command);
    run(&mut store, "u", lease(LeaseCommand::Grant { id: 7, ttl: 60 })).unwrap();
    let leased = |key| Command::Put(PutRequest { lease: 7, ..put(key, "1") });
    run(&mut store, "u", leased("a1")).unwrap();
    run(&mut store, "root", leased("c")).unwrap();
    let reader = store.reader().with_caller(Some(Arc::new(caller(&store, "u"))));
    assert_eq!(reader.lease_keys(7).unwrap(), ["a1", "c"]);
    assert_eq!(run(&mut store, "u", leased("a2")), Err(DENIED));
    assert_eq!(run(&mut store, "u", lease(LeaseCommand::Revoke { id: 7 })), Err(DENIED));
    assert_eq!(reader.check_renewal(7), Err(DENIED));

    run(&mut store, "root", leased("secret")).unwrap();
    assert!(reader.lease_keys(7).is_err() && reader.lease_ids().is_err());
    run(&mut store, "root", lease(LeaseCommand::Revoke { id: 7 })).unwrap();
    assert!(reader.lease_ids().is_ok());
}

#[test]
fn a_range_in_parts_ends_with_the_permission() {
    let mut store = store_with("u", &[(Access::ReadWrite, "k", "l")]);
    for n in 0..100 {
        run(&mut store, "u", Command::Put(put(&format!("k{n:03}"), "value"))).unwrap();
    }
    let reader = store.reader().with_caller(Some(Arc::new(caller(&store, "u"))));
    let request = range("k", "l");
    let mut parts = reader.range_parts(&request, 100);
    assert!(matches!(parts.next_part(), Ok(RangePart::Keys(_))));
    change(&mut store, AuthCommand::DeleteRole { name: "u".into() }).unwrap();
    assert_eq!(parts.next_part(), Err(ReadError::Auth(DENIED)));
}

#[test]
fn snapshots_contain_users_and_roles() {
    let mut store = store_with("u", &[(Access::Read, "a", "b")]);
    let no_password = AuthCommand::AddUser { name: "certificate".into(), password: None };
    change(&mut store, no_password).unwrap();
    let bytes = snapshot(&mut store, 1_000);
    assert_eq!(bytes[8], 3, "the format with users and roles");
    let mut restored = Store::new();
    let reader = restored.reader();
    restored.restore(&mut &bytes[..]).unwrap();
    assert!(snapshot(&mut restored, 1_000) == bytes);
    assert_eq!(reader.auth_epoch(), store.reader().auth_epoch());
    assert_eq!(reader.auth().token_key(), Some(TokenKey([7; 32])));
    assert!(reader.auth().user("certificate").unwrap().password().is_none());
    assert_eq!(run(&mut restored, "u", Command::Put(put("a", "1"))), Err(DENIED));
    assert_eq!(restored.reader().hash_all(), store.reader().hash_all());
    change(&mut store, add_user("another")).unwrap();
    assert_ne!(restored.reader().hash_all(), store.reader().hash_all());
}

#[test]
fn commands_are_decoded_as_they_were_encoded() {
    let caller = Caller { user: "u\u{fc}".into(), revision: 9 };
    let withdraw =
        AuthCommand::RevokePermission { role: "r".into(), key: "k".into(), range_end: "l".into() };
    let password = PasswordHash("h".into());
    for command in [
        AuthCommand::Enable { token_key: TokenKey([9; 32]) },
        AuthCommand::Disable,
        add_user("u"),
        AuthCommand::AddUser { name: "u".into(), password: None },
        AuthCommand::DeleteUser { name: "u".into() },
        AuthCommand::ChangePassword { name: "u".into(), password },
        grant_role("u", "r"),
        AuthCommand::RevokeRole { user: "u".into(), role: "r".into() },
        AuthCommand::AddRole { name: "r".into() },
        AuthCommand::DeleteRole { name: "r".into() },
        permit("r", Access::Write, "k", "\0"),
        withdraw,
    ] {
        let command = Command::Auth(command);
        assert_eq!(Command::decode(&command.encode()).as_ref(), Ok(&command));
        let encoded = command.encode_for(Some(&caller));
        let decoded = Command::decode_with_caller(&encoded);
        assert_eq!(decoded, Ok((command, Some(caller.clone()))));
        for until in 0..encoded.len() {
            assert!(Command::decode(&encoded.slice(..until)).is_err());
        }
    }
    let shown = format!("{:?}", AuthCommand::Enable { token_key: TokenKey([9; 32]) });
    assert!(!shown.contains('9'), "{shown}");
}
