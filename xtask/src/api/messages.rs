//! The code for each message: its struct, its field numbers and its JSON table.

use super::schema::{
    ETCD_NUMBER_MAX, Field, Label, Message, Schema, Type, camel_case, doc_comment, snake_case,
};

/// The enums and structs, for `prost`'s derive macros.
pub(super) fn structs(schema: &Schema<'_>) -> String {
    let mut out = String::from("use bytes::Bytes;\n");
    for item in &schema.enums {
        let derives =
            "Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration";
        put!(out, "\n{}#[derive({derives})]", doc_comment(0, item.doc));
        put!(out, "#[repr(i32)]\npub enum {} {{", item.name);
        for (number, (name, doc)) in item.values.iter().enumerate() {
            put!(out, "{}    {} = {number},", doc_comment(4, doc), camel_case(name));
        }
        put!(out, "}}");
    }
    for message in &schema.messages {
        put_struct(&mut out, schema, message);
    }
    out
}

fn put_struct(out: &mut String, schema: &Schema<'_>, message: &Message<'_>) {
    let (name, module) = (message.name, snake_case(message.name));
    let derives = derives(schema, message);
    let is_secret = message.flags.contains(&"secret");
    let cases: Vec<_> = message.fields.iter().filter(|it| it.label == Label::Oneof).collect();
    let (oneof, oneof_doc) = message.oneof.unwrap_or_default();
    let oneof_type = camel_case(oneof);

    put!(out, "\n{}#[derive({derives}, prost::Message)]", doc_comment(0, message.doc));
    if is_secret {
        put!(out, "#[prost(skip_debug)]");
    }
    put!(out, "pub struct {name} {{");
    for field in &message.fields {
        let (kind, rust) = prost_type(schema, field, "");
        let (label, rust) = match (field.label, schema.type_of(field)) {
            (Label::Repeated, _) => (", repeated", format!("Vec<{rust}>")),
            (Label::Single, Type::Message(_)) => (", optional", format!("Option<{rust}>")),
            (Label::Single, _) => ("", rust),
            // The oneof takes the place of its first case.
            (Label::Oneof, _) if field.number == cases[0].number => {
                let tags: Vec<_> = cases.iter().map(|case| case.number.to_string()).collect();
                let (path, tags) = (format!("{module}::{oneof_type}"), tags.join(", "));
                let doc = doc_comment(4, oneof_doc);
                put!(out, "{doc}    #[prost(oneof = \"{path}\", tags = \"{tags}\")]");
                put!(out, "    pub {oneof}: Option<{path}>,");
                continue;
            }
            (Label::Oneof, _) => continue,
        };
        let see = format!("See [`{}`].", field.type_name);
        let doc = doc_comment(4, if field.doc.is_empty() { &see } else { field.doc });
        let raw = if field.name == "type" { "r#" } else { "" };
        put!(out, "{doc}    #[prost({kind}{label}, tag = \"{}\")]", field.number);
        put!(out, "    pub {raw}{}: {rust},", snake_case(field.name));
    }
    put!(out, "}}");

    if is_secret {
        put!(out, "\nimpl std::fmt::Debug for {name} {{");
        put!(out, "    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {{");
        put!(out, "        f.debug_struct(\"{name}\").finish_non_exhaustive()\n    }}\n}}");
    }
    if !cases.is_empty() {
        put!(out, "\n/// The alternatives in [`{name}`].\npub mod {module} {{");
        put!(out, "{}    #[derive({derives}, prost::Oneof)]", doc_comment(4, oneof_doc));
        put!(out, "    pub enum {oneof_type} {{");
        for case in cases {
            let (kind, rust) = prost_type(schema, case, "super::");
            let doc = doc_comment(8, case.doc);
            put!(out, "{doc}        #[prost({kind}, tag = \"{}\")]", case.number);
            put!(out, "        {}({rust}),", camel_case(case.name));
        }
        put!(out, "    }}\n}}");
    }
}

/// The type of one value of a field: in `prost`'s attribute, and in Rust.
fn prost_type(schema: &Schema<'_>, field: &Field<'_>, scope: &str) -> (String, String) {
    let name = field.type_name;
    match schema.type_of(field) {
        Type::Builtin("Bytes") => ("bytes = \"bytes\"".into(), format!("{scope}Bytes")),
        Type::Builtin(rust) => (name.into(), rust.into()),
        Type::Enum(_) => (format!("enumeration = \"{scope}{name}\""), "i32".into()),
        Type::Message(_) => ("message".into(), format!("{scope}{name}")),
    }
}

/// The standard traits that the message and all messages in it allow.
fn derives(schema: &Schema<'_>, message: &Message<'_>) -> String {
    let mut parts = vec![message];
    let mut next = 0;
    while let Some(part) = parts.get(next).copied() {
        next += 1;
        for field in &part.fields {
            if let Type::Message(inner) = schema.type_of(field)
                && parts.iter().all(|known| known.name != inner.name)
            {
                parts.push(inner);
            }
        }
    }
    let allocates = parts.iter().flat_map(|part| &part.fields).any(|field| {
        field.label == Label::Repeated || matches!(field.type_name, "string" | "bytes")
    });
    let mut flags = parts.iter().flat_map(|part| &part.flags);
    let hash = if flags.any(|flag| matches!(*flag, "no_hash" | "secret")) { "" } else { ", Hash" };
    format!("Clone{}, PartialEq, Eq{hash}", if allocates { "" } else { ", Copy" })
}

/// A module of constants for each message.
pub(super) fn numbers(schema: &Schema<'_>) -> String {
    let mut out = String::from("#![allow(missing_docs, reason = \"named after the fields\")]\n");
    for message in schema.messages.iter().filter(|it| !it.fields.is_empty()) {
        put!(out, "\npub mod {} {{", snake_case(message.name));
        for Field { name, number, .. } in &message.fields {
            put!(out, "    pub const {}: u32 = {number};", snake_case(name).to_ascii_uppercase());
        }
        put!(out, "}}");
    }
    out
}

/// The tables from which the gateway converts messages.
pub(super) fn json(schema: &Schema<'_>) -> String {
    let mut out = String::new();
    put!(
        out,
        "#![allow(missing_docs, non_upper_case_globals, reason = \"named after the messages\")]"
    );
    put!(out, "\nuse super::method::Method;");
    put!(out, "use crate::descriptor::{{Field, Kind, Label, Message, Scalar}};");
    for Message { name, fields, .. } in &schema.messages {
        put!(out, "\npub static {name}: Message = Message {{ fields: &[");
        for field in fields.iter().filter(|field| field.number <= ETCD_NUMBER_MAX) {
            let kind = match schema.type_of(field) {
                Type::Builtin(name @ ("String" | "Bytes")) => name.to_owned(),
                Type::Builtin(_) => format!("Scalar(Scalar::{})", camel_case(field.type_name)),
                Type::Enum(item) => {
                    let names: Vec<_> = item.values.iter().map(|(name, _)| name).collect();
                    format!("Scalar(Scalar::Enum(&{names:?}))")
                }
                Type::Message(message) => format!("Message(&{})", message.name),
            };
            let Field { number, name, label, .. } = field;
            let head = format!("number: {number}, name: {name:?}, label: Label::{label:?}");
            put!(out, "    Field {{ {head}, kind: Kind::{kind} }},");
        }
        put!(out, "] }};");
    }
    put!(out, "\n/// All messages, by name.\npub static ALL: &[(&str, &Message)] = &[");
    for Message { name, .. } in &schema.messages {
        put!(out, "    ({name:?}, &{name}),");
    }
    put!(out, "];\n\n/// The request and the response of a method.");
    put!(out, "#[allow(clippy::match_same_arms, reason = \"one arm for each method\")]");
    put!(out, "pub fn of(method: Method) -> (&'static Message, &'static Message) {{");
    put!(out, "    match method {{");
    for (service, call) in schema.calls() {
        let variant = service.variant(call);
        put!(out, "        Method::{variant} => (&{}, &{}),", call.request, call.response);
    }
    put!(out, "    }}\n}}");
    out
}
