//! The schema in memory, and its parser. The schema's first lines describe the syntax.

/// Higher field numbers are our additions to etcd's messages.
pub(super) const ETCD_NUMBER_MAX: u32 = 1000;

#[derive(Default)]
pub(super) struct Schema<'a> {
    pub(super) enums: Vec<Enum<'a>>,
    pub(super) messages: Vec<Message<'a>>,
    pub(super) services: Vec<Service<'a>>,
}

pub(super) struct Enum<'a> {
    pub(super) name: &'a str,
    pub(super) doc: &'a str,
    /// The name and the description of each value, numbered from 0.
    pub(super) values: Vec<(&'a str, &'a str)>,
}

pub(super) struct Message<'a> {
    pub(super) name: &'a str,
    pub(super) doc: &'a str,
    pub(super) flags: Vec<&'a str>,
    pub(super) fields: Vec<Field<'a>>,
    /// The name and the description of its only oneof.
    pub(super) oneof: Option<(&'a str, &'a str)>,
}

pub(super) struct Field<'a> {
    pub(super) number: u32,
    /// The name in JSON.
    pub(super) name: &'a str,
    pub(super) doc: &'a str,
    pub(super) label: Label,
    pub(super) type_name: &'a str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Label {
    Single,
    Repeated,
    Oneof,
}

#[derive(Clone, Copy)]
pub(super) enum Type<'s> {
    /// With its name in Rust.
    Builtin(&'static str),
    Enum(&'s Enum<'s>),
    Message(&'s Message<'s>),
}

pub(super) struct Service<'a> {
    pub(super) name: &'a str,
    pub(super) doc: &'a str,
    pub(super) client: &'a str,
    /// Precedes the name of each call in `Method`.
    pub(super) prefix: &'a str,
    pub(super) calls: Vec<Call<'a>>,
}

pub(super) struct Call<'a> {
    pub(super) name: &'a str,
    pub(super) doc: &'a str,
    pub(super) streaming: Streaming,
    pub(super) request: &'a str,
    pub(super) response: &'a str,
    pub(super) routes: Vec<&'a str>,
}

/// The variants of `driftless_etcd_api::method::Kind` that are in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Streaming {
    Unary,
    ServerStream,
    Bidirectional,
}

impl<'a> Schema<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self, String> {
        let mut schema = Self::default();
        let mut block = "";
        for (index, line) in text.lines().enumerate() {
            let (code, doc) = line.split_once('#').unwrap_or((line, ""));
            let words: Vec<&str> = code.split_whitespace().collect();
            let Some(first) = words.first() else { continue };
            let parsed = if line.starts_with(' ') {
                schema.add_line(block, &words, doc.trim())
            } else {
                block = first;
                schema.add_block(&words, doc.trim())
            };
            parsed.ok_or_else(|| format!("line {}: invalid: {}", index + 1, code.trim()))?;
        }
        schema.validate()?;
        Ok(schema)
    }

    fn add_block(&mut self, words: &[&'a str], doc: &'a str) -> Option<()> {
        let is_flag = |word: &&str| ["secret", "no_hash"].contains(word);
        match *words {
            ["enum", name] => self.enums.push(Enum { name, doc, values: Vec::new() }),
            ["message", name, ref flags @ ..] if flags.iter().all(is_flag) => {
                let flags = flags.to_vec();
                self.messages.push(Message { name, doc, flags, fields: Vec::new(), oneof: None });
            }
            ["service", name, client, ref prefix @ ..] if prefix.len() <= 1 => {
                let prefix = prefix.first().unwrap_or(&"");
                self.services.push(Service { name, doc, client, prefix, calls: Vec::new() });
            }
            _ => return None,
        }
        Some(())
    }

    fn add_line(&mut self, block: &str, words: &[&'a str], doc: &'a str) -> Option<()> {
        match (block, words) {
            ("enum", &[number, name]) => {
                let values = &mut self.enums.last_mut()?.values;
                (number.parse() == Ok(values.len())).then(|| values.push((name, doc)))
            }
            ("message", &["oneof", name]) => {
                self.messages.last_mut()?.oneof.replace((name, doc)).is_none().then_some(())
            }
            ("message", &[number, name, ref label @ .., type_name]) => {
                let message = self.messages.last_mut()?;
                let label = match label {
                    [] => Label::Single,
                    ["list"] => Label::Repeated,
                    ["case"] if message.oneof.is_some() => Label::Oneof,
                    _ => return None,
                };
                let previous = message.fields.last().map_or(0, |field| field.number);
                let number = number.parse().ok().filter(|number| *number > previous)?;
                message.fields.push(Field { number, name, doc, label, type_name });
                Some(())
            }
            ("service", &[name, request, arrow, response, ref routes @ ..]) => {
                let streaming = match arrow {
                    "->" => Streaming::Unary,
                    "->>" => Streaming::ServerStream,
                    "<<->>" => Streaming::Bidirectional,
                    _ => return None,
                };
                let call = Call { name, doc, streaming, request, response, routes: routes.into() };
                self.services.last_mut()?.calls.push(call);
                Some(())
            }
            _ => None,
        }
    }

    /// Finds unknown types and repeated routes. The compiler finds repeated names.
    fn validate(&self) -> Result<(), String> {
        let mut routes = Vec::new();
        let mut types: Vec<&str> = Vec::new();
        types.extend(self.messages.iter().flat_map(|it| &it.fields).map(|it| it.type_name));
        for (_, call) in self.calls() {
            types.extend([call.request, call.response]);
            for route in &call.routes {
                if routes.contains(route) {
                    return Err(format!("two calls have the route {route}"));
                }
                routes.push(*route);
            }
        }
        let unknown = types.into_iter().find(|name| self.find(name).is_none());
        unknown.map_or(Ok(()), |name| Err(format!("unknown type {name}")))
    }

    fn find(&self, name: &str) -> Option<Type<'_>> {
        Some(match name {
            "bool" => Type::Builtin("bool"),
            "int64" => Type::Builtin("i64"),
            "uint64" => Type::Builtin("u64"),
            "uint32" => Type::Builtin("u32"),
            "string" => Type::Builtin("String"),
            "bytes" => Type::Builtin("Bytes"),
            _ => match self.enums.iter().find(|it| it.name == name) {
                Some(found) => Type::Enum(found),
                None => Type::Message(self.messages.iter().find(|it| it.name == name)?),
            },
        })
    }

    pub(super) fn type_of(&self, field: &Field<'_>) -> Type<'_> {
        self.find(field.type_name).expect("the schema was validated")
    }

    /// All calls, in the order of `Method`.
    pub(super) fn calls(&self) -> impl Iterator<Item = (&Service<'a>, &Call<'a>)> {
        self.services.iter().flat_map(|it| it.calls.iter().map(move |call| (it, call)))
    }
}

impl Service<'_> {
    /// The name of a call in `Method`.
    pub(super) fn variant(&self, call: &Call<'_>) -> String {
        format!("{}{}", self.prefix, camel_case(call.name))
    }
}

/// `peerURLs` becomes `peer_urls`.
pub(super) fn snake_case(name: &str) -> String {
    let mut out = String::new();
    let mut is_after_lowercase = false;
    for character in name.chars() {
        if is_after_lowercase && character.is_ascii_uppercase() {
            out.push('_');
        }
        is_after_lowercase = character.is_ascii_lowercase();
        out.push(character.to_ascii_lowercase());
    }
    out
}

/// `NOT_EQUAL` becomes `NotEqual`, and `HashKV` becomes `HashKv`.
pub(super) fn camel_case(name: &str) -> String {
    let capitalize = |word: &str| {
        let (first, rest) = word.split_at_checked(1).unwrap_or(("", word));
        first.to_ascii_uppercase() + rest
    };
    snake_case(name).split('_').map(capitalize).collect()
}

/// A doc comment, in lines of at most 100 columns.
pub(super) fn doc_comment(indent: usize, text: &str) -> String {
    let start = format!("{:indent$}///", "");
    let mut out = String::new();
    let mut line = start.clone();
    for word in text.split_whitespace() {
        if line.len() + 1 + word.len() > 100 {
            out = out + &line + "\n";
            line.clone_from(&start);
        }
        line = line + " " + word;
    }
    out + &line + "\n"
}
