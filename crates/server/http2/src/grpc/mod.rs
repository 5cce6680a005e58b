//! gRPC over HTTP/2: framed messages, timeouts and statuses.
//!
//! It implements [the protocol](https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md) as far as a
//! server needs it. The content of messages does not matter here.

mod message;
mod metadata;
mod status;
mod unary;

pub use message::{
    Encoding, MessageBuffer, MessageFormat, PREFIX_BYTES, compress_frame, put_prefix,
};
pub use metadata::{parse_timeout, percent_encode};
pub use status::{Code, Status};
pub use unary::UnaryBody;
