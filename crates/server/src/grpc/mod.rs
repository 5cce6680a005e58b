//! gRPC as etcd's clients use it: methods, metadata, protobuf messages in their frames.

mod call;
mod decode;
mod encode;
mod method;
pub(crate) mod peek;
pub(crate) mod range_frame;

pub use call::{AuthToken, CallMetadata};
pub(crate) use decode::OVERHEAD_BYTES_MAX;
pub use decode::{MESSAGE_BYTES_MAX, MessageBuffer, unframe_unary};
pub use driftless_api::method::{Kind, METHODS, Method, find as find_method};
pub(crate) use driftless_http2::grpc::PREFIX_BYTES;
pub use driftless_http2::grpc::{parse_timeout, percent_encode};
pub use encode::{encode, frame_parts, put_frame};
pub use method::unknown as unknown_method;
pub(crate) use range_frame::RangeFrame;
