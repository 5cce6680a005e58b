//! The declaration of an option: [`Flag`] for the parsers and the help, and [`Setting`], which adds
//! the type.

use super::ConfigError;
use std::marker::PhantomData;
use std::ops::{Deref, RangeInclusive};

/// An option, without its type.
pub(super) struct Flag {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) support: Support,
    /// The name of its value in the help; empty for a switch.
    pub(super) value: &'static str,
    /// Its default, as it would be given. Empty if there is none.
    pub(super) default: &'static str,
    pub(super) help: &'static str,
    /// The valid values of an integer, and their description for error messages.
    pub(super) bounds: RangeInclusive<i128>,
    pub(super) expected: &'static str,
}

/// How a value is written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Any text.
    Text,
    /// An integer; in a configuration file also a whole number such as `8e9`.
    Integer,
    /// `true` or `false`; without a value it means `true`.
    Switch,
    /// A duration such as `1m30s`; in a configuration file also an integer, in nanoseconds.
    Duration,
}

/// How this server supports an option.
#[derive(Clone, Copy)]
pub(super) enum Support {
    /// It has an effect.
    Used,
    /// It is accepted and has no effect. The text is the reason, without the subject "it".
    Ignored(&'static str),
    /// Ignoring it would be unsafe: it is refused unless it has this value. The text names the
    /// missing feature.
    Refused(&'static str, &'static str),
    /// As `Refused`, but only for a member without data: others ignore it, as in etcd.
    RefusedWithoutData(&'static str),
}

/// A section of the help and of the manual.
pub(super) struct Section {
    pub(super) title: &'static str,
    pub(super) flags: &'static [Flag],
}

impl Flag {
    pub(super) const fn new(name: &'static str, kind: Kind, support: Support) -> Self {
        let (bounds, expected) = (i128::MIN..=i128::MAX, "a number");
        Self { name, kind, support, value: "", default: "", help: "", bounds, expected }
    }

    /// The error for an invalid value.
    pub(super) fn invalid(&self, value: &str, expected: &'static str) -> ConfigError {
        ConfigError::BadValue { name: self.name, value: value.to_owned(), expected }
    }
}

/// A type that an option can have.
pub(super) trait ValueType {
    type Value;
    const KIND: Kind;
    const VALUE_NAME: &str;

    /// `text` is empty if the option is not given and has no default.
    fn parse(flag: &Flag, text: &str) -> Result<Self::Value, ConfigError>;
}

/// An option of type `T`. Its methods set the fields of [`Flag`].
pub(super) struct Setting<T> {
    pub(super) flag: Flag,
    value_type: PhantomData<T>,
}

impl<T: ValueType> Setting<T> {
    pub(super) const fn new(name: &'static str, support: Support) -> Self {
        Self { flag: Flag::new(name, T::KIND, support), value_type: PhantomData }
            .value(T::VALUE_NAME)
    }

    pub(super) const fn value(mut self, name: &'static str) -> Self {
        self.flag.value = name;
        self
    }

    pub(super) const fn default(mut self, default: &'static str) -> Self {
        self.flag.default = default;
        self
    }

    pub(super) const fn help(mut self, help: &'static str) -> Self {
        self.flag.help = help.trim_ascii();
        self
    }

    pub(super) const fn within(mut self, bounds: RangeInclusive<i128>) -> Self {
        self.flag.bounds = bounds;
        self
    }

    pub(super) const fn expected(mut self, expected: &'static str) -> Self {
        self.flag.expected = expected;
        self
    }
}

impl<T> Deref for Setting<T> {
    type Target = Flag;

    fn deref(&self) -> &Flag {
        &self.flag
    }
}
