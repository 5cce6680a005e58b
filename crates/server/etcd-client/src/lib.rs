//! Part of the server: a client for Driftless and etcd, with failover between members.
//!
//! This crate is internal: its items may change in any version.
//!
//! A [`Cluster`] repeats a read until a member answers, and sends a write only once. [`Revisions`] is a
//! watch without gaps, and a [`LeaseSession`] keeps a lease alive. The messages and the stubs of the
//! calls are in [`api`]. The `driftless` command and its tools use this client.
//!
//! ```no_run
//! use driftless_etcd_client::api::{PutRequest, WatchCreateRequest, client::KvClient};
//! use driftless_etcd_client::{Cluster, Connector, Revisions, TlsOptions};
//! use std::time::Duration;
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let endpoints = vec!["127.0.0.1:2379".parse()?, "127.0.0.1:22379".parse()?];
//! let connector = Connector::new(TlsOptions::default())?;
//! let cluster = Cluster::new(endpoints, connector, Duration::from_secs(5));
//!
//! let put = PutRequest { key: "greeting".into(), value: "hello".into(), ..Default::default() };
//! let call = async |channel| KvClient::new(channel).put(cluster.request(put.clone())).await;
//! let written = cluster.write("put", call).await?.into_inner();
//!
//! let start_revision = written.header.unwrap_or_default().revision;
//! let watch = WatchCreateRequest { key: "greeting".into(), start_revision, ..Default::default() };
//! let mut revisions = Revisions::new(&cluster, "watch", watch);
//! assert_eq!(revisions.next().await?.revision, start_revision);
//! # Ok(())
//! # }
//! ```

#![forbid(unsafe_code)]

mod cluster;
mod connector;
mod endpoint;
mod error;
mod http1;
mod lease;
mod login;
mod member_sessions;
mod no_answer;
mod page;
mod revisions;
pub mod scrape;
mod status;
mod wire;

pub use cluster::Cluster;
pub use connector::Connector;
pub use driftless_etcd_api as api;
pub use driftless_tls::{IdentityFiles, TlsOptions};
pub use endpoint::{Endpoint, InvalidEndpoint};
pub use error::Error;
pub use http1::fetch_body;
pub use lease::LeaseSession;
pub use no_answer::{NoAnswer, are_all_refused};
pub use revisions::{RevisionEvents, Revisions, RevisionsError};
pub use wire::Wire;
pub use {
    cluster::{Candidate, Candidates},
    connector::{accepts_connections, connect},
    member_sessions::MemberSessions,
    status::{describe, is_unanswered, root_cause},
};

use bytes::Bytes;

/// The first key after all keys that start with `prefix`. If there is none: `\0`, which means
/// no end.
pub fn range_end_of_prefix(prefix: &[u8]) -> Bytes {
    let Some(last) = prefix.iter().rposition(|byte| *byte < 0xff) else {
        return Bytes::from_static(b"\0");
    };
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    end.into()
}
