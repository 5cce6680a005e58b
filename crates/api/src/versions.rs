//! The versions of a member. etcd has no such message.

/// The versions that a member supports, and those that all members have agreed to use.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct MemberVersions {
    /// The protocol version in use.
    #[prost(uint32, tag = "1")]
    pub protocol_agreed: u32,
    /// The newest protocol version that this member supports.
    #[prost(uint32, tag = "2")]
    pub protocol_supported: u32,
    /// The version of the store's commands in use.
    #[prost(uint32, tag = "3")]
    pub store_agreed: u32,
    /// The newest store version that this member supports.
    #[prost(uint32, tag = "4")]
    pub store_supported: u32,
}

/// From the four fields in their order. `driftless::VersionStatus` converts in this way, so neither
/// package depends on the other.
impl<T: Into<[u32; 4]>> From<T> for MemberVersions {
    fn from(versions: T) -> Self {
        let [protocol_agreed, protocol_supported, store_agreed, store_supported] = versions.into();
        Self { protocol_agreed, protocol_supported, store_agreed, store_supported }
    }
}
