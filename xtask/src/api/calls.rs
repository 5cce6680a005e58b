//! The code for each call: its row in the table of calls, and its client stub.

use super::schema::{Call, Schema, Service, Streaming, doc_comment, snake_case};

/// `Method`, the properties of each method, and the enums on which the server dispatches.
pub(super) fn table(schema: &Schema<'_>) -> String {
    let mut out = String::from("use crate::call::{CallSpec, Kind};\n\n/// A method.\n");
    put!(out, "#[derive(Clone, Copy, Debug, PartialEq, Eq)]\n#[repr(usize)]\npub enum Method {{");
    for (service, call) in schema.calls() {
        put!(out, "{}    {},", doc_comment(4, call.doc), service.variant(call));
    }
    put!(out, "}}\n\n/// All methods, in the order of their numbers.");
    put!(out, "pub const METHODS: &[Method] = &[");
    for (service, call) in schema.calls() {
        put!(out, "    Method::{},", service.variant(call));
    }
    put!(out, "];\n\npub(crate) static CALLS: [CallSpec; METHODS.len()] = [");
    for (service, call) in schema.calls() {
        put!(out, "    CallSpec {{\n        path: {:?},", path(service, call));
        put!(out, "        service: {:?},\n        name: {:?},", service.name, call.name);
        put!(out, "        kind: Kind::{:?},", call.streaming);
        put!(out, "        routes: &{:?},\n    }},", call.routes);
    }
    put!(out, "];\n\n/// The method at a path (`/package.Service/Method`).");
    put!(out, "pub fn find(path: &str) -> Option<Method> {{\n    match path {{");
    for (service, call) in schema.calls() {
        let (path, variant) = (path(service, call), service.variant(call));
        put!(out, "        {path:?} => Some(Method::{variant}),");
    }
    put!(out, "        _ => None,\n    }}\n}}");

    for (name, what, is_unary) in [("Unary", "without", true), ("Streaming", "with", false)] {
        let calls = schema.calls().filter(|(_, it)| (it.streaming == Streaming::Unary) == is_unary);
        let variants: Vec<_> = calls.map(|(service, call)| service.variant(call)).collect();
        put!(
            out,
            "\n/// The methods {what} streams, so that a server can match them exhaustively."
        );
        put!(out, "#[derive(Clone, Copy, Debug, PartialEq, Eq)]");
        put!(out, "#[expect(missing_docs, reason = \"the constant of each method has its text\")]");
        put!(out, "pub enum {name} {{\n    {},\n}}\n\nimpl {name} {{", variants.join(",\n    "));
        put!(out, "    /// `None` for a method of the other kind.");
        put!(out, "    pub fn of(method: Method) -> Option<Self> {{\n        match method {{");
        for variant in variants {
            put!(out, "            Method::{variant} => Some(Self::{variant}),");
        }
        put!(out, "            _ => None,\n        }}\n    }}\n}}");
    }
    out
}

fn path(service: &Service<'_>, call: &Call<'_>) -> String {
    format!("/{}/{}", service.name, call.name)
}

/// A client for each service. Its methods only name the types and the path: `Stub` does the work.
pub(super) fn stubs(schema: &Schema<'_>) -> String {
    let mut out = String::from(
        "use super::messages as pb;\nuse crate::channel::Stub;\n\
         use tonic::{IntoRequest, IntoStreamingRequest, Response, Status, Streaming};\n\n\
         pub use crate::channel::{ClientChannel, Login};\n",
    );
    for service in &schema.services {
        let doc = doc_comment(0, &format!("A client of `{}`. {}", service.name, service.doc));
        put!(
            out,
            "
{doc}#[derive(Clone, Debug)]
pub struct {client}(Stub);

impl {client} {{
    /// A client over this connection.
    pub fn new(connection: impl Into<ClientChannel>) -> Self {{
        Self(Stub::new(connection.into()))
    }}

    /// Sets the maximum size of responses, which is 4 MiB by default.
    #[must_use]
    pub fn max_decoding_message_size(self, limit: usize) -> Self {{
        Self(self.0.max_decoding_message_size(limit))
    }}",
            client = service.client
        );
        for call in &service.calls {
            let (request, response) = (call.request, format!("pb::{}", call.response));
            let one = format!("request: impl IntoRequest<pb::{request}>");
            let many = format!("requests: impl IntoStreamingRequest<Message = pb::{request}>");
            let stream = format!("Streaming<{response}>");
            let (parameter, response, helper) = match call.streaming {
                Streaming::Unary => (one, response, "unary(request.into_request()"),
                Streaming::ServerStream => (one, stream, "server_stream(request.into_request()"),
                Streaming::Bidirectional => (many, stream, "bidirectional(requests"),
            };
            put!(out, "\n{}    pub async fn {}(", doc_comment(4, call.doc), snake_case(call.name));
            put!(out, "        &mut self,\n        {parameter},");
            put!(out, "    ) -> Result<Response<{response}>, Status> {{");
            put!(out, "        self.0.{helper}, {:?}).await\n    }}", path(service, call));
        }
        put!(out, "}}");
    }
    out
}
