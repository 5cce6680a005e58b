//! A naive model of a cluster: each state that it had, in order.

use driftless_kv::auth::Caller;
use driftless_kv::{RangeRequest, Reader};
use fastrand::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(super) enum Operation {
    Put { key: String, value: Vec<u8>, lease: i64 },
    DeletePrefix(String),
    Grant { id: i64, ttl: i64 },
    Revoke(i64),
    AddUser(String),
    GrantRoot,
    DeleteUser(String),
    EnableAuth,
    DisableAuth,
    Compact(i64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Key {
    pub(super) value: Vec<u8>,
    pub(super) create_revision: i64,
    pub(super) mod_revision: i64,
    pub(super) version: i64,
    pub(super) lease: i64,
}

#[derive(Clone, Debug, Default, Eq)]
pub(super) struct Users {
    pub(super) names: BTreeSet<String>,
    pub(super) is_enabled: bool,
    pub(super) revision: u64,
}

/// A backup saves no snapshot for changes that cancel each other out, so it may restore an earlier revision of the users.
impl PartialEq for Users {
    fn eq(&self, other: &Self) -> bool {
        (&self.names, self.is_enabled) == (&other.names, other.is_enabled)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct State {
    pub(super) revision: i64,
    pub(super) keys: BTreeMap<String, Key>,
    /// Their TTLs.
    pub(super) leases: BTreeMap<i64, i64>,
    pub(super) users: Users,
}

#[derive(Clone)]
pub(super) struct Model {
    pub(super) states: Vec<State>,
    pub(super) compact_revision: i64,
}

impl Model {
    pub(super) fn new() -> Self {
        let users = Users { revision: 1, ..Users::default() };
        Self { states: vec![State { revision: 1, users, ..State::default() }], compact_revision: 0 }
    }

    /// The first operations of each history.
    pub(super) fn add_root() -> [Operation; 2] {
        [Operation::AddUser("root".to_owned()), Operation::GrantRoot]
    }

    pub(super) fn now(&self) -> &State {
        self.states.last().unwrap()
    }

    /// A random operation that succeeds, except a compaction.
    pub(super) fn choose(&self, random: &mut Rng) -> Operation {
        let lease = random.choice(self.now().leases.keys()).copied();
        match (random.u8(..20), lease) {
            (0..2, _) => Operation::DeletePrefix(format!("k{}", random.u8(..4))),
            (2..4, _) => Operation::Grant { id: random.i64(1..), ttl: random.i64(600..900) },
            (4, Some(id)) => Operation::Revoke(id),
            (5, _) => self.choose_for_users(random),
            (kind, lease) => Operation::Put {
                key: format!("k{}{}", random.u8(..4), random.u8(..3)),
                // Zeros look like an incomplete write.
                value: vec![random.u8(..3); if kind == 6 { 1500 } else { random.usize(..40) }],
                lease: lease.filter(|_| kind > 15).unwrap_or(0),
            },
        }
    }

    pub(super) fn choose_for_users(&self, random: &mut Rng) -> Operation {
        let (users, name) = (&self.now().users, format!("user{}", random.u8(..2)));
        match (random.bool(), users.is_enabled) {
            (true, true) => Operation::DisableAuth,
            (true, false) => Operation::EnableAuth,
            _ if users.names.contains(&name) => Operation::DeleteUser(name),
            _ => Operation::AddUser(name),
        }
    }

    pub(super) fn apply(&mut self, operation: &Operation) {
        let mut state = self.now().clone();
        let (next, users) = (state.revision + 1, &mut state.users);
        match operation.clone() {
            Operation::Put { key, value, lease } => {
                let old = state.keys.get(&key).map(|old| (old.create_revision, old.version));
                let (create_revision, version) = old.unwrap_or((next, 0));
                let version = version + 1;
                state.keys.insert(
                    key,
                    Key { value, create_revision, mod_revision: next, version, lease },
                );
            }
            Operation::DeletePrefix(prefix) => {
                state.keys.retain(|key, _| !key.starts_with(&prefix));
            }
            Operation::Grant { id, ttl } => drop(state.leases.insert(id, ttl)),
            Operation::Revoke(id) => {
                state.leases.remove(&id);
                state.keys.retain(|_, key| key.lease != id);
            }
            Operation::AddUser(name) => users.revision += u64::from(users.names.insert(name)),
            Operation::GrantRoot => users.revision += 1,
            Operation::DeleteUser(name) => users.revision += u64::from(users.names.remove(&name)),
            Operation::EnableAuth => users.is_enabled = true,
            Operation::DisableAuth => {
                (users.is_enabled, users.revision) = (false, users.revision + 1);
            }
            Operation::Compact(revision) => self.compact_revision = revision,
        }
        if state.keys != self.now().keys {
            state.revision = next;
        }
        self.states.push(state);
    }

    /// Checks that a store has the last state, and its history.
    #[track_caller]
    pub(super) fn assert_is_now(&self, store: &Reader) {
        assert_eq!(&state_of(store), self.now());
        assert_eq!(store.compact_revision().max(0), self.compact_revision);
        self.assert_had(store);
    }

    /// Checks that the cluster had the keys and users of a store at the same time, and the same history.
    /// Leases without keys may be those of another time.
    #[track_caller]
    pub(super) fn assert_had(&self, store: &Reader) {
        let found = state_of(store);
        let at = |revision| self.states.iter().filter(move |state| state.revision == revision);
        let users: Vec<_> = at(found.revision).map(|state| &state.users).collect();
        assert!(
            users.contains(&&found.users),
            "{:?} at {}: {users:?}",
            found.users,
            found.revision
        );
        for revision in store.compact_revision().max(1)..=found.revision {
            assert_eq!(
                keys_of(store, revision),
                at(revision).next().unwrap().keys,
                "at {revision}"
            );
        }
        for (id, ttl) in &found.leases {
            let granted = self.states.iter().find_map(|state| state.leases.get(id));
            // A lease has 60 seconds if it ended before a backup could ask for its TTL.
            assert!(
                granted == Some(ttl) || *ttl == 60 && !self.now().leases.contains_key(id),
                "{id}"
            );
        }
    }
}

pub(super) fn state_of(store: &Reader) -> State {
    let (history, auth) = (store.history(), store.auth());
    let names = auth.user_names().map(str::to_owned).collect();
    State {
        revision: store.revision(),
        keys: keys_of(store, 0),
        leases: history.leases().0.iter().map(|lease| (lease.grant.id, lease.ttl)).collect(),
        users: Users { names, is_enabled: auth.is_enabled(), revision: auth.revision() },
    }
}

fn keys_of(store: &Reader, revision: i64) -> BTreeMap<String, Key> {
    let root = Caller { user: "root".to_owned(), revision: u64::MAX };
    let all =
        RangeRequest { key: "\0".into(), range_end: "\0".into(), revision, ..Default::default() };
    let kvs = store.with_caller(Some(Arc::new(root))).range(&all).unwrap().kvs.into_iter();
    kvs.map(|kv| {
        let driftless_kv::KeyValue { create_revision, mod_revision, version, lease, .. } = kv;
        let key = Key { value: kv.value.to_vec(), create_revision, mod_revision, version, lease };
        (String::from_utf8(kv.key.to_vec()).unwrap(), key)
    })
    .collect()
}
