//! Determines the address at which other machines can most likely reach this one.
//!
//! A member that listens on all addresses (`0.0.0.0`) must advertise one of them to clients. As in
//! etcd, this is the address of the interface with the default route.

use std::net::IpAddr;

/// The address, in the format of a host in a URL. `localhost` if the machine has no other address.
pub(super) fn default_host() -> String {
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    let addresses: Vec<(String, IpAddr)> =
        interfaces.into_iter().map(|interface| (interface.name.clone(), interface.ip())).collect();
    let routes = std::fs::read_to_string("/proc/net/route").unwrap_or_default();
    match choose(&addresses, default_interface(&routes)) {
        Some(IpAddr::V4(address)) => address.to_string(),
        Some(IpAddr::V6(address)) => format!("[{address}]"),
        None => "localhost".to_owned(),
    }
}

/// The address of the interface with the default route. If it has none, any address that is neither
/// loopback nor link-local.
fn choose(addresses: &[(String, IpAddr)], default: Option<&str>) -> Option<IpAddr> {
    let is_local = |address: &IpAddr| match address {
        IpAddr::V4(address) => address.is_loopback() || address.is_link_local(),
        IpAddr::V6(address) => address.is_loopback() || address.is_unicast_link_local(),
    };
    let usable = addresses.iter().filter(|(_, address)| !is_local(address));
    let rank =
        |(name, address): &&(String, IpAddr)| (default != Some(name.as_str()), address.is_ipv6());
    usable.min_by_key(rank).map(|(_, address)| *address)
}

/// The interface with the default route. If there are several, the one with the lowest metric.
/// `routes` is the content of `/proc/net/route` (proc(5)).
fn default_interface(routes: &str) -> Option<&str> {
    let defaults = routes.lines().skip(1).filter_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [name, destination, _, _, _, _, metric, mask, ..] = fields[..] else { return None };
        let is_default = destination == "00000000" && mask == "00000000";
        is_default.then(|| (metric.parse::<u32>().unwrap_or(u32::MAX), name))
    });
    defaults.min().map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interface_with_the_default_route_is_preferred() {
        let routes = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\n\
                      docker0\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\n\
                      wlan0\t00000000\t0102A8C0\t0003\t0\t0\t600\t00000000\t0\n\
                      eth0\t00000000\t0100000A\t0003\t0\t0\t100\t00000000\t0\n";
        assert_eq!(default_interface(routes), Some("eth0"));
        assert_eq!(default_interface(""), None);
        let address = |name: &str, text: &str| (name.to_owned(), text.parse().unwrap());
        let all = [
            address("lo", "127.0.0.1"),
            address("docker0", "172.17.0.1"),
            address("eth0", "fe80::1"),
            address("eth0", "2001:db8::5"),
            address("eth0", "10.0.0.5"),
        ];
        assert_eq!(choose(&all, Some("eth0")), Some(all[4].1));
        assert_eq!(choose(&all[..4], Some("eth0")), Some(all[3].1));
        assert_eq!(choose(&all, None), Some(all[1].1));
        assert_eq!(choose(&all[..1], None), None);
    }
}
