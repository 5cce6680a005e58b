//! Random users, roles, data and requests.
//!
//! No answer may reveal what a plain read by the same user would refuse, and no command may change a key
//! that a plain put by the same user could not. This is checked by the effects: by what an answer
//! contains, and by the keys that differ afterwards. So the test does not repeat the rules of the store.

use crate::auth::{add_user, apply_as, caller, change, enable, grant_role, permit};
use crate::random::Random;
use crate::support::{put, range};
use bytes::Bytes;
use driftless_kv::auth::{Access, AuthCommand, AuthError, Permission};
use driftless_kv::lease::LeaseCommand;
use driftless_kv::{
    ApplyError, Command, KeyValue, PutRequest, RangeRequest, Reader, RequestOp, Response,
    ResponseOp, Store, TxnRequest,
};
use driftless_machine::StateMachine;
use std::collections::BTreeMap;
use std::sync::Arc;

const USERS: [&str; 3] = ["alice", "bob", "carol"];
const ROLES: [&str; 3] = ["r1", "r2", "r3"];

/// The cases that the answers of a run have shown at least once.
#[derive(Default, Debug)]
struct Seen {
    values: usize,
    writes: usize,
    transactions: usize,
    revocations: usize,
    refusals: usize,
    reads: usize,
}

/// The permissions of each user, as a list. Its answers are compared with those of the store.
#[derive(Default)]
struct Model {
    roles: BTreeMap<String, Vec<Permission>>,
    users: BTreeMap<String, Vec<String>>,
}

impl Model {
    fn covers(permission: &Permission, key: &[u8]) -> bool {
        match &permission.range_end[..] {
            b"" => key == permission.key,
            b"\0" => key >= &permission.key[..],
            end => key >= &permission.key[..] && key < end,
        }
    }

    /// Whether a user may read (or write) each key of a range. If it may not, then either the first
    /// key, or the first one after some permission, is missing.
    fn may(&self, user: &str, write: bool, key: &[u8], range_end: &[u8]) -> bool {
        let unused = if write { Access::Read } else { Access::Write };
        let roles = self.users[user].iter().filter_map(|role| self.roles.get(role));
        let permissions: Vec<&Permission> =
            roles.flatten().filter(|permission| permission.access != unused).collect();
        let ends = permissions.iter().filter_map(|permission| match &permission.range_end[..] {
            b"" => Some([&permission.key[..], b"\0"].concat()),
            b"\0" => None,
            end => Some(end.to_vec()),
        });
        let in_range = |candidate: &Vec<u8>| match range_end {
            b"" => false,
            b"\0" => &candidate[..] > key,
            end => &candidate[..] > key && &candidate[..] < end,
        };
        let mut candidates = ends.filter(in_range).chain([key.to_vec()]);
        candidates.all(|key| permissions.iter().any(|permission| Self::covers(permission, &key)))
    }
}

/// All keys, as `root` sees them.
fn content(store: &Store) -> BTreeMap<Bytes, KeyValue> {
    let root = store.reader().with_caller(Some(Arc::new(caller(store, "root"))));
    let all = root.range(&range("\0", "\0")).unwrap();
    all.kvs.into_iter().map(|kv| (kv.key.clone(), kv)).collect()
}

/// Changes a role or a user.
fn reconfigure(store: &mut Store, model: &mut Model, random: &mut Random) {
    let (user, role) = (random.pick(&USERS), random.pick(&ROLES));
    let user_roles = model.users.get_mut(user).unwrap();
    match random.below(5) {
        0 => {
            change(store, grant_role(user, role)).unwrap();
            user_roles.retain(|known| known != role);
            user_roles.push(role.to_owned());
        }
        1 => {
            let revoke = AuthCommand::RevokeRole { user: user.into(), role: role.into() };
            let has_role = user_roles.iter().any(|known| known == role);
            assert_eq!(change(store, revoke).is_ok(), has_role);
            user_roles.retain(|known| known != role);
        }
        2 | 3 => {
            let access = random.pick(&[Access::Read, Access::Write, Access::ReadWrite]);
            let permission =
                Permission { access, key: random.key(), range_end: random.range_end() };
            let (role, granted) = (role.to_owned(), permission.clone());
            let grant = AuthCommand::GrantPermission { role: role.clone(), permission };
            if change(store, grant).is_ok() {
                let permissions = model.roles.get_mut(&role).unwrap();
                let same = |known: &Permission| {
                    known.key == granted.key && known.range_end == granted.range_end
                };
                permissions.retain(|known| !same(known));
                permissions.push(granted);
            }
        }
        _ => {
            let permissions = model.roles.get_mut(role).unwrap();
            if !permissions.is_empty() {
                let number = random.below(permissions.len() as u64) as usize;
                let Permission { key, range_end, .. } = permissions.remove(number);
                let role = role.to_owned();
                change(store, AuthCommand::RevokePermission { role, key, range_end }).unwrap();
            }
        }
    }
}

/// Every key and value in an answer must be readable.
fn check_kvs(reader: &Reader, kvs: &[KeyValue], seen: &mut Seen) {
    for kv in kvs {
        let request = RangeRequest { key: kv.key.clone(), ..RangeRequest::default() };
        assert!(reader.range(&request).is_ok(), "{:?} reveals {kv:?}", reader.caller());
        seen.values += 1;
    }
}

/// An answer depends on all keys of a range that it read, also on those that do not exist.
fn check_range(reader: &Reader, key: &Bytes, range_end: &Bytes) {
    let request =
        RangeRequest { key: key.clone(), range_end: range_end.clone(), ..RangeRequest::default() };
    assert!(reader.range(&request).is_ok(), "{:?} has read {request:?}", reader.caller());
}

fn check_txn(reader: &Reader, txn: &TxnRequest) {
    txn.compare.iter().for_each(|compare| check_range(reader, &compare.key, &compare.range_end));
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            RequestOp::Range(range) => check_range(reader, &range.key, &range.range_end),
            RequestOp::Txn(nested) => check_txn(reader, nested),
            RequestOp::Put(put) => check_put(reader, put),
            RequestOp::DeleteRange(delete) => check_range(reader, &delete.key, &delete.range_end),
        }
    }
}

/// With these options, the answer depends on whether the key exists.
fn check_put(reader: &Reader, put: &PutRequest) {
    if put.ignore_value || put.ignore_lease {
        check_range(reader, &put.key, &Bytes::new());
    }
}

fn check_responses(reader: &Reader, responses: &[ResponseOp], seen: &mut Seen) {
    for response in responses {
        match response {
            ResponseOp::Range(range) => check_kvs(reader, &range.kvs, seen),
            ResponseOp::Put(put) => check_kvs(reader, put.prev_kv.as_slice(), seen),
            ResponseOp::DeleteRange(delete) => check_kvs(reader, &delete.prev_kvs, seen),
            ResponseOp::Txn(txn) => check_responses(reader, &txn.responses, seen),
        }
    }
}

/// Executes a random command, and checks its answer and its effect.
fn execute(store: &mut Store, model: &Model, random: &mut Random, seen: &mut Seen) {
    let user = random.pick(&USERS);
    let command = match random.below(8) {
        0 => Command::Lease(LeaseCommand::Grant { id: 7, ttl: 5 }),
        1 => Command::Lease(LeaseCommand::Revoke { id: 7 }),
        2 => Command::Put(PutRequest { lease: 7, ..put("a", "leased") }),
        _ => random.command(store.reader().revision()),
    };
    let who = caller(store, user);
    let reader = store.reader().with_caller(Some(Arc::new(who.clone())));
    let before = content(store);
    let answer = apply_as(store, Some(&who), &command);
    let is_refused = matches!(answer, Err(ApplyError::Auth(_)));
    let after = content(store);
    let keys = before.keys().chain(after.keys());
    for key in keys.filter(|key| before.get(*key) != after.get(*key)) {
        assert!(model.may(user, true, key, b""), "{user} has changed {key:?}: {command:?}");
        seen.writes += 1;
    }
    match answer {
        Ok(Response::Put(put)) => check_kvs(&reader, put.prev_kv.as_slice(), seen),
        Ok(Response::DeleteRange(delete)) => check_kvs(&reader, &delete.prev_kvs, seen),
        Ok(Response::Txn(txn)) => {
            seen.transactions += 1;
            check_responses(&reader, &txn.responses, seen);
        }
        Ok(_) => {
            let is_revocation = matches!(command, Command::Lease(LeaseCommand::Revoke { .. }));
            seen.revocations += usize::from(is_revocation && before != after);
        }
        Err(_) => {
            assert_eq!(before, after, "{command:?} was refused");
            seen.refusals += usize::from(is_refused);
        }
    }
    // Even an error such as `key not found` is an answer.
    if !is_refused {
        match &command {
            Command::Txn(txn) => check_txn(&reader, txn),
            Command::Put(put) => check_put(&reader, put),
            Command::DeleteRange(delete) => check_range(&reader, &delete.key, &delete.range_end),
            _ => {}
        }
    }
}

#[test]
fn no_answer_reveals_what_a_plain_read_would_refuse() {
    let mut seen = Seen::default();
    for seed in 0..60 {
        let mut random = Random(seed);
        let mut store = Store::new();
        let mut model = Model::default();
        change(&mut store, add_user("root")).unwrap();
        change(&mut store, grant_role("root", "root")).unwrap();
        for user in USERS {
            change(&mut store, add_user(user)).unwrap();
            model.users.insert(user.into(), Vec::new());
        }
        for role in ROLES {
            change(&mut store, AuthCommand::AddRole { name: role.into() }).unwrap();
            model.roles.insert(role.into(), Vec::new());
        }
        enable(&mut store).unwrap();
        let root = caller(&store, "root");
        change(&mut store, permit("r1", Access::ReadWrite, "a", "b")).unwrap();
        let (key, range_end) = ("a".into(), "b".into());
        let first = Permission { access: Access::ReadWrite, key, range_end };
        model.roles.get_mut("r1").unwrap().push(first);
        for _ in 0..150 {
            match random.below(8) {
                0 | 1 => reconfigure(&mut store, &mut model, &mut random),
                2 => {
                    let command = random.command(store.reader().revision());
                    let _ = apply_as(&mut store, Some(&root), &command);
                }
                3 | 4 => read(&store, &model, &mut random, &mut seen),
                _ => execute(&mut store, &model, &mut random, &mut seen),
            }
        }
    }
    println!("{seen:?}");
    let Seen { values, writes, transactions, revocations, refusals, reads } = seen;
    let all = [values, writes, transactions, revocations, refusals, reads];
    assert!(all.iter().all(|count| *count > 10), "a case hardly occurred: {all:?}");
}

/// A plain read is refused exactly if the model says so, and a lease shows only readable keys.
fn read(store: &Store, model: &Model, random: &mut Random, seen: &mut Seen) {
    let user = random.pick(&USERS);
    let reader = store.reader().with_caller(Some(Arc::new(caller(store, user))));
    let request = RangeRequest { revision: 0, ..random.range(store.reader().revision()) };
    // An inverted range contains no keys.
    let is_inverted =
        !matches!(&request.range_end[..], b"" | b"\0") && request.range_end <= request.key;
    let is_refused = match reader.range(&request) {
        Ok(_) => false,
        Err(error) => {
            assert_eq!(error, AuthError::PermissionDenied.into());
            true
        }
    };
    if !is_inverted {
        let may = model.may(user, false, &request.key, &request.range_end);
        assert_eq!(is_refused, !may, "{user}: {request:?}");
    }
    seen.reads += usize::from(!is_refused);
    for lease in [7, 8, -9] {
        for key in reader.lease_keys(lease).unwrap_or_default() {
            assert!(model.may(user, false, &key, b""), "{user} sees {key:?}");
        }
    }
}
