//! Publishes the peer URLs of a member that has returned at another address.

use super::REQUEST_TIMEOUT;
use crate::backend::Backend;
use crate::config::MemberConfig;
use crate::origin::advertised_peer_urls;
use crate::service::urls_of;
use driftless::internal::lookup_with_tls;
use driftless::{ClusterId, MemberChange, NodeId, RequestError, Tls};
use driftless_server_data::{Url, share_address};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How often the old URLs are tried.
const PROBES: u32 = 5;

/// Replaces the URLs of this member in the member list by those in its options, if it answers only
/// at these. Otherwise the options are outdated, and have no effect. Returns whether it has moved.
pub(super) async fn publish_new_address<B: Backend>(
    backend: &B,
    config: &MemberConfig,
    cluster_id: ClusterId,
    own: NodeId,
    tls: &Tls,
) -> bool {
    let listed = || backend.members().members.get(&own)?.address.clone();
    let (Some(old), Some(new)) = (listed(), advertised_peer_urls(config)) else { return false };
    let answers = async |address: &String| {
        let found = lookup_with_tls(std::slice::from_ref(address), address, tls).await;
        found.is_ok_and(|found| found.cluster_id == cluster_id)
    };
    let is_taken = |member: &driftless::Member| {
        let urls = urls_of(member.address.as_deref().unwrap_or_default());
        share_address(urls_of(&new), urls)
    };
    let members = backend.members().members;
    // Options that lack members are from an earlier time.
    let initial = config.initial.bootstrap(&config.name);
    if !initial.is_ok_and(|it| it.cluster.members.len() == members.len())
        || members.values().any(is_taken)
        || is_local(&new) && !is_local(&old)
        || !answers(&new).await
    {
        return false;
    }
    // The name of a member that has just started may not resolve yet.
    for _ in 0..PROBES {
        if answers(&old).await {
            return false;
        }
        sleep(RETRY_DELAY).await;
    }
    log::info!("this member has moved from {old} to {new}: updating the member list");
    // An operator may update it meanwhile.
    while listed().as_ref() == Some(&old) {
        let addresses = BTreeMap::from([(own, new.clone())]);
        let change = MemberChange { contacts: addresses, ..MemberChange::default() };
        match backend.change_members(change, Instant::now() + REQUEST_TIMEOUT).await {
            Ok(_) | Err(RequestError::Stopped) => break,
            Err(_) => sleep(RETRY_DELAY).await,
        }
    }
    true
}

/// Whether one of these URLs can be reached only from this machine.
fn is_local(urls: &str) -> bool {
    urls.split(',').any(|url| Url::parse("peer-urls", url).is_ok_and(|url| url.is_loopback()))
}
