//! The header fields of a request, checked by the rules of RFC 9113 section 8.

use crate::grpc::Encoding;
use crate::hpack::Field;

/// The header fields of a request that a server stores.
///
/// The connection passes the fields one by one, before it knows whether the request is valid. They
/// borrow from the input: only the implementation copies data.
pub trait RequestFields: Default {
    /// `:path`: it begins with `/`, or is `*`.
    fn set_path(&mut self, path: &str);

    /// A field that [`RequestHead`] does not hold. The name is in lower case.
    fn add(&mut self, name: &[u8], value: &[u8]);
}

/// The headers of a valid request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHead<F> {
    /// `:method`.
    pub method: HttpMethod,
    /// Whether the `content-type` is gRPC's.
    pub is_grpc: bool,
    /// `grpc-encoding`: how messages are compressed.
    pub encoding: Encoding,
    /// `content-length`.
    pub content_length: Option<u64>,
    /// The path and the other fields, as the server stores them.
    pub fields: F,
}

/// The methods of HTTP that a server of gRPC and JSON distinguishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpMethod {
    /// `GET`.
    Get,
    /// `HEAD`.
    Head,
    /// `POST`.
    Post,
    /// `OPTIONS`.
    Options,
    /// Any other.
    Other,
}

/// Why a header block is not a request that is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestError {
    /// It breaks a rule of section 8.
    Malformed,
    /// It exceeds `SETTINGS_MAX_HEADER_LIST_SIZE`.
    TooLarge { is_grpc: bool },
}

/// Builds a [`RequestHead`] while the fields are decoded.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a separate fact")]
pub(crate) struct HeadBuilder<F> {
    bytes: usize,
    is_malformed: bool,
    /// Whether a regular field was seen: pseudo-header fields must precede them.
    has_regular: bool,
    method: Option<HttpMethod>,
    has_path: bool,
    has_scheme: bool,
    has_authority: bool,
    is_grpc: bool,
    encoding: Encoding,
    content_length: Option<u64>,
    fields: F,
}

impl<F: RequestFields> HeadBuilder<F> {
    /// Adds the next field. Fields beyond `bytes_max` in total are counted and not kept.
    pub(crate) fn add(&mut self, field: Field<'_>, bytes_max: usize) {
        self.bytes = self.bytes.saturating_add(field.list_bytes());
        // The form of the refusal depends on the content type.
        if self.bytes > bytes_max && field.name != b"content-type" || self.is_malformed {
            return;
        }
        let is_allowed = if field.name.starts_with(b":") {
            !self.has_regular && self.add_pseudo(field)
        } else {
            self.has_regular = true;
            self.add_regular(field)
        };
        self.is_malformed |= !(is_allowed && field.is_well_formed);
    }

    /// The headers, after the last field.
    pub(crate) fn finish(self, bytes_max: usize) -> Result<RequestHead<F>, RequestError> {
        if self.is_malformed {
            return Err(RequestError::Malformed);
        }
        if self.bytes > bytes_max {
            return Err(RequestError::TooLarge { is_grpc: self.is_grpc });
        }
        match self.method {
            Some(method) if self.has_path && self.has_scheme => Ok(RequestHead {
                method,
                is_grpc: self.is_grpc,
                encoding: self.encoding,
                content_length: self.content_length,
                fields: self.fields,
            }),
            _ => Err(RequestError::Malformed),
        }
    }

    /// Section 8.3.1: whether the pseudo-header field is known, valid, and the first of its name.
    fn add_pseudo(&mut self, field: Field<'_>) -> bool {
        match field.name {
            b":method" => {
                let method = match field.value {
                    b"GET" => HttpMethod::Get,
                    b"HEAD" => HttpMethod::Head,
                    b"POST" => HttpMethod::Post,
                    b"OPTIONS" => HttpMethod::Options,
                    _ => HttpMethod::Other,
                };
                self.method.replace(method).is_none()
            }
            b":path" => {
                let Some(path) = parse_path(field.value) else { return false };
                self.fields.set_path(path);
                !std::mem::replace(&mut self.has_path, true)
            }
            b":scheme" => !std::mem::replace(&mut self.has_scheme, true),
            b":authority" => !std::mem::replace(&mut self.has_authority, true),
            _ => false,
        }
    }

    /// Section 8.2.2: whether the field is allowed in a request.
    fn add_regular(&mut self, field: Field<'_>) -> bool {
        match field.name {
            b"content-type" => self.is_grpc = field.value.starts_with(b"application/grpc"),
            b"grpc-encoding" => self.encoding = Encoding::parse(field.value),
            b"content-length" => {
                let length = parse_decimal(field.value);
                let before = std::mem::replace(&mut self.content_length, length);
                return length.is_some() && (before.is_none() || before == length);
            }
            b"te" => return field.value.eq_ignore_ascii_case(b"trailers"),
            b"connection" | b"proxy-connection" | b"keep-alive" | b"transfer-encoding"
            | b"upgrade" => return false,
            name => self.fields.add(name, field.value),
        }
        true
    }
}

fn parse_path(path: &[u8]) -> Option<&str> {
    let path = std::str::from_utf8(path).ok()?;
    // `*` is for OPTIONS.
    (path.starts_with('/') || path == "*").then_some(path)
}

fn parse_decimal(text: &[u8]) -> Option<u64> {
    if text.is_empty() || !text.iter().all(u8::is_ascii_digit) {
        return None;
    }
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// Section 8.1: whether a field is allowed in trailers, which hold no pseudo-header fields.
pub(crate) fn is_trailer(field: Field<'_>) -> bool {
    field.is_well_formed && !field.name.starts_with(b":")
}
