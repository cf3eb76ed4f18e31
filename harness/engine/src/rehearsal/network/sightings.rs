//! The addresses that processes have used although the manifest does not declare them.
//!
//! Each use is a *sighting*. `collect` builds the sightings from the reports of the `containment`
//! crate, and the `describe_*` functions turn sightings and reports into messages for the user.
//! During `rehearse init`, undeclared connections go to the `Observer`, which guesses their
//! protocol from their first bytes.

use std::collections::{BTreeSet, HashMap};
use std::fs;
use std::io::{self, Write as _};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rehearsal_containment::{Event, Report};
use rehearsal_manifest::{Endpoint, Manifest};
use rehearsal_process::admission;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The file in a run's directory that has one [`Sighting`] on each line.
const FILE: &str = "addresses.jsonl";
/// How long a client may be silent before it gets the greeting of a mail server.
const SILENCE: Duration = Duration::from_millis(500);

/// Something that a process or command has done.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Sighting {
    /// It listened on a fixed port that its `listens` does not name.
    Bind { role: String, port: u16 },
    /// It connected to an undeclared address.
    Connect {
        role: String,
        address: String,
        /// The supported protocol that its first bytes or the port suggest.
        protocol: Option<String>,
    },
    /// It used a queue that does not exist.
    MissingQueue { dependency: String, name: String },
}

impl Sighting {
    /// Returns whether the manifest lacks a server. A connection to `localhost` with HTTP or an unknown
    /// protocol may be meant for another process, which has not started to listen yet.
    pub(super) fn is_unknown_server(&self) -> bool {
        let Self::Connect {
            address, protocol, ..
        } = self
        else {
            return false;
        };
        !address.starts_with("localhost:")
            || protocol.as_ref().is_some_and(|protocol| protocol != "http")
    }
}

/// Returns what the processes of the run in `directory` did while it was observing.
pub fn read_sightings(directory: &Path) -> BTreeSet<Sighting> {
    let text = fs::read_to_string(directory.join(FILE)).unwrap_or_default();
    text.lines()
        .filter_map(|line| serde_json::from_str(line).ok())
        .collect()
}

/// What a client has sent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Opening {
    Known(&'static str),
    Tls,
    Other,
    Nothing,
}

/// Accepts any connection, reads its first bytes, and closes it.
pub(super) struct Observer {
    address: SocketAddr,
    file: PathBuf,
    /// The opening of each connection, by its source port. The bytes may be secret, so they are not kept.
    openings: Arc<Mutex<HashMap<u16, Opening>>>,
    _accepting: JoinSet<()>,
}

impl Observer {
    pub(super) async fn open(ip: IpAddr, directory: &Path) -> io::Result<Self> {
        let listener = TcpListener::bind((ip, 0)).await?;
        let address = listener.local_addr()?;
        let openings = Arc::<Mutex<HashMap<_, _>>>::default();
        let mut accepting = JoinSet::new();
        let shared = Arc::clone(&openings);
        accepting.spawn(async move {
            while let Ok((mut client, peer)) = admission::accept(&listener).await {
                let openings = Arc::clone(&shared);
                tokio::spawn(async move {
                    let opening = read_opening(&mut client).await;
                    openings
                        .lock()
                        .unwrap_or_else(PoisonError::into_inner)
                        .insert(peer.port(), opening);
                });
            }
        });
        Ok(Self {
            address,
            file: directory.join(FILE),
            openings,
            _accepting: accepting,
        })
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    fn opening(&self, source_port: u16) -> Option<Opening> {
        self.openings
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .get(&source_port)
            .copied()
    }

    pub(super) fn save(&self, sightings: &BTreeSet<Sighting>) {
        let lines = sightings
            .iter()
            .filter_map(|sighting| Some(serde_json::to_string(sighting).ok()? + "\n"));
        let file = fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(&self.file);
        // If this fails, the run's error still names each address.
        let _ = file.and_then(|mut file| file.write_all(lines.collect::<String>().as_bytes()));
    }
}

async fn read_opening(client: &mut TcpStream) -> Opening {
    let mut start = [0; 2048];
    let mut read = timeout(SILENCE, client.read(&mut start)).await;
    // An SMTP client says nothing until the server has greeted it.
    if read.is_err() && client.write_all(b"220 rehearsal ESMTP\r\n").await.is_ok() {
        read = timeout(SILENCE, client.read(&mut start)).await;
    }
    classify(&start[..read.ok().and_then(Result::ok).unwrap_or_default()])
}

fn classify(start: &[u8]) -> Opening {
    let text = String::from_utf8_lossy(start).to_ascii_lowercase();
    let first_line = text.lines().next().unwrap_or_default();
    Opening::Known(match start {
        [] => return Opening::Nothing,
        // A handshake record, and the major version that all versions of TLS put on the wire.
        [0x16, 0x03, ..] => return Opening::Tls,
        // A length, the key of `ApiVersions` or `Metadata`, a version and a small request number. At the
        // place of that number, PostgreSQL's version 3 has the name of a parameter.
        [0, 0, _, _, 0, 18, 0, ..] | [0, 0, _, _, 0, 3, 0, _, 0, 0, ..] => "kafka",
        // A length, and then the request for encryption or version 3.
        [0, 0, _, _, 0x04, 0xd2, 0x16, ..] | [0, 0, _, _, 0, 3, 0, ..] => "postgres",
        // A command is an array, which starts with `*` and its length.
        [b'*', b'1'..=b'9', ..] => "redis",
        // The other versions are AMQP 1.0, which is a different protocol.
        [b'A', b'M', b'Q', b'P', 0, 0, 9, ..] | [b'A', b'M', b'Q', b'P', 1, 1, ..] => "amqp",
        _ if text.starts_with("ehlo") || text.starts_with("helo") => "smtp",
        // SQS and S3 use HTTP, so they must be recognized before it.
        _ if let Some(protocol) = signed_protocol(&text) => protocol,
        _ if first_line.contains(" http/1.") => "http",
        _ => return Opening::Other,
    })
}

/// Returns the protocol for the AWS service that the lowercase `head` of a request names, if it names one.
pub(super) fn signed_protocol(head: &str) -> Option<&'static str> {
    if head.contains("x-amz-target: amazonsqs") || head.contains("/sqs/aws4_request") {
        Some("sqs")
    } else if head.contains("/s3/aws4_request") || head.contains("%2fs3%2faws4_request") {
        Some("s3")
    } else {
        head.contains("/aws4_request").then_some("http")
    }
}

/// Guesses the protocol of a connection. Recognized first bytes decide. If they are encrypted or
/// missing, the host name or a well-known port decides. TLS to an unassigned port counts as HTTP.
fn guess_protocol(address: &Endpoint, opening: Opening) -> Option<&'static str> {
    let by_address = match address.port {
        _ if address.host.starts_with("sqs.") => Some("sqs"),
        _ if address.host.split(['.', '-']).any(|label| label == "s3") => Some("s3"),
        None if address.host.contains("mysql") => Some("mysql"),
        Some(3306) => Some("mysql"),
        None if address.host.contains(".s.PGSQL.") => Some("postgres"),
        None if address.host.contains("redis") || address.host.contains("valkey") => Some("redis"),
        Some(5432) => Some("postgres"),
        Some(6379 | 6380) => Some("redis"),
        Some(5671 | 5672) => Some("amqp"),
        Some(9092 | 9093) => Some("kafka"),
        Some(25 | 465 | 587 | 1025 | 2525) => Some("smtp"),
        Some(80 | 443) => Some("http"),
        _ => None,
    };
    match opening {
        Opening::Known(protocol) => Some(protocol),
        // These ports belong to other protocols, such as IMAP, LDAP and that of MongoDB.
        Opening::Tls if matches!(address.port, Some(..1024 | 27017)) => by_address,
        Opening::Tls => by_address.or(Some("http")),
        Opening::Nothing => by_address,
        // A MySQL client waits for the server, and may answer our wrong greeting with anything.
        Opening::Other => by_address.filter(|protocol| *protocol == "mysql"),
    }
}

/// Returns the role in a name such as `ROLE-INSTANCE#START` or `prepare-NUMBER`.
pub(in crate::rehearsal) fn role_of(process: &str) -> &str {
    process.rsplit_once('-').map_or(process, |(role, _)| role)
}

/// Turns reports into sightings.
pub(super) fn collect(reports: &[Report], observer: Option<&Observer>) -> BTreeSet<Sighting> {
    let mut sightings = BTreeSet::new();
    for Report { process, event } in reports {
        let role = role_of(process).to_owned();
        if let Event::Bind { port } = event {
            sightings.insert(Sighting::Bind { role, port: *port });
            continue;
        }
        let Event::Connect {
            address,
            source_port,
        } = event
        else {
            continue;
        };
        // A process may poll a port until it, or one of its children, listens there.
        let is_bound_later = |port| {
            let mut binds = reports
                .iter()
                .filter(|other| other.event == Event::Bind { port });
            binds.any(|bind| role_of(&bind.process) == role)
        };
        if address.is_local() && address.port.is_some_and(is_bound_later) {
            continue;
        }
        let opening = observer
            .and_then(|observer| observer.opening((*source_port)?))
            .unwrap_or(Opening::Nothing);
        sightings.insert(Sighting::Connect {
            role,
            protocol: guess_protocol(address, opening).map(str::to_owned),
            address: address.to_string(),
        });
    }
    sightings
}

/// Describes a call that was refused because the harness could not tell where it should go.
pub(super) fn describe_failure(report: &Report) -> Option<String> {
    let role = role_of(&report.process);
    match &report.event {
        Event::Ambiguous(first, second) => Some(format!(
            "refused a connection from `{role}`, because {first} and {second} have the same IP \
             address on this machine; declare them with different ports, or remove a name from \
             /etc/hosts"
        )),
        Event::Inaccessible(cause) => Some(format!(
            "refused a network call of `{role}`, because the harness cannot inspect that process: \
             {cause}; keep it in the foreground and do not change its user, or run `rehearse` with \
             the capability `SYS_PTRACE`"
        )),
        Event::Connect { .. } | Event::Datagram(_) | Event::Bind { .. } => None,
    }
}

/// Describes a dropped datagram. That is only a warning, because its sender must expect losses.
pub(super) fn describe_datagram(report: &Report) -> Option<String> {
    let Event::Datagram(address) = &report.event else {
        return None;
    };
    Some(format!(
        "dropped the datagrams from `{}` to {address}, which the manifest does not declare; list \
         it under `network.refuse` or `network.allow`",
        role_of(&report.process)
    ))
}

/// Returns the ways to declare `address`. The one that reaches a real server comes last.
fn advise_declaration(address: &str, protocol: &str) -> String {
    let provide = match protocol {
        "http" => "stub, routes: []",
        "smtp" => "stub",
        "sqs" => "embedded, queues: {}",
        _ => "embedded",
    };
    format!(
        "run `rehearse init`, or add a dependency or a `network` line to the manifest:\n  \
         NAME: {{ protocol: {protocol}, provide: {provide}, address: \"{address}\" }}\n  \
         network: {{ refuse: [\"{address}\"] }}   # to run without it\n  \
         network: {{ allow: [\"{address}\"] }}    # to reach the real server"
    )
}

/// Returns a hint if the manifest passes the URL of a service to a command. That URL points to a
/// proxy that closes when the command ends. If the command stores the URL, a process that uses it
/// later is refused.
fn advise_on_stored_url(manifest: &Manifest) -> Option<String> {
    let service = manifest.dependencies.keys().find(|name| {
        let mut commands = manifest.prepare.iter().chain(manifest.messages.commands());
        commands.any(|command| manifest.passes_service_to(command, name))
    })?;
    Some(format!(
        "\nif a command has stored `${{{service}.url}}`, give `{service}` an `address` and store that instead"
    ))
}

/// Describes each refused address once, with the lines that would declare it.
pub(super) fn describe_refusals(
    manifest: &Manifest,
    sightings: &BTreeSet<Sighting>,
) -> Vec<String> {
    let mut described = BTreeSet::new();
    let describe = |sighting: &Sighting| {
        let Sighting::Connect {
            role,
            address,
            protocol,
        } = sighting
        else {
            return None;
        };
        let is_new = described.insert(address.clone());
        if !is_new {
            return None;
        }
        // The advice depends on who listens at the address: several declared processes, one
        // process whose port is not declared, or no process of the system.
        let listener = sightings.iter().find_map(|other| match other {
            Sighting::Bind { role, port } => {
                let names = [format!("localhost:{port}"), format!("{role}:{port}")];
                names.contains(address).then_some((role, port))
            }
            _ => None,
        });
        let port = address
            .strip_prefix("localhost:")
            .and_then(|port| port.parse().ok());
        let owners = manifest.processes.iter();
        let owners = owners.filter(|(_, process)| port.is_some() && process.fixed_port == port);
        let owners: Vec<String> = owners
            .map(|(owner, _)| address.replace("localhost", owner.as_str()))
            .collect();
        if owners.len() > 1 {
            return Some(format!(
                "refused a connection from `{role}` to {address}, because several processes \
                 listen on that port; connect to {}",
                owners.join(" or ")
            ));
        }
        let fix = match listener {
            Some((owner, port)) => format!("add `listens: {port}` to the process `{owner}`"),
            None => advise_declaration(address, protocol.as_deref().unwrap_or("PROTOCOL")),
        };
        let stored = port
            .and_then(|_| advise_on_stored_url(manifest))
            .unwrap_or_default();
        Some(format!(
            "refused a connection from `{role}` to {address}, which the manifest does not declare; {fix}{stored}"
        ))
    };
    sightings.iter().filter_map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_bytes_outweigh_the_port() {
        for (address, start, expected) in [
            (
                "db:6379",
                &b"\0\0\0\x08\x04\xd2\x16\x2f"[..],
                Some("postgres"),
            ),
            ("cache:7000", b"*1\r\n$4\r\nPING\r\n", Some("redis")),
            ("broker:1", b"AMQP\x01\x01\x00\x09", Some("amqp")),
            ("broker:5672", b"AMQP\x03\x01\x00\x00", None),
            (
                "events:1",
                b"\0\0\0\x24\0\x12\0\x03\0\0\0\x01",
                Some("kafka"),
            ),
            ("events:1", b"\0\0\0\x24\0\x03\0\0\0\0\0\x01", Some("kafka")),
            ("db:1", b"\0\0\0\x24\0\x03\0\0user", Some("postgres")),
            ("mail:1", b"ehlo me\r\n", Some("smtp")),
            (
                "aws:4566",
                b"POST / HTTP/1.1\r\nX-Amz-Target: AmazonSQS.SendMessage",
                Some("sqs"),
            ),
            ("search:9200", b"GET / HTTP/1.1\r\n", Some("http")),
            ("grpc:80", b"PRI * HTTP/2.0\r\n", None),
            ("pay:8443", b"\x16\x03\x01", Some("http")),
            ("pay:443", b"\x16\x03\x01", Some("http")),
            ("imap:993", b"\x16\x03\x01", None),
            ("db:27017", b"\x16\x03\x01", None),
            ("cache:6380", b"\x16\x03\x01", Some("redis")),
            ("db:5432", b"", Some("postgres")),
            ("db:3306", b"", Some("mysql")),
            ("db:27017", b"", None),
            ("files.s3.amazonaws.com:443", b"\x16\x03\x01", Some("s3")),
        ] {
            let endpoint = Endpoint::parse(address).unwrap();
            assert_eq!(
                guess_protocol(&endpoint, classify(start)),
                expected,
                "{address}"
            );
        }
    }

    #[test]
    fn reports_each_address_once_unless_the_process_itself_listens_there() {
        let text = "{ version: 1, name: s, dependencies: {}, processes: { api: { command: sh } },
            messages: { submit: { command: sh } } }";
        let manifest = Manifest::parse(Path::new("rehearsal.yaml"), text).unwrap();
        let connect = |host: &str, port| Event::Connect {
            address: Endpoint {
                host: host.to_owned(),
                port: Some(port),
            },
            source_port: None,
        };
        let reports = [
            ("api-1#1", connect("localhost", 8000)),
            ("api-1#1", Event::Bind { port: 8000 }),
            ("api-1#1", connect("db", 5432)),
            ("my-worker-2#1", connect("db", 5432)),
            ("my-worker-2#1", connect("api", 8000)),
        ];
        let reports = reports.map(|(name, event)| Report {
            process: name.to_owned(),
            event,
        });
        let refusals = describe_refusals(&manifest, &collect(&reports, None));
        let [database, api] = &refusals[..] else {
            panic!("{refusals:?}")
        };
        assert!(
            database.contains(r#"{ protocol: postgres, provide: embedded, address: "db:5432" }"#)
        );
        assert!(
            api.contains("`my-worker`")
                && api.ends_with("add `listens: 8000` to the process `api`")
        );
    }

    #[test]
    fn a_local_port_of_two_processes_needs_a_name() {
        let text = "{ version: 1, name: s, dependencies: {}, messages: { submit: { command: sh } },
            processes: { a: { command: sh, listens: 80 }, b: { command: sh, listens: 80 } } }";
        let manifest = Manifest::parse(Path::new("rehearsal.yaml"), text).unwrap();
        let sighting = Sighting::Connect {
            role: "a".to_owned(),
            address: "localhost:80".to_owned(),
            protocol: None,
        };
        let refusals = describe_refusals(&manifest, &[sighting].into());
        assert!(refusals[0].ends_with("connect to a:80 or b:80"));
    }

    #[test]
    fn suspects_a_stored_url_only_if_a_command_gets_one() {
        let advice = |argument: &str| {
            let text = "{ version: 1, name: s, dependencies: { mail: { protocol: smtp, provide: stub } },
            processes: { a: { command: sh } }, messages: { submit: { command: [sh, 'ARGUMENT'] } } }";
            let text = text.replace("ARGUMENT", argument);
            advise_on_stored_url(&Manifest::parse(Path::new("rehearsal.yaml"), &text).unwrap())
        };
        assert!(advice("${mail.url}").is_some());
        assert!(advice("other").is_none());
    }
}
