//! What a program can learn about names and addresses without asking a name server.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::IpAddr;

/// The network settings of this machine.
#[derive(Debug, Default)]
pub struct Machine {
    pub(crate) host_name: String,
    /// The addresses of the network interfaces.
    pub(crate) interfaces: BTreeSet<IpAddr>,
    /// The entries of hosts(5), by lowercase name.
    pub(crate) hosts: BTreeMap<String, Vec<IpAddr>>,
    /// The domains that a resolver appends to a name, longest first.
    pub(crate) search: Vec<String>,
}

impl Machine {
    /// Reads the settings. A missing file counts as empty, as it does for a resolver.
    pub fn read() -> Self {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        let mut machine = Self::parse(
            &read("/proc/sys/kernel/hostname"),
            &read("/etc/hosts"),
            &read("/etc/resolv.conf"),
        );
        let interfaces = nix::ifaddrs::getifaddrs().into_iter().flatten();
        for address in interfaces.filter_map(|interface| interface.address) {
            if let Some(v4) = address.as_sockaddr_in() {
                machine.interfaces.insert(v4.ip().into());
            } else if let Some(v6) = address.as_sockaddr_in6() {
                machine.interfaces.insert(v6.ip().into());
            }
        }
        machine
    }

    pub(crate) fn parse(host_name: &str, hosts: &str, resolv_conf: &str) -> Self {
        let mut machine = Self {
            host_name: host_name.trim().to_ascii_lowercase(),
            ..Self::default()
        };
        for (ip, name) in entries(hosts) {
            if let Ok(ip) = ip.parse() {
                machine.hosts.entry(name).or_default().push(ip);
            }
        }
        for (key, domain) in entries(resolv_conf) {
            if matches!(key, "search" | "domain") && !domain.is_empty() {
                machine.search.push(domain);
            }
        }
        // resolv.conf(5): without a list, a resolver appends the domain of the host name.
        if machine.search.is_empty()
            && let Some((_, domain)) = machine.host_name.split_once('.')
        {
            machine.search.push(domain.to_owned());
        }
        machine
            .search
            .sort_by_key(|domain| std::cmp::Reverse(domain.len()));
        machine
    }

    /// Returns whether hosts(5) gives `name` the address `ip`.
    pub(crate) fn lists(&self, name: &str, ip: IpAddr) -> bool {
        self.hosts.get(name).is_some_and(|ips| ips.contains(&ip))
    }

    /// Returns whether `ip` belongs to an interface or to the host name, like Debian's 127.0.1.1.
    pub(crate) fn has_address(&self, ip: IpAddr) -> bool {
        self.interfaces.contains(&ip) || ip.is_loopback() && self.lists(&self.host_name, ip)
    }
}

/// Pairs the first word of each line with each of the names after it.
fn entries(file: &str) -> impl Iterator<Item = (&str, String)> {
    file.lines().flat_map(|line| {
        let content = line.split('#').next().unwrap_or_default();
        let mut words = content.split_whitespace();
        let key = words.next().unwrap_or_default();
        words.map(move |name| (key, name.trim_end_matches('.').to_ascii_lowercase()))
    })
}
