//! The table of calls: the methods of etcd's API, of the gRPC health protocol, and our own.

use crate::generated::method::CALLS;

pub use crate::call::Kind;
pub use crate::generated::method::{METHODS, Method, Streaming, Unary, find};

impl Method {
    /// The path in gRPC: `/package.Service/Method`.
    pub fn path(self) -> &'static str {
        CALLS[self as usize].path
    }

    /// The service, with its package.
    pub fn service(self) -> &'static str {
        CALLS[self as usize].service
    }

    /// The name of the method, without its service.
    pub fn name(self) -> &'static str {
        CALLS[self as usize].name
    }

    /// Whether its requests and responses are streams.
    pub fn kind(self) -> Kind {
        CALLS[self as usize].kind
    }

    /// Its paths in the JSON gateway, without `/v3/`. Empty if it is served only by gRPC.
    pub fn routes(self) -> &'static [&'static str] {
        CALLS[self as usize].routes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn methods_are_found_by_path_and_numbered_in_order() {
        for (number, &method) in METHODS.iter().enumerate() {
            assert_eq!(method as usize, number);
            assert_eq!(method.path(), format!("/{}/{}", method.service(), method.name()));
            assert_eq!(find(method.path()), Some(method));
            assert_eq!(Unary::of(method).is_some(), method.kind() == Kind::Unary);
            assert_eq!(Streaming::of(method).is_some(), method.kind() != Kind::Unary);
        }
        assert_eq!(find("/etcdserverpb.KV/Get"), None);
        assert_eq!(find(""), None);
    }
}
