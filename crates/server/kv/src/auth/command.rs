//! The replicated commands for users and roles, and their encoding.

use crate::encoding::{DecodeError, Decoder, Encoder};
use bytes::Bytes;
use std::fmt;
use std::ops::RangeInclusive;

/// The user on whose behalf a command is executed, or the store is read.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Caller {
    /// The name.
    pub user: String,
    /// The auth revision at which the user was authenticated.
    pub revision: u64,
}

/// The operations that a permission allows. The numbers are etcd's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Access {
    /// Reading.
    #[default]
    Read,
    /// Writing and deleting.
    Write,
    /// Both.
    ReadWrite,
}

impl Access {
    /// Converts etcd's number. `None` if it is unknown.
    pub fn from_i32(value: i32) -> Option<Self> {
        Some(match value {
            0 => Self::Read,
            1 => Self::Write,
            2 => Self::ReadWrite,
            _ => return None,
        })
    }

    pub(super) fn reads(self) -> bool {
        self != Self::Write
    }

    pub(super) fn writes(self) -> bool {
        self != Self::Read
    }
}

/// The permission for a range of keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Permission {
    /// The operations that the permission allows.
    pub access: Access,
    /// The key, or the first key of a range.
    pub key: Bytes,
    /// As in [`RangeRequest::range_end`](crate::RangeRequest::range_end).
    pub range_end: Bytes,
}

/// A hashed password, in the format of bcrypt. The store only keeps it.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct PasswordHash(pub String);

/// The key with which the members sign tokens.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct TokenKey(pub [u8; 32]);

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordHash(..)")
    }
}

impl fmt::Debug for TokenKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenKey(..)")
    }
}

/// A change of the users and roles. The rules are those of etcd.
///
/// Programs without authentication cannot decode these commands. So propose them only after the
/// members have agreed on version 2 of the store
/// ([`StateMachine::newest_version`](driftless_machine::StateMachine::newest_version)).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum AuthCommand {
    /// Enables authentication. Needs the user `root` with the role `root`.
    Enable {
        /// A new random key, so that earlier tokens are not valid again.
        token_key: TokenKey,
    },
    /// Disables authentication.
    Disable,
    /// Adds a user.
    AddUser {
        /// Its name.
        name: String,
        /// Its password. `None`: it is authenticated only by a certificate.
        password: Option<PasswordHash>,
    },
    /// Deletes a user.
    DeleteUser {
        /// Its name.
        name: String,
    },
    /// Changes a password.
    ChangePassword {
        /// The name of the user.
        name: String,
        /// The new password.
        password: PasswordHash,
    },
    /// Gives a role to a user.
    GrantRole {
        /// The name of the user.
        user: String,
        /// The name of the role.
        role: String,
    },
    /// Removes a role from a user.
    RevokeRole {
        /// The name of the user.
        user: String,
        /// The name of the role.
        role: String,
    },
    /// Adds a role without permissions.
    AddRole {
        /// Its name.
        name: String,
    },
    /// Deletes a role, and removes it from all users.
    DeleteRole {
        /// Its name.
        name: String,
    },
    /// Adds a permission to a role, or replaces the one for the same range.
    GrantPermission {
        /// The name of the role.
        role: String,
        /// The permission.
        permission: Permission,
    },
    /// Removes the permission for exactly this range from a role.
    RevokePermission {
        /// The name of the role.
        role: String,
        /// The key of the permission.
        key: Bytes,
        /// Its `range_end`.
        range_end: Bytes,
    },
}

/// The first byte of the encoded commands. The range is reserved for authentication.
pub(crate) const KINDS: RangeInclusive<u8> = 48..=63;
const ENABLE: u8 = 48;
const DISABLE: u8 = 49;
const ADD_USER: u8 = 50;
const DELETE_USER: u8 = 51;
const CHANGE_PASSWORD: u8 = 52;
const GRANT_ROLE: u8 = 53;
const REVOKE_ROLE: u8 = 54;
const ADD_ROLE: u8 = 55;
const DELETE_ROLE: u8 = 56;
const GRANT_PERMISSION: u8 = 57;
const REVOKE_PERMISSION: u8 = 58;
/// Stands before the kind of any command, followed by its caller.
pub(crate) const CALLER: u8 = 63;

impl AuthCommand {
    pub(crate) fn encode(&self, out: &mut Encoder) {
        match self {
            Self::Enable { token_key } => {
                out.u8(ENABLE);
                token_key.encode(out);
            }
            Self::Disable => out.u8(DISABLE),
            Self::AddUser { name, password } => {
                out.u8(ADD_USER);
                out.text(name);
                encode_password(out, password.as_ref());
            }
            Self::DeleteUser { name } => {
                out.u8(DELETE_USER);
                out.text(name);
            }
            Self::ChangePassword { name, password } => {
                out.u8(CHANGE_PASSWORD);
                out.text(name);
                out.text(&password.0);
            }
            Self::GrantRole { user, role } => {
                out.u8(GRANT_ROLE);
                out.text(user);
                out.text(role);
            }
            Self::RevokeRole { user, role } => {
                out.u8(REVOKE_ROLE);
                out.text(user);
                out.text(role);
            }
            Self::AddRole { name } => {
                out.u8(ADD_ROLE);
                out.text(name);
            }
            Self::DeleteRole { name } => {
                out.u8(DELETE_ROLE);
                out.text(name);
            }
            Self::GrantPermission { role, permission } => {
                out.u8(GRANT_PERMISSION);
                out.text(role);
                permission.encode(out);
            }
            Self::RevokePermission { role, key, range_end } => {
                out.u8(REVOKE_PERMISSION);
                out.text(role);
                out.bytes(key);
                out.bytes(range_end);
            }
        }
    }

    /// Decodes the command after its kind.
    pub(crate) fn decode(kind: u8, input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(match kind {
            ENABLE => Self::Enable { token_key: TokenKey::decode(input)? },
            DISABLE => Self::Disable,
            ADD_USER => Self::AddUser { name: input.text()?, password: decode_password(input)? },
            DELETE_USER => Self::DeleteUser { name: input.text()? },
            CHANGE_PASSWORD => {
                Self::ChangePassword { name: input.text()?, password: PasswordHash(input.text()?) }
            }
            GRANT_ROLE => Self::GrantRole { user: input.text()?, role: input.text()? },
            REVOKE_ROLE => Self::RevokeRole { user: input.text()?, role: input.text()? },
            ADD_ROLE => Self::AddRole { name: input.text()? },
            DELETE_ROLE => Self::DeleteRole { name: input.text()? },
            GRANT_PERMISSION => Self::GrantPermission {
                role: input.text()?,
                permission: Permission::decode(input)?,
            },
            REVOKE_PERMISSION => Self::RevokePermission {
                role: input.text()?,
                key: input.bytes()?,
                range_end: input.bytes()?,
            },
            _ => return Err(input.unknown("kind of command")),
        })
    }
}

impl Caller {
    pub(crate) fn encode(&self, out: &mut Encoder) {
        out.text(&self.user);
        out.u64(self.revision);
    }

    pub(crate) fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self { user: input.text()?, revision: input.u64()? })
    }
}

impl Permission {
    pub(super) fn encode(&self, out: &mut Encoder) {
        out.u8(self.access as u8);
        out.bytes(&self.key);
        out.bytes(&self.range_end);
    }

    pub(super) fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let access = Access::from_i32(input.u8()?.into()).ok_or_else(|| input.unknown("access"))?;
        // The state stores copies, so that the buffer of the command can be released.
        let mut owned = || input.bytes().map(|bytes| Bytes::copy_from_slice(&bytes));
        Ok(Self { access, key: owned()?, range_end: owned()? })
    }
}

impl TokenKey {
    pub(crate) fn encode(self, out: &mut Encoder) {
        out.bytes(&self.0);
    }

    pub(crate) fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let key = input.bytes()?[..].try_into();
        key.map(Self).map_err(|_| input.unknown("length of a key"))
    }
}

pub(super) fn encode_password(out: &mut Encoder, password: Option<&PasswordHash>) {
    out.u8(u8::from(password.is_some()));
    if let Some(password) = password {
        out.text(&password.0);
    }
}

pub(super) fn decode_password(
    input: &mut Decoder<'_>,
) -> Result<Option<PasswordHash>, DecodeError> {
    if input.bool()? { input.text().map(PasswordHash).map(Some) } else { Ok(None) }
}
