//! gRPC status codes, and the status that ends a call.

use std::borrow::Cow;

/// The gRPC status codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Code {
    /// Success.
    Ok = 0,
    /// The caller cancelled the call.
    Canceled = 1,
    /// An error without a code of its own.
    Unknown = 2,
    /// The request is invalid, independent of the state of the system.
    InvalidArgument = 3,
    /// The deadline expired.
    DeadlineExceeded = 4,
    /// The requested entity does not exist.
    NotFound = 5,
    /// The entity to create already exists.
    AlreadyExists = 6,
    /// The caller has no permission.
    PermissionDenied = 7,
    /// A quota or limit is exhausted.
    ResourceExhausted = 8,
    /// The state of the system does not allow the operation.
    FailedPrecondition = 9,
    /// The operation was aborted by a conflict.
    Aborted = 10,
    /// The request is beyond the valid range.
    OutOfRange = 11,
    /// The server does not implement the method.
    Unimplemented = 12,
    /// An invariant is broken, or a message is invalid.
    Internal = 13,
    /// The service is temporarily unavailable.
    Unavailable = 14,
    /// Data are lost or corrupt.
    DataLoss = 15,
    /// The caller is not authenticated.
    Unauthenticated = 16,
}

impl Code {
    /// The number of codes.
    pub const COUNT: usize = 17;

    /// The name, as metrics of gRPC servers write it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ok => "OK",
            Self::Canceled => "Canceled",
            Self::Unknown => "Unknown",
            Self::InvalidArgument => "InvalidArgument",
            Self::DeadlineExceeded => "DeadlineExceeded",
            Self::NotFound => "NotFound",
            Self::AlreadyExists => "AlreadyExists",
            Self::PermissionDenied => "PermissionDenied",
            Self::ResourceExhausted => "ResourceExhausted",
            Self::FailedPrecondition => "FailedPrecondition",
            Self::Aborted => "Aborted",
            Self::OutOfRange => "OutOfRange",
            Self::Unimplemented => "Unimplemented",
            Self::Internal => "Internal",
            Self::Unavailable => "Unavailable",
            Self::DataLoss => "DataLoss",
            Self::Unauthenticated => "Unauthenticated",
        }
    }

    /// All codes, in numerical order.
    pub fn all() -> [Self; Self::COUNT] {
        [
            Self::Ok,
            Self::Canceled,
            Self::Unknown,
            Self::InvalidArgument,
            Self::DeadlineExceeded,
            Self::NotFound,
            Self::AlreadyExists,
            Self::PermissionDenied,
            Self::ResourceExhausted,
            Self::FailedPrecondition,
            Self::Aborted,
            Self::OutOfRange,
            Self::Unimplemented,
            Self::Internal,
            Self::Unavailable,
            Self::DataLoss,
            Self::Unauthenticated,
        ]
    }
}

/// How a call ended: its `grpc-status` and `grpc-message`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The code.
    pub code: Code,
    /// The text; empty on success.
    pub message: Cow<'static, str>,
}

impl Status {
    /// A status with a constant text.
    pub const fn new(code: Code, message: &'static str) -> Self {
        Self { code, message: Cow::Borrowed(message) }
    }

    /// A status with a text made at run time.
    pub(crate) fn with(code: Code, message: String) -> Self {
        Self { code, message: Cow::Owned(message) }
    }
}
