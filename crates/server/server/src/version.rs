//! The version of etcd whose API the server implements.

/// `ETCD_VERSION` as a literal, for `concat!`.
#[macro_export]
macro_rules! etcd_version {
    () => {
        "3.7.0"
    };
}

/// The etcd version with this API.
pub(crate) const ETCD_VERSION: &str = etcd_version!();

/// The etcd cluster version: `ETCD_VERSION` without its patch number.
pub(crate) const ETCD_CLUSTER_VERSION: &str = "3.7.0";

/// The page `/version`.
pub(crate) fn version_page() -> String {
    format!(
        "{{\"etcdserver\":\"{ETCD_VERSION}\",\"etcdcluster\":\"{ETCD_CLUSTER_VERSION}\",\
         \"storage\":\"{ETCD_CLUSTER_VERSION}\"}}"
    )
}
