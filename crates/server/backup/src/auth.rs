//! Users and roles in etcd's format.
//!
//! The buckets contain everything except the key for tokens of the type `simple`, because etcd has none.
//! All members that are restored from the same file need the same secret key. So each derives it from
//! the secrets in the file ([`token_key`]). The first start replaces that key before it serves.

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use driftless_etcd_api as pb;
use driftless_etcd_api::store;
use driftless_etcd_files::bbolt::Entry;
use driftless_etcd_files::schema::{AUTH, AUTH_ROLES, AUTH_USERS, RawAuth, SchemaError};
use driftless_kv::auth::{AuthTable, PasswordHash, TokenKey, User, UserData};
use prost::Message;

/// An entry of Driftless in the bucket `auth`, which etcd ignores: a random number, new for each
/// snapshot.
const TOKEN_SEED: &str = "driftlessTokenSeed";

/// The key for tokens in a store that is not complete yet. It never signs any.
pub(crate) const NO_TOKEN_KEY: TokenKey = TokenKey([0; 32]);

/// `authpb.User`. etcd defines the name and the password as bytes, but both are text.
#[derive(Clone, PartialEq, Eq, Message)]
struct RawUser {
    #[prost(string, tag = "1")]
    name: String,
    /// A hash by bcrypt.
    #[prost(string, tag = "2")]
    password: String,
    #[prost(string, repeated, tag = "3")]
    roles: Vec<String>,
    #[prost(message, optional, tag = "4")]
    options: Option<pb::UserAddOptions>,
}

/// `authpb.Role`.
#[derive(Clone, PartialEq, Eq, Message)]
struct RawRole {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    permissions: Vec<pb::Permission>,
}

/// The buckets for these users and roles. `token_seed` is a new random number.
pub(crate) fn buckets(table: &AuthTable, token_seed: &[u8]) -> RawAuth {
    let entry = |name: &str, message: Vec<u8>| {
        let (key, value) = (name.to_owned().into(), message.into());
        Entry { key, value }
    };
    let user = |(name, user): (&str, &User)| {
        let password = user.password().map(|hash| hash.0.clone());
        let options = Some(pb::UserAddOptions { no_password: password.is_none() });
        let roles = user.roles().map(str::to_owned).collect();
        let password = password.unwrap_or_default();
        entry(name, RawUser { name: name.to_owned(), password, roles, options }.encode_to_vec())
    };
    let mut state = RawAuth::state_entries(table.is_enabled(), table.revision());
    if table.is_enabled() && !token_seed.is_empty() {
        state.push(entry(TOKEN_SEED, token_seed.to_vec()));
    }
    let roles = table.roles().map(|(name, permissions)| {
        let permissions = permissions.iter().cloned().map(store::permission).collect();
        entry(name, RawRole { name: name.to_owned(), permissions }.encode_to_vec())
    });
    RawAuth { state, users: table.users().map(user).collect(), roles: roles.collect() }
}

/// Reads the users and roles. If authentication is enabled, the table has [`NO_TOKEN_KEY`].
pub(crate) fn table(buckets: &RawAuth) -> Result<AuthTable, SchemaError> {
    let user = |entry: &Entry| {
        let RawUser { name, password, roles, options } = RawUser::decode(&*entry.value).ok()?;
        let has_password = !options.is_some_and(|options| options.no_password);
        let password = has_password.then_some(PasswordHash(password));
        Some(UserData { name, password, roles: roles.into_iter().collect() })
    };
    let role = |entry: &Entry| {
        let RawRole { name, permissions } = RawRole::decode(&*entry.value).ok()?;
        let permissions = permissions.into_iter().map(store::key_permission);
        Some((name, permissions.collect::<Option<_>>()?))
    };
    let invalid = |bucket, what| SchemaError::Invalid { bucket, what };
    let users: Option<Vec<_>> = buckets.users.iter().map(user).collect();
    let roles: Option<Vec<_>> = buckets.roles.iter().map(role).collect();
    let revision = buckets.revision();
    if revision > u64::MAX / 2 {
        return Err(invalid(AUTH, "the revision"));
    }
    Ok(AuthTable::new(
        revision,
        buckets.is_enabled().then_some(NO_TOKEN_KEY),
        users.ok_or(invalid(AUTH_USERS, "a user"))?,
        roles.ok_or(invalid(AUTH_ROLES, "a role"))?,
    ))
}

/// The random number of a snapshot by Driftless; otherwise empty.
pub(crate) fn token_seed(buckets: &RawAuth) -> Bytes {
    buckets.state_entry(TOKEN_SEED).cloned().unwrap_or_default()
}

/// The key with which the members of a restored cluster sign tokens. `None` if the file contains no
/// secret from which it could be derived.
///
/// It is a hash of the users, the roles and the cluster ID. It cannot be guessed without the file,
/// because the input contains the random number of the snapshot, or the random salt in the hash of a
/// password. Clusters with different IDs have different keys.
pub(crate) fn token_key(table: &AuthTable, token_seed: &[u8], cluster_id: u64) -> Option<TokenKey> {
    let has_salt = |(_, user): (&str, &User)| {
        user.password().is_some_and(|hash| hash.0.parse::<bcrypt::HashParts>().is_ok())
    };
    if token_seed.is_empty() && !table.users().any(has_salt) {
        return None;
    }
    let RawAuth { state, users, roles } = buckets(table, token_seed);
    let mut input = b"driftless: key for tokens of a restored cluster".to_vec();
    input.extend(cluster_id.to_be_bytes());
    for bucket in [state, users, roles] {
        input.extend((bucket.len() as u64).to_be_bytes());
        for bytes in bucket.iter().flat_map(|entry| [&entry.key, &entry.value]) {
            input.extend((bytes.len() as u64).to_be_bytes());
            input.extend_from_slice(bytes);
        }
    }
    let hash = digest(&SHA256, &input);
    Some(TokenKey(hash.as_ref().try_into().expect("SHA-256 has 32 bytes")))
}
