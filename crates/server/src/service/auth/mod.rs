//! `etcdserverpb.Auth`, and the check of every call.
//!
//! [`Services::unary`] and [`Services::stream`] are the only entries for calls of clients. While
//! authentication is enabled, both determine the user from a token or a certificate, check what
//! [`requirement()`] returns for the method, and continue with services that have the rights of this user:
//! [`Services::reader`] refuses reads that the user may not make, and [`Services::propose`] adds the user
//! to each command, which the store checks when it applies it (`driftless_kv::auth`).

mod anonymous;
mod jwt;
mod parent;
mod passwords;
mod requirement;
mod tokens;

pub(crate) use anonymous::Account;
pub(crate) use jwt::{Algorithm, KeyError};
pub use parent::ParentToken;
pub(crate) use requirement::{Requirement, is_checked_again, requirement};
pub use tokens::{JwtKeys, TokenType};

use super::kv::mismatched;
use super::{Call, Services, decode, off_thread, unimplemented};
use crate::backend::Backend;
use crate::convert;
use crate::grpc::{AuthToken, Method, encode};
use crate::pb;
use crate::status::{Code, Status};
use bytes::Bytes;
use driftless_kv::auth::{AuthCommand, AuthError, AuthTable, Caller, TokenKey};
use driftless_kv::{Command, Reader, Response};
use passwords::Passwords;
use std::sync::Arc;
use std::time::Duration;
use tokens::Tokens;
use tokio::time::Instant;

/// The version of the store that added authentication.
const STORE_VERSION: u32 = 2;

/// How long a refused call waits for changes that this member has not applied.
const CATCH_UP_MAX: Duration = Duration::from_secs(1);

/// How much of a wrong user name is logged. Clients without a user can send long ones.
const LOGGED_CHARS_MAX: usize = 64;

/// How users are authenticated.
#[derive(Clone, Debug)]
pub struct AuthOptions {
    /// The type of the tokens.
    pub tokens: TokenType,
    /// The cost of hashing a password: each step doubles it.
    pub bcrypt_cost: u32,
    /// Whether the common name in the certificate of a client is its user.
    pub certificate_users: bool,
    /// The token of the parent process.
    pub parent_token: ParentToken,
}

impl Default for AuthOptions {
    fn default() -> Self {
        let (tokens, parent_token) = (TokenType::default(), ParentToken::default());
        Self { tokens, bcrypt_cost: 10, certificate_users: false, parent_token }
    }
}

/// What authentication needs besides the replicated users and roles.
pub(super) struct Authenticator {
    tokens: Arc<Tokens>,
    passwords: Passwords,
    accounts: Arc<anonymous::Accounts>,
}

impl Authenticator {
    pub(super) fn new(options: &AuthOptions) -> Self {
        Self {
            tokens: Arc::new(Tokens::new(options.tokens.clone())),
            passwords: Passwords::new(options.bcrypt_cost),
            accounts: Arc::default(),
        }
    }
}

impl<B: Backend> Services<B> {
    /// The same services without the user of a certificate. For the JSON gateway, as in etcd: browsers
    /// present certificates also for requests of other web pages.
    pub(crate) fn without_certificate_user(&self) -> Self {
        Self { certificate_user: None, ..self.clone() }
    }

    /// This member's store, with the rights of the user of the current call.
    pub(super) fn reader(&self) -> &Reader {
        self.user_reader.as_ref().unwrap_or_else(|| self.backend().reader())
    }

    /// Checks whether a client may make this call. Returns the services with its rights.
    pub(super) async fn authorize(
        &self,
        requirement: Requirement,
        token: Option<&AuthToken>,
        call: Call,
    ) -> Result<Self, Status> {
        if matches!(requirement, Requirement::Nothing | Requirement::KeysOfMessages) {
            // Without a user, the store refuses all commands and reads of keys.
            return Ok(self.clone());
        }
        let is_disabled = || self.backend().reader().auth_epoch() == 0;
        if let Some(token) = token
            && is_disabled()
            && !self.auth().tokens.is_ineffective(token)
        {
            // Another member has issued the token, so this one may not know that authentication is
            // enabled.
            self.catch_up(call).await;
            if is_disabled() {
                self.auth().tokens.set_ineffective(token);
            }
        }
        if let Ok(services) = self.try_authorize(requirement, token) {
            return Ok(services);
        }
        self.catch_up(call).await;
        self.try_authorize(requirement, token)
    }

    /// The same in the current state of the store, without waiting.
    pub(super) fn try_authorize(
        &self,
        requirement: Requirement,
        token: Option<&AuthToken>,
    ) -> Result<Self, Status> {
        let table = self.backend().reader().auth();
        let caller = self.identify(token, &table)?;
        match requirement {
            Requirement::Nothing => {}
            Requirement::User => table.check_user(caller.as_deref())?,
            Requirement::Root => table.check_root(caller.as_deref())?,
            Requirement::Keys | Requirement::KeysOfMessages => {
                // As in etcd, this includes a later revision, as from before a restore.
                let is_old = |caller: &Arc<Caller>| caller.revision != table.revision();
                if self.auth().tokens.end_with_changes() && caller.as_ref().is_some_and(is_old) {
                    return Err(AuthError::OldRevision.into());
                }
            }
        }
        let user_reader = Some(self.backend().reader().with_caller(caller));
        Ok(Self { user_reader, token: token.cloned(), ..self.clone() })
    }

    /// The user of a call. `None` if there is none, or while authentication is disabled.
    fn identify(
        &self,
        token: Option<&AuthToken>,
        table: &AuthTable,
    ) -> Result<Option<Arc<Caller>>, Status> {
        if !table.is_enabled() {
            return Ok(None);
        }
        if let Some(token) = token {
            let caller = self.auth().tokens.verify(token, table);
            return caller.map(Some).ok_or(Status::INVALID_AUTH_TOKEN);
        }
        let caller = |name: &Arc<str>| {
            Arc::new(Caller { user: name.to_string(), revision: table.revision() })
        };
        Ok(self.certificate_user.as_ref().map(caller))
    }

    /// The user of a token. `None` if it is invalid, or while authentication is disabled.
    pub(crate) fn token_user(&self, token: &AuthToken) -> Option<Arc<Caller>> {
        self.identify(Some(token), &self.backend().reader().auth()).ok().flatten()
    }

    /// Another member may have confirmed a change that allows the call, such as a new user. Without a
    /// majority, the call is decided by what this member knows.
    async fn catch_up(&self, call: Call) {
        let deadline = call.deadline.min(Instant::now() + CATCH_UP_MAX);
        let _ = self.backend().read_barrier(deadline).await;
    }

    /// Checks a watcher of these keys. Returns a reader for further checks while it is open.
    pub(super) async fn authorize_watcher(
        &self,
        (key, range_end): (&[u8], &[u8]),
        token: Option<&AuthToken>,
    ) -> Result<Reader, Status> {
        let call = self.message_call();
        let reader = self.authorize(Requirement::Keys, token, call).await?.reader().clone();
        if reader.check_range(key, range_end).is_err() {
            self.catch_up(call).await;
            reader.check_range(key, range_end)?;
        }
        Ok(reader)
    }

    /// The deadline for a message of a stream.
    pub(crate) fn message_call(&self) -> Call {
        Call {
            deadline: Instant::now() + self.limits().request_timeout,
            client_deadline: None,
            require_leader: false,
            refuse_without_leader: false,
        }
    }

    /// Checks again, after a read barrier, that the user of a change of the members may make it.
    pub(super) fn check_root(&self) -> Result<(), Status> {
        Ok(self.reader().auth().check_root(self.reader().caller())?)
    }

    fn auth(&self) -> &Authenticator {
        &self.inner.auth
    }

    /// Handles a call of the Auth service. Returns the framed response.
    pub(super) async fn answer_auth(
        &self,
        method: Method,
        message: Bytes,
        call: Call,
    ) -> Result<Bytes, Status> {
        match method {
            Method::Authenticate => {
                self.authenticate(decode(message)?, call).await.map(|m| encode(&m))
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
                self.check_own(&table, is_own)?;
                let roles = table.user(&request.name)?.roles().map(str::to_owned).collect();
                Ok(encode(&pb::AuthRolesResponse { header, roles }))
            }
            Method::RoleGet => {
                let request: pb::AuthRoleGetRequest = decode(message)?;
                let (table, header) = self.latest_users(call).await?;
                let has_role = |caller: &Caller| {
                    table.user(&caller.user).is_ok_and(|u| u.has_role(&request.role))
                };
                self.check_own(&table, has_role)?;
                let perm = table
                    .permissions(&request.role)?
                    .into_iter()
                    .map(convert::permission)
                    .collect();
                Ok(encode(&pb::AuthRoleGetResponse { header, perm }))
            }
            Method::UserList => {
                let (table, header) = self.latest_users(call).await?;
                table.check_root(self.reader().caller())?;
                let users = table.user_names().map(str::to_owned).collect();
                Ok(encode(&pb::AuthUserListResponse { header, users }))
            }
            Method::RoleList => {
                let (table, header) = self.latest_users(call).await?;
                table.check_root(self.reader().caller())?;
                let roles = table.role_names().map(str::to_owned).collect();
                Ok(encode(&pb::AuthRolesResponse { header, roles }))
            }
            method => {
                self.wait_for_version(STORE_VERSION, call, Status::AUTH_NOT_AGREED).await?;
                let command = self.auth_command(method, message, call).await?;
                match self.propose(&Command::Auth(command), call).await? {
                    Response::Auth { revision } => {
                        let header = Some(self.header(revision));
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
        call: Call,
    ) -> Result<AuthCommand, Status> {
        let passwords = &self.auth().passwords;
        Ok(match method {
            Method::AuthEnable => AuthCommand::Enable { token_key: new_token_key()? },
            Method::UserAdd => {
                let pb::AuthUserAddRequest { name, password, options, hashed_password } =
                    decode(message)?;
                check_name(&name)?;
                let has_password = !options.is_some_and(|options| options.no_password);
                let password = if has_password {
                    Some(passwords.hash(password, &hashed_password, call).await?)
                } else {
                    None
                };
                AuthCommand::AddUser { name, password }
            }
            Method::UserChangePassword => {
                let pb::AuthUserChangePasswordRequest { name, password, hashed_password } =
                    decode(message)?;
                let password = passwords.changed_hash(password, &hashed_password, call).await?;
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
        call: Call,
    ) -> Result<pb::AuthenticateResponse, Status> {
        let (mut table, _) = self.latest_users(call).await?;
        loop {
            if !table.is_enabled() {
                return Err(Status::AUTH_NOT_ENABLED);
            }
            let hash = table.user(&request.name).ok().and_then(|user| user.password().cloned());
            let password = request.password.clone();
            if !self.auth().passwords.verify(password, hash.clone(), call).await? {
                let name: String = request.name.chars().take(LOGGED_CHARS_MAX).collect();
                log::warn!("the authentication of user {name:?} failed");
                return Err(Status::AUTH_FAILED);
            }
            // The password may have changed meanwhile.
            let now = self.backend().reader().auth();
            let is_unchanged =
                now.user(&request.name).is_ok_and(|user| user.password() == hash.as_ref());
            table = now;
            if is_unchanged {
                break;
            }
        }
        let tokens = Arc::clone(&self.auth().tokens);
        let token = off_thread(move || tokens.issue(&request.name, &table)).await??;
        let header = Some(self.header(self.backend().reader().revision()));
        Ok(pb::AuthenticateResponse { header, token })
    }

    /// The users and roles after all confirmed changes, and a header for the response.
    async fn latest_users(
        &self,
        call: Call,
    ) -> Result<(Arc<AuthTable>, Option<pb::ResponseHeader>), Status> {
        self.read_barrier(call).await?;
        let reader = self.backend().reader();
        Ok((reader.auth(), Some(self.header(reader.revision()))))
    }

    /// Users without the role `root` may only read what belongs to them.
    fn check_own(
        &self,
        table: &AuthTable,
        is_own: impl FnOnce(&Caller) -> bool,
    ) -> Result<(), Status> {
        let caller = self.reader().caller();
        match table.check_root(caller) {
            Err(AuthError::PermissionDenied) if caller.is_some_and(is_own) => Ok(()),
            checked => Ok(checked?),
        }
    }
}

/// In a snapshot, the name of a user or a role is a key of etcd's database, which has at most 32 KiB.
fn check_name(name: &str) -> Result<(), Status> {
    const TOO_LONG: Status =
        Status::new(Code::InvalidArgument, "driftless: a name may have at most 32768 bytes");
    if name.len() > 32 << 10 { Err(TOO_LONG) } else { Ok(()) }
}

/// The command for a call that changes users or roles, if the call contains no password.
pub(crate) fn command_without_password(
    method: Method,
    message: Bytes,
) -> Result<AuthCommand, Status> {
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

pub(super) fn new_token_key() -> Result<TokenKey, Status> {
    let mut key = [0; 32];
    match getrandom::fill(&mut key) {
        Ok(()) => Ok(TokenKey(key)),
        Err(error) => {
            Err(Status::with(Code::Unknown, format!("driftless: no random numbers: {error}")))
        }
    }
}
