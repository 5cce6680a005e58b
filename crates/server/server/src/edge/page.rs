//! Responses that are not gRPC.

use bytes::Bytes;
use std::borrow::Cow;

/// The content type of JSON.
pub(super) const JSON: &str = "application/json";

/// The origin whose web pages may read a response (CORS); `None` if there is none.
pub(super) type AllowedOrigin = Option<Cow<'static, str>>;

/// A response that is not gRPC, or the beginning of one whose body follows in parts.
#[derive(Clone, Debug, Default)]
pub(super) struct Page {
    pub(super) status: u16,
    /// Empty if there is no body.
    pub(super) content_type: &'static str,
    /// The methods that are allowed, if the request has another one.
    pub(super) allow: Option<&'static str>,
    pub(super) origin: AllowedOrigin,
    /// Header fields that only this kind of page has.
    pub(super) more_fields: &'static [(&'static str, &'static [u8])],
    pub(super) text: Bytes,
}

impl Page {
    /// The header fields, without the status and the length.
    pub(super) fn fields(&self) -> Vec<(&'static str, &[u8])> {
        let mut fields = Vec::with_capacity(5);
        if !self.content_type.is_empty() {
            fields.push(("content-type", self.content_type.as_bytes()));
        }
        if let Some(allow) = self.allow {
            fields.push(("allow", allow.as_bytes()));
        }
        if let Some(origin) = &self.origin {
            fields.push(("access-control-allow-origin", origin.as_bytes()));
            fields.push(("access-control-allow-methods", b"POST, GET, OPTIONS, PUT, DELETE"));
            fields.push(("access-control-allow-headers", b"accept, content-type, authorization"));
        }
        fields.extend_from_slice(self.more_fields);
        fields
    }
}
