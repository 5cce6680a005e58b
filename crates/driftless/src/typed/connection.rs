//! The socket and the timer of a client. A [`Caller`] decides what is done with them.

use super::background;
use super::relay::{self, Relaying, Reply};
use crate::links::configure_socket;
use crate::net::address;
use crate::net::resolve::connect;
use crate::net::security::{Connection, SecureStream, Security};
use bytes::Bytes;
use driftless_node::raft::Time;
use driftless_typed::{CallError, Caller, Done, Wish, unavailable};
use std::cell::RefCell;
use std::collections::HashMap;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Sleep, sleep};

thread_local! {
    /// The buffer into which all clients read.
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; 64 << 10]);
}

/// The most calls that are submitted before the socket gets its turn.
const ORDERS_MAX: usize = 1_024;

type SocketWork = fn(&mut Driver, &mut Context<'_>, Time) -> Poll<io::Result<()>>;
pub(crate) type Opened = io::Result<Box<dyn Stream>>;
pub(crate) type Opening = Pin<Box<dyn Future<Output = Opened> + Send>>;
/// Opens a connection to an address.
pub(crate) type Dial = Box<dyn FnMut(&str) -> Opening + Send>;

/// The task of one client. Dropping this value ends it.
pub(crate) struct CallerTask {
    orders: mpsc::UnboundedSender<Order>,
    submitted: AtomicU64,
}

enum Order {
    Submit(u64, Wish, Instant, Reply),
    Cancel(u64),
}

impl CallerTask {
    pub(crate) fn start(caller: Caller, dial: Dial) -> Result<Self, CallError> {
        let (orders, received) = mpsc::unbounded_channel();
        let mut driver = Driver {
            caller,
            dial,
            orders: received,
            replies: HashMap::new(),
            relaying: None,
            socket: None,
            began: Instant::now(),
        };
        background::runtime()?.spawn(async move {
            let mut timer = pin!(sleep(Duration::ZERO));
            poll_fn(|context| driver.poll(context, timer.as_mut())).await;
        });
        Ok(Self { orders, submitted: AtomicU64::new(0) })
    }

    /// The encoded value for a wish. It is no longer repeated when the future is dropped.
    pub(crate) async fn fulfil(&self, wish: Wish, timeout: Duration) -> Result<Bytes, CallError> {
        let (key, (reply, result)) = (self.submitted.fetch_add(1, Relaxed), oneshot::channel());
        // The task ends only if it panics, and then drops the order.
        let _ = self.orders.send(Order::Submit(key, wish, Instant::now() + timeout, reply));
        let mut unfinished = CancelOnDrop(self, Some(key));
        let result = result.await;
        unfinished.1 = None;
        let (result, relay) =
            result.map_err(|_| unavailable("the task of the client has failed", true))?;
        if let Some(relay) = relay {
            relay.pass_on().await;
        }
        result
    }
}

struct CancelOnDrop<'a>(&'a CallerTask, Option<u64>);

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        self.1.map(|key| self.0.orders.send(Order::Cancel(key)));
    }
}

struct Driver {
    caller: Caller,
    dial: Dial,
    orders: mpsc::UnboundedReceiver<Order>,
    replies: HashMap<u64, Reply>,
    relaying: Option<Relaying>,
    /// With the number that the caller has for it.
    socket: Option<(u64, Socket)>,
    /// The instant at which the time of the caller is 0.
    began: Instant,
}

enum Socket {
    Opening(Opening),
    /// With the bytes that are not written yet.
    Open(Box<dyn Stream>, Bytes),
}

pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl Stream for TcpStream {}
impl Stream for DuplexStream {}
impl Stream for Box<dyn SecureStream> {}

impl Driver {
    fn time(&self, instant: Instant) -> Time {
        Time(instant.saturating_duration_since(self.began).as_micros() as u64)
    }

    /// Works until everything waits. Is ready when the client was dropped.
    fn poll(&mut self, context: &mut Context<'_>, mut timer: Pin<&mut Sleep>) -> Poll<()> {
        let mut orders = Vec::new();
        loop {
            if let Some(relaying) = &mut self.relaying {
                ready!(relaying.as_mut().poll(context));
                self.relaying = None;
            }
            let received = self.orders.poll_recv_many(context, &mut orders, ORDERS_MAX);
            if received == Poll::Ready(0) {
                return Poll::Ready(());
            }
            let now = self.time(Instant::now());
            for order in orders.drain(..) {
                match order {
                    Order::Submit(key, wish, deadline, reply) => {
                        self.replies.insert(key, reply);
                        self.caller.submit(now, key, wish, self.time(deadline));
                    }
                    Order::Cancel(key) => {
                        self.replies.remove(&key);
                        self.caller.cancel(key);
                    }
                }
            }
            // Results that wait in the socket come before the timers that would give them up.
            let read = self.poll_socket(context, now, Self::poll_read);
            let done = self.caller.advance(now).into_iter();
            let with_reply = |it: Done| Some((self.replies.remove(&it.key)?, it.result));
            self.relaying = relay::deliver(done.filter_map(with_reply).collect());
            let written = self.poll_socket(context, now, Self::poll_write);
            let is_idle = received.is_pending() && read.is_pending() && written.is_pending();
            if is_idle && self.relaying.is_none() {
                let Some(at) = self.caller.deadline() else { return Poll::Pending };
                let at = (self.began + Duration::from_micros(at.0)).into();
                // A timer that is too early only costs a turn.
                if timer.is_elapsed() || at < timer.deadline() {
                    timer.as_mut().reset(at);
                }
                ready!(timer.as_mut().poll(context));
            }
        }
    }

    /// Lets `work` use the socket that the caller wants. Is ready if the caller has news.
    fn poll_socket(&mut self, context: &mut Context<'_>, now: Time, work: SocketWork) -> Poll<()> {
        let wanted = self.caller.connection();
        if wanted.map(|(number, _)| number) != self.socket.as_ref().map(|(number, _)| *number) {
            self.socket =
                wanted.map(|(number, address)| (number, Socket::Opening((self.dial)(address))));
        }
        if let Err(error) = ready!(work(self, context, now)) {
            self.caller.disconnected(now, failure(&error));
        }
        Poll::Ready(())
    }

    fn poll_read(&mut self, context: &mut Context<'_>, now: Time) -> Poll<io::Result<()>> {
        let Some((_, Socket::Open(stream, _))) = &mut self.socket else { return Poll::Pending };
        BUFFER.with_borrow_mut(|buffer| {
            let mut buffer = ReadBuf::new(buffer);
            ready!(Pin::new(stream).poll_read(context, &mut buffer))?;
            if buffer.filled().is_empty() {
                return Poll::Ready(Err(io::Error::other("the connection was closed")));
            }
            self.caller.received(now, buffer.filled());
            Poll::Ready(Ok(()))
        })
    }

    fn poll_write(&mut self, context: &mut Context<'_>, _: Time) -> Poll<io::Result<()>> {
        match &mut self.socket {
            None => Poll::Pending,
            Some((_, socket @ Socket::Opening(_))) => {
                if let Socket::Opening(opening) = socket {
                    *socket = Socket::Open(ready!(opening.as_mut().poll(context))?, Bytes::new());
                }
                Poll::Ready(Ok(()))
            }
            Some((_, Socket::Open(stream, unwritten))) => loop {
                if unwritten.is_empty() {
                    *unwritten = self.caller.take_output().into();
                }
                if unwritten.is_empty() {
                    ready!(Pin::new(stream).poll_flush(context))?;
                    return Poll::Pending;
                }
                match ready!(Pin::new(&mut *stream).poll_write(context, unwritten))? {
                    0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                    written => *unwritten = unwritten.slice(written..),
                }
            },
        }
    }
}

pub(crate) async fn open(address: String, security: Option<Arc<dyn Security>>) -> Opened {
    let invalid = || io::Error::new(io::ErrorKind::InvalidInput, "this is no address");
    let address = address::parse(&address).next().ok_or_else(invalid)?;
    let stream = connect(address.endpoint).await?;
    configure_socket(&stream)?;
    Ok(match Connection::open(stream, &address, security.as_deref()).await? {
        Connection::Plain(stream) => Box::new(stream),
        Connection::Secure(stream) => Box::new(stream),
    })
}

fn failure(error: &io::Error) -> CallError {
    match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported => {
            CallError::Refused(error.to_string())
        }
        _ => unavailable(error, false),
    }
}
