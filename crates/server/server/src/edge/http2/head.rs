//! The header fields of a request that the server stores.

use crate::edge::access::Sender;
use crate::grpc::{self, AuthToken, CallMetadata, Method};
use driftless_http2::RequestFields;

/// The path and the metadata of a request.
#[derive(Debug, Default)]
pub(super) struct CallHead {
    pub(super) path: Path,
    pub(super) metadata: CallMetadata,
    pub(super) sender: Sender,
    /// Whether a gRPC gateway has passed the request on.
    pub(super) is_from_gateway: bool,
}

impl CallHead {
    /// The memory of the fields.
    pub(super) fn held_bytes(&self) -> usize {
        let path = match &self.path {
            Path::Method(_) => None,
            Path::Other(path) => Some(&**path),
        };
        let token = self.metadata.token.as_ref().map(AuthToken::as_str);
        [path, token, self.sender.origin.as_deref()].into_iter().flatten().map(str::len).sum()
    }
}

/// `:path`.
#[derive(Debug)]
pub(super) enum Path {
    /// The path of a gRPC method.
    Method(Method),
    /// Any other, with its query.
    Other(Box<str>),
}

impl Default for Path {
    fn default() -> Self {
        Self::Other(Box::default())
    }
}

impl RequestFields for CallHead {
    fn set_path(&mut self, path: &str) {
        self.path = match grpc::find_method(path) {
            Some(method) => Path::Method(method),
            None => Path::Other(path.into()),
        };
    }

    fn add(&mut self, name: &[u8], value: &[u8]) {
        if name == b"grpcgateway-accept" {
            self.is_from_gateway = true;
        } else if !self.sender.heed(name, value) {
            self.metadata.heed(name, value);
        }
    }
}
