//! Lookup of a cluster by address: determines the cluster ID, the members, and the caller's
//! own member ID.

use crate::cluster_id::{ClusterId, GROUP};
use crate::net::address::{self, Address};
use crate::net::resolve::{connect, first_success, or_not_found, resolve_in_any_order};
use crate::net::security::{Connection, Security};
use crate::net::unix_socket::unix_path;
use driftless_node::Members;
use driftless_node::codec::PeerFrame;
use driftless_node::codec::frame::{HEADER_BYTES, frame_len};
use driftless_node::raft::NodeId;
use driftless_url::share_address;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The timeout for each address.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest reply that is accepted.
const REPLY_BYTES_MAX: usize = 4 << 20;

/// The result of a lookup.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LookupResult {
    /// The cluster ID.
    pub cluster_id: ClusterId,
    /// The member with the caller's own address, if there is one.
    pub member: Option<NodeId>,
    /// The members, as the replying member has applied them.
    pub members: Members,
}

/// Why the lookup failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LookupError {
    /// No address was given.
    #[error("no peer address of the cluster was given")]
    NoAddress,
    /// No member answered. Contains the last error.
    #[error(
        "no member of the cluster answers ({address}: {error}); \
         check the peer addresses and that the cluster runs"
    )]
    NoAnswer {
        /// The last address.
        address: String,
        /// The error there.
        error: io::Error,
    },
}

/// Asks the members at `addresses` (in the format of [`Builder::member`](crate::Builder)) until
/// one answers. `own` is the caller's own peer address.
pub async fn lookup(addresses: &[String], own: &str) -> Result<LookupResult, LookupError> {
    ask(addresses, own, None).await
}

/// Asks the members like [`lookup`], in a cluster whose peer ports are encrypted.
#[cfg(feature = "tls")]
pub async fn lookup_with_tls(
    addresses: &[String],
    own: &str,
    tls: &driftless_tls::Tls,
) -> Result<LookupResult, LookupError> {
    ask(addresses, own, Some(tls)).await
}

pub(crate) async fn ask(
    addresses: &[String],
    own: &str,
    security: Option<&dyn Security>,
) -> Result<LookupResult, LookupError> {
    let attempts: Vec<_> = addresses
        .iter()
        .flat_map(|address| address::parse(address))
        .map(|address| query_in_time(address, own, security))
        .collect();
    first_success(attempts).await.map_err(|error| error.unwrap_or(LookupError::NoAddress))
}

async fn query_in_time(
    address: Address<'_>,
    own: &str,
    security: Option<&dyn Security>,
) -> Result<LookupResult, LookupError> {
    let error = match timeout(LOOKUP_TIMEOUT, query(&address, own, security)).await {
        Ok(Ok(found)) => return Ok(found),
        Ok(Err(error)) => error,
        Err(_) => io::ErrorKind::TimedOut.into(),
    };
    Err(LookupError::NoAnswer { address: address.endpoint.to_owned(), error })
}

/// The time in which the member at `socket` answers, without the time to connect.
pub(crate) async fn round_trip(
    socket: SocketAddr,
    address: &Address<'_>,
    security: Option<&dyn Security>,
) -> io::Result<Duration> {
    let stream = TcpStream::connect(socket).await?;
    let connection = Connection::open(stream, address, security).await?;
    let began = Instant::now();
    query_over(connection, "").await?;
    Ok(began.elapsed())
}

async fn query(
    address: &Address<'_>,
    own: &str,
    security: Option<&dyn Security>,
) -> io::Result<LookupResult> {
    if unix_path(address.endpoint).is_some() {
        let stream = connect(address.endpoint).await?;
        return query_over(Connection::open(stream, address, security).await?, own).await;
    }

    // The name of a service may also lead to the caller, whose port accepts connections before it answers.
    let query_at = |socket| async move {
        let stream = TcpStream::connect(socket).await?;
        query_over(Connection::open(stream, address, security).await?, own).await
    };
    let attempts: Vec<_> =
        resolve_in_any_order(address.endpoint).await?.into_iter().map(query_at).collect();
    first_success(attempts).await.map_err(or_not_found)
}

async fn query_over(connection: Connection, own: &str) -> io::Result<LookupResult> {
    match connection {
        Connection::Plain(stream) => exchange(stream, own).await,
        Connection::Secure(stream) => exchange(stream, own).await,
    }
}

async fn exchange(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    own: &str,
) -> io::Result<LookupResult> {
    let request = PeerFrame::Lookup { address: own.to_owned() };
    stream.write_all(&request.encode(GROUP).concat()).await?;
    stream.flush().await?;
    let mut header = [0; HEADER_BYTES];
    stream.read_exact(&mut header).await?;
    let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidData, why);
    let length = frame_len(&header).map_err(|error| invalid(error.to_string()))?;
    if length > REPLY_BYTES_MAX {
        return Err(invalid(format!("the reply has {length} bytes, which exceeds the limit")));
    }
    let mut frame = vec![0; length];
    frame[..HEADER_BYTES].copy_from_slice(&header);
    stream.read_exact(&mut frame[HEADER_BYTES..]).await?;
    match PeerFrame::decode(&frame.into()) {
        Ok((_, PeerFrame::LookupReply { cluster_id, member, membership, addresses })) => {
            // The other member compares the addresses as text.
            let is_own =
                |(_, it): &(&NodeId, &String)| share_address(own.split(','), it.split(','));
            let member = member.or_else(|| addresses.iter().find(is_own).map(|(id, _)| *id));
            let address = |id| addresses.get(&id).cloned();
            let members = Members::of(&membership, address);
            Ok(LookupResult { cluster_id: ClusterId(cluster_id), member, members })
        }
        Ok(_) => Err(invalid("this is not the peer port of a member".into())),
        Err(error) => Err(invalid(error.to_string())),
    }
}
