//! Which part of the server answers a request that is not gRPC.

use super::access::HttpAccess;
use super::gateway::{error_page, find_call};
use super::page::Page;
use crate::gateway::Route;
use driftless_http2::HttpMethod;

/// The part of the server that answers a request.
pub(super) enum Target {
    /// The JSON gateway.
    Gateway(Route),
    /// A page for operators.
    Operator,
    /// None: the response is known.
    Known(Page),
}

impl HttpAccess {
    /// The part of the server that answers a request.
    pub(super) fn target(&self, method: HttpMethod, path_and_query: &str) -> Target {
        if method == HttpMethod::Options {
            // The answer is in the header fields for CORS.
            return Target::Known(Page { status: 200, ..Page::default() });
        }
        let path = path_and_query.split_once('?').map_or(path_and_query, |(path, _)| path);
        let is_for_gateway = path.starts_with("/v3/") || path.starts_with("/v3beta/");
        if !self.gateway || !is_for_gateway {
            return Target::Operator;
        }
        match find_call(method, path) {
            Ok(route) => Target::Gateway(route),
            Err(status) => Target::Known(error_page(&status)),
        }
    }
}
