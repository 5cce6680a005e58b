//! The error of the encoder and the decoder. It collects the names of types while the stack unwinds, so
//! that values without an error do not pay for them.

use super::printable;
use std::fmt;

/// It is boxed, because each level of a recursion has several results on the stack.
#[derive(Debug)]
pub(super) struct Error(Box<Details>);

#[derive(Debug)]
struct Details {
    cause: Cause,
    /// The innermost struct or enum, and its field or variant.
    place: Option<(&'static str, String)>,
    /// The names of the enclosing structs and enums, from the inside out.
    serde_names: Vec<&'static str>,
    /// The Rust types of the enclosing elements, from the inside out.
    type_names: Vec<&'static str>,
}

#[derive(Debug)]
enum Cause {
    TooDeep,
    UnknownField(Field),
    Changed,
    Other(String),
}

/// Stored data that a decoded value lacks.
#[derive(Clone, Debug)]
pub(crate) enum Loss {
    /// The type does not have this field.
    Dropped(Field),
    /// This field has another value.
    Changed(Field),
}

#[derive(Clone, Debug)]
pub(crate) struct Field {
    /// The name of the struct or enum.
    pub(crate) owner: &'static str,
    pub(crate) name: String,
}

impl Error {
    #[cold]
    pub(super) fn new(message: impl fmt::Display) -> Self {
        Self::from_cause(Cause::Other(printable(&message.to_string())))
    }

    #[cold]
    pub(super) fn too_deep() -> Self {
        Self::from_cause(Cause::TooDeep)
    }

    #[cold]
    pub(super) fn unknown(owner: &'static str, field: &str) -> Self {
        Self::from_cause(Cause::UnknownField(Field { owner, name: printable(field) }))
    }

    #[cold]
    pub(super) fn changed() -> Self {
        Self::from_cause(Cause::Changed)
    }

    pub(super) fn loss(&self) -> Option<Loss> {
        match &self.0.cause {
            Cause::UnknownField(field) => Some(Loss::Dropped(field.clone())),
            Cause::Changed => {
                let (owner, name) = self.0.place.clone()?;
                Some(Loss::Changed(Field { owner, name }))
            }
            Cause::TooDeep | Cause::Other(_) => None,
        }
    }

    fn from_cause(cause: Cause) -> Self {
        Self(Box::new(Details { cause, place: None, serde_names: vec![], type_names: vec![] }))
    }

    /// Notes the enclosing struct or enum, and its field or variant. An empty name is unknown.
    #[cold]
    pub(super) fn within(mut self, name: &'static str, part: &str) -> Self {
        if !name.is_empty() {
            self.0.place.get_or_insert_with(|| (name, printable(part)));
            self.0.serde_names.push(name);
        }
        self
    }

    /// Notes the Rust type of the enclosing element.
    #[cold]
    pub(super) fn within_type(mut self, name: &'static str) -> Self {
        self.0.type_names.push(name);
        self
    }

    /// The message for a value of the type `outermost` that cannot be encoded.
    pub(super) fn of_encoding(&self, outermost: &'static str, levels_max: u32) -> String {
        let Details { cause, serde_names, type_names, .. } = &*self.0;
        let innermost = type_names.first().copied().unwrap_or(outermost);
        if let Cause::TooDeep = cause {
            // The recursive type needs the change, and not the leaf that happens to be at the limit.
            let recursive = first_repeated(serde_names).or_else(|| first_repeated(type_names));
            let name = short_name(recursive.unwrap_or(innermost));
            return format!(
                "`{name}` is nested more than {levels_max} levels deep: store the elements in a Vec \
                 or a map"
            );
        }
        let name = short_name(innermost);
        format!("`{name}` cannot be encoded ({self}): use a type that can serialize this value")
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0.cause {
            Cause::UnknownField(field) => return write!(f, "unknown field `{}`", field.name),
            Cause::TooDeep => f.write_str("it is nested too deeply")?,
            Cause::Changed => f.write_str("a value would change")?,
            Cause::Other(message) => f.write_str(message)?,
        }
        match &self.0.place {
            Some((name, part)) if part.is_empty() => write!(f, ", in `{name}`"),
            Some((name, part)) => write!(f, ", in `{part}` of `{name}`"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for Error {}

impl serde::ser::Error for Error {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self::new(message)
    }
}

impl serde::de::Error for Error {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self::new(message)
    }
}

/// The name of a type without the paths of modules: `Vec<Job>` for `&alloc::vec::Vec<queue::Job>`.
pub(super) fn short_name(name: &str) -> String {
    let paths = name.trim_start_matches('&').split_inclusive(['<', '(', '[', ' ', '&']);
    paths.filter_map(|path| path.rsplit("::").next()).collect()
}

fn first_repeated(names: &[&'static str]) -> Option<&'static str> {
    let mut names = names.iter();
    while let Some(name) = names.next() {
        if names.as_slice().contains(name) {
            return Some(name);
        }
    }
    None
}
