//! The identity of a client: its password, its protocol and its name.

use super::introspection;
use crate::commands::{keyword, unknown_subcommand};
use crate::reply::{Error, Protocol, Reply, Result, SYNTAX};
use crate::request::parse_integer;
use crate::store::owned;
use bytes::Bytes;
use subtle::ConstantTimeEq;

pub(super) struct Identity<'a> {
    /// The password of the server.
    password: Option<&'a str>,
    pub(super) id: i64,
    name: Option<Bytes>,
    pub(super) protocol: Protocol,
    pub(super) is_authenticated: bool,
}

impl<'a> Identity<'a> {
    pub(super) fn new(password: Option<&'a str>, id: i64) -> Self {
        let is_authenticated = password.is_none();
        Self { password, id, name: None, protocol: Protocol::Resp2, is_authenticated }
    }

    pub(super) fn auth(&mut self, arguments: &[Bytes]) -> Result {
        let (user, password) = match arguments {
            [_] if self.password.is_none() => {
                return Err(Error::new(
                    "ERR AUTH <password> called without any password configured for the default user. \
                     Are you sure your configuration is correct?",
                ));
            }
            [password] => (&b"default"[..], password),
            [user, password] => (&user[..], password),
            _ => return Err(SYNTAX),
        };
        let is_right = |expected: &str| expected.as_bytes().ct_eq(password).into();
        if user != b"default" || !self.password.is_none_or(is_right) {
            return Err(Error::new(
                "WRONGPASS invalid username-password pair or user is disabled.",
            ));
        }
        self.is_authenticated = true;
        Ok(Reply::OK)
    }

    pub(super) fn hello(&mut self, arguments: &[Bytes]) -> Result {
        let protocol = match arguments.first().map(|version| parse_integer(version)) {
            None => self.protocol,
            Some(Some(2)) => Protocol::Resp2,
            Some(Some(3)) => Protocol::Resp3,
            Some(Some(_)) => return Err(Error::new("NOPROTO unsupported protocol version")),
            Some(None) => {
                return Err(Error::new("ERR Protocol version is not an integer or out of range"));
            }
        };
        let (mut options, mut name) = (arguments.get(1..).unwrap_or_default(), self.name.clone());
        while let [option, rest @ ..] = options {
            options = match (keyword(option).as_str(), rest) {
                ("auth", [_, _, after @ ..]) => self.auth(&rest[..2]).and(Ok(after))?,
                ("setname", [new, after @ ..]) => {
                    name = client_name(new)?;
                    after
                }
                _ => return Err(Error::quoting("ERR Syntax error in HELLO option '", option, "'")),
            };
        }
        if !self.is_authenticated {
            return Err(Error::new(
                "NOAUTH HELLO must be called with AUTH <user> <password>, or after AUTH",
            ));
        }
        (self.protocol, self.name) = (protocol, name);
        Ok(introspection::hello(protocol, self.id))
    }

    pub(super) fn client(&mut self, arguments: &[Bytes]) -> Result {
        match (keyword(&arguments[0]).as_str(), &arguments[1..]) {
            ("id", []) => Ok(Reply::Integer(self.id)),
            ("getname", []) => Ok(self.name.as_ref().into()),
            ("setname", [name]) => {
                self.name = client_name(name)?;
                Ok(Reply::OK)
            }
            ("setinfo", [_, _]) => Ok(Reply::OK),
            (name @ ("id" | "getname" | "setname" | "setinfo"), _) => {
                Err(Error::arity(&format!("client|{name}")))
            }
            _ => Err(unknown_subcommand("CLIENT", &arguments[0])),
        }
    }
}

fn client_name(name: &[u8]) -> Result<Option<Bytes>> {
    if !name.iter().all(u8::is_ascii_graphic) {
        return Err(Error::new(
            "ERR Client names cannot contain spaces, newlines or special characters.",
        ));
    }
    Ok((!name.is_empty()).then(|| owned(name)))
}
