//! The initial members, and the IDs of the members and the cluster. The IDs are computed as in etcd
//! (`server/etcdserver/api/membership`), so the same flags result in the same IDs.

use crate::url::elements;
use crate::{ConfigError, Url};
use driftless_url::socket_addresses;
use sha1::{Digest, Sha1};

/// The initial cluster, from `--initial-cluster` and `--initial-cluster-token`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialCluster {
    /// The members, ordered by ID.
    pub members: Vec<InitialMember>,
    /// The cluster ID.
    pub id: u64,
}

/// A member of the initial cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialMember {
    /// The member ID: a hash of the peer URLs and the cluster token.
    pub id: u64,
    /// The name.
    pub name: String,
    /// The peer URLs that the other members connect to.
    pub peer_urls: Vec<Url>,
}

impl InitialCluster {
    /// Parses `name=url,name=url,...`. A member with several URLs is listed once for each URL.
    /// Spaces and empty elements are ignored.
    pub fn parse(text: &str, token: &str) -> Result<Self, ConfigError> {
        const NAME: &str = "initial-cluster";
        let mut members: Vec<(String, Vec<Url>)> = Vec::new();
        for part in elements(text) {
            let Some((name, url)) = part.split_once('=') else {
                return Err(ConfigError::BadValue {
                    name: NAME,
                    value: text.to_owned(),
                    expected: "name=http://host:port,... for every member",
                });
            };
            let (name, url) = (name.trim(), Url::parse(NAME, url)?);
            let is_taken = |(other, urls): &(String, Vec<Url>)| {
                other != name && urls.iter().any(|known| known.is_same(&url))
            };
            if members.iter().any(is_taken) {
                return Err(ConfigError::Contradiction(format!(
                    "--initial-cluster contains the URL {url} twice: each member needs its own"
                )));
            }
            match members.iter_mut().find(|member| member.0 == name) {
                Some((_, urls)) if urls.contains(&url) => {}
                Some((_, urls)) => urls.push(url),
                None => members.push((name.to_owned(), vec![url])),
            }
        }
        Ok(Self::of(members, token))
    }

    /// The cluster from the options `--initial-cluster`, `--initial-cluster-token` and
    /// `--initial-advertise-peer-urls` of the member with this name.
    pub fn for_member(
        name: &str,
        members: &str,
        token: &str,
        advertised: Option<&str>,
    ) -> Result<Self, ConfigError> {
        let cluster = Self::parse(members, token)?;
        cluster.check_self(name, advertised)?;
        Ok(cluster)
    }

    /// A cluster with a single member.
    pub fn of_one(name: &str, peer_urls: Vec<Url>, token: &str) -> Self {
        Self::of(vec![(name.to_owned(), peer_urls)], token)
    }

    fn of(members: Vec<(String, Vec<Url>)>, token: &str) -> Self {
        let member = |(name, peer_urls): (String, Vec<Url>)| InitialMember {
            id: member_id(&strings(&peer_urls), token),
            name,
            peer_urls,
        };
        Self::of_members(members.into_iter().map(member).collect())
    }

    /// A cluster whose members have IDs already.
    pub fn of_members(mut members: Vec<InitialMember>) -> Self {
        members.sort_by_key(|member| member.id);
        let mut hash = Sha1::new();
        for member in &members {
            hash.update(member.id.to_be_bytes());
        }
        Self { members, id: leading_u64(hash) }
    }

    /// The member with this name.
    pub fn member(&self, name: &str) -> Option<&InitialMember> {
        self.members.iter().find(|member| member.name == name)
    }

    /// Checks that the cluster contains this member, with the peer URLs that it advertises.
    pub fn check_self(&self, name: &str, advertised: Option<&str>) -> Result<(), ConfigError> {
        let Some(member) = self.member(name) else {
            let known: Vec<&str> = self.members.iter().map(|m| m.name.as_str()).collect();
            return Err(ConfigError::Contradiction(format!(
                "--initial-cluster does not contain this member: --name is `{name}`, the members \
                 are {}",
                known.join(", ")
            )));
        };
        if let Some(advertised) = advertised {
            let advertised = Url::parse_list("initial-advertise-peer-urls", advertised)?;
            let named = &member.peer_urls;
            if !are_same(named, &advertised) {
                let list = |urls: &[Url]| {
                    urls.iter().map(Url::to_string).collect::<Vec<String>>().join(",")
                };
                return Err(ConfigError::Contradiction(format!(
                    "--initial-cluster has {name}={}, but --initial-advertise-peer-urls is {}: \
                     make them the same",
                    list(named),
                    list(&advertised)
                )));
            }
        }
        Ok(())
    }
}

/// Whether both lists contain the same URLs, in any order. As in etcd, one list may contain a host
/// name, and the other its address.
fn are_same(some: &[Url], others: &[Url]) -> bool {
    let addresses = |url: &Url| socket_addresses(&url.address()).unwrap_or_default();
    let leads_to = |one: &Url, other: &Url| {
        (one.is_tls(), one.port) == (other.is_tls(), other.port) && {
            let found = addresses(one);
            addresses(other).iter().any(|it| found.contains(it))
        }
    };
    let holds = |urls: &[Url], url: &Url| {
        urls.iter().any(|it| it.is_same(url)) || urls.iter().any(|it| leads_to(it, url))
    };
    some.iter().all(|url| holds(others, url)) && others.iter().all(|url| holds(some, url))
}

fn strings(urls: &[Url]) -> Vec<String> {
    let mut urls: Vec<String> = urls.iter().map(Url::to_string).collect();
    urls.sort();
    urls
}

/// The ID of a member with these peer URLs, which must be sorted. `token` distinguishes the member
/// from members of other clusters, and from earlier members, with the same URLs.
pub fn member_id(urls: &[String], token: &str) -> u64 {
    let mut hash = Sha1::new();
    for url in urls {
        hash.update(url);
    }
    hash.update(token);
    leading_u64(hash)
}

/// The number of the zone with this name: a hash of the name.
pub fn zone(name: &str) -> u64 {
    let mut hash = Sha1::new();
    hash.update(name);
    leading_u64(hash)
}

fn leading_u64(hash: Sha1) -> u64 {
    let digest = hash.finalize();
    let (word, _) = digest.split_first_chunk().expect("SHA-1 has 20 bytes");
    u64::from_be_bytes(*word)
}
