//! Declares the addresses that the processes have connected to or listened on.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use rehearsal_engine::rehearsal::Sighting;
use rehearsal_manifest::protocol::can_share_address;
use rehearsal_manifest::{Editor, Endpoint, Manifest, NewValue, Provide};

use crate::draft::{manifest_name, quoted, usual_name};
use crate::unproxied::{OTHER_BROKERS, server_at};

/// Adds `listens`, dependencies, their addresses and missing queues. Returns a description of each addition.
pub(super) fn add(editor: &mut Editor, path: &Path, sightings: &BTreeSet<Sighting>) -> Vec<String> {
    let mut added = Vec::new();
    for sighting in sightings {
        // Each edit changes what the next one has to do.
        let Ok(manifest) = Manifest::parse(path, editor.text()) else {
            break;
        };
        added.extend(match sighting {
            Sighting::Bind { role, port } => add_port(editor, &manifest, role, *port, sightings),
            Sighting::Connect {
                address, protocol, ..
            } => {
                let address = Endpoint::parse(address);
                let protocol = protocol.as_ref();
                address.zip(protocol).and_then(|(address, protocol)| {
                    add_address(editor, &manifest, address, protocol)
                })
            }
            Sighting::MissingQueue { dependency, name } => {
                super::queues::insert(editor, &dependency.as_str().into(), name, "{}")
            }
        });
    }
    added
}

/// Explains the connections whose protocol has no proxy.
pub(super) fn describe_unsupported(sightings: &BTreeSet<Sighting>) -> Vec<String> {
    let describe = |sighting: &Sighting| {
        let Sighting::Connect {
            role,
            address,
            protocol: None,
        } = sighting
        else {
            return None;
        };
        // Another connection to the same address may have shown its protocol.
        let is_known = |other: &Sighting| matches!(other, Sighting::Connect { address: same, protocol: Some(_), .. } if same == address);
        if sightings.iter().any(is_known) {
            return None;
        }
        let server = Endpoint::parse(address)?.port.and_then(server_at);
        Some(format!(
            "`{role}` connects to {address}{}, whose protocol has no proxy; run that server as a \
             process (see {OTHER_BROKERS}), or list the address under `network.allow`",
            server.map_or_default(|server| format!(", probably {server}"))
        ))
    };
    sightings.iter().filter_map(describe).collect()
}

/// Explains each port that several processes ask for, unless `listens` names it for all of them.
pub(super) fn describe_shared_ports(
    manifest: &Manifest,
    sightings: &BTreeSet<Sighting>,
) -> Vec<String> {
    let mut owners: BTreeMap<u16, BTreeSet<&str>> = BTreeMap::new();
    for sighting in sightings {
        if let Sighting::Bind { role, port } = sighting {
            owners.entry(*port).or_default().insert(role);
        }
    }
    let describe = |(port, mut roles): (u16, BTreeSet<&str>)| {
        let example = *roles.first()?;
        let declared = manifest.processes.iter();
        let declared = declared.filter(|(_, process)| process.fixed_port == Some(port));
        roles.extend(declared.map(|(role, _)| role.as_str()));
        (roles.len() > 1).then(|| {
            format!(
                "`{}` listen on the same port, so each gets a private one; to reach `{example}`, \
                 give it `listens: {port}` and connect to {example}:{port}",
                Vec::from_iter(roles).join("` and `")
            )
        })
    };
    owners.into_iter().filter_map(describe).collect()
}

/// Sets `listens` if the harness or another process has to reach the port. A process that only
/// serves metrics needs none.
fn add_port(
    editor: &mut Editor,
    manifest: &Manifest,
    role: &str,
    port: u16,
    sightings: &BTreeSet<Sighting>,
) -> Option<String> {
    let (_, process) = manifest
        .processes
        .iter()
        .find(|(name, _)| name.as_str() == role)?;
    if process.has_port() {
        return None;
    }
    let names = [format!("localhost:{port}"), format!("{role}:{port}")];
    let is_called = |sighting: &Sighting| matches!(sighting, Sighting::Connect { address, .. } if names.contains(address));
    let value = port.to_string();
    if process.listens {
        editor
            .replace_flag(&["processes", role, "listens"], &value)
            .ok()?;
    } else {
        sightings.iter().find(|sighting| is_called(sighting))?;
        editor
            .insert(&["processes", role], "listens", &NewValue::Line(value), &[])
            .ok()?;
    }
    Some(format!("processes.{role}.listens: {port}"))
}

/// Declares `address`, unless it belongs to a process or a dependency already. It goes to a
/// dependency of the same protocol that has no address yet, or else to a new dependency. Returns a
/// description of the addition.
fn add_address(
    editor: &mut Editor,
    manifest: &Manifest,
    mut address: Endpoint,
    protocol: &str,
) -> Option<String> {
    let is_sns = protocol == "sns";
    let protocol = if is_sns { "http" } else { protocol };
    let is_own = manifest.processes.iter().any(|(name, process)| {
        name.as_str() == address.host || address.is_local() && process.fixed_port == address.port
    });
    let mut known = manifest.dependencies.values().flat_map(|dependency| {
        dependency
            .addresses
            .iter()
            .map(|known| (dependency.protocol.key(), known))
    });
    let is_taken = |(other, known): (&str, &Endpoint)| {
        known.covers(&address) && !(*known == address && can_share_address(other, protocol))
    };
    if is_own || known.any(is_taken) {
        return None;
    }
    if let Some(port) = address
        .host
        .rsplit_once(".s.PGSQL.")
        .and_then(|parts| parts.1.parse().ok())
    {
        // This address includes the socket.
        address = Endpoint::local(port);
    } else if ["/mysqld.sock", "/mysql.sock"]
        .iter()
        .any(|socket| address.host.ends_with(socket))
    {
        address = Endpoint::local(3306);
    } else if matches!(address.port, Some(80 | 443)) && !address.is_local() {
        address.port = None;
    }
    let value = quoted(&address.to_string());
    // `--database` and `--queue` declare a dependency before its address is known.
    let mut dependencies = manifest.dependencies.iter();
    let same = dependencies.find(|(name, dependency)| {
        dependency.protocol.key() == protocol
            && dependency.addresses.is_empty()
            && !matches!(
                dependency.provide,
                Provide::External { .. } | Provide::Process { .. }
            )
            && (protocol != "http" || address.host.contains(name.as_str()))
    });
    if let Some((name, _)) = same {
        editor
            .insert(
                &["dependencies", name.as_str()],
                "address",
                &NewValue::Line(value.clone()),
                &[],
            )
            .ok()?;
        return Some(format!("dependencies.{name}.address: {value}"));
    }
    let provide = match protocol {
        "http" | "smtp" => "stub",
        _ => "embedded",
    };
    let rest = match protocol {
        // A process may create its topics when it starts, and exit before a round has seen the route.
        _ if is_sns => ", routes: [{ on: POST / }]",
        "http" => ", routes: []",
        "sqs" => ", queues: {}",
        _ => "",
    };
    let entry = format!("{{ protocol: {protocol}, provide: {provide}, address: {value}{rest} }}");
    let name = unused_name(editor, &address, if is_sns { "sns" } else { protocol });
    // An empty mapping has to be in flow style, in which all entries would share one line.
    let mut edited = Editor::new(editor.text().replacen(
        "\ndependencies: {}\n",
        "\ndependencies:\n",
        1,
    ));
    edited
        .insert(
            &["dependencies"],
            &name,
            &NewValue::Line(entry.clone()),
            &[],
        )
        .ok()?;
    *editor = edited;
    Some(format!("dependencies.{name}: {entry}"))
}

fn unused_name(editor: &Editor, address: &Endpoint, protocol: &str) -> String {
    let labels: Vec<&str> = address.host.split('.').collect();
    let name = match (protocol, &labels[..]) {
        ("sns", _) => "topics".to_owned(),
        ("http", ["localhost"]) => format!("http-{}", address.port.unwrap_or_default()),
        ("http", [.., name, _] | [name]) => manifest_name(name),
        _ => usual_name(protocol).to_owned(),
    };
    let taken = [editor.keys(&["dependencies"]), editor.keys(&["processes"])].concat();
    let mut names = (2..=taken.len() + 2).map(|number| format!("{name}-{number}"));
    if taken.contains(&name) {
        names
            .find(|candidate| !taken.contains(candidate))
            .unwrap_or(name)
    } else {
        name
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn added(dependencies: &str, sightings: &[(&str, &str)]) -> Vec<String> {
        let mut editor = Editor::new(format!(
            "version: 1\nname: s\ndependencies: {dependencies}\nprocesses:\n  api: {{ command: sh, listens: true }}\n  \
             worker: {{ command: sh }}\nmessages: {{ submit: {{ command: sh }} }}\n"
        ));
        let sightings = sightings
            .iter()
            .map(|(first, second)| match second.parse() {
                Ok(port) => Sighting::Bind {
                    role: (*first).to_owned(),
                    port,
                },
                Err(_) => Sighting::Connect {
                    role: "worker".to_owned(),
                    address: (*first).to_owned(),
                    protocol: Some((*second).to_owned()),
                },
            });
        add(
            &mut editor,
            Path::new("rehearsal.yaml"),
            &sightings.collect(),
        )
    }

    #[test]
    fn each_server_becomes_one_dependency() {
        let sightings = [
            ("/run/postgresql/.s.PGSQL.5432", "postgres"),
            ("localhost:5432", "postgres"),
            ("api.stripe.com:443", "http"),
            ("files.stripe.com:443", "http"),
        ];
        assert_eq!(
            added("{}", &sightings),
            [
                r#"dependencies.database: { protocol: postgres, provide: embedded, address: "localhost:5432" }"#,
                "dependencies.stripe: { protocol: http, provide: stub, address: api.stripe.com, routes: [] }",
                "dependencies.stripe-2: { protocol: http, provide: stub, address: files.stripe.com, routes: [] }",
            ]
        );
    }

    #[test]
    fn aws_services_share_an_address() {
        let sightings = [
            ("aws:4566", "s3"),
            ("aws:4566", "sqs"),
            ("aws:4566", "redis"),
        ];
        let added = added(
            r#"{ queue: { protocol: sqs, provide: embedded, address: "aws:4566", queues: {} } }"#,
            &sightings,
        );
        assert_eq!(added.len(), 1, "{added:?}");
        assert!(added[0].contains("protocol: s3"), "{added:?}");
    }

    #[test]
    fn a_declared_dependency_gets_the_address() {
        assert_eq!(
            added(
                "{ jobs: { protocol: redis, provide: embedded } }",
                &[("cache:6379", "redis")]
            ),
            [r#"dependencies.jobs.address: "cache:6379""#]
        );
    }

    #[test]
    fn a_port_is_declared_only_if_it_has_a_client_and_never_becomes_a_stub() {
        let sightings = [
            ("api", "8000"),
            ("worker", "9100"),
            ("localhost:8000", "http"),
        ];
        assert_eq!(added("{}", &sightings), ["processes.api.listens: 8000"]);
    }

    #[test]
    fn a_port_of_two_processes_is_explained() {
        let text = "{ version: 1, name: s, dependencies: {}, messages: { submit: { command: sh } },
            processes: { api: { command: sh, listens: 80 }, admin: { command: sh } } }";
        let manifest = Manifest::parse(Path::new("rehearsal.yaml"), text).unwrap();
        let describe = |port| {
            let role = "admin".to_owned();
            describe_shared_ports(&manifest, &[Sighting::Bind { role, port }].into())
        };
        assert!(describe(80)[0].starts_with("`admin` and `api` listen on the same port"));
        assert_eq!(describe(81), [""; 0]);
    }

    #[test]
    fn a_missing_queue_is_declared() {
        let mut editor = Editor::new(
            "version: 1\nname: s\ndependencies:\n  queue: { protocol: sqs, provide: embedded, queues: {} }\n\
             processes: { worker: { command: sh } }\nmessages: { submit: { command: sh } }\n",
        );
        let dependency = "queue".to_owned();
        let name = "jobs.fifo".to_owned();
        let sightings = [Sighting::MissingQueue { dependency, name }].into();
        let path = Path::new("rehearsal.yaml");
        assert_eq!(
            add(&mut editor, path, &sightings),
            ["dependencies.queue.queues.jobs.fifo: {}"]
        );
        assert!(Manifest::parse(path, editor.text()).is_ok());
        assert!(add(&mut editor, path, &sightings).is_empty());
    }
}
