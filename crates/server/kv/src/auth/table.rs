//! The replicated users and roles, and the commands that change them.
//!
//! The rules and the order of the errors are etcd's (`server/auth/store.go`).

use super::command::{
    AuthCommand, PasswordHash, Permission, TokenKey, decode_password, encode_password,
};
use super::error::AuthError;
use super::key_set::KeySet;
use crate::encoding::{DecodeError, Decoder, Encoder};
use crate::key_value::RangeEnd;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

/// The user and the role that may do everything.
const ROOT: &str = "root";

/// The auth revision of a new store, as in etcd.
const FIRST_REVISION: u64 = 1;

/// All users and roles.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AuthTable {
    /// Set while authentication is enabled.
    token_key: Option<TokenKey>,
    revision: u64,
    users: BTreeMap<String, Arc<User>>,
    roles: BTreeMap<String, Arc<Role>>,
    /// Each role with each user that has it. Derived from `users`.
    holders: BTreeSet<(String, String)>,
}

/// A user.
#[derive(Clone, Debug)]
pub struct User {
    password: Option<PasswordHash>,
    roles: BTreeSet<String>,
    /// The auth revision at which it was created, or its password was last changed.
    since: u64,
    /// The keys of all roles together. Determined when they are first needed, and not replicated.
    keys: OnceLock<KeyRights>,
}

/// A user of another database, for [`AuthTable::new`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserData {
    /// The name.
    pub name: String,
    /// The hash of the password. `None`: the user is authenticated only by a certificate.
    pub password: Option<PasswordHash>,
    /// The names of the roles.
    pub roles: BTreeSet<String>,
}

/// A role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Role {
    /// In the order of their keys.
    permissions: Vec<Permission>,
}

/// The keys that a user may read and write.
#[derive(Clone, Debug)]
pub(crate) struct KeyRights {
    pub(crate) read: KeySet,
    pub(crate) write: KeySet,
}

/// The table in the state of the store.
#[derive(Default)]
pub(crate) struct AuthState {
    /// Shared with readers and snapshots.
    pub(crate) table: Arc<AuthTable>,
    /// See [`Reader::auth_epoch`](crate::Reader::auth_epoch).
    pub(crate) epoch: Arc<AtomicU64>,
}

impl Default for AuthTable {
    fn default() -> Self {
        Self {
            token_key: None,
            revision: FIRST_REVISION,
            users: BTreeMap::new(),
            roles: BTreeMap::new(),
            holders: BTreeSet::new(),
        }
    }
}

impl AuthState {
    pub(crate) fn apply(&mut self, command: AuthCommand) -> Result<(), AuthError> {
        Arc::make_mut(&mut self.table).apply(command)?;
        self.publish();
        Ok(())
    }

    /// Publishes the epoch. To be called before the lock of the state is released, so that a reader of
    /// later data also finds the new epoch.
    pub(crate) fn publish(&self) {
        let epoch = if self.table.is_enabled() { self.table.revision } else { 0 };
        self.epoch.store(epoch, Ordering::Release);
    }
}

impl AuthTable {
    /// The table of another database. `token_key` is set if authentication is enabled there.
    ///
    /// Credentials from before `revision` are not valid.
    pub fn new(
        revision: u64,
        token_key: Option<TokenKey>,
        users: impl IntoIterator<Item = UserData>,
        roles: impl IntoIterator<Item = (String, Vec<Permission>)>,
    ) -> Self {
        let role = |(name, mut permissions): (String, Vec<Permission>)| {
            permissions.sort_by(|one, other| one.key.cmp(&other.key));
            (name, Arc::new(Role { permissions }))
        };
        let roles: BTreeMap<_, _> = roles.into_iter().map(role).collect();
        let mut users = users.into_iter().peekable();
        // The first revision is that of a table without any change.
        let has_changed = token_key.is_some() || !roles.is_empty() || users.peek().is_some();
        let revision = revision.max(FIRST_REVISION + u64::from(has_changed));
        let user = |UserData { name, password, roles }: UserData| {
            (name, Arc::new(User { password, roles, since: revision, keys: OnceLock::new() }))
        };
        let users = users.map(user).collect();
        Self { token_key, revision, holders: holders(&users), users, roles }
    }

    /// Whether authentication is enabled.
    pub fn is_enabled(&self) -> bool {
        self.token_key.is_some()
    }

    /// The auth revision: the number of changes, with the first one being 2.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The key with which the members sign tokens, while authentication is enabled.
    pub fn token_key(&self) -> Option<TokenKey> {
        self.token_key
    }

    /// All users with their names, in order.
    pub fn users(&self) -> impl Iterator<Item = (&str, &User)> {
        self.users.iter().map(|(name, user)| (&**name, &**user))
    }

    /// All roles with their names, in order, and the permissions that they were granted.
    pub fn roles(&self) -> impl Iterator<Item = (&str, &[Permission])> {
        self.roles.iter().map(|(name, role)| (&**name, &role.permissions[..]))
    }

    /// The names of all users, in order.
    pub fn user_names(&self) -> impl Iterator<Item = &str> {
        self.users.keys().map(String::as_str)
    }

    /// The names of all roles, in order.
    pub fn role_names(&self) -> impl Iterator<Item = &str> {
        self.roles.keys().map(String::as_str)
    }

    /// The user with this name.
    pub fn user(&self, name: &str) -> Result<&User, AuthError> {
        self.users.get(name).map(|user| &**user).ok_or(AuthError::UserNotFound)
    }

    /// The permissions of a role, in the order of their keys. Those of `root` are all.
    pub fn permissions(&self, role: &str) -> Result<Vec<Permission>, AuthError> {
        let permissions = &self.role(role)?.permissions;
        if role == ROOT {
            let access = super::Access::ReadWrite;
            let range_end = bytes::Bytes::from_static(b"\0");
            return Ok(vec![Permission { access, range_end, ..Permission::default() }]);
        }
        Ok(permissions.clone())
    }

    fn role(&self, name: &str) -> Result<&Role, AuthError> {
        self.roles.get(name).map(|role| &**role).ok_or(AuthError::RoleNotFound)
    }

    /// Whether nothing was ever changed, as in stores of programs without authentication.
    pub(crate) fn is_unused(&self) -> bool {
        self.revision == FIRST_REVISION && !self.is_enabled()
    }

    /// Whether the user has a permission to write keys that no permission lets it read.
    pub fn has_write_only_keys(&self, user: &User) -> bool {
        let readable = &self.key_rights(user).read;
        let roles = user.roles.iter().filter_map(|role| self.roles.get(role));
        let is_unreadable = |permission: &Permission| {
            !readable.contains(&permission.key, RangeEnd::from_range_end(&permission.range_end))
        };
        !user.is_root() && roles.flat_map(|role| &role.permissions).any(is_unreadable)
    }

    pub(crate) fn key_rights<'a>(&self, user: &'a User) -> &'a KeyRights {
        user.keys.get_or_init(|| {
            let roles = || user.roles.iter().filter_map(|role| self.roles.get(role));
            let ranges = |allows: fn(&Permission) -> bool| {
                let permissions = roles().flat_map(|role| &role.permissions);
                let allowed = permissions.filter(move |permission| allows(permission));
                KeySet::union(allowed.map(|allowed| (&allowed.key[..], &allowed.range_end[..])))
            };
            KeyRights {
                read: ranges(|permission| permission.access.reads()),
                write: ranges(|permission| permission.access.writes()),
            }
        })
    }

    fn apply(&mut self, command: AuthCommand) -> Result<(), AuthError> {
        match command {
            AuthCommand::Enable { token_key } => return self.enable(token_key),
            AuthCommand::Disable if !self.is_enabled() => return Ok(()),
            AuthCommand::Disable => self.token_key = None,
            AuthCommand::AddUser { name, password } => self.add_user(name, password)?,
            AuthCommand::DeleteUser { name } => {
                if self.is_enabled() && name == ROOT {
                    return Err(AuthError::InvalidManagement);
                }
                for role in &self.users.remove(&name).ok_or(AuthError::UserNotFound)?.roles {
                    self.holders.remove(&(role.clone(), name.clone()));
                }
            }
            AuthCommand::ChangePassword { name, password } => {
                let since = self.revision + 1;
                let user = self.user_mut(&name)?;
                // As in etcd, a user without a password does not get one.
                if user.password.is_some() {
                    user.password = Some(password);
                }
                user.since = since;
            }
            AuthCommand::GrantRole { user: name, role } => {
                self.user(&name)?;
                if role != ROOT {
                    self.role(&role)?;
                }
                let user = self.user_mut(&name)?;
                if !user.roles.insert(role.clone()) {
                    return Ok(());
                }
                user.keys = OnceLock::new();
                self.holders.insert((role, name));
            }
            AuthCommand::RevokeRole { user: name, role } => {
                if self.is_enabled() && name == ROOT && role == ROOT {
                    return Err(AuthError::InvalidManagement);
                }
                let user = self.user_mut(&name)?;
                if !user.roles.remove(&role) {
                    return Err(AuthError::RoleNotGranted);
                }
                user.keys = OnceLock::new();
                self.holders.remove(&(role, name));
            }
            AuthCommand::AddRole { name } => {
                if name.is_empty() {
                    return Err(AuthError::RoleEmpty);
                }
                if self.roles.contains_key(&name) {
                    return Err(AuthError::RoleExists);
                }
                self.roles.insert(name, Arc::default());
            }
            AuthCommand::DeleteRole { name } => self.delete_role(&name)?,
            AuthCommand::GrantPermission { role, permission } => {
                self.grant_permission(&role, permission)?;
            }
            AuthCommand::RevokePermission { role, key, range_end } => {
                let permissions = &mut self.role_mut(&role)?.permissions;
                let is_revoked = |known: &mut Permission| known.range_end == range_end;
                if permissions.extract_if(with_key(permissions, &key), is_revoked).count() == 0 {
                    return Err(AuthError::PermissionNotGranted);
                }
                self.forget_rights(&role);
            }
        }
        self.revision += 1;
        Ok(())
    }

    /// Replaces the key for tokens, if authentication is enabled.
    pub fn replace_token_key(&mut self, token_key: TokenKey) {
        self.token_key = self.token_key.map(|_| token_key);
    }

    /// Only credentials from the current auth revision on are valid, as in [`AuthTable::new`].
    pub(crate) fn invalidate_credentials(&mut self) {
        for user in self.users.values_mut() {
            Arc::make_mut(user).since = self.revision;
        }
    }

    fn enable(&mut self, token_key: TokenKey) -> Result<(), AuthError> {
        if self.is_enabled() {
            return Ok(());
        }
        let root = self.users.get(ROOT).ok_or(AuthError::RootUserNotFound)?;
        if !root.is_root() {
            return Err(AuthError::RootRoleNotGranted);
        }
        self.token_key = Some(token_key);
        Ok(())
    }

    fn add_user(&mut self, name: String, password: Option<PasswordHash>) -> Result<(), AuthError> {
        if name.is_empty() {
            return Err(AuthError::UserEmpty);
        }
        if self.users.contains_key(&name) {
            return Err(AuthError::UserExists);
        }
        let (roles, keys) = (BTreeSet::new(), OnceLock::new());
        let user = User { password, roles, since: self.revision + 1, keys };
        self.users.insert(name, Arc::new(user));
        Ok(())
    }

    fn delete_role(&mut self, name: &str) -> Result<(), AuthError> {
        if self.is_enabled() && name == ROOT {
            return Err(AuthError::InvalidManagement);
        }
        self.roles.remove(name).ok_or(AuthError::RoleNotFound)?;
        for holder in self.holders_of(name) {
            let user = self.user_mut(&holder)?;
            user.roles.remove(name);
            user.keys = OnceLock::new();
            self.holders.remove(&(name.to_owned(), holder));
        }
        Ok(())
    }

    fn grant_permission(&mut self, role: &str, permission: Permission) -> Result<(), AuthError> {
        let Permission { key, range_end, .. } = &permission;
        let is_range = match RangeEnd::from_range_end(range_end) {
            RangeEnd::Point | RangeEnd::Open => true,
            RangeEnd::Before(end) => &key[..] < end,
        };
        if key.is_empty() || !is_range {
            return Err(AuthError::InvalidManagement);
        }
        let permissions = &mut self.role_mut(role)?.permissions;
        let same_key = with_key(permissions, key);
        let same = |known: &&mut Permission| known.range_end == *range_end;
        if let Some(known) = permissions[same_key.clone()].iter_mut().find(same) {
            known.access = permission.access;
        } else {
            permissions.insert(same_key.end, permission);
        }
        self.forget_rights(role);
        Ok(())
    }

    /// The permissions of a role have changed.
    fn forget_rights(&mut self, role: &str) {
        for holder in self.holders_of(role) {
            if let Ok(user) = self.user_mut(&holder) {
                user.keys = OnceLock::new();
            }
        }
    }

    fn holders_of(&self, role: &str) -> Vec<String> {
        let from_first = self.holders.range((role.to_owned(), String::new())..);
        from_first.take_while(|(held, _)| held == role).map(|(_, user)| user.clone()).collect()
    }

    fn user_mut(&mut self, name: &str) -> Result<&mut User, AuthError> {
        self.users.get_mut(name).map(Arc::make_mut).ok_or(AuthError::UserNotFound)
    }

    fn role_mut(&mut self, name: &str) -> Result<&mut Role, AuthError> {
        self.roles.get_mut(name).map(Arc::make_mut).ok_or(AuthError::RoleNotFound)
    }

    pub(crate) fn encode(&self, out: &mut Encoder) {
        out.u64(self.revision);
        out.u8(u8::from(self.is_enabled()));
        if let Some(token_key) = self.token_key {
            token_key.encode(out);
        }
        out.count(self.users.len());
        for (name, user) in &self.users {
            out.text(name);
            encode_password(out, user.password.as_ref());
            out.u64(user.since);
            out.count(user.roles.len());
            user.roles.iter().for_each(|role| out.text(role));
        }
        out.count(self.roles.len());
        for (name, role) in &self.roles {
            out.text(name);
            out.count(role.permissions.len());
            role.permissions.iter().for_each(|permission| permission.encode(out));
        }
    }

    pub(crate) fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let revision = input.u64()?;
        let token_key = if input.bool()? { Some(TokenKey::decode(input)?) } else { None };
        let users = input.list(|input| {
            let name = input.text()?;
            let (password, since) = (decode_password(input)?, input.u64()?);
            let roles = input.list(Decoder::text)?.into_iter().collect();
            Ok((name, Arc::new(User { password, roles, since, keys: OnceLock::new() })))
        })?;
        let roles = input.list(|input| {
            let (name, permissions) = (input.text()?, input.list(Permission::decode)?);
            Ok((name, Arc::new(Role { permissions })))
        })?;
        let (users, roles) = (users.into_iter().collect(), roles.into_iter().collect());
        Ok(Self { token_key, revision, holders: holders(&users), users, roles })
    }
}

fn holders(users: &BTreeMap<String, Arc<User>>) -> BTreeSet<(String, String)> {
    let pairs =
        users.iter().flat_map(|(name, user)| user.roles.iter().map(move |role| (role, name)));
    pairs.map(|(role, name)| (role.clone(), name.clone())).collect()
}

/// The positions of the permissions for this key, in a list that is sorted by key.
fn with_key(permissions: &[Permission], key: &[u8]) -> Range<usize> {
    permissions.partition_point(|it| it.key[..] < *key)
        ..permissions.partition_point(|it| it.key[..] <= *key)
}

impl PartialEq for User {
    fn eq(&self, other: &Self) -> bool {
        self.replicated() == other.replicated()
    }
}

impl Eq for User {}

impl Hash for User {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.replicated().hash(state);
    }
}

impl User {
    /// Everything but the derived keys.
    fn replicated(&self) -> (Option<&PasswordHash>, &BTreeSet<String>, u64) {
        (self.password.as_ref(), &self.roles, self.since)
    }

    /// The hash of its password. `None`: it is authenticated only by a certificate.
    pub fn password(&self) -> Option<&PasswordHash> {
        self.password.as_ref()
    }

    /// The names of its roles, in order.
    pub fn roles(&self) -> impl Iterator<Item = &str> {
        self.roles.iter().map(String::as_str)
    }

    /// Whether it has the role.
    pub fn has_role(&self, role: &str) -> bool {
        self.roles.contains(role)
    }

    /// Whether it may do everything.
    pub fn is_root(&self) -> bool {
        self.has_role(ROOT)
    }

    /// Credentials from before this auth revision are not valid.
    pub fn since(&self) -> u64 {
        self.since
    }
}
