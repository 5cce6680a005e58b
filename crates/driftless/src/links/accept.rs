//! The accepting side of peer links.

use super::requests::answer_if_request;
use super::{Direction, LinkContext, LinkEnd, configure_socket, peer_address, run_link};
use crate::net::listen::{Accepted, PeerListener};
use crate::net::security::Connection;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The pause after an accept failed, for example because the process has too many open files. It
/// prevents a busy loop.
const REFUSED_PAUSE: Duration = Duration::from_millis(100);

/// Accepts links until the future is dropped, which closes all of them.
pub(crate) async fn accept(context: Arc<LinkContext>, listener: PeerListener) {
    let mut links = JoinSet::new();
    let mut full = false;
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            Some(_) = links.join_next() => {
                full = false;
                continue;
            }
        };
        let Accepted { stream, address, uses_tls } = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                context.failures.log(format!("the peer port cannot accept connections: {error}"));
                tokio::time::sleep(REFUSED_PAUSE).await;
                continue;
            }
        };
        if links.len() >= context.limits.accepted_max {
            // Logged once each time the limit is reached.
            if !full {
                log::warn!(
                    "the peer port has reached its limit of {} open connections, and refuses \
                     others (the first from {address})",
                    links.len()
                );
            }
            full = true;
            continue;
        }
        if configure_socket(&stream).is_err() {
            continue; // The peer has already disconnected.
        }
        context.accepted.notify_waiters();
        let context = context.clone();
        links.spawn(async move {
            let from = peer_address(&stream);
            let ip = from.rsplit_once(':').map_or(&*from, |(ip, _)| ip).to_owned();
            let end = match open(&context, stream, uses_tls).await {
                Ok(mut connection) => match answer_if_request(&context, &mut connection).await {
                    Ok(first) => {
                        run_link(&context, connection, Direction::Accepted(&first)).await.end
                    }
                    Err(end) => end,
                },
                Err(end) => end,
            };
            if end.is_expected() {
                log::debug!("the link from {from} ended: {end}");
            } else {
                context.failures.log(format!("a link from {ip} ended: {end}"));
            }
        });
    }
}

/// Prepares an accepted connection. If the port is encrypted, this is the handshake.
async fn open(
    context: &LinkContext,
    stream: TcpStream,
    uses_tls: bool,
) -> Result<Connection, LinkEnd> {
    let Some(security) = context.security.as_ref().filter(|_| uses_tls) else {
        return Ok(Connection::Plain(stream));
    };
    let address = stream.peer_addr().ok().map(|address| address.ip());
    let handshake = security.accept(stream, address);
    match timeout(context.limits.handshake_max, handshake).await {
        Ok(Ok(stream)) => Ok(Connection::Secure(stream)),
        Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
            Err(LinkEnd::Refused(error.to_string()))
        }
        Ok(Err(error)) => Err(LinkEnd::Socket(error.kind())),
        Err(_) => Err(LinkEnd::HandshakeTimeout),
    }
}
