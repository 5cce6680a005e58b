//! The `--initial-*` options, which only a member without data uses.
//!
//! A member with data ignores these options, even if they are invalid. So they are stored as they
//! were given, and checked only when they are needed.

use super::flag::Support;
use super::given::Given;
use super::{ConfigError, InitialCluster, Url, options};

/// The `--initial-*` options as they were given, unchecked. `None` means that the option was not
/// given or is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct InitialOptions {
    /// `--initial-cluster`.
    pub cluster: Option<String>,
    /// `--initial-cluster-state`.
    pub state: Option<String>,
    /// `--initial-cluster-token`.
    pub token: Option<String>,
    /// `--initial-cluster-id`.
    pub cluster_id: Option<String>,
    /// `--initial-advertise-peer-urls`.
    pub(crate) advertise_peer_urls: Option<String>,
    /// Where DNS lists the members, until they are in `cluster`.
    pub(crate) srv: Option<SrvDiscovery>,
    /// Whether the discovery has found all advertised URLs in `cluster`. A second comparison would apply
    /// the search list to its host names.
    pub(crate) has_found_itself: bool,
    /// The peer URL if `--initial-advertise-peer-urls` is not given.
    default_peer_url: String,
    /// An unsupported option that was given, and the reason why it is refused.
    unsupported: Option<(&'static str, &'static str)>,
    /// The configuration file, if the options are from one.
    file: Option<String>,
}

/// `--discovery-srv` and `--discovery-srv-name`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SrvDiscovery {
    pub(crate) domain: String,
    /// The end of the names of the services: empty, or a dash and a name.
    pub(crate) suffix: String,
}

/// The initial cluster of a member without data, from the `--initial-*` options.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Bootstrap {
    /// The members, including this one.
    pub cluster: InitialCluster,
    /// Whether the member joins an existing cluster (`--initial-cluster-state existing`).
    pub existing: bool,
}

impl InitialOptions {
    pub(super) fn of(given: &Given, default_peer_url: String, file: Option<&str>) -> Self {
        let text = |flag| given.text(flag).map(str::to_owned);
        let unsupported = given.iter().find_map(|(flag, _)| match flag.support {
            Support::RefusedWithoutData(why) => Some((flag.name, why)),
            _ => None,
        });
        let suffix = given.text(&options::DISCOVERY_SRV_NAME).map(|name| format!("-{name}"));
        let suffix = suffix.unwrap_or_default();
        let domain = given.text(&options::DISCOVERY_SRV);
        Self {
            srv: domain.map(|domain| SrvDiscovery { domain: domain.to_owned(), suffix }),
            cluster: text(&options::INITIAL_CLUSTER),
            state: text(&options::INITIAL_CLUSTER_STATE),
            token: text(&options::INITIAL_CLUSTER_TOKEN),
            cluster_id: text(&options::INITIAL_CLUSTER_ID),
            advertise_peer_urls: text(&options::INITIAL_ADVERTISE_PEER_URLS),
            has_found_itself: false,
            default_peer_url,
            unsupported,
            file: file.map(str::to_owned),
        }
    }

    /// Checks the options of the member with this name, and returns its initial cluster.
    pub(crate) fn bootstrap(&self, name: &str) -> Result<Bootstrap, ConfigError> {
        self.check(name).map_err(|error| error.in_file(self.file.as_deref()))
    }

    /// The URLs by which this member recognises itself in the results of a discovery.
    pub(crate) fn peer_urls_to_discover(&self) -> Result<Vec<Url>, ConfigError> {
        if self.cluster.is_some() {
            let text = "give only one of --initial-cluster and --discovery-srv";
            return Err(ConfigError::Contradiction(text.to_owned()));
        }
        let urls = self.advertise_peer_urls.as_deref().unwrap_or(&self.default_peer_url);
        Url::parse_list(options::INITIAL_ADVERTISE_PEER_URLS.name, urls)
    }

    fn check(&self, name: &str) -> Result<Bootstrap, ConfigError> {
        if self.srv.is_some() {
            let why = "the members are known only when the member starts";
            return Err(ConfigError::NotSupported { name: options::DISCOVERY_SRV.name, why });
        }
        if let Some((name, why)) = self.unsupported {
            return Err(ConfigError::NotSupported { name, why });
        }
        let token = self.token.as_deref().unwrap_or(options::INITIAL_CLUSTER_TOKEN.default);
        let advertised = self.advertise_peer_urls.as_deref();
        let mut cluster = if let Some(members) = &self.cluster {
            InitialCluster::parse(members, token)?
        } else {
            let urls = advertised.unwrap_or(&self.default_peer_url);
            let urls = Url::parse_list(options::INITIAL_ADVERTISE_PEER_URLS.name, urls)?;
            InitialCluster::of_one(name, urls, token)
        };
        cluster.check_self(name, advertised.filter(|_| !self.has_found_itself))?;
        if let Some(text) = &self.cluster_id {
            cluster.id = cluster_id(text)?;
        }
        let state = self.state.as_deref().unwrap_or(options::INITIAL_CLUSTER_STATE.default);
        let existing = match state.to_ascii_lowercase().as_str() {
            "new" => false,
            "existing" => true,
            _ => return Err(options::INITIAL_CLUSTER_STATE.invalid(state, "`new` or `existing`")),
        };
        Ok(Bootstrap { cluster, existing })
    }
}

/// The value of `--initial-cluster-id`.
fn cluster_id(text: &str) -> Result<u64, ConfigError> {
    let digits = text.strip_prefix("0x").unwrap_or(text);
    let id = u64::from_str_radix(digits, 16).ok().filter(|id| *id != 0);
    let expected = "a hexadecimal number of up to 16 digits that is not 0";
    id.ok_or_else(|| options::INITIAL_CLUSTER_ID.invalid(text, expected))
}
