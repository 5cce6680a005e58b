//! The state of one connection, and the order of its requests.
//!
//! Requests for the store are collected in a batch. A connection has one batch in progress, and a
//! request of another kind waits for it. So requests take effect in order, on any member.

use super::{Server, introspection};
use crate::commands::batch::{Batch, Replies, Watched};
use crate::commands::{self, Row, Run, check_arity, is, keyword, unknown_subcommand};
use crate::reply::{Error, Protocol, REPLY_BYTES_MAX, Reply, Result, SYNTAX};
use crate::request::{self, Limits, ProtocolError, parse_integer};
use crate::store::{Command, Store, owned};
use bytes::Bytes;
use driftless::CallError;
use std::collections::BTreeMap;
use std::mem::take;
use subtle::ConstantTimeEq;

/// A larger batch has one request. What is left of a batch when it pauses enters the log again.
const BATCH_BYTES: usize = 64 << 10;
/// The limit for the requests of a transaction together with its watched keys.
const TRANSACTION_BYTES_MAX: usize = Limits::AUTHENTICATED.bytes;
/// What an argument or a watched key needs in the log besides its bytes.
const ARGUMENT_BYTES: usize = 16;

/// The commands that do not run in the store.
#[derive(Clone, Copy, PartialEq)]
enum Local {
    Auth,
    Client,
    Command,
    Config,
    Discard,
    Exec,
    Hello,
    Info,
    Multi,
    Quit,
    Reset,
    Role,
    Sentinel,
    Watch,
}

const LOCAL: &[Row<Local>] = &[
    ("auth", -2, Local::Auth),
    ("client", -2, Local::Client),
    ("command", -2, Local::Command),
    ("config", -2, Local::Config),
    ("discard", 1, Local::Discard),
    ("exec", 1, Local::Exec),
    ("hello", -1, Local::Hello),
    ("info", -1, Local::Info),
    ("multi", 1, Local::Multi),
    ("quit", -1, Local::Quit),
    ("reset", 1, Local::Reset),
    ("role", 1, Local::Role),
    ("sentinel", -2, Local::Sentinel),
    ("watch", -2, Local::Watch),
];

/// Requests for the store, in RESP.
#[derive(Default)]
struct Requests {
    encoded: Vec<u8>,
    needs_log: bool,
}

impl Requests {
    fn push(&mut self, run: Run, request: &[Bytes]) {
        request::encode(request, &mut self.encoded);
        self.needs_log |= run.needs_log();
    }
}

/// What a client has begun for its next `EXEC`.
#[derive(Default)]
struct Transaction {
    watched: BTreeMap<Bytes, u64>,
    watched_bytes: usize,
    /// The requests since `MULTI`.
    queued: Option<Requests>,
    /// Whether a request or a `WATCH` was refused. `EXEC` then runs nothing.
    has_failed: bool,
}

/// What follows when the batch is done.
enum Next {
    Request(Vec<Bytes>),
    Refusal(ProtocolError),
}

pub(super) struct Session<'a> {
    server: &'a Server,
    id: i64,
    name: Option<Bytes>,
    protocol: Protocol,
    is_authenticated: bool,
    is_ended: bool,
    transaction: Transaction,
    batch: Requests,
    next: Option<Next>,
    /// The replies that are not sent yet.
    pub(super) output: Vec<u8>,
}

impl<'a> Session<'a> {
    pub(super) fn new(server: &'a Server, id: i64) -> Self {
        Self {
            server,
            id,
            name: None,
            protocol: Protocol::Resp2,
            is_authenticated: server.password.is_none(),
            is_ended: false,
            transaction: Transaction::default(),
            batch: Requests::default(),
            next: None,
            output: Vec::new(),
        }
    }

    pub(super) fn is_authenticated(&self) -> bool {
        self.is_authenticated
    }

    pub(super) fn is_ended(&self) -> bool {
        self.is_ended
    }

    /// Whether it can [take](Self::take) a request.
    pub(super) fn is_ready(&self) -> bool {
        !self.is_ended && self.next.is_none()
    }

    /// Whether every request is answered.
    pub(super) fn is_idle(&self) -> bool {
        self.batch.encoded.is_empty() && self.next.is_none()
    }

    pub(super) fn limits(&self) -> Limits {
        if self.is_authenticated { Limits::AUTHENTICATED } else { Limits::UNAUTHENTICATED }
    }

    /// Adds a request to the batch, answers it, or keeps it until the batch is done.
    pub(super) async fn take(&mut self, request: Vec<Bytes>) {
        let is_open = self.is_authenticated && self.transaction.queued.is_none();
        let bytes: usize = request.iter().map(|argument| argument.len() + ARGUMENT_BYTES).sum();
        let has_room = self.is_idle() || self.batch.encoded.len() + bytes <= BATCH_BYTES;
        match commands::find(&request) {
            Ok(run) if is_open && has_room && !matches!(run, Run::Alone(_)) => {
                self.batch.push(run, &request);
            }
            _ if !self.is_idle() => self.next = Some(Next::Request(request)),
            found => Box::pin(self.answer(found, &request)).await,
        }
    }

    /// Ends the session after the requests that it has taken.
    pub(super) fn refuse(&mut self, error: ProtocolError) {
        self.next = Some(Next::Refusal(error));
    }

    /// Runs the batch until it pauses. If it is done then, answers the request that has waited for it.
    pub(super) async fn advance(&mut self) {
        if !self.batch.encoded.is_empty() {
            let requests = take(&mut self.batch);
            self.batch = self.submit(requests, None).await;
        }
        match self.next.take_if(|_| self.batch.encoded.is_empty() && !self.is_ended) {
            Some(Next::Request(request)) => self.take(request).await,
            Some(Next::Refusal(error)) => {
                self.reply(Err(format!("ERR Protocol error: {error}").into()));
                self.is_ended = true;
            }
            None => {}
        }
    }

    /// Passes requests to the store, and adds their replies to the output. Returns those that were not run.
    async fn submit(&mut self, requests: Requests, transaction: Option<Vec<Watched>>) -> Requests {
        let (needs_log, requests) = (requests.needs_log, Bytes::from(requests.encoded));
        let (protocol, is_transaction) = (self.protocol, transaction.is_some());
        let batch = Batch { requests: requests.clone(), protocol, transaction };
        let result = if needs_log {
            self.server.member.call(Command::Run(batch)).await
        } else {
            self.server.member.read(|store| batch.read(store)).await
        };
        match result {
            Ok(Replies(replies, bytes_left)) => {
                self.output.extend_from_slice(&replies);
                let encoded = requests[requests.len() - bytes_left..].to_vec();
                Requests { encoded, needs_log: needs_log && bytes_left > 0 }
            }
            Err(error) => {
                // A later request could overtake one whose outcome is unknown.
                self.is_ended = error.may_be_done();
                let count =
                    if is_transaction { 1 } else { commands::batch::each(requests).count() };
                (0..count).for_each(|_| self.reply(Err(failure(&error))));
                Requests::default()
            }
        }
    }

    fn reply(&mut self, result: Result) {
        let until = self.output.len() + REPLY_BYTES_MAX;
        Reply::from(result).encode(self.protocol, &mut self.output, until);
    }

    /// Answers a request that joins no batch.
    async fn answer(&mut self, found: Result<Run>, request: &[Bytes]) {
        // A web page can make a browser send a form to this port, with commands in its body.
        if is(&request[0], "post") || is(&request[0], "host:") {
            self.is_ended = true;
            return;
        }
        let local = LOCAL.iter().find(|row| is(&request[0], row.0));
        let is_queuing = self.transaction.queued.is_some();
        let result = match (local.map(|row| check_arity(row, request)), found) {
            (Some(Err(error)), _) | (None, Err(error)) => Err(self.abort(error)),
            (Some(Ok(Local::Quit)), _) => {
                self.is_ended = true;
                Ok(Reply::OK)
            }
            (Some(Ok(Local::Reset)), _) => {
                *self = Self { output: take(&mut self.output), ..Self::new(self.server, self.id) };
                Ok(Reply::status("RESET"))
            }
            (Some(Ok(Local::Auth)), _) if !is_queuing => self.auth(&request[1..]),
            (Some(Ok(Local::Hello)), _) if !is_queuing => self.hello(&request[1..]),
            _ if !self.is_authenticated => Err(Error::new("NOAUTH Authentication required.")),
            (Some(Ok(Local::Exec)), _) => return self.exec().await,
            (Some(Ok(local)), _) if is_queuing => self.interrupt(local),
            (Some(Ok(local)), _) => self.run(local, &request[1..]).await,
            (None, Ok(Run::Alone(run))) if !is_queuing => {
                if is(&request[0], "unwatch") {
                    self.transaction = Transaction::default();
                }
                run(&request[1..])
            }
            (None, Ok(run)) => self.queue(run, request),
        };
        self.reply(result);
    }

    async fn run(&mut self, local: Local, arguments: &[Bytes]) -> Result {
        match local {
            Local::Client => self.client(arguments),
            Local::Command => introspection::command(
                commands::names().chain(LOCAL.iter().map(|row| row.0)),
                arguments,
            ),
            Local::Config => introspection::config(arguments),
            Local::Info => Ok(introspection::info(self.server, arguments)),
            Local::Role => Ok(introspection::role()),
            Local::Sentinel => introspection::sentinel(self.server, arguments).await,
            Local::Multi => {
                self.transaction.queued = Some(Requests::default());
                Ok(Reply::OK)
            }
            // A client that ignores the error must not get a transaction without its condition.
            Local::Watch => {
                self.watch(arguments).await.inspect_err(|_| self.transaction.has_failed = true)
            }
            _ => Err(Error::new("ERR DISCARD without MULTI")),
        }
    }

    /// A local command between `MULTI` and `EXEC`.
    fn interrupt(&mut self, local: Local) -> Result {
        match local {
            Local::Discard => {
                self.transaction = Transaction::default();
                Ok(Reply::OK)
            }
            Local::Multi => Err(Error::new("ERR MULTI calls can not be nested")),
            Local::Watch => Err(Error::new("ERR WATCH inside MULTI is not allowed")),
            _ => Err(self.abort(Error::new("ERR Command not allowed inside a transaction"))),
        }
    }

    fn abort(&mut self, error: Error) -> Error {
        self.transaction.has_failed |= self.transaction.queued.is_some();
        error
    }

    async fn watch(&mut self, keys: &[Bytes]) -> Result {
        let revision =
            self.server.member.read(Store::revision).await.map_err(|error| failure(&error))?;
        let Transaction { watched, watched_bytes, .. } = &mut self.transaction;
        for key in keys {
            if !watched.contains_key(key) {
                check_size(*watched_bytes + key.len() + ARGUMENT_BYTES)?;
                *watched_bytes += key.len() + ARGUMENT_BYTES;
                watched.insert(owned(key), revision);
            }
        }
        Ok(Reply::OK)
    }

    fn queue(&mut self, run: Run, request: &[Bytes]) -> Result {
        let Transaction { queued, watched_bytes, has_failed, .. } = &mut self.transaction;
        if let Some(queued) = queued.as_mut().filter(|_| !*has_failed) {
            queued.push(run, request);
            check_size(*watched_bytes + queued.encoded.len())
                .inspect_err(|_| *has_failed = true)?;
        }
        Ok(Reply::status("QUEUED"))
    }

    async fn exec(&mut self) {
        let Some(queued) = self.transaction.queued.take() else {
            return self.reply(Err(Error::new("ERR EXEC without MULTI")));
        };
        let Transaction { watched, has_failed, .. } = take(&mut self.transaction);
        if has_failed {
            return self.reply(Err(Error::new(
                "EXECABORT Transaction discarded because of previous errors.",
            )));
        }
        self.submit(queued, Some(watched.into_iter().collect())).await;
    }

    fn auth(&mut self, arguments: &[Bytes]) -> Result {
        let (user, password) = match arguments {
            [_] if self.server.password.is_none() => {
                return Err(Error::new(
                    "ERR AUTH <password> called without any password configured for the default user. \
                     Are you sure your configuration is correct?",
                ));
            }
            [password] => (&b"default"[..], password),
            [user, password] => (&user[..], password),
            _ => return Err(SYNTAX),
        };
        let is_right = |expected: &String| expected.as_bytes().ct_eq(password).into();
        if user != b"default" || !self.server.password.as_ref().is_none_or(is_right) {
            return Err(Error::new(
                "WRONGPASS invalid username-password pair or user is disabled.",
            ));
        }
        self.is_authenticated = true;
        Ok(Reply::OK)
    }

    fn hello(&mut self, arguments: &[Bytes]) -> Result {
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

    fn client(&mut self, arguments: &[Bytes]) -> Result {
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

fn check_size(transaction_bytes: usize) -> Result<()> {
    if transaction_bytes > TRANSACTION_BYTES_MAX {
        return Err(
            format!("ERR the transaction has more than {TRANSACTION_BYTES_MAX} bytes").into()
        );
    }
    Ok(())
}

/// The first word says whether a retry is safe.
pub(super) fn failure(error: &CallError) -> Error {
    let kind = match error {
        _ if error.may_be_done() => "UNKNOWN",
        CallError::Busy | CallError::Unavailable { .. } => "TRYAGAIN",
        _ => "ERR",
    };
    format!("{kind} {error}").into()
}
