//! The state of one connection, and the order of its requests.
//!
//! Requests for the store are collected in a batch. A connection has one batch in progress, and a
//! request of another kind waits for it. So requests take effect in order, on any member.

use super::blocking::{Blocked, Step};
use super::failure::failure;
use super::hub::Hub;
use super::identity::Identity;
use super::pubsub::{Kind, Subscriber};
use super::transaction::{ARGUMENT_BYTES, Requests, Transaction, since};
use super::{Server, introspection};
use crate::commands::batch::each;
use crate::commands::{self, Row, Run, check_arity, is, keys, keyword};
use crate::reply::{Error, Protocol, REPLY_BYTES_MAX, Reply, Result};
use crate::request::{Limits, ProtocolError};
use crate::store::{Batch, Command, Replies, Scope, Store};
use bytes::Bytes;
use driftless::{App, CallError};
use std::mem::take;
use std::sync::Arc;
use std::time::SystemTime;

/// Replies are sent at this size, also while requests are left.
pub(super) const WRITE_BYTES: usize = 64 << 10;
/// A larger batch has one request. What is left of a batch when it pauses enters the log again.
const BATCH_BYTES: usize = 64 << 10;
/// The replies of a transaction that was aborted, and of a pop that has found no list.
const NULLS: [&[u8]; 3] = [b"*-1\r\n", b"$-1\r\n", b"_\r\n"];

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
    PubSub,
    Quit,
    Reset,
    Role,
    Sentinel,
    Subscribe(Kind),
    Unsubscribe(Kind),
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
    ("psubscribe", -2, Local::Subscribe(Kind::Pattern)),
    ("pubsub", -2, Local::PubSub),
    ("punsubscribe", -1, Local::Unsubscribe(Kind::Pattern)),
    ("quit", -1, Local::Quit),
    ("reset", 1, Local::Reset),
    ("role", 1, Local::Role),
    ("sentinel", -2, Local::Sentinel),
    ("subscribe", -2, Local::Subscribe(Kind::Channel)),
    ("unsubscribe", -1, Local::Unsubscribe(Kind::Channel)),
    ("watch", -2, Local::Watch),
];

/// The step that follows when the batch is done.
enum Next {
    Request(Vec<Bytes>),
    Refusal(ProtocolError),
}

pub(super) struct Session<'a> {
    server: &'a Server,
    hub: &'a Arc<Hub>,
    identity: Identity<'a>,
    database: u8,
    is_ended: bool,
    transaction: Transaction,
    batch: Requests,
    blocked: Option<Blocked<'a>>,
    pub(super) subscriber: Subscriber<'a>,
    next: Option<Next>,
    /// The replies that are not sent yet.
    pub(super) output: Vec<u8>,
}

impl<'a> Session<'a> {
    pub(super) fn new(server: &'a Server, hub: &'a Arc<Hub>, id: i64) -> Self {
        Self {
            server,
            hub,
            identity: Identity::new(server.password.as_deref(), id),
            database: 0,
            is_ended: false,
            transaction: Transaction::default(),
            batch: Requests::default(),
            blocked: None,
            subscriber: Subscriber::new(&hub.channels, id),
            next: None,
            output: Vec::new(),
        }
    }

    pub(super) fn is_authenticated(&self) -> bool {
        self.identity.is_authenticated
    }

    pub(super) fn is_ended(&self) -> bool {
        self.is_ended
    }

    /// Whether it can [take](Self::take) a request.
    pub(super) fn is_ready(&self) -> bool {
        !self.is_ended && self.next.is_none() && !self.is_blocked()
    }

    /// Whether a command waits for a list.
    pub(super) fn is_blocked(&self) -> bool {
        self.blocked.is_some()
    }

    /// Whether it takes only the commands of a subscriber. In RESP2, a message looks like a reply.
    fn is_subscribed(&self) -> bool {
        self.identity.protocol == Protocol::Resp2 && self.subscriber.count() > 0
    }

    /// Waits until a message or a list gives [`Session::advance`] work. It can be cancelled.
    pub(super) async fn wait(&mut self) {
        let Some(blocked) = &mut self.blocked else { return self.subscriber.wait().await };
        tokio::select! {
            () = blocked.wait() => {}
            () = self.subscriber.wait() => {}
        }
    }

    /// Whether every request is answered.
    pub(super) fn is_idle(&self) -> bool {
        self.batch.encoded.is_empty() && self.next.is_none()
    }

    pub(super) fn limits(&self) -> Limits {
        if self.identity.is_authenticated { Limits::AUTHENTICATED } else { Limits::UNAUTHENTICATED }
    }

    /// Adds a request to the batch, answers it, or keeps it until the batch is done.
    pub(super) async fn take(&mut self, request: Vec<Bytes>) {
        let is_open = self.identity.is_authenticated && self.transaction.queued.is_none();
        let bytes: usize = request.iter().map(|argument| argument.len() + ARGUMENT_BYTES).sum();
        let has_room = self.is_idle() || self.batch.encoded.len() + bytes <= BATCH_BYTES;
        // Until the members have agreed on a version, its commands must not fail the others of their batch.
        let is_agreed = || self.server.member.versions().agreed.machine == Store::VERSION;
        let fits = self.is_idle() || since(&request) == self.batch.since || is_agreed();
        let joins =
            is_open && has_room && fits && !self.is_subscribed() && !is(&request[0], "select");
        match commands::find(&request, Store::VERSION) {
            Ok(run) if joins && !matches!(run, Run::Alone(_) | Run::Blocking(_)) => {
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
        // A client is in no queue while it has output, because it may never read that.
        if let Some(blocked) = self.blocked.take_if(|it| it.is_due && self.output.is_empty()) {
            self.blocked = Box::pin(self.resume(blocked)).await;
        }
        self.add_messages(WRITE_BYTES);
        self.blocked.iter_mut().filter(|_| !self.output.is_empty()).for_each(Blocked::step_aside);
    }

    /// Answers a command that waits for a list, or returns it.
    async fn resume(&mut self, mut blocked: Blocked<'a>) -> Option<Blocked<'a>> {
        match blocked.next_step(self.server).await {
            Ok(Step::Wait) => return Some(blocked),
            Ok(Step::TimeOut) => self.reply(Ok(Reply::NullArray)),
            Err(error) => self.reply(Err(error)),
            Ok(Step::Pop) => {
                let mut requests = Requests::default();
                requests
                    .push(commands::find(&blocked.request, Store::VERSION).ok()?, &blocked.request);
                self.submit(requests, None).await;
                // Another client has taken the element.
                if NULLS.contains(&&self.output[..]) {
                    self.output.clear();
                    return Some(blocked);
                }
            }
        }
        None
    }

    /// Adds the messages for a subscriber to the output, until that has about this size.
    fn add_messages(&mut self, bytes: usize) {
        while self.output.len() < bytes
            && !self.is_ended
            && let Some(next) = self.subscriber.next_message()
        {
            match next {
                Ok(message) => self.reply(Ok(message)),
                Err(why) => {
                    log::warn!("closing the connection of a subscriber, because {why}");
                    self.is_ended = true;
                }
            }
        }
    }

    /// Passes requests to the store, and adds their replies to the output. Returns those that were not run.
    async fn submit(&mut self, requests: Requests, transaction: Option<Transaction>) -> Requests {
        let Requests { encoded, needs_log, since, publishes, selected } = requests;
        let (transaction, mut scope) = match transaction.map(|it| it.conditions(self.database)) {
            Some((watched, scope)) => (Some(watched), scope),
            None => (None, Scope { database: self.database, ..Scope::default() }),
        };
        let (requests, is_transaction) = (Bytes::from(encoded), transaction.is_some());
        if publishes {
            let messages = each(requests.clone()).filter(|(request, _)| is(&request[0], "publish"));
            let channels = self.hub.channels.lock();
            scope.receivers =
                messages.map(|(request, _)| channels.receivers(&request[1])).collect();
        }
        let batch =
            Batch { requests: requests.clone(), protocol: self.identity.protocol, transaction };
        match run_batch(self.server, batch, scope, needs_log, since).await {
            Ok(Replies(replies, bytes_left)) => {
                self.output.extend_from_slice(&replies);
                self.database =
                    selected.filter(|_| !NULLS.contains(&&*replies)).unwrap_or(self.database);
                if bytes_left > 0 {
                    let encoded = requests[requests.len() - bytes_left..].to_vec();
                    return Requests { encoded, needs_log, since, publishes, selected };
                }
            }
            Err(error) => {
                // A later request could overtake one whose outcome is unknown.
                self.is_ended = error.may_be_done();
                let count = if is_transaction { 1 } else { each(requests).count() };
                (0..count).for_each(|_| self.reply(Err(failure(&error))));
            }
        }
        Requests::default()
    }

    fn reply(&mut self, result: Result) {
        let until = self.output.len() + REPLY_BYTES_MAX;
        Reply::from(result).encode(self.identity.protocol, &mut self.output, until);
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
                let new = Self::new(self.server, self.hub, self.identity.id);
                *self = Self { output: take(&mut self.output), ..new };
                Ok(Reply::status("RESET"))
            }
            (Some(Ok(Local::Subscribe(kind))), _)
                if self.identity.is_authenticated && !is_queuing =>
            {
                return self.subscribe(kind, &request[1..]).await;
            }
            (Some(Ok(Local::Unsubscribe(kind))), _)
                if self.identity.is_authenticated && !is_queuing =>
            {
                return self.unsubscribe(kind, &request[1..]).await;
            }
            _ if self.is_subscribed() => answer_subscriber(request),
            (Some(Ok(Local::Auth)), _) if !is_queuing => self.identity.auth(&request[1..]),
            (Some(Ok(Local::Hello)), _) if !is_queuing => self.identity.hello(&request[1..]),
            _ if !self.identity.is_authenticated => {
                Err(Error::new("NOAUTH Authentication required."))
            }
            (Some(Ok(Local::Exec)), _) => return self.exec().await,
            (Some(Ok(local)), _) if is_queuing => self.interrupt(local),
            (Some(Ok(local)), _) => self.run(local, &request[1..]).await,
            (None, Ok(Run::Alone(run))) if !is_queuing => {
                if is(&request[0], "unwatch") {
                    self.transaction = Transaction::default();
                }
                run(&request[1..])
            }
            (None, Ok(run)) if is_queuing => self.transaction.queue(run, request),
            (None, Ok(Run::Blocking(parse))) => match parse(&request[1..]) {
                Ok(pop) => {
                    return self.blocked =
                        Some(Blocked::new(self.hub, self.database, &pop, request));
                }
                Err(error) => Err(error),
            },
            // All other commands of the store join a batch.
            (None, Ok(_)) => keys::database(&request[1], Store::VERSION).map(|database| {
                self.database = database;
                Reply::OK
            }),
        };
        self.reply(result);
    }

    async fn subscribe(&mut self, kind: Kind, names: &[Bytes]) {
        match self.hub.catch_up(self.server).await {
            Err(error) => self.reply(Err(error)),
            Ok(after) => names.iter().for_each(|name| {
                let confirmation = self.subscriber.subscribe(kind, name, after);
                self.reply(confirmation);
            }),
        }
    }

    async fn unsubscribe(&mut self, kind: Kind, names: &[Bytes]) {
        if self.subscriber.count() > 0
            && let Err(error) = self.hub.catch_up(self.server).await
        {
            return self.reply(Err(error));
        }
        let confirmations = self.subscriber.unsubscribe(kind, names);
        self.add_messages(usize::MAX);
        for confirmation in confirmations {
            self.reply(Ok(confirmation));
        }
    }

    async fn run(&mut self, local: Local, arguments: &[Bytes]) -> Result {
        match local {
            Local::Client => self.identity.client(arguments),
            Local::Command => introspection::command(
                commands::names().chain(LOCAL.iter().map(|row| row.0)),
                arguments,
            ),
            Local::Config => introspection::config(arguments),
            Local::Info => Ok(introspection::info(self.server, arguments)),
            Local::PubSub => self.hub.channels.lock().describe(arguments),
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
        self.transaction.watch(self.database, keys, revision)
    }

    async fn exec(&mut self) {
        let Some(queued) = self.transaction.queued.take() else {
            return self.reply(Err(Error::new("ERR EXEC without MULTI")));
        };
        let transaction = take(&mut self.transaction);
        if transaction.has_failed {
            return self.reply(Err(Error::new(
                "EXECABORT Transaction discarded because of previous errors.",
            )));
        }
        self.submit(queued, Some(transaction)).await;
    }
}

/// Runs a batch in the log, or else with a linearizable read.
async fn run_batch(
    server: &Server,
    batch: Batch,
    scope: Scope,
    needs_log: bool,
    since: u32,
) -> std::result::Result<Replies, CallError> {
    // Only an entry of the log can remove a key whose Unix time has passed.
    let read = |store: &Store| {
        store.overdue(SystemTime::now()).is_none().then(|| batch.read(&scope, store))
    };
    if !needs_log && let Some(replies) = server.member.read(read).await? {
        return Ok(replies);
    }
    let is_old = since == 0 && scope == Scope::default();
    let command = if is_old { Command::Run(batch) } else { Command::RunIn(scope, batch) };
    server.member.call(command).await
}

/// Answers another command than those for subscriptions, while a client of RESP2 has some.
fn answer_subscriber(request: &[Bytes]) -> Result {
    match (keyword(&request[0]).as_str(), &request[1..]) {
        ("ping", [] | [_]) => {
            Ok([&Bytes::from("pong"), request.get(1).unwrap_or(&Bytes::new())].into_iter().collect())
        }
        ("ping", _) => Err(Error::arity("ping")),
        (name, _) => Err(format!(
            "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are \
             allowed in this context"
        )
        .into()),
    }
}
