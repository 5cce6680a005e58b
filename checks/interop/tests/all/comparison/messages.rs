//! Messages that `etcd-client` does not make public. Messages with the same fields share a type.

use etcd_client::proto::PbResponseHeader;
use tonic_prost::prost::Message;

/// Requests with one or two names, or a name and a password.
#[derive(Clone, PartialEq, Message)]
#[prost(prost_path = "tonic_prost::prost")]
pub(super) struct Names {
    #[prost(string, tag = "1")]
    pub(super) first: String,
    #[prost(string, tag = "2")]
    pub(super) second: String,
}

impl Names {
    pub(super) fn new(first: &str, second: &str) -> Self {
        Self { first: first.to_owned(), second: second.to_owned() }
    }
}

/// Responses with a list of names, with a token, or with a header alone.
#[derive(Clone, PartialEq, Message)]
#[prost(prost_path = "tonic_prost::prost")]
pub(super) struct Listed {
    #[prost(message, optional, tag = "1")]
    pub(super) header: Option<PbResponseHeader>,
    #[prost(string, repeated, tag = "2")]
    pub(super) names: Vec<String>,
}

/// `authpb.Permission`.
#[derive(Clone, PartialEq, Message)]
#[prost(prost_path = "tonic_prost::prost")]
pub(super) struct Permission {
    /// 0: read, 1: write, 2: both.
    #[prost(int32, tag = "1")]
    pub(super) access: i32,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) key: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub(super) range_end: Vec<u8>,
}

/// `AuthRoleGrantPermissionRequest`.
#[derive(Clone, PartialEq, Message)]
#[prost(prost_path = "tonic_prost::prost")]
pub(super) struct GrantPermission {
    #[prost(string, tag = "1")]
    pub(super) role: String,
    #[prost(message, optional, tag = "2")]
    pub(super) permission: Option<Permission>,
}

/// `AuthRoleRevokePermissionRequest`.
#[derive(Clone, PartialEq, Message)]
#[prost(prost_path = "tonic_prost::prost")]
pub(super) struct RevokePermission {
    #[prost(string, tag = "1")]
    pub(super) role: String,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) key: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub(super) range_end: Vec<u8>,
}

/// `AuthRoleGetResponse`.
#[derive(Clone, PartialEq, Message)]
#[prost(prost_path = "tonic_prost::prost")]
pub(super) struct Permissions {
    #[prost(message, optional, tag = "1")]
    pub(super) header: Option<PbResponseHeader>,
    #[prost(message, repeated, tag = "2")]
    pub(super) permissions: Vec<Permission>,
}

/// `WatchRequest`, which creates a watch.
#[derive(Clone, PartialEq, Message)]
#[prost(prost_path = "tonic_prost::prost")]
pub(super) struct Watch {
    #[prost(message, optional, tag = "1")]
    pub(super) create: Option<CreateWatch>,
}

/// The first fields of `WatchCreateRequest`.
#[derive(Clone, PartialEq, Message)]
#[prost(prost_path = "tonic_prost::prost")]
pub(super) struct CreateWatch {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) range_end: Vec<u8>,
}

impl Watch {
    pub(super) fn new(key: &str, range_end: &str) -> Self {
        Self { create: Some(CreateWatch { key: key.into(), range_end: range_end.into() }) }
    }
}
