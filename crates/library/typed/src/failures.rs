//! The errors inside a member. Their types decide what follows from them, and their texts are only for people.
//!
//! A [`CommandError`] becomes a reply, and a [`MemberError`] never does. No conversion leads from one to the other: a reply
//! that only one member gives would split the cluster, and a stop that all members share would end it.

/// The command and the state have caused this error, so all members have it. The command has no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CommandError(pub String);

/// This member cannot use its state: its disk has failed, or its program does not fit the data. The text has the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct MemberError(pub String);

/// A value cannot be encoded or decoded, or would change on the way.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct EncodingError(pub String);

/// Code of the application has panicked with this message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Panic(pub(crate) String);

impl From<String> for MemberError {
    fn from(why: String) -> Self {
        Self(why)
    }
}

impl From<&str> for MemberError {
    fn from(why: &str) -> Self {
        Self(why.into())
    }
}

impl From<EncodingError> for MemberError {
    fn from(EncodingError(why): EncodingError) -> Self {
        Self(why)
    }
}

/// The application implements `Serialize` and `Deserialize`.
impl From<Panic> for EncodingError {
    fn from(Panic(message): Panic) -> Self {
        Self(message)
    }
}
