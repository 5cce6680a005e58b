//! Items for our other crates. They may change in any version.

pub use crate::http1::fetch_body;
pub use crate::wire::Wire;

use crate::{Connector, Endpoint};

/// See `Connector::has_certificate_of`.
pub async fn has_certificate_of(
    connector: &Connector,
    endpoint: &Endpoint,
    other: &Endpoint,
) -> bool {
    connector.has_certificate_of(endpoint, other).await
}
