//! Authentication and authorization: users, their roles, and the keys that a role may read and write.
//!
//! The replicated state is the [`AuthTable`]. The server determines the user of a request from a token
//! or a certificate. The store then decides what this [`Caller`] may do.
//!
//! # One state for the check and the answer
//!
//! The permission is checked in the same state from which the answer comes:
//!
//! - A command contains its caller ([`Command::encode_for`](crate::Command::encode_for)), and is checked
//!   when it is applied. So a permission that was revoked earlier in the log cannot be used, however
//!   long the command was on its way.
//! - A read checks the caller of its [`Reader`](crate::Reader) under the lock under which it reads
//!   ([`Reader::with_caller`](crate::Reader::with_caller)).
//!
//! A command or a read without a caller is refused while authentication is enabled. Only commands
//! that clients cannot send, such as the expiry of leases, need none. `permissions.rs` has the rule for
//! each command.
//!
//! # Revisions
//!
//! Each change of users and roles increments the auth revision. A caller contains the auth revision at
//! which it was authenticated. It is refused if the user was created, or its password changed, at a
//! later one. So credentials do not survive a change of the password, or the deletion of a user whose
//! name is used again.

mod command;
mod error;
mod key_set;
mod table;

pub use command::{Access, AuthCommand, Caller, PasswordHash, Permission, TokenKey};
pub use error::AuthError;
pub use table::{AuthTable, Role, User, UserData};

pub(crate) use command::{CALLER, KINDS};
pub(crate) use table::{AuthState, KeyRights};
