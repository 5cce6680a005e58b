//! Inquiries: questions on the peer port that the library answers, and not the node.
//!
//! A process without data asks them to choose how it starts, `driftless app status --check` to judge the other
//! members, and a recovery to see whether they serve. A connection carries one question and its answer. Each is [`MAGIC`], a length in four little-endian bytes,
//! and a value in the encoding of typed commands.

use crate::net::address::{self, Address};
use crate::net::resolve::{connect, first_success};
use crate::net::security::{Connection, Security};
use driftless_typed::{decode_tolerantly, encode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

/// As the length of a first frame, this is too large.
pub(crate) const MAGIC: [u8; 4] = *b"ASK?";
/// The time for a whole inquiry.
pub(crate) const INQUIRY_TIMEOUT: Duration = Duration::from_secs(5);
/// The reason for a missing answer after that time.
pub(crate) const SILENT: &str = "it is silent";
const BYTES_MAX: u32 = 1 << 20;

/// Computes the answer to a question.
pub(crate) type InquiryHandler =
    Box<dyn Fn(Question) -> Pin<Box<dyn Future<Output = Answer> + Send>> + Send + Sync>;

/// Asks a process for its [`Standing`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Question {
    pub(crate) cluster: u64,
    /// A leader first adds a learner with this ID and this address, unless one of them is in use.
    pub(crate) learner: Option<(u64, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Standing {
    /// The process has no data, and has not chosen how it starts.
    Empty(EmptyProcess),
    /// The process runs a node.
    Member(MemberView),
    /// The question has named another cluster.
    OtherCluster,
}

/// The result of an inquiry, or the reason why there is none.
pub(crate) type Answer = Result<Standing, String>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EmptyProcess {
    /// Its own peer address.
    pub(crate) address: String,
    /// Its list of the initial members.
    pub(crate) initial: BTreeMap<u64, String>,
    /// Whether it would bootstrap with the state of an export.
    pub(crate) restores: bool,
    pub(crate) stage: Stage,
}

/// The stage of a process without data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Stage {
    /// It knows of no cluster.
    New,
    /// It knows of no cluster, and has stored that it takes part in the bootstrap.
    Bootstrapping,
    /// It knows that there was a cluster.
    Returning,
}

/// A member, and what it knows of its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MemberView {
    pub(crate) id: u64,
    pub(crate) leader: Option<u64>,
    /// Whether a read barrier has shown that `members` and `removed` are current and committed.
    pub(crate) is_current: bool,
    /// The peer addresses. An unknown address is empty.
    pub(crate) members: BTreeMap<u64, String>,
    pub(crate) learners: BTreeSet<u64>,
    pub(crate) removed: BTreeSet<u64>,
    /// The members to which it is connected.
    pub(crate) reached: BTreeSet<u64>,
    /// Why it is not healthy.
    pub(crate) problem: Option<String>,
    /// A trouble of its state machine, despite which it counts as a voter.
    #[serde(default)]
    pub(crate) warning: Option<String>,
    /// The results of the comparisons that it knows: the ID of a member, and the number of a `StateProblem`.
    #[serde(default)]
    pub(crate) state_problems: Vec<(u64, u8)>,
    /// Its bootstrap ID, or 0. Members with different ones have different histories.
    #[serde(default)]
    pub(crate) bootstrap: u64,
    #[serde(default)]
    pub(crate) last_entry: u64,
    #[serde(default)]
    pub(crate) zone: Option<u64>,
    #[serde(default)]
    pub(crate) commit_zones_min: usize,
}

/// Asks the process at any of `addresses`, which are separated by commas.
pub(crate) async fn inquire(
    addresses: &str,
    question: &Question,
    security: Option<&dyn Security>,
) -> Answer {
    let attempts: Vec<_> =
        address::parse(addresses).map(|it| inquire_at(it, question, security)).collect();
    match timeout(INQUIRY_TIMEOUT, first_success(attempts)).await {
        Ok(Ok(answer)) => answer,
        Ok(Err(Some(error)))
            if matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) =>
        {
            Err("it closes the connection: it may be starting, or differ in its use of TLS".into())
        }
        Ok(Err(Some(error))) => Err(error.to_string()),
        Ok(Err(None)) => Err("it has no address".into()),
        Err(_) => Err(SILENT.into()),
    }
}

async fn inquire_at(
    address: Address<'_>,
    question: &Question,
    security: Option<&dyn Security>,
) -> io::Result<Answer> {
    let stream = connect(address.endpoint).await?;
    match Connection::open(stream, &address, security).await? {
        Connection::Plain(stream) => exchange(stream, question).await,
        Connection::Secure(stream) => exchange(stream, question).await,
    }
}

async fn exchange(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    question: &Question,
) -> io::Result<Answer> {
    write(&mut stream, question).await?;
    read_magic(&mut stream).await?;
    read(&mut stream).await
}

/// Fails unless the next bytes are [`MAGIC`].
pub(crate) async fn read_magic(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<()> {
    let mut first = [0; 4];
    stream.read_exact(&mut first).await?;
    if first == MAGIC { Ok(()) } else { Err(invalid("this is not the peer port of a member")) }
}

/// Answers a question whose [`MAGIC`] was read.
pub(crate) async fn answer(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    handler: &InquiryHandler,
) -> io::Result<()> {
    let question = read(stream).await?;
    write(stream, &handler(question).await).await?;
    stream.shutdown().await
}

async fn write(stream: &mut (impl AsyncWrite + Unpin), value: &impl Serialize) -> io::Result<()> {
    let mut body = Vec::new();
    encode(value, &mut body).map_err(|why| invalid(why.0))?;
    stream.write_all(&[&MAGIC[..], &(body.len() as u32).to_le_bytes(), &body].concat()).await?;
    stream.flush().await
}

async fn read<T: DeserializeOwned>(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<T> {
    let length = stream.read_u32_le().await?;
    if length > BYTES_MAX {
        return Err(invalid(format!("an inquiry has {length} bytes, which exceeds the limit")));
    }
    let mut body = vec![0; length as usize];
    stream.read_exact(&mut body).await?;
    decode_tolerantly(&body).map_err(|why| invalid(why.0))
}

fn invalid(why: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why.into())
}
