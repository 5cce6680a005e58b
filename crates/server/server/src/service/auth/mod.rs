//! `etcdserverpb.Auth`, and the check of every call.
//!
//! `dispatch.rs` is the only entry for calls of clients. While authentication is enabled, it determines the
//! user from a token or a certificate, checks what [`requirement()`] returns for the method, and passes the
//! service a reader with the rights of this user. The reader refuses reads that the user may not make.
//! [`LocalMember::propose`] adds the user to each command, which the store checks when it applies it
//! (`driftless_kv::auth`).

mod anonymous;
mod passwords;
mod requirement;

pub(crate) use super::tokens::{Algorithm, KeyError};
pub(crate) use anonymous::Account;
pub(crate) use requirement::{Requirement, is_checked_again, requirement};

use super::tokens::{Tokens, new_token_key};
use crate::backend::Backend;
use crate::convert;
use crate::grpc::{AuthToken, Method, encode};
use crate::service::admission::ConnectionId;
use crate::service::call::{Call, decode, off_thread};
use crate::service::member::LocalMember;
use crate::service::member::mismatched;
use crate::status::{Code, Status};
use bytes::Bytes;
use driftless_etcd_api as pb;
use driftless_kv::auth::{AuthCommand, AuthError, AuthTable, Caller, TokenKey};
use driftless_kv::{Command, Reader, Response};
use passwords::Passwords;
use std::sync::Arc;

/// The version of the store that added authentication.
const STORE_VERSION: u32 = 2;

/// How much of a wrong user name is logged. Clients without a user can send long ones.
const LOGGED_CHARS_MAX: usize = 64;

/// The credentials that a client has presented for a call.
#[derive(Clone, Copy)]
pub(crate) struct Credentials<'a> {
    pub(crate) token: Option<&'a AuthToken>,
    /// The user of a call without a token: the common name in the certificate of the connection.
    pub(crate) certificate_user: Option<&'a str>,
}

/// The user of an open stream. A `simple` token ends when it is not used, and a stream uses it as long
/// as it is open. It still ends with the password, the user and authentication itself.
pub(crate) struct StreamUser {
    caller: Arc<Caller>,
    token_key: TokenKey,
}

/// The state of authentication besides the replicated users and roles.
pub(crate) struct Auth<B> {
    member: Arc<LocalMember<B>>,
    tokens: Arc<Tokens>,
    passwords: Passwords,
    accounts: Arc<anonymous::Accounts>,
}

impl<B: Backend> Auth<B> {
    pub(super) fn new(member: Arc<LocalMember<B>>) -> Self {
        Self {
            tokens: Arc::new(Tokens::new(member.limits().auth.tokens.clone())),
            passwords: Passwords::new(member.limits().auth.bcrypt_cost),
            accounts: Arc::default(),
            member,
        }
    }

    /// Checks whether a client may make this call. Returns a reader with its rights.
    pub(crate) async fn authorize(
        &self,
        requirement: Requirement,
        credentials: Credentials<'_>,
        call: Call,
    ) -> Result<Reader, Status> {
        if matches!(requirement, Requirement::Nothing | Requirement::KeysOfMessages) {
            // Without a user, the store refuses all commands and reads of keys.
            return Ok(self.member.backend().reader().clone());
        }
        let is_disabled = || self.member.backend().reader().auth_epoch() == 0;
        if let Some(token) = credentials.token
            && is_disabled()
            && !self.tokens.is_ineffective(token)
        {
            // Another member has issued the token, so this one may not know that authentication is
            // enabled.
            self.member.catch_up(call).await;
            if is_disabled() {
                self.tokens.set_ineffective(token);
            }
        }
        if let Ok(store) = self.try_authorize(requirement, credentials) {
            return Ok(store);
        }
        self.member.catch_up(call).await;
        let backend = self.member.backend();
        if credentials.token.is_some_and(|token| {
            self.token_user(token).is_none() && Tokens::is_genuine(token, &backend.reader().auth())
        }) {
            self.tokens.read_clock(backend, call.deadline).await;
        }
        self.try_authorize(requirement, credentials)
    }

    /// Checks whether a client may make this call in the current state of the store, without waiting.
    pub(crate) fn try_authorize(
        &self,
        requirement: Requirement,
        credentials: Credentials<'_>,
    ) -> Result<Reader, Status> {
        let table = self.member.backend().reader().auth();
        let caller = self.identify(credentials, &table)?;
        match requirement {
            Requirement::Nothing => {}
            Requirement::User => table.check_user(caller.as_deref())?,
            Requirement::Root => table.check_root(caller.as_deref())?,
            Requirement::Keys | Requirement::KeysOfMessages => {
                // As in etcd, this includes a later revision, as from before a restore.
                let is_old = |caller: &Arc<Caller>| caller.revision != table.revision();
                if self.tokens.end_with_changes() && caller.as_ref().is_some_and(is_old) {
                    return Err(AuthError::OldRevision.into());
                }
            }
        }
        Ok(self.member.backend().reader().with_caller(caller))
    }

    /// The user of a call. `None` if there is none, or while authentication is disabled.
    fn identify(
        &self,
        credentials: Credentials<'_>,
        table: &AuthTable,
    ) -> Result<Option<Arc<Caller>>, Status> {
        if !table.is_enabled() {
            return Ok(None);
        }
        if let Some(token) = credentials.token {
            let caller = self.tokens.verify(token, table);
            return caller.map(Some).ok_or(Status::INVALID_AUTH_TOKEN);
        }
        let caller =
            |name: &str| Arc::new(Caller { user: name.to_owned(), revision: table.revision() });
        Ok(credentials.certificate_user.map(caller))
    }

    /// The user of a token. `None` if it is invalid, or while authentication is disabled.
    pub(crate) fn token_user(&self, token: &AuthToken) -> Option<Arc<Caller>> {
        let credentials = Credentials { token: Some(token), certificate_user: None };
        self.identify(credentials, &self.member.backend().reader().auth()).ok().flatten()
    }

    /// The user of a stream that is opened with a valid `simple` token.
    pub(crate) fn stream_user(&self, credentials: Credentials<'_>) -> Option<StreamUser> {
        let token = credentials.token.filter(|_| !self.tokens.end_with_changes())?;
        let table = self.member.backend().reader().auth();
        let token_key = table.token_key()?;
        Some(StreamUser { caller: self.tokens.verify(token, &table)?, token_key })
    }

    /// Checks a watcher of these keys. Returns a reader for further checks while it is open.
    pub(crate) async fn authorize_watcher(
        &self,
        key: &[u8],
        range_end: &[u8],
        credentials: Credentials<'_>,
        stream_user: Option<&StreamUser>,
    ) -> Result<Reader, Status> {
        let call = self.member.message_call();
        let store = self.member.backend().reader();
        let stream_user = stream_user.filter(|user| {
            let table = store.auth();
            table.token_key() == Some(user.token_key)
                && table.check_user(Some(&user.caller)).is_ok()
        });
        let reader = match stream_user {
            Some(user) => store.with_caller(Some(Arc::clone(&user.caller))),
            None => self.authorize(Requirement::Keys, credentials, call).await?,
        };
        if reader.check_range(key, range_end).is_err() {
            self.member.catch_up(call).await;
            reader.check_range(key, range_end)?;
        }
        Ok(reader)
    }

    /// Handles a call of the Auth service. Returns the framed response.
    pub(crate) async fn answer_auth(
        &self,
        store: &Reader,
        method: Method,
        message: Bytes,
        connection: ConnectionId,
        call: Call,
    ) -> Result<Bytes, Status> {
        match method {
            Method::Authenticate => {
                self.authenticate(decode(message)?, connection, call).await.map(|m| encode(&m))
            }
            Method::AuthStatus => {
                let (table, header) = self.latest_users(call).await?;
                let (enabled, auth_revision) = (table.is_enabled(), table.revision());
                Ok(encode(&pb::AuthStatusResponse { header, enabled, auth_revision }))
            }
            Method::UserGet => {
                let request: pb::AuthUserGetRequest = decode(message)?;
                let (table, header) = self.latest_users(call).await?;
                let is_own = |caller: &Caller| caller.user == request.name;
                check_own(store, &table, is_own)?;
                let roles = table.user(&request.name)?.roles().map(str::to_owned).collect();
                Ok(encode(&pb::AuthRolesResponse { header, roles }))
            }
            Method::RoleGet => {
                let request: pb::AuthRoleGetRequest = decode(message)?;
                let (table, header) = self.latest_users(call).await?;
                let has_role = |caller: &Caller| {
                    table.user(&caller.user).is_ok_and(|u| u.has_role(&request.role))
                };
                check_own(store, &table, has_role)?;
                let perm = table
                    .permissions(&request.role)?
                    .into_iter()
                    .map(convert::permission)
                    .collect();
                Ok(encode(&pb::AuthRoleGetResponse { header, perm }))
            }
            Method::UserList => {
                let (table, header) = self.latest_users(call).await?;
                table.check_root(store.caller())?;
                let users = table.user_names().map(str::to_owned).collect();
                Ok(encode(&pb::AuthUserListResponse { header, users }))
            }
            Method::RoleList => {
                let (table, header) = self.latest_users(call).await?;
                table.check_root(store.caller())?;
                let roles = table.role_names().map(str::to_owned).collect();
                Ok(encode(&pb::AuthRolesResponse { header, roles }))
            }
            method => {
                self.member.wait_for_version(STORE_VERSION, call, Status::AUTH_NOT_AGREED).await?;
                let command = self.auth_command(method, message, connection, call).await?;
                match self.member.propose(store, &Command::Auth(command), call).await? {
                    Response::Auth { revision } => {
                        let header = Some(self.member.header(revision));
                        Ok(encode(&pb::AuthChangeResponse { header }))
                    }
                    other => Err(mismatched(&other)),
                }
            }
        }
    }

    /// The command for a call that changes users or roles. Passwords are hashed here, so that the log
    /// contains only hashes.
    async fn auth_command(
        &self,
        method: Method,
        message: Bytes,
        connection: ConnectionId,
        call: Call,
    ) -> Result<AuthCommand, Status> {
        let passwords = &self.passwords;
        Ok(match method {
            Method::AuthEnable => AuthCommand::Enable { token_key: new_token_key()? },
            Method::UserAdd => {
                let pb::AuthUserAddRequest { name, password, options, hashed_password } =
                    decode(message)?;
                check_name(&name)?;
                let has_password = !options.is_some_and(|options| options.no_password);
                let password = if has_password {
                    Some(passwords.hash(password, &hashed_password, connection, call).await?)
                } else {
                    None
                };
                AuthCommand::AddUser { name, password }
            }
            Method::UserChangePassword => {
                let pb::AuthUserChangePasswordRequest { name, password, hashed_password } =
                    decode(message)?;
                let password = passwords.hash(password, &hashed_password, connection, call).await?;
                AuthCommand::ChangePassword { name, password }
            }
            Method::RoleAdd => {
                let pb::AuthRoleAddRequest { name } = decode(message)?;
                check_name(&name)?;
                AuthCommand::AddRole { name }
            }
            other => return command_without_password(other, message),
        })
    }

    /// Checks a password, and returns a token.
    async fn authenticate(
        &self,
        request: pb::AuthenticateRequest,
        connection: ConnectionId,
        call: Call,
    ) -> Result<pb::AuthenticateResponse, Status> {
        self.member.barrier_for_operator(call).await?;
        let mut table = self.member.backend().reader().auth();
        loop {
            if !table.is_enabled() {
                return Err(Status::AUTH_NOT_ENABLED);
            }
            let hash = table.user(&request.name).ok().and_then(|user| user.password().cloned());
            // While it is held, a change of the users must copy all of them.
            drop(table);
            let password = request.password.clone();
            if !self.passwords.verify(password, hash.clone(), connection, call).await? {
                let name: String = request.name.chars().take(LOGGED_CHARS_MAX).collect();
                log::warn!("the authentication of user {name:?} failed");
                return Err(Status::AUTH_FAILED);
            }
            // The password may have changed meanwhile.
            table = self.member.backend().reader().auth();
            if table.user(&request.name).is_ok_and(|user| user.password() == hash.as_ref()) {
                break;
            }
        }
        self.tokens.read_clock(self.member.backend(), call.deadline).await;
        let tokens = Arc::clone(&self.tokens);
        let token = off_thread(move || tokens.issue(&request.name, &table)).await??;
        let header = Some(self.member.header(self.member.backend().reader().revision()));
        Ok(pb::AuthenticateResponse { header, token })
    }

    /// The users and roles after all confirmed changes, and a header for the response.
    async fn latest_users(
        &self,
        call: Call,
    ) -> Result<(Arc<AuthTable>, Option<pb::ResponseHeader>), Status> {
        self.member.read_barrier(call).await?;
        let reader = self.member.backend().reader();
        Ok((reader.auth(), Some(self.member.header(reader.revision()))))
    }
}

/// Users without the role `root` may only read what belongs to them.
fn check_own(
    store: &Reader,
    table: &AuthTable,
    is_own: impl FnOnce(&Caller) -> bool,
) -> Result<(), Status> {
    let caller = store.caller();
    match table.check_root(caller) {
        Err(AuthError::PermissionDenied) if caller.is_some_and(is_own) => Ok(()),
        checked => Ok(checked?),
    }
}

/// In a snapshot, the name of a user or a role is a key of etcd's database, which has at most 32 KiB.
fn check_name(name: &str) -> Result<(), Status> {
    const TOO_LONG: Status =
        Status::new(Code::InvalidArgument, "driftless: a name may have at most 32768 bytes");
    if name.len() > 32 << 10 { Err(TOO_LONG) } else { Ok(()) }
}

/// The command for a call that changes users or roles, if the call contains no password.
fn command_without_password(method: Method, message: Bytes) -> Result<AuthCommand, Status> {
    Ok(match method {
        Method::AuthDisable => AuthCommand::Disable,
        Method::UserDelete => {
            let pb::AuthUserDeleteRequest { name } = decode(message)?;
            AuthCommand::DeleteUser { name }
        }
        Method::UserGrantRole => {
            let pb::AuthUserGrantRoleRequest { user, role } = decode(message)?;
            AuthCommand::GrantRole { user, role }
        }
        Method::UserRevokeRole => {
            let pb::AuthUserRevokeRoleRequest { name, role } = decode(message)?;
            AuthCommand::RevokeRole { user: name, role }
        }
        Method::RoleAdd => {
            let pb::AuthRoleAddRequest { name } = decode(message)?;
            AuthCommand::AddRole { name }
        }
        Method::RoleDelete => {
            let pb::AuthRoleDeleteRequest { role } = decode(message)?;
            AuthCommand::DeleteRole { name: role }
        }
        Method::RoleGrantPermission => {
            let pb::AuthRoleGrantPermissionRequest { name, perm } = decode(message)?;
            let permission = perm.ok_or(Status::PERMISSION_NOT_GIVEN)?;
            let permission = convert::key_permission(permission)?;
            AuthCommand::GrantPermission { role: name, permission }
        }
        Method::RoleRevokePermission => {
            let pb::AuthRoleRevokePermissionRequest { role, key, range_end } = decode(message)?;
            AuthCommand::RevokePermission { role, key, range_end }
        }
        other => return Err(unimplemented(other)),
    })
}

/// The status of a call that this version does not support.
pub(super) fn unimplemented(method: Method) -> Status {
    Status::with(
        Code::Unimplemented,
        format!("driftless does not serve {}/{} yet", method.service(), method.name()),
    )
}
