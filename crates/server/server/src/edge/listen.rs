//! Accepts connections, and serves them with their version of HTTP.

use super::http1::{DroppableFor, respond, stalled};
use super::http2;
use super::limits::ConnectionLimits;
use super::memory::{CONNECTION_BYTES, HTTP1_BYTES};
use super::opening::{Opened, open};
use super::runtimes::{FastPath, Runtimes};
use super::socket::{ClientPort, Encryption, Socket};
use crate::backend::Backend;
use crate::metrics::{Client, Count};
use crate::service::Services;
use crate::service::auth::Account;
use crate::yielding::yielding_to_consensus;
use driftless::internal::FailureLog;
use driftless_tls::Stream;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// How long an HTTP/1.1 connection may be idle: longer than the interval of monitoring systems.
const HTTP1_PAUSE_MAX: Duration = Duration::from_secs(3600);

const AT_LIMIT: &str = "the limit of client connections is reached, so new clients wait. Raise the limit of \
                        open files, or find the client that leaks connections";

const OUT_OF_MEMORY: &str =
    "unauthenticated connections hold too much memory: closing the largest ones";

/// Serves clients on this port until `stop` is `true` or its sender is dropped. Then it accepts no
/// more connections, waits for the calls in progress for as long as `limits.grace`, and returns.
pub async fn serve_connections<B: Backend>(
    port: impl Into<ClientPort>,
    services: Services<B>,
    limits: ConnectionLimits,
    slots: Arc<Semaphore>,
    stop: watch::Receiver<bool>,
) {
    let runtimes = Runtimes::new(vec![Handle::current()], None);
    serve_connections_on(runtimes, port.into(), services, limits, slots, stop).await;
}

/// Serves clients like [`serve_connections`], with connections on several runtimes.
pub(crate) async fn serve_connections_on<B: Backend>(
    runtimes: Runtimes,
    port: ClientPort,
    services: Services<B>,
    limits: ConnectionLimits,
    slots: Arc<Semaphore>,
    mut stop: watch::Receiver<bool>,
) {
    let ClientPort { listener, encryption } = port;
    let failures = Arc::new(FailureLog::default());
    let mut connections = JoinSet::new();
    let mut accepted_count = 0;
    loop {
        let is_full = slots.available_permits() == 0 && !limits.operator_only;
        let full = is_full.then(|| {
            failures.log(AT_LIMIT.to_owned());
            Count::one(services.metrics(), |metrics| &metrics.full_listeners)
        });
        let slot = tokio::select! {
            slot = Arc::clone(&slots).acquire_owned() => slot,
            _ = stop.wait_for(|stop| *stop) => break,
        };
        drop(full);
        let Ok(slot) = slot else { break };
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = stop.wait_for(|stop| *stop) => break,
            // Removes connections that have ended.
            Some(_) = connections.join_next(), if !connections.is_empty() => continue,
        };
        match accepted {
            Ok(stream) => {
                let serve = {
                    let services = services.clone();
                    let (limits, stop) = (limits.clone(), stop.clone());
                    let (encryption, failures) = (encryption.clone(), failures.clone());
                    let fast_path = runtimes.fast_path.clone();
                    async move |stream| {
                        let (account, closed) = services.auth().open_account();
                        let own = services.clone();
                        let mut served = Box::pin(serve_connection(
                            stream, encryption, account, &failures, own, limits, stop, fast_path,
                        ));
                        tokio::select! {
                            biased;
                            Ok(()) = closed => failures.log(OUT_OF_MEMORY.to_owned()),
                            () = yielding_to_consensus(services.backend(), served.as_mut()) => {}
                        }
                        drop(served);
                        drop(slot);
                    }
                };
                let runtime = runtimes.choose(accepted_count);
                accepted_count += 1;
                if runtime.id() == Handle::current().id() {
                    connections.spawn(async move { serve(stream).await });
                    continue;
                }
                // Fails if there is no file descriptor left, or the client has disconnected.
                if let Ok(stream) = stream.detach() {
                    let serve = async move {
                        if let Ok(stream) = stream.attach() {
                            serve(stream).await;
                        }
                    };
                    connections.spawn_on(serve, runtime);
                }
            }
            // There are no file descriptors left, or the client has closed the connection: the others
            // are still served.
            Err(error) => {
                failures.log(format!("cannot accept a client connection: {error}"));
                sleep(Duration::from_millis(50)).await;
            }
        }
    }
    drop(listener);
    let _ = timeout(limits.grace, async { while connections.join_next().await.is_some() {} }).await;
}

#[expect(clippy::too_many_arguments, reason = "each has another owner")]
async fn serve_connection<B: Backend>(
    mut stream: Socket,
    encryption: Encryption,
    account: Arc<Account>,
    failures: &FailureLog,
    services: Services<B>,
    limits: ConnectionLimits,
    mut stop: watch::Receiver<bool>,
    fast_path: Option<Arc<FastPath>>,
) {
    stream.set_up();
    account.set(CONNECTION_BYTES);
    stream.count_input(Arc::clone(&account));
    let opened = tokio::select! {
        opened = timeout(limits.first_word, open(stream, &encryption, &account, failures)) => opened,
        // There is no request yet.
        _ = stop.wait_for(|stop| *stop) => return,
    };
    let Ok(Some(Opened { stream, address, is_http2 })) = opened else { return };
    let common_name = stream.common_name();
    if let Some(name) = &common_name {
        log::debug!("a client with the common name {name} has connected");
    }
    let services = services.for_connection(Client::new(address, common_name));
    // The port for metrics may be open to more callers than those for clients.
    if !limits.operator_only {
        services.exempt_user(&account, None);
    }
    let stop = async move {
        // A dropped sender stops the server too.
        let _ = stop.wait_for(|stop| *stop).await;
    };
    if is_http2 {
        http2::serve(stream, services, account, limits, stop, fast_path.as_deref()).await;
    } else {
        serve_http1(stream, services, &account, &limits, stop).await;
    }
}

/// Serves JSON and pages for operators. Errors of the connection are ignored.
async fn serve_http1<B: Backend>(
    mut stream: Stream<Socket>,
    services: Services<B>,
    account: &Account,
    limits: &ConnectionLimits,
    stop: impl Future<Output = ()>,
) {
    let is_encrypted = matches!(stream, Stream::Tls(_));
    account.add(HTTP1_BYTES);
    // `hyper` would wait for ever.
    stream.get_ref().set_write_timeout(limits.write_timeout);
    let (output, droppable_for) = (stream.get_mut().follow_output(), DroppableFor::default());
    let mut connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(limits.first_word.max(HTTP1_PAUSE_MAX))
        .max_buf_size((limits.header_bytes_max as usize).max(8 << 10))
        .serve_connection(
            TokioIo::new(&mut stream),
            service_fn(|request| {
                respond(services.clone(), account, limits, is_encrypted, &droppable_for, request)
            }),
        );
    let ended = tokio::select! {
        ended = &mut connection => Some(ended),
        () = stop => None,
        () = stalled(services.budget(), &output, &droppable_for) => return,
    };
    let Some(ended) = ended else {
        Pin::new(&mut connection).graceful_shutdown();
        let _ = connection.await;
        return;
    };
    drop(connection);
    // A refused request may have a body that was not read.
    if ended.is_ok() {
        http2::close(stream).await;
    }
}
