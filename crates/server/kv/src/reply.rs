//! The replies to commands, and their encoding.
//!
//! `revision` in each response is etcd's `header.revision`. The server adds the other fields
//! of the header (cluster, member, term).

use crate::auth::AuthError;
use crate::encoding::{DecodeError, Decoder, Encoder};
use crate::key_value::{KeyValue, decode_kv, encode_kv};
use crate::standby::StandbyStatus;
use bytes::Bytes;

/// The response to a [`crate::RangeRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeResponse {
    /// The revision of the store at the time of the response, not the one that was read.
    pub revision: i64,
    /// The keys and values, sorted and limited.
    pub kvs: Vec<KeyValue>,
    /// Whether more keys exist than the limit allows.
    pub more: bool,
    /// The number of keys in the range, regardless of limit and filters.
    pub count: i64,
}

/// The response to a [`crate::PutRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PutResponse {
    /// The revision of the put.
    pub revision: i64,
    /// The previous value, if requested.
    pub prev_kv: Option<KeyValue>,
}

/// The response to a [`crate::DeleteRangeRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteRangeResponse {
    /// The revision afterwards. It is new only if a key was deleted.
    pub revision: i64,
    /// The number of deleted keys.
    pub deleted: i64,
    /// The deleted keys and values, if requested.
    pub prev_kvs: Vec<KeyValue>,
}

/// The response to an operation in a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResponseOp {
    /// To a read.
    Range(RangeResponse),
    /// To a write.
    Put(PutResponse),
    /// To a deletion.
    DeleteRange(DeleteRangeResponse),
    /// To a nested transaction.
    Txn(TxnResponse),
}

/// The response to a [`crate::TxnRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnResponse {
    /// The revision afterwards; 0 for a nested transaction, as in etcd.
    pub revision: i64,
    /// Whether all conditions were true.
    pub succeeded: bool,
    /// One for each operation of the executed branch.
    pub responses: Vec<ResponseOp>,
}

/// The response to a [`crate::CompactionRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompactionResponse {
    /// The revision of the store.
    pub revision: i64,
}

/// The response to a [`crate::Command`] that was executed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Response {
    /// To [`crate::Command::Put`].
    Put(PutResponse),
    /// To [`crate::Command::DeleteRange`].
    DeleteRange(DeleteRangeResponse),
    /// To [`crate::Command::Txn`].
    Txn(TxnResponse),
    /// To [`crate::Command::Compact`].
    Compact(CompactionResponse),
    /// To [`crate::Command::Publish`] and [`crate::Command::Declare`].
    Published,
    /// To a lease that was granted or revoked.
    Lease {
        /// The revision of the store. It is new only if keys were deleted.
        revision: i64,
    },
    /// To the other [`LeaseCommand`](crate::lease::LeaseCommand)s.
    Lessor {
        /// Whether the command had an effect. If not, another lessor has taken over.
        in_effect: bool,
    },
    /// To [`crate::Command::Auth`].
    Auth {
        /// The revision of the store, which these commands do not change.
        revision: i64,
    },
    /// To [`crate::Command::Standby`]: the state afterwards.
    Standby(StandbyStatus),
    /// To [`crate::Command::Alarm`].
    Alarm {
        /// Whether the alarm was raised before.
        was_raised: bool,
    },
}

/// Why a command had no effect. The same on every member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum ApplyError {
    /// The requested revision has been compacted. etcd: `mvcc: required revision has been
    /// compacted`.
    #[error("mvcc: required revision has been compacted")]
    Compacted,
    /// The requested revision does not exist yet. etcd: `mvcc: required revision is a future
    /// revision`.
    #[error("mvcc: required revision is a future revision")]
    FutureRev,
    /// The lease does not exist. etcd: `requested lease not found`.
    #[error("requested lease not found")]
    LeaseNotFound,
    /// A lease with this ID exists already. etcd: `lease already exists`.
    #[error("lease already exists")]
    LeaseExists,
    /// `ignore_value` or `ignore_lease` for a missing key. etcd: `key not found`.
    #[error("key not found")]
    KeyNotFound,
    /// The command could not be decoded: it is invalid, or from a newer version.
    #[error("the command is invalid or from a newer version")]
    Malformed,
    /// The change of users and roles is invalid, or the user may not execute the command.
    #[error("{0}")]
    Auth(AuthError),
    /// The ranges of a transaction would return too much.
    #[error(
        "the response is too large: read fewer keys in a transaction; while a member is older than 0.3.0, its writes are \
         executed all the same"
    )]
    ResponseTooLarge,
    /// A standby cluster accepts only the changes of its source.
    #[error("this cluster is a standby of another one, and accepts only its changes")]
    Standby,
    /// The cluster is no standby.
    #[error("this cluster is no standby of another one")]
    NotStandby,
    /// The cluster has data, or is a standby of another source, and cannot become a standby.
    #[error("only an empty cluster can become a standby of another one")]
    NotEmpty,
    /// A change of the source does not fit to the data of the standby cluster.
    #[error("revision {revision} of the source does not fit to this store")]
    Diverged {
        /// Its revision.
        revision: i64,
    },
    /// A client has raised the alarm `NOSPACE`.
    #[error("mvcc: database space exceeded")]
    NoSpace,
    /// A client has raised the alarm `CORRUPT`.
    #[error("corrupt cluster")]
    Corrupt,
}

/// Why a read was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
#[error("{}", ApplyError::from(*self))]
pub enum ReadError {
    /// The revision has been compacted.
    Compacted,
    /// The revision does not exist yet.
    FutureRev,
    /// The ranges of a transaction return too much.
    ResponseTooLarge,
    /// The user may not read this.
    Auth(AuthError),
}

impl From<ReadError> for ApplyError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Compacted => Self::Compacted,
            ReadError::FutureRev => Self::FutureRev,
            ReadError::ResponseTooLarge => Self::ResponseTooLarge,
            ReadError::Auth(error) => Self::Auth(error),
        }
    }
}

impl From<AuthError> for ReadError {
    fn from(error: AuthError) -> Self {
        Self::Auth(error)
    }
}

impl From<AuthError> for ApplyError {
    fn from(error: AuthError) -> Self {
        Self::Auth(error)
    }
}

/// The reply of the state machine to a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply(pub Result<Response, ApplyError>);

/// The newest format of encoded replies.
const VERSION: u8 = 1;

const PUT: u8 = 1;
const DELETE_RANGE: u8 = 2;
const TXN: u8 = 3;
const COMPACT: u8 = 4;
const LEASE: u8 = 16;
const LESSOR: u8 = 17;
const PUBLISHED: u8 = 32;
const ALARM: u8 = 34;
const AUTH: u8 = 48;
/// Only within transactions.
const RANGE: u8 = 5;
const ERROR: u8 = 255;
/// After [`ERROR`]: the next byte is the number of an [`AuthError`].
const AUTH_ERROR: u8 = 48;
/// After [`ERROR`]: the revision follows.
const DIVERGED: u8 = 64;
const STANDBY: u8 = 64;

impl Reply {
    /// Encodes the reply. That of a put without `prev_kv` has only a few bytes.
    pub fn encode(&self) -> Bytes {
        let mut out = Encoder::with_capacity(self.size_hint());
        out.u8(VERSION);
        match &self.0 {
            Ok(Response::Put(put)) => encode_put(&mut out, put),
            Ok(Response::DeleteRange(delete)) => encode_delete_range(&mut out, delete),
            Ok(Response::Txn(txn)) => encode_txn(&mut out, txn),
            Ok(Response::Compact(compact)) => {
                out.u8(COMPACT);
                out.i64(compact.revision);
            }
            Ok(Response::Published) => out.u8(PUBLISHED),
            Ok(Response::Lease { revision }) => {
                out.u8(LEASE);
                out.i64(*revision);
            }
            Ok(Response::Lessor { in_effect }) => {
                out.u8(LESSOR);
                out.u8(u8::from(*in_effect));
            }
            Ok(Response::Auth { revision }) => {
                out.u8(AUTH);
                out.i64(*revision);
            }
            Ok(Response::Alarm { was_raised }) => {
                out.u8(ALARM);
                out.u8(u8::from(*was_raised));
            }
            Ok(Response::Standby(status)) => {
                out.u8(STANDBY);
                status.encode(&mut out);
            }
            Err(ApplyError::Diverged { revision }) => {
                out.u8(ERROR);
                out.u8(DIVERGED);
                out.i64(*revision);
            }
            Err(ApplyError::Auth(error)) => {
                out.u8(ERROR);
                out.u8(AUTH_ERROR);
                out.u8(error.number());
            }
            Err(error) => {
                out.u8(ERROR);
                out.u8(match error {
                    ApplyError::Compacted => 1,
                    ApplyError::FutureRev => 2,
                    ApplyError::LeaseNotFound => 3,
                    ApplyError::KeyNotFound => 4,
                    ApplyError::Malformed => 5,
                    ApplyError::LeaseExists => 6,
                    ApplyError::Standby => 7,
                    ApplyError::NotStandby => 8,
                    ApplyError::NotEmpty => 9,
                    ApplyError::ResponseTooLarge => 10,
                    ApplyError::NoSpace => 11,
                    ApplyError::Corrupt => 12,
                    ApplyError::Auth(_) => AUTH_ERROR,
                    ApplyError::Diverged { .. } => DIVERGED,
                });
            }
        }
        out.finish()
    }

    /// Decodes a reply. Keys and values share the buffer.
    pub fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        let mut input = Decoder::new(bytes);
        input.version(VERSION)?;
        let reply = match input.u8()? {
            PUT => Ok(Response::Put(decode_put(&mut input)?)),
            DELETE_RANGE => Ok(Response::DeleteRange(decode_delete_range(&mut input)?)),
            TXN => Ok(Response::Txn(decode_txn(&mut input, 1)?)),
            COMPACT => Ok(Response::Compact(CompactionResponse { revision: input.i64()? })),
            PUBLISHED => Ok(Response::Published),
            LEASE => Ok(Response::Lease { revision: input.i64()? }),
            LESSOR => Ok(Response::Lessor { in_effect: input.bool()? }),
            AUTH => Ok(Response::Auth { revision: input.i64()? }),
            ALARM => Ok(Response::Alarm { was_raised: input.bool()? }),
            STANDBY => Ok(Response::Standby(StandbyStatus::decode(&mut input)?)),
            ERROR => Err(match input.u8()? {
                AUTH_ERROR => {
                    let error = AuthError::from_number(input.u8()?);
                    ApplyError::Auth(error.ok_or_else(|| input.unknown("error"))?)
                }
                1 => ApplyError::Compacted,
                2 => ApplyError::FutureRev,
                3 => ApplyError::LeaseNotFound,
                4 => ApplyError::KeyNotFound,
                5 => ApplyError::Malformed,
                6 => ApplyError::LeaseExists,
                7 => ApplyError::Standby,
                8 => ApplyError::NotStandby,
                9 => ApplyError::NotEmpty,
                10 => ApplyError::ResponseTooLarge,
                11 => ApplyError::NoSpace,
                12 => ApplyError::Corrupt,
                DIVERGED => ApplyError::Diverged { revision: input.i64()? },
                _ => return Err(input.unknown("error")),
            }),
            _ => return Err(input.unknown("kind of reply")),
        };
        input.end()?;
        Ok(Self(reply))
    }

    fn size_hint(&self) -> usize {
        match &self.0 {
            Ok(Response::Put(PutResponse { prev_kv: Some(kv), .. })) => 16 + kv_size_hint(kv),
            Ok(Response::DeleteRange(delete)) => {
                24 + delete.prev_kvs.iter().map(kv_size_hint).sum::<usize>()
            }
            Ok(Response::Txn(txn)) => txn_size_hint(txn),
            _ => 12,
        }
    }
}

fn kv_size_hint(kv: &KeyValue) -> usize {
    kv.key.len() + kv.value.len() + 32
}

fn txn_size_hint(txn: &TxnResponse) -> usize {
    let ops = txn.responses.iter().map(|response| match response {
        ResponseOp::Range(range) => 24 + range.kvs.iter().map(kv_size_hint).sum::<usize>(),
        ResponseOp::Put(put) => 16 + put.prev_kv.as_ref().map_or(0, kv_size_hint),
        ResponseOp::DeleteRange(delete) => {
            24 + delete.prev_kvs.iter().map(kv_size_hint).sum::<usize>()
        }
        ResponseOp::Txn(txn) => txn_size_hint(txn),
    });
    24 + ops.sum::<usize>()
}

fn encode_kvs(out: &mut Encoder, kvs: &[KeyValue]) {
    out.count(kvs.len());
    for kv in kvs {
        encode_kv(out, kv);
    }
}

fn encode_put(out: &mut Encoder, put: &PutResponse) {
    out.u8(PUT);
    out.i64(put.revision);
    encode_kvs(out, put.prev_kv.as_slice());
}

fn decode_put(input: &mut Decoder<'_>) -> Result<PutResponse, DecodeError> {
    let revision = input.i64()?;
    let mut prev_kv = input.list(decode_kv)?;
    if prev_kv.len() > 1 {
        return Err(input.unknown("second previous value"));
    }
    Ok(PutResponse { revision, prev_kv: prev_kv.pop() })
}

fn encode_delete_range(out: &mut Encoder, delete: &DeleteRangeResponse) {
    out.u8(DELETE_RANGE);
    out.i64(delete.revision);
    out.i64(delete.deleted);
    encode_kvs(out, &delete.prev_kvs);
}

fn decode_delete_range(input: &mut Decoder<'_>) -> Result<DeleteRangeResponse, DecodeError> {
    Ok(DeleteRangeResponse {
        revision: input.i64()?,
        deleted: input.i64()?,
        prev_kvs: input.list(decode_kv)?,
    })
}

fn encode_range(out: &mut Encoder, range: &RangeResponse) {
    out.u8(RANGE);
    out.i64(range.revision);
    out.u8(u8::from(range.more));
    out.i64(range.count);
    encode_kvs(out, &range.kvs);
}

fn decode_range(input: &mut Decoder<'_>) -> Result<RangeResponse, DecodeError> {
    Ok(RangeResponse {
        revision: input.i64()?,
        more: input.bool()?,
        count: input.i64()?,
        kvs: input.list(decode_kv)?,
    })
}

fn encode_txn(out: &mut Encoder, txn: &TxnResponse) {
    out.u8(TXN);
    out.i64(txn.revision);
    out.u8(u8::from(txn.succeeded));
    out.count(txn.responses.len());
    for response in &txn.responses {
        match response {
            ResponseOp::Range(range) => encode_range(out, range),
            ResponseOp::Put(put) => encode_put(out, put),
            ResponseOp::DeleteRange(delete) => encode_delete_range(out, delete),
            ResponseOp::Txn(txn) => encode_txn(out, txn),
        }
    }
}

fn decode_txn(input: &mut Decoder<'_>, depth: usize) -> Result<TxnResponse, DecodeError> {
    if depth > crate::command::TXN_DEPTH_MAX {
        return Err(input.too_deep());
    }
    Ok(TxnResponse {
        revision: input.i64()?,
        succeeded: input.bool()?,
        responses: input.list(|input| {
            Ok(match input.u8()? {
                RANGE => ResponseOp::Range(decode_range(input)?),
                PUT => ResponseOp::Put(decode_put(input)?),
                DELETE_RANGE => ResponseOp::DeleteRange(decode_delete_range(input)?),
                TXN => ResponseOp::Txn(decode_txn(input, depth + 1)?),
                _ => return Err(input.unknown("kind of response")),
            })
        })?,
    })
}
