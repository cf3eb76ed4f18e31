//! An address as an application knows it, such as `db:5432`.

use std::fmt;
use std::net::IpAddr;

/// A host with or without a port, or a Unix socket.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    /// A lowercase name, an IP address or an absolute path. This machine is always `localhost`.
    pub host: String,
    /// `None` stands for every port.
    pub port: Option<u16>,
}

impl Endpoint {
    pub const LOCAL: &str = "localhost";

    pub fn local(port: u16) -> Self {
        Self {
            host: Self::LOCAL.to_owned(),
            port: Some(port),
        }
    }

    /// Parses `PORT`, `HOST`, `HOST:PORT` or `/PATH`.
    pub fn parse(text: &str) -> Option<Self> {
        if text.starts_with('/') {
            let host = text.to_owned();
            return (!text.ends_with('/')).then_some(Self { host, port: None });
        }
        let parse_port = |text: &str| text.parse().ok().filter(|port| *port != 0);
        if text.bytes().all(|byte| byte.is_ascii_digit()) {
            return parse_port(text).map(Self::local);
        }
        // The last colon of `[::1]` is part of the address.
        let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
            Some((host, port)) => (host, Some(parse_port(port)?)),
            None => (text, None),
        };
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
        let host = match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(ip) if ["127.0.0.1", "0.0.0.0", "::1", "::"].contains(&&*ip.to_string()) => {
                Self::LOCAL.to_owned()
            }
            Ok(ip) => ip.to_string(),
            Err(_) if host.is_empty() || !host.chars().all(is_allowed) => return None,
            Err(_) => host.trim_end_matches('.').to_ascii_lowercase(),
        };
        Some(Self { host, port })
    }

    pub fn is_local(&self) -> bool {
        self.host == Self::LOCAL
    }

    pub fn is_socket(&self) -> bool {
        self.host.starts_with('/')
    }

    /// Returns whether a connection to `other` is one to this endpoint. Distributions keep a socket
    /// in different directories, so only its file name counts.
    pub fn covers(&self, other: &Self) -> bool {
        let name = |endpoint: &Self| endpoint.host.rsplit('/').next().map(str::to_owned);
        self.is_socket() == other.is_socket()
            && name(self) == name(other)
            && self.port.is_none_or(|port| other.port == Some(port))
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') && !self.is_socket() {
            write!(f, "[{}]", self.host)?;
        } else {
            f.write_str(&self.host)?;
        }
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn has_one_spelling_for_each_address() {
        for (written, expected) in [
            ("5432", "localhost:5432"),
            ("127.0.0.1:80", "localhost:80"),
            ("[::1]:80", "localhost:80"),
            ("API.Example.com.", "api.example.com"),
            ("my_db:5432", "my_db:5432"),
            ("[fd00::1]:80", "[fd00::1]:80"),
            ("/run/redis.sock", "/run/redis.sock"),
        ] {
            assert_eq!(Endpoint::parse(written).unwrap().to_string(), expected);
        }
        for invalid in [
            "",
            "0",
            "70000",
            "db:",
            "db:x",
            "http://db",
            "db/x",
            "/run/",
            "*.a.com",
        ] {
            assert_eq!(Endpoint::parse(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn a_host_without_a_port_covers_all_of_them() {
        let covers = |one, other| {
            Endpoint::parse(one)
                .unwrap()
                .covers(&Endpoint::parse(other).unwrap())
        };
        assert!(covers("db", "db:1") && covers("db:1", "db:1"));
        assert!(!covers("db:1", "db:2") && !covers("db", "cache:1"));
        assert!(covers("/tmp/a.sock", "/run/a.sock"));
    }

    #[test]
    fn a_host_does_not_cover_a_socket_of_its_name() {
        let [host, socket] = ["db", "/run/db"].map(|text| Endpoint::parse(text).unwrap());
        assert!(!host.covers(&socket) && !socket.covers(&host));
    }
}
