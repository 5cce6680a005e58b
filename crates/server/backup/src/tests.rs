//! Users and roles in snapshots and in the write-ahead log.

use crate::build_store::{Loader, RESIDENT_BYTES_MAX};
use crate::database::DatabaseFile;
use crate::database_values::DatabaseValues;
use crate::replay::{Header, replay, request};
use crate::snapshot_stream::{ClusterData, SnapshotPlan};
use crate::{Backup, BackupError, LoadOptions, auth};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use driftless::machine::{AppliedPosition, Batch, StateMachine as _};
use driftless_etcd_api as pb;
use driftless_etcd_files::bbolt::Database;
use driftless_etcd_files::schema::{self, Lease, RawAuth};
use driftless_etcd_files::wal::LogEntry;
use driftless_kv::auth::{Access, AuthCommand, Caller, PasswordHash, Permission, TokenKey};
use driftless_kv::{Command, PutRequest, RangeRequest, Store, StoreBuilder, Version};
use driftless_server_data::value_file;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

/// A value in the format of bcrypt.
const HASH: &str = "$2b$04$abcdefghijklmnopqrstuuXIJU3GPkGyJ4vMqXtYhBwF5CqSBwZCe";
const OLD_KEY: TokenKey = TokenKey([7; 32]);

fn apply(store: &mut Store, commands: &[Command]) {
    let root = Caller { user: "root".into(), revision: u64::MAX };
    for command in commands {
        let is_enabled = store.reader().auth().is_enabled();
        let commands = [command.encode_for(is_enabled.then_some(&root))];
        let through = AppliedPosition { term: 1, index: 1 };
        let replies = store.apply(&Batch { through, ..Batch::new(&commands) });
        driftless_kv::Reply::decode(&replies[0]).unwrap().0.unwrap();
    }
}

fn put(key: &'static str) -> Command {
    Command::Put(PutRequest { key: key.into(), value: "v".into(), ..PutRequest::default() })
}

/// Enabled authentication: `root`, a user `app` with permissions, and one without a password.
pub(crate) fn store_with_users(root_password: Option<&str>) -> Store {
    let mut store = Store::new();
    let user = |name: &str, password: Option<&str>| AuthCommand::AddUser {
        name: name.into(),
        password: password.map(|hash| PasswordHash(hash.into())),
    };
    let grant =
        |user: &str, role: &str| AuthCommand::GrantRole { user: user.into(), role: role.into() };
    let permit = |access, key: &'static str, range_end: &'static str| {
        let permission = Permission { access, key: key.into(), range_end: range_end.into() };
        AuthCommand::GrantPermission { role: "app".into(), permission }
    };
    let commands = [
        user("root", root_password),
        grant("root", "root"),
        AuthCommand::AddRole { name: "app".into() },
        AuthCommand::AddRole { name: "empty".into() },
        permit(Access::Write, "log/", "log0"),
        permit(Access::ReadWrite, "app/", "app0"),
        permit(Access::Read, "config", ""),
        user("app", root_password),
        grant("app", "app"),
        grant("app", "empty"),
        user("certificate", None),
        AuthCommand::Enable { token_key: OLD_KEY },
    ];
    apply(&mut store, &commands.map(Command::Auth));
    apply(&mut store, &[put("app/1"), put("other")]);
    store
}

/// The users and roles as etcd stores them.
fn raw(store: &Store) -> RawAuth {
    auth::buckets(&store.reader().auth(), &[])
}

/// The content of a snapshot file.
pub(crate) fn snapshot(store: &Store, cluster: &ClusterData) -> Vec<u8> {
    let mut plan = SnapshotPlan::new(store.reader().history(), cluster).unwrap();
    let mut stream = loop {
        match plan.step().unwrap() {
            ControlFlow::Continue(rest) => plan = rest,
            ControlFlow::Break(stream) => break stream,
        }
    };
    std::iter::from_fn(|| stream.next_part().unwrap()).flatten().collect()
}

fn load(store: &Store, token_seed: TokenKey) -> [Backup; 2] {
    let member = pb::Member { id: 1, name: "n1".into(), ..pb::Member::default() };
    let (cluster_id, members) = (5, vec![member]);
    let cluster =
        ClusterData { bootstrap_id: 0, cluster_id, members, applied_index: 9, term: 2, token_seed };
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), snapshot(store, &cluster)).unwrap();
    [(); 2].map(|()| Backup::of_snapshot(file.path(), &LoadOptions::default()).unwrap())
}

fn token_key(mut backup: Backup, cluster_id: u64) -> TokenKey {
    backup.set_token_key(cluster_id).unwrap();
    backup.store.reader().auth().token_key().unwrap()
}

#[test]
fn a_snapshot_keeps_users_and_roles() {
    let store = store_with_users(Some(HASH));
    let [backup, _] = load(&store, TokenKey([1; 32]));
    assert_eq!(raw(&backup.store), raw(&store));
    assert!(backup.is_authentication_enabled());
    assert_eq!((backup.user_count(), backup.key_count(), backup.lease_count()), (3, 2, 0));
    let table = backup.store.reader().auth();
    let user = |name: &str| table.user(name).unwrap();
    assert_eq!(user("app").password(), Some(&PasswordHash(HASH.into())));
    assert_eq!(user("certificate").password(), None);

    let read = |user: Option<&str>, key: &'static str| {
        let caller = |user: &str| Caller { user: user.into(), revision: table.revision() };
        let reader = backup.store.reader().with_caller(user.map(|user| Arc::new(caller(user))));
        reader.range(&RangeRequest { key: key.into(), ..RangeRequest::default() }).is_ok()
    };
    assert!(read(Some("app"), "app/1") && read(Some("root"), "other"));
    assert!(!read(Some("app"), "other") && !read(None, "app/1"));
}

/// The content is read while the checksum is computed.
#[test]
fn any_changed_byte_of_a_snapshot_is_reported_as_damage() {
    let member = pb::Member { id: 1, name: "n1".into(), ..pb::Member::default() };
    let (members, token_seed) = (vec![member], OLD_KEY);
    let cluster = ClusterData {
        bootstrap_id: 0,
        cluster_id: 5,
        members,
        applied_index: 9,
        term: 2,
        token_seed,
    };
    let whole = snapshot(&store_with_users(Some(HASH)), &cluster);
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut random = fastrand::Rng::with_seed(1);

    // Most bytes of the pages are unused zeros.
    let is_near_content = |at: &usize| whole[*at..].iter().take(8).any(|byte| *byte != 0);
    for at in (0..whole.len()).filter(is_near_content) {
        let mut changed = whole.clone();
        changed[at] ^= random.u8(1..);
        file.as_file().write_all_at(&changed, 0).unwrap();
        let loaded = Backup::of_snapshot(file.path(), &LoadOptions::default());
        assert!(matches!(loaded, Err(BackupError::Damaged(_))), "byte {at}");
    }
}

#[test]
fn disabled_authentication_stays_disabled() {
    let mut store = store_with_users(Some(HASH));
    apply(&mut store, &[Command::Auth(AuthCommand::Disable)]);
    let [mut backup, _] = load(&store, TokenKey([1; 32]));
    backup.set_token_key(1).unwrap();
    assert_eq!(raw(&backup.store), raw(&store));
    assert!(!backup.is_authentication_enabled() && backup.user_count() == 3);
    let [unused, _] = load(&Store::new(), TokenKey([1; 32]));
    assert_eq!(unused.store.reader().hash_all(), Store::new().reader().hash_all());
}

#[test]
fn members_that_are_restored_from_one_file_have_the_same_new_token_key() {
    for password in [Some(HASH), None] {
        let store = store_with_users(password);
        let [one, other] = load(&store, TokenKey([1; 32]));
        let key = token_key(one, 5);
        assert_eq!(key, token_key(other, 5));
        let [another_cluster, _] = load(&store, TokenKey([1; 32]));
        let [another_file, _] = load(&store, TokenKey([2; 32]));
        let other_keys = [
            token_key(another_cluster, 6),
            token_key(another_file, 5),
            OLD_KEY,
            auth::NO_TOKEN_KEY,
        ];
        assert!(!other_keys.contains(&key));
    }
}

#[test]
fn the_token_key_for_a_backup_of_etcd_needs_a_password() {
    let of_etcd = |password| {
        let mut builder = StoreBuilder::new();
        builder.set_auth(auth::table(&raw(&store_with_users(password))).unwrap());
        let [mut backup, _] = load(&Store::new(), TokenKey([1; 32]));
        (backup.store, backup.token_seed) = (builder.finish(1, 0), Bytes::new());
        backup
    };
    assert_eq!(token_key(of_etcd(Some(HASH)), 5), token_key(of_etcd(Some(HASH)), 5));
    for no_hash in [None, Some("")] {
        let refused = of_etcd(no_hash).set_token_key(5);
        assert!(matches!(refused, Err(BackupError::NoSecret)), "{refused:?}");
    }
}

#[test]
fn invalid_users_are_refused() {
    const NO_MESSAGE: Bytes = Bytes::from_static(b"\xff");
    let valid = raw(&store_with_users(Some(HASH)));
    let damaged = |change: fn(&mut RawAuth)| {
        let mut buckets = valid.clone();
        change(&mut buckets);
        auth::table(&buckets).unwrap_err().to_string()
    };
    assert!(damaged(|auth| auth.users[0].value = NO_MESSAGE).contains("a user is invalid"));
    assert!(damaged(|auth| auth.roles[0].value = NO_MESSAGE).contains("a role is invalid"));
    let revision = damaged(|auth| auth.state = RawAuth::state_entries(true, u64::MAX));
    assert!(revision.contains("the revision is invalid"));
}

/// An entry of etcd's log with a request of this user.
fn entry(number: u32, request: &impl Message, user: &str, auth_revision: u64) -> LogEntry {
    let header = Header { user: user.into(), auth_revision };
    let mut data = Vec::new();
    for (number, message) in
        [(request::HEADER, header.encode_to_vec()), (number, request.encode_to_vec())]
    {
        encode_key(number, WireType::LengthDelimited, &mut data);
        encode_varint(message.len() as u64, &mut data);
        data.extend(message);
    }
    LogEntry { data: data.into(), ..LogEntry::default() }
}

#[test]
fn the_log_of_etcd_changes_users_and_is_checked_like_in_etcd() {
    let add = |name: &str| pb::AuthUserAddRequest {
        name: name.into(),
        hashed_password: STANDARD.encode(HASH),
        ..pb::AuthUserAddRequest::default()
    };
    let grant = pb::AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() };
    let role = pb::AuthRoleAddRequest { name: "r".into() };
    let only_write = pb::Permission {
        perm_type: pb::PermissionType::Write as i32,
        key: "by ".into(),
        range_end: "bz".into(),
    };
    let permit = pb::AuthRoleGrantPermissionRequest { name: "r".into(), perm: Some(only_write) };
    let grant_r = pb::AuthUserGrantRoleRequest { user: "app".into(), role: "r".into() };
    let delete =
        |key: &'static str| pb::DeleteRangeRequest { key: key.into(), ..Default::default() };
    let put = |key: &'static str| pb::PutRequest { key: key.into(), ..pb::PutRequest::default() };
    let lease = pb::LeaseGrantRequest { id: 7, ttl: 60 };
    let entries = [
        entry(request::PUT, &put("open"), "", 0),
        entry(request::USER_ADD, &add("root"), "", 0),
        entry(request::USER_GRANT_ROLE, &grant, "", 0),
        // The auth revision is 3.
        entry(request::AUTH_ENABLE, &pb::AuthEnableRequest {}, "", 0),
        entry(request::PUT, &put("without a user"), "", 0),
        entry(request::PUT, &put("by root"), "root", 3),
        entry(request::USER_ADD, &add("app"), "root", 3),
        entry(request::PUT, &put("with an old revision"), "root", 3),
        entry(request::PUT, &put("without permission"), "app", 4),
        entry(request::ROLE_ADD, &role, "app", 4),
        // Changes of users may have an old revision.
        entry(request::ROLE_ADD, &role, "root", 3),
        entry(request::LEASE_GRANT, &lease, "", 0),
        entry(request::PUT, &put("by root, until it is deleted"), "root", 5),
        entry(request::ROLE_GRANT_PERMISSION, &permit, "root", 5),
        entry(request::USER_GRANT_ROLE, &grant_r, "root", 5),
        // In etcd, this user may delete keys that it may not read.
        entry(request::DELETE_RANGE, &delete("by root, until it is deleted"), "app", 7),
        entry(request::DELETE_RANGE, &delete("open"), "app", 7),
    ];
    let mut store = Store::new();
    replay(&mut store, &entries, &[]).unwrap();
    let root = Caller { user: "root".into(), revision: 7 };
    let reader = store.reader().with_caller(Some(Arc::new(root)));
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..RangeRequest::default() };
    let keys: Vec<_> = reader.range(&all).unwrap().kvs.into_iter().map(|kv| kv.key).collect();
    assert_eq!(keys, ["by root", "open"]);
    let table = reader.auth();
    assert!(table.is_enabled() && table.revision() == 7);
    assert_eq!(table.user("app").unwrap().password(), Some(&PasswordHash(HASH.into())));
    assert_eq!(table.role_names().collect::<Vec<_>>(), ["r"]);
    assert_eq!(reader.lease_ids().unwrap(), [7]);

    let revoke = entry(request::LEASE_REVOKE, &pb::LeaseRevokeRequest { id: 7 }, "", 0);
    let disable = entry(request::AUTH_DISABLE, &pb::AuthDisableRequest {}, "root", 7);
    replay(&mut store, &[revoke, disable], &[]).unwrap();
    assert!(!store.reader().auth().is_enabled());
    assert_eq!(store.reader().lease_ids().unwrap(), [0; 0]);

    let old = pb::AuthUserAddRequest { password: "p".into(), ..pb::AuthUserAddRequest::default() };
    let refused = replay(&mut store, &[entry(request::USER_ADD, &old, "", 0)], &[]);
    assert!(matches!(refused, Err(BackupError::Entry { .. })));
}

#[test]
fn only_driftless_reads_the_remaining_time_of_a_lease() {
    let mut builder = StoreBuilder::new();
    builder.add_lease(7, 30, Some(6)).unwrap();
    let store = builder.finish(1, 0);
    let token_seed = TokenKey([1; 32]);
    let cluster = ClusterData {
        bootstrap_id: 0,
        cluster_id: 5,
        members: Vec::new(),
        applied_index: 9,
        term: 2,
        token_seed,
    };
    let database = Database::open(snapshot(&store, &cluster)).unwrap();
    // etcd would renew the lease to a remaining time.
    assert_eq!(schema::leases(&database).unwrap(), [Lease { id: 7, ttl: 30, remaining_ttl: 0 }]);
    let [backup, _] = load(&store, token_seed);
    assert_eq!(backup.reader().lease(7).unwrap().expiry_ms, Some(6000));
}

#[test]
fn a_large_snapshot_is_planned_in_steps_and_its_values_are_not_held_in_memory() {
    const VALUE_BYTES: usize = 200_000;
    let mut store = Store::new();
    let put = |n: u8| {
        let (key, value) = (vec![n].into(), vec![n; VALUE_BYTES].into());
        Command::Put(PutRequest { key, value, ..PutRequest::default() })
    };
    apply(&mut store, &(1..=80).map(put).collect::<Vec<_>>());
    let token_seed = TokenKey([1; 32]);
    let cluster = ClusterData {
        bootstrap_id: 0,
        cluster_id: 5,
        members: Vec::new(),
        applied_index: 9,
        term: 2,
        token_seed,
    };
    let plan = SnapshotPlan::new(store.reader().history(), &cluster).unwrap();
    assert!(plan.step().unwrap().is_continue());
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), snapshot(&store, &cluster)).unwrap();
    let restored = Backup::of_snapshot(file.path(), &LoadOptions::default()).unwrap().reader();
    assert!(restored.resident_value_bytes() < 50 * VALUE_BYTES as u64);
    assert_eq!(restored.hash_all(), store.reader().hash_all());
}

/// The histories have deletions, empty and large values, and one has a compaction.
#[test]
fn values_that_stay_in_the_database_are_those_of_the_original_store() {
    let bytes_of = |store: &mut Store| {
        let (mut frozen, mut bytes) = (store.snapshot(), Vec::new());
        loop {
            let before = bytes.len();
            frozen.read_chunk(1 << 20, &mut bytes).unwrap();
            if bytes.len() == before {
                return bytes;
            }
        }
    };
    for seed in 0..2 {
        let mut random = fastrand::Rng::with_seed(seed);
        let content: Vec<u8> = std::iter::repeat_with(|| random.u8(..)).take(1 << 18).collect();
        let (mut builder, mut created) = (StoreBuilder::new(), [(0, 0); 1 << 10]);
        for revision in 2..2_500 {
            let number = random.usize(..created.len());
            let (create_revision, version) = match created[number] {
                (_, 0) => (revision, 1),
                _ if random.u8(..) < 30 => (0, 0),
                (create_revision, version) => (create_revision, version + 1),
            };
            created[number] = (create_revision, version);
            let length_max = [0, 20, 300, 5_000, 1 << 17][random.usize(..5)];
            let value = &content[random.usize(..1 << 17)..][..random.usize(..=length_max)];
            let (key, value) = (&number.to_be_bytes()[..], (version > 0).then_some(value));
            let (sub_revision, lease) = (0, 0);
            let change =
                Version { revision, sub_revision, key, value, create_revision, version, lease };
            builder.add_change(&change).unwrap();
        }
        let mut original = builder.finish(0, seed as i64 * 1_400);
        let token_seed = TokenKey([1; 32]);
        let cluster = ClusterData {
            bootstrap_id: 0,
            cluster_id: 5,
            members: vec![],
            applied_index: 9,
            term: 2,
            token_seed,
        };
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), snapshot(&original, &cluster)).unwrap();

        // No temporary file can be created in this directory.
        let database = DatabaseFile::unverified(file.path()).unwrap();
        let in_place = Some(DatabaseValues::new(database.file(), database.file()));
        let loader =
            Loader::checked(&database, in_place, &value_file::temporary(file.path())).unwrap();
        let mut loaded = loader.finish(0).unwrap();
        assert!(loaded.snapshot_bytes() > 2 * RESIDENT_BYTES_MAX as u64, "seed {seed}");
        assert!(loaded.reader().resident_value_bytes() <= RESIDENT_BYTES_MAX as u64, "seed {seed}");
        assert!(bytes_of(&mut loaded.store) == bytes_of(&mut original), "seed {seed}");
    }
}
