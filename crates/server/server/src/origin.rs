//! Determines a member's identity before the node starts: from its data directory, or if that
//! is empty, from its options or from the members of the cluster that it joins.

use crate::config::{Bootstrap, InitialCluster, InitialMember, MemberConfig, Url};
use crate::error::{OriginError, ServeError};
use crate::service::{Identity, urls_of};
use crate::takeover::peers::members_of_etcd;
use crate::takeover::{Peer, probe};
use driftless::StartMode;
use driftless::internal::{LookupResult, lookup_with_tls, owner_of};
use driftless::{ClusterId, LookupError, MemberKind, NodeId, Tls};
use driftless_etcd_api as pb;
use driftless_server_data::data_dir::DataDir;
use driftless_server_data::share_address;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The identity of this member.
pub(crate) struct Origin {
    pub(crate) identity: Identity,
    /// `None` for a member with data.
    pub(crate) start_mode: Option<StartMode>,
    /// Whether the other members reported it as a witness.
    pub(crate) is_witness: bool,
    /// The members' addresses, including its own, as far as the options contain them.
    pub(crate) addresses: BTreeMap<NodeId, String>,
    /// The addresses of other members in the options, if their IDs do not follow from them.
    pub(crate) unassigned: Vec<String>,
}

/// The options that matter for a member without data.
struct Options<'a> {
    /// For connections to the other members.
    tls: &'a Tls,
    name: String,
    advertise_client_urls: Vec<String>,
    initial_cluster: InitialCluster,
    replace_lost_disk: bool,
}

/// Determines the identity of this member. The `--initial-*` options and the name are used
/// only if the data directory is empty.
pub(crate) async fn origin(
    config: &MemberConfig,
    data_dir: &DataDir,
    tls: &Tls,
) -> Result<Origin, ServeError> {
    let owner = owner_of(data_dir.files()).map_err(|error| {
        let directory = config.data_dir.clone();
        ServeError::Start(driftless::StartError::Data { directory, error })
    })?;
    if let Some((cluster_id, node_id)) = owner {
        return Ok(restarted(config, cluster_id, node_id));
    }
    let Bootstrap { cluster, existing, .. } =
        config.initial.bootstrap(&config.name).map_err(ServeError::Config)?;
    let options = Options {
        tls,
        name: config.name.clone(),
        advertise_client_urls: strings(&config.advertise_client_urls),
        initial_cluster: cluster,
        replace_lost_disk: config.replace_lost_disk,
    };
    let origin = if existing { joining(&options).await? } else { bootstrapping(&options).await? };
    if origin.start_mode == Some(StartMode::Join) && has_run_etcd(&origin, tls).await {
        return Err(OriginError::EtcdDataLost.into());
    }
    Ok(origin)
}

/// Whether this member ran etcd before its cluster was taken over. The other members may never have met its
/// data directory, and would not notice that it has forgotten its votes and acknowledgements.
async fn has_run_etcd(origin: &Origin, tls: &Tls) -> bool {
    let (own, mut asked) = (origin.identity.member_id, JoinSet::new());
    for (_, address) in origin.addresses.iter().filter(|(id, _)| id.0 != own) {
        let (urls, tls) = (urls_of(address), tls.clone());
        asked.spawn(async move { members_of_etcd(&urls, &tls).await });
    }
    asked.join_all().await.iter().any(|members| members.contains(&own))
}

/// For a member with data. The data directory also contains the addresses of its peers, except
/// if it is from the first release, or all members have moved. So the addresses in the options are
/// tried as well.
fn restarted(config: &MemberConfig, cluster_id: ClusterId, node_id: NodeId) -> Origin {
    let (mut addresses, mut unassigned) = (BTreeMap::new(), Vec::new());
    match config.initial.bootstrap(&config.name) {
        Ok(Bootstrap { cluster, .. }) if cluster.id == cluster_id.0 => {
            let address = |member: &InitialMember| (NodeId(member.id), joined(&member.peer_urls));
            addresses.extend(cluster.members.iter().map(address));
        }
        Ok(Bootstrap { cluster, .. }) => {
            let others = cluster.members.iter().filter(|member| member.name != config.name);
            unassigned.extend(others.map(|member| joined(&member.peer_urls)));
        }
        Err(_) => {}
    }
    addresses.extend(advertised_peer_urls(config).map(|urls| (node_id, urls)));
    let own = pb::Member {
        id: node_id.0,
        client_urls: strings(&config.advertise_client_urls),
        ..pb::Member::default()
    };
    let identity = Identity { cluster_id: cluster_id.0, member_id: node_id.0, members: vec![own] };
    Origin { identity, start_mode: None, is_witness: false, addresses, unassigned }
}

/// The peer URLs that the options state for this member, separated by commas.
pub(crate) fn advertised_peer_urls(config: &MemberConfig) -> Option<String> {
    if let Some(urls) = &config.initial.advertise_peer_urls {
        return Some(joined(&Url::parse_list("initial-advertise-peer-urls", urls).ok()?));
    }
    config.initial.cluster.as_ref()?;
    let cluster = config.initial.bootstrap(&config.name).ok()?.cluster;
    Some(joined(&cluster.member(&config.name)?.peer_urls))
}

/// For an initial member, unless the other members already run and report that it was added to
/// their cluster.
async fn bootstrapping(config: &Options<'_>) -> Result<Origin, OriginError> {
    let (has_run, running) = tokio::join!(has_run_before(config), find_running_cluster(config));
    let start_mode = match has_run? {
        _ if config.replace_lost_disk => StartMode::ReplaceDisk,
        // The others decide whether it may take part. Members without data must not elect each other.
        true => StartMode::Join,
        false => StartMode::Bootstrap,
    };
    let origin = initial_member(config, start_mode);
    match running {
        // After a restore with a label, the cluster ID does not follow from the options.
        Some(found)
            if config.replace_lost_disk
                && found.cluster_id.0 != origin.identity.cluster_id
                && found.member == Some(NodeId(origin.identity.member_id)) =>
        {
            Ok(from_cluster(config, &found, NodeId(origin.identity.member_id), start_mode))
        }
        Some(LookupResult { cluster_id, member: Some(member), .. })
            if cluster_id.0 != origin.identity.cluster_id =>
        {
            let peer_urls = own_urls(config).join(",");
            Err(OriginError::Exists { peer_urls, member: member.0, cluster_id: cluster_id.0 })
        }
        _ => Ok(origin),
    }
}

/// Whether another member knows the client URLs of this one, which has then lost its data. Fails if
/// one has the data of etcd.
async fn has_run_before(config: &Options<'_>) -> Result<bool, OriginError> {
    let (own, mut probes) = (own_urls(config), JoinSet::new());
    for other in config.initial_cluster.members.iter().filter(|other| other.name != config.name) {
        let (urls, tls) = (strings(&other.peer_urls), config.tls.clone());
        probes.spawn(async move { (probe(&urls, &tls).await, urls) });
    }
    let mut has_run = false;
    for (peer, urls) in probes.join_all().await {
        match peer {
            // The replacement of a lost disk neither votes nor founds a cluster.
            Peer::Etcd | Peer::Waiting if !config.replace_lost_disk => {
                return Err(OriginError::EtcdExists { peer_urls: urls.join(",") });
            }
            Peer::Running(members) => {
                let mut served = members.iter().filter(|member| !member.client_urls.is_empty());
                has_run |= served.any(|member| share_address(&member.peer_urls, own.iter()));
            }
            Peer::Etcd | Peer::Waiting | Peer::Silent(_) => {}
        }
    }
    Ok(has_run)
}

/// An initial member, from `--initial-cluster`.
fn initial_member(config: &Options<'_>, start_mode: StartMode) -> Origin {
    let cluster = &config.initial_cluster;
    let own = cluster.member(&config.name).expect("checked when the options were parsed");
    let members = cluster.members.iter().map(|member| pb::Member {
        id: member.id,
        name: member.name.clone(),
        peer_urls: strings(&member.peer_urls),
        client_urls: if member.id == own.id {
            config.advertise_client_urls.clone()
        } else {
            Vec::new()
        },
        ..pb::Member::default()
    });
    let members: Vec<_> = members.collect();
    let address = |member: &pb::Member| (NodeId(member.id), member.peer_urls.join(","));
    let addresses = members.iter().map(address).collect();
    let identity = Identity { cluster_id: cluster.id, member_id: own.id, members };
    Origin {
        identity,
        start_mode: Some(start_mode),
        is_witness: false,
        addresses,
        unassigned: Vec::new(),
    }
}

/// For a new member of a running cluster.
async fn joining(config: &Options<'_>) -> Result<Origin, OriginError> {
    // The member that answers may not have applied the addition yet.
    const ATTEMPTS: u32 = 10;
    const PAUSE: Duration = Duration::from_millis(300);
    let mut attempt = 0;
    let (found, node_id) = loop {
        attempt += 1;
        let found = find_cluster(config).await.map_err(|error| OriginError::NoAnswer { error })?;
        if let Some(node_id) = found.member {
            break (found, node_id);
        }
        if attempt == ATTEMPTS {
            return Err(OriginError::NotAdded {
                name: config.name.clone(),
                peer_urls: own_urls(config).join(","),
                cluster_id: found.cluster_id.0,
            });
        }
        sleep(PAUSE).await;
    };
    let start_mode =
        if config.replace_lost_disk { StartMode::ReplaceDisk } else { StartMode::Join };
    Ok(from_cluster(config, &found, node_id, start_mode))
}

/// The identity of member `node_id`, from the answer of another member.
fn from_cluster(
    config: &Options<'_>,
    found: &LookupResult,
    node_id: NodeId,
    start_mode: StartMode,
) -> Origin {
    let address = |(id, member): (&NodeId, &driftless::Member)| {
        member.address.clone().map(|address| (*id, address))
    };
    let mut addresses: BTreeMap<_, _> = found.members.members.iter().filter_map(address).collect();
    addresses.insert(node_id, own_urls(config).join(","));
    let member = |id: &NodeId| {
        let urls = addresses.get(id).map(|address| urls_of(address));
        let own = *id == node_id;
        let urls = urls.unwrap_or_default();
        pb::Member {
            id: id.0,
            name: if own { config.name.clone() } else { name_of(config, &urls) },
            peer_urls: urls,
            client_urls: if own { config.advertise_client_urls.clone() } else { Vec::new() },
            ..pb::Member::default()
        }
    };
    let mut ids: Vec<_> = found.members.members.keys().copied().collect();
    ids.push(node_id);
    ids.sort_unstable();
    ids.dedup();
    let members = ids.iter().map(member).collect();
    let identity = Identity { cluster_id: found.cluster_id.0, member_id: node_id.0, members };
    let is_witness = is_known_witness(found, node_id);
    Origin { identity, start_mode: Some(start_mode), is_witness, addresses, unassigned: Vec::new() }
}

/// The name in `--initial-cluster` of the member with one of these URLs.
fn name_of(config: &Options<'_>, urls: &[String]) -> String {
    let has_url = |named: &&InitialMember| share_address(strings(&named.peer_urls), urls);
    let named = config.initial_cluster.members.iter().find(has_url);
    named.map_or_default(|named| named.name.clone())
}

fn is_known_witness(found: &LookupResult, node_id: NodeId) -> bool {
    let known = found.members.members.get(&node_id);
    known.is_some_and(|member| member.kind == MemberKind::Witness)
}

/// Asks the other members with a short timeout, because all of them may be starting.
async fn find_running_cluster(config: &Options<'_>) -> Option<LookupResult> {
    const TIMEOUT: Duration = Duration::from_secs(1);
    timeout(TIMEOUT, find_cluster(config)).await.ok()?.ok()
}

/// Asks the other members for this one's ID. An answer with an ID is preferred to one without.
async fn find_cluster(config: &Options<'_>) -> Result<LookupResult, LookupError> {
    let own = own_urls(config).join(",");
    let others = config.initial_cluster.members.iter().filter(|other| other.name != config.name);
    let mut best = Err(LookupError::NoAddress);
    for other in others {
        let addresses = [strings(&other.peer_urls).join(",")];
        match lookup_with_tls(&addresses, &own, config.tls).await {
            Ok(found) if found.member.is_some() => return Ok(found),
            Ok(found) => best = Ok(found),
            Err(error) if best.is_err() => best = Err(error),
            Err(_) => {}
        }
    }
    best
}

/// This member's advertised peer URLs.
fn own_urls(config: &Options<'_>) -> Vec<String> {
    let own = config.initial_cluster.member(&config.name);
    let mut urls = strings(&own.expect("checked when the options were parsed").peer_urls);
    urls.sort();
    urls
}

fn joined(urls: &[Url]) -> String {
    strings(urls).join(",")
}

fn strings(urls: &[impl ToString]) -> Vec<String> {
    urls.iter().map(ToString::to_string).collect()
}
