//! The messages of `etcdserverpb.Auth`, and those of `authpb` in them.

use super::ResponseHeader;
use bytes::Bytes;

macro_rules! requests_with_a_name {
    ($( $(#[$doc:meta])* $request:ident $field:ident; )*) => {
        $(
            $(#[$doc])*
            #[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
            pub struct $request {
                /// The name.
                #[prost(string, tag = "1")]
                pub $field: String,
            }
        )*
    };
}

macro_rules! empty_requests {
    ($( $(#[$doc:meta])* $request:ident; )*) => {
        $(
            $(#[$doc])*
            #[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
            pub struct $request {}
        )*
    };
}

empty_requests! {
    /// Enables authentication.
    AuthEnableRequest;
    /// Disables authentication.
    AuthDisableRequest;
    /// Asks whether authentication is enabled.
    AuthStatusRequest;
    /// Lists the names of all users.
    AuthUserListRequest;
    /// Lists the names of all roles.
    AuthRoleListRequest;
}

requests_with_a_name! {
    /// Asks for the roles of a user.
    AuthUserGetRequest name;
    /// Deletes a user.
    AuthUserDeleteRequest name;
    /// Adds a role.
    AuthRoleAddRequest name;
    /// Asks for the permissions of a role.
    AuthRoleGetRequest role;
    /// Deletes a role.
    AuthRoleDeleteRequest role;
}

/// The response to every request that changes users or roles: all these messages have the same field.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct AuthChangeResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// The response to an [`AuthStatusRequest`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct AuthStatusResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Whether authentication is enabled.
    #[prost(bool, tag = "2")]
    pub enabled: bool,
    /// The auth revision, which changes with users and roles.
    #[prost(uint64, tag = "3")]
    pub auth_revision: u64,
}

/// Requests a token.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct AuthenticateRequest {
    /// The name of the user.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its password.
    #[prost(string, tag = "2")]
    pub password: String,
}

/// The response to an [`AuthenticateRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct AuthenticateResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The token, for the metadata `token` of further calls.
    #[prost(string, tag = "2")]
    pub token: String,
}

/// The options of a new user.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct UserAddOptions {
    /// The user is authenticated only by a certificate.
    #[prost(bool, tag = "1")]
    pub no_password: bool,
}

/// Adds a user.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct AuthUserAddRequest {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its password.
    #[prost(string, tag = "2")]
    pub password: String,
    /// Its options.
    #[prost(message, optional, tag = "3")]
    pub options: Option<UserAddOptions>,
    /// Instead of the password, its hash by bcrypt in base64.
    #[prost(string, tag = "4")]
    pub hashed_password: String,
}

/// Changes a password.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct AuthUserChangePasswordRequest {
    /// The name of the user.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The new password.
    #[prost(string, tag = "2")]
    pub password: String,
    /// Instead of the password, its hash by bcrypt in base64.
    #[prost(string, tag = "3")]
    pub hashed_password: String,
}

macro_rules! without_secrets {
    ($( $message:ident )*) => {
        $(
            impl std::fmt::Debug for $message {
                fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                    f.debug_struct(stringify!($message)).finish_non_exhaustive()
                }
            }
        )*
    };
}

without_secrets! {
    AuthenticateRequest AuthenticateResponse AuthUserAddRequest AuthUserChangePasswordRequest
}

/// Gives a role to a user.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthUserGrantRoleRequest {
    /// The name of the user.
    #[prost(string, tag = "1")]
    pub user: String,
    /// The name of the role.
    #[prost(string, tag = "2")]
    pub role: String,
}

/// Removes a role from a user.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthUserRevokeRoleRequest {
    /// The name of the user.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The name of the role.
    #[prost(string, tag = "2")]
    pub role: String,
}

/// The response to an [`AuthUserGetRequest`] or an [`AuthRoleListRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthRolesResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The names of the roles.
    #[prost(string, repeated, tag = "2")]
    pub roles: Vec<String>,
}

/// The response to an [`AuthUserListRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthUserListResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The names of the users.
    #[prost(string, repeated, tag = "2")]
    pub users: Vec<String>,
}

/// What a permission allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum PermissionType {
    /// Reading.
    Read = 0,
    /// Writing and deleting.
    Write = 1,
    /// Both.
    Readwrite = 2,
}

/// The permission for a range of keys.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Permission {
    /// What it allows.
    #[prost(enumeration = "PermissionType", tag = "1")]
    pub perm_type: i32,
    /// The key, or the first key of a range.
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    /// The end of the range, as in a range request.
    #[prost(bytes = "bytes", tag = "3")]
    pub range_end: Bytes,
}

/// The response to an [`AuthRoleGetRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthRoleGetResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The permissions.
    #[prost(message, repeated, tag = "2")]
    pub perm: Vec<Permission>,
}

/// Adds a permission to a role.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthRoleGrantPermissionRequest {
    /// The name of the role.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The permission.
    #[prost(message, optional, tag = "2")]
    pub perm: Option<Permission>,
}

/// Removes a permission from a role.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthRoleRevokePermissionRequest {
    /// The name of the role.
    #[prost(string, tag = "1")]
    pub role: String,
    /// The key of the permission.
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    /// Its `range_end`.
    #[prost(bytes = "bytes", tag = "3")]
    pub range_end: Bytes,
}
