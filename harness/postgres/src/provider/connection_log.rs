//! Parses the server's log to find out which clients have connected. The server logs each
//! connection before the client can run any statement.

use std::collections::BTreeMap;

/// A connection that the server authorized.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedConnection {
    /// The client's source port.
    pub port: u16,
    /// The client's `application_name`, if it set one.
    pub application: Option<String>,
}

impl LoggedConnection {
    /// Returns the connections to one database, in log order.
    pub fn parse_log(log: &str, database: &str) -> Vec<Self> {
        let mut ports: BTreeMap<&str, u16> = BTreeMap::new();
        let mut connections = Vec::new();
        for line in log.lines() {
            let Some((process, message)) = split_line(line) else {
                continue;
            };
            if let Some(port) = message
                .strip_prefix("connection received: ")
                .and_then(|message| value(message, "port"))
            {
                if let Ok(port) = port.parse() {
                    ports.insert(process, port);
                }
            } else if let Some(message) = message.strip_prefix("connection authorized: ")
                && value(message, "database") == Some(database)
                && let Some(port) = ports.get(process)
            {
                connections.push(Self {
                    port: *port,
                    application: value(message, "application_name").map(str::to_owned),
                });
            }
        }
        connections
    }
}

/// Returns the PID and the message of a line such as `2026-11-30 06:12:00.000 UTC [42] LOG:  …`.
fn split_line(line: &str) -> Option<(&str, &str)> {
    let (_, rest) = line.split_once(" [")?;
    let (process, rest) = rest.split_once("] LOG:  ")?;
    Some((process, rest))
}

/// Finds `name=value` in a space-separated message and returns the value.
fn value<'t>(message: &'t str, name: &str) -> Option<&'t str> {
    message
        .split(' ')
        .find_map(|word| word.strip_prefix(name)?.strip_prefix('='))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: &str = "\
2026-11-30 06:12:00.000 UTC [41] LOG:  connection received: host=127.0.0.1 port=40001
2026-11-30 06:12:00.000 UTC [42] LOG:  connection received: host=127.0.0.1 port=40002
2026-11-30 06:12:00.001 UTC [42] LOG:  connection authenticated: identity=\"postgres\" \
                       method=scram-sha-256 (pg_hba.conf:1)
2026-11-30 06:12:00.001 UTC [42] LOG:  connection authorized: user=postgres \
                       database=run-1-database application_name=rehearse
2026-11-30 06:12:00.002 UTC [41] LOG:  connection authorized: user=postgres database=run-1-database
2026-11-30 06:12:00.002 UTC [43] LOG:  connection received: host=127.0.0.1 port=40003
2026-11-30 06:12:00.003 UTC [43] LOG:  connection authorized: user=postgres database=run-2-database
2026-11-30 06:12:00.004 UTC [41] LOG:  connection received: host=127.0.0.1 port=40004
2026-11-30 06:12:00.004 UTC [41] LOG:  connection authorized: user=postgres database=run-1-database
";

    #[test]
    fn matches_ports_by_pid_even_if_reused() {
        let ports: Vec<u16> = LoggedConnection::parse_log(LOG, "run-1-database")
            .iter()
            .map(|connection| connection.port)
            .collect();
        assert_eq!(ports, [40002, 40001, 40004]);
    }

    #[test]
    fn reads_application_name() {
        let connections = LoggedConnection::parse_log(LOG, "run-1-database");
        assert_eq!(connections[0].application.as_deref(), Some("rehearse"));
        assert_eq!(connections[1].application, None);
    }

    #[test]
    fn ignores_other_databases() {
        assert_eq!(LoggedConnection::parse_log(LOG, "run-2-database").len(), 1);
        assert_eq!(LoggedConnection::parse_log(LOG, "run-3-database"), []);
    }
}
