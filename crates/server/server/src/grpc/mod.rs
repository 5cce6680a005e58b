//! gRPC as etcd's clients use it: methods, metadata, protobuf messages in their frames.

mod call;
mod encode;
mod method;
pub(crate) mod peek;
pub(crate) mod range_frame;

pub(crate) use call::AuthToken;
pub use call::CallMetadata;
pub use driftless_etcd_api::method::{Kind, METHODS, Method, find as find_method};
pub(crate) use driftless_http2::grpc::PREFIX_BYTES;
pub use encode::encode;
pub(crate) use encode::put_frame;
pub(crate) use method::unknown as unknown_method;
pub(crate) use range_frame::RangeFrame;

/// The largest message that a client may send by default: etcd's 1.5 MiB for a request, and 512 KiB
/// for what surrounds it.
pub const MESSAGE_BYTES_MAX: usize = 2 << 20;

/// How much larger than its request a message may be: as in etcd.
pub(crate) const OVERHEAD_BYTES_MAX: usize = 512 << 10;
