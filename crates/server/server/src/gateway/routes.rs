//! The paths of etcd's gateway, each with its method and messages.

use driftless_etcd_api::descriptor::Message;
use driftless_etcd_api::json;
use driftless_etcd_api::method::{METHODS, Method};

/// A method that can be called through the gateway.
#[derive(Clone, Copy)]
pub(crate) struct Route {
    pub(crate) method: Method,
    pub(crate) request: &'static Message,
    pub(crate) response: &'static Message,
}

/// The method at a path. Paths begin with `/v3/`, or with `/v3beta/` as in etcd 3.3.
pub(crate) fn find(path: &str) -> Option<Route> {
    let path = path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/"))?;
    let method = *METHODS.iter().find(|method| method.routes().contains(&path))?;
    let (request, response) = json::of(method);
    Some(Route { method, request, response })
}
