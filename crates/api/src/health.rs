//! The messages of `grpc.health.v1.Health`.

/// Asks whether a service is serving.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct HealthCheckRequest {
    /// The service; empty: the server as a whole.
    #[prost(string, tag = "1")]
    pub service: String,
}

/// Whether a service is serving.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum ServingStatus {
    /// Unknown.
    Unknown = 0,
    /// Serving.
    Serving = 1,
    /// Not serving.
    NotServing = 2,
    /// The service does not exist. Only in replies to `Watch`.
    ServiceUnknown = 3,
}

/// The answer to a [`HealthCheckRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct HealthCheckResponse {
    /// A [`ServingStatus`].
    #[prost(enumeration = "ServingStatus", tag = "1")]
    pub status: i32,
}
