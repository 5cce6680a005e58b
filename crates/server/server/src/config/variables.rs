//! Warnings about environment variables that name no option. They never contain a value, which may be a password.

use super::options::{all, find, nearest};

/// The options of the client commands that have a variable, after `DRIFTLESS_` or `ETCDCTL_`.
pub const CLIENT_VARIABLES: [&str; 10] = [
    "CACERT",
    "CERT",
    "COMMAND_TIMEOUT",
    "DIAL_TIMEOUT",
    "ENDPOINTS",
    "INSECURE_SKIP_TLS_VERIFY",
    "INSECURE_TRANSPORT",
    "KEY",
    "PASSWORD",
    "USER",
];

/// The beginnings of the variables that images, `driftless lock`, the Redis example and the tests set.
const OF_OTHERS: [&str; 8] = [
    super::image::VARIABLE,
    "ETCD_UNSUPPORTED_ARCH",
    "ETCD_LOCK_",
    "DRIFTLESS_REDIS_",
    "DRIFTLESS_TEST_",
    "DRIFTLESS_EXHAUST_UNMUTATED",
    "DRIFTLESS_UNDER_CALLGRIND",
    "DRIFTLESS_WRITE_MANUAL",
];

/// A warning for each variable with one of these prefixes that has a value, but no effect.
pub fn variable_warnings(environment: &[(String, String)], prefixes: &[&str]) -> Vec<String> {
    // Kubernetes sets variables for each Service, whose name may be `etcd` or `driftless-client`.
    let services = || environment.iter().filter_map(|(name, _)| name.strip_suffix("_SERVICE_HOST"));
    let is_of_service = |name: &str| {
        let mut rests = services().filter_map(|service| name.strip_prefix(service));
        rests.any(|rest| rest.starts_with("_SERVICE_") || rest.starts_with("_PORT"))
    };
    let warning = |(name, value): &(String, String)| {
        let prefix = prefixes.iter().find(|prefix| name.starts_with(**prefix))?;
        let rest = &name[prefix.len()..];
        let is_option = match *prefix {
            "ETCD_" => find(&rest.to_ascii_lowercase().replace('_', "-")).is_some(),
            _ => CLIENT_VARIABLES.contains(&rest),
        };
        let is_of_others =
            || OF_OTHERS.iter().any(|it| name.starts_with(it)) || is_of_service(name);
        if is_option || value.is_empty() || is_of_others() {
            return None;
        }
        let hint = nearest_variable(rest).map_or_default(|it| format!(". Did you mean {it}?"));
        let name = name.escape_debug();
        Some(format!("ignoring the environment variable {name}, which names no option{hint}"))
    };
    environment.iter().filter_map(warning).collect()
}

/// The variable that is most similar after its prefix, which may be the wrong one.
fn nearest_variable(rest: &str) -> Option<String> {
    let rest = rest.to_ascii_uppercase();
    let of_server: Vec<_> =
        all().map(|it| it.name.to_ascii_uppercase().replace('-', "_")).collect();
    let names = of_server.iter().map(String::as_str).chain(CLIENT_VARIABLES);
    let rest = rest.strip_prefix("EXPERIMENTAL_").unwrap_or(&rest);
    // `PORT` is no misspelling of `CERT`.
    let name = nearest(rest, names).filter(|it| 2 * strsim::levenshtein(rest, it) < it.len())?;
    let prefix = if CLIENT_VARIABLES.contains(&name) { "DRIFTLESS" } else { "ETCD" };
    Some(format!("{prefix}_{name}"))
}
