//! Sends the same calls to a Driftless member and to etcd, and compares every field of the
//! responses.
//!
//! Cluster IDs, member IDs and Raft terms differ, so only their presence is compared. The reference
//! is etcd 3.7. Only the differences in `checks/interop/differences.toml` are accepted.

mod accesses;
mod auth;
mod calls;
mod cases;
mod cluster;
mod differences;
mod every_call;
mod gateway;
mod locks;
mod messages;
mod random;
mod range_stream;
mod roles;
mod watches;

use crate::support::driftless_cluster;
use crate::support::etcd_cluster;
use crate::support::{Cluster, etcd, report_skipped};
use calls::{Answer, Call, Member};
use differences::{Version, accept, parse_version};
use std::fmt::{Debug, Write as _};

/// A member of each server, and its cluster.
struct Pair {
    driftless: Member,
    etcd: Member,
    etcd_version: String,
    clusters: [Cluster; 2],
}

impl Pair {
    /// Two clusters of one member. `None` if etcd is not installed, which is reported.
    async fn start() -> Option<Self> {
        Self::start_of(1).await
    }

    /// Two clusters of one member. `None` if this version of etcd is not installed, which is
    /// reported.
    async fn start_since(version: Version) -> Option<Self> {
        let pair = Self::start().await?;
        if pair.version() < version {
            report_skipped(&format!("the test needs etcd {}.{}", version.0, version.1));
            return None;
        }
        Some(pair)
    }

    /// The first members of two clusters with this many members.
    async fn start_of(members: usize) -> Option<Self> {
        let (program, version) = etcd()?;
        let clusters = [driftless_cluster(members), etcd_cluster(&program, members)];
        println!("comparing with etcd {version}");
        let connect =
            async |cluster: &Cluster| Member::connect(&cluster.member(1).client_url()).await;
        Some(Self {
            driftless: connect(&clusters[0]).await,
            etcd: connect(&clusters[1]).await,
            etcd_version: version,
            clusters,
        })
    }

    /// The major and minor version of etcd.
    fn version(&self) -> Version {
        parse_version(&self.etcd_version)
    }

    /// The normalized responses of both.
    async fn call(&self, call: &Call) -> (Answer, Answer) {
        tokio::join!(self.driftless.call(call), self.etcd.call(call))
    }

    /// The response of both, which must be the same.
    async fn check(&self, call: &Call, context: &dyn Debug) -> Answer {
        let answers = self.call(call).await;
        self.compare(call, answers, &format_args!("{context:?}\n{call:?}"))
    }

    /// Panics if the answers differ in an unknown way.
    fn compare(
        &self,
        call: &Call,
        (mut ours, mut theirs): (Answer, Answer),
        context: &dyn Debug,
    ) -> Answer {
        accept(call, &mut ours, &mut theirs, self.version());
        assert_same(&ours, &theirs, context);
        ours
    }
}

/// Panics with the different lines, if there are any.
fn assert_same<T: Debug + PartialEq>(ours: &T, theirs: &T, context: &dyn Debug) {
    if let Some(difference) = difference(ours, theirs) {
        panic!("the responses differ:\n{difference}{context:?}");
    }
}

/// All lines of both, if they differ.
fn difference<T: Debug + PartialEq>(ours: &T, theirs: &T) -> Option<String> {
    if ours == theirs {
        return None;
    }
    let (ours, theirs) = (format!("{ours:#?}"), format!("{theirs:#?}"));
    let mut difference = String::new();
    let (mut left, mut right) = (ours.lines(), theirs.lines());
    loop {
        match (left.next(), right.next()) {
            (None, None) => break,
            (ours, theirs) if ours == theirs => {
                let _ = writeln!(difference, "         {}", ours.unwrap_or_default());
            }
            (ours, theirs) => {
                let _ = writeln!(difference, "  ours > {}", ours.unwrap_or("(nothing)"));
                let _ = writeln!(difference, "  etcd > {}", theirs.unwrap_or("(nothing)"));
            }
        }
    }
    Some(difference)
}
