//! Tests the policy through the state that feeds it. No test here opens a socket.

use super::*;
use crate::policy::Target;
use crate::policy::Transport::{Datagram, Stream};

const HOSTS: &str =
    "127.0.0.1 localhost pg queue # for Compose\n127.0.1.1 laptop\n192.0.2.7 Legacy";

fn scope() -> Scope {
    let resolv_conf = "search svc.corp.example corp.example";
    let mut machine = Machine::parse("laptop\n", HOSTS, resolv_conf);
    machine.interfaces.insert("192.0.2.1".parse().unwrap());
    Scope::new(Arc::new(machine))
}

fn at(address: &str) -> SocketAddr {
    address.parse().unwrap()
}

fn endpoint(address: &str) -> Endpoint {
    Endpoint::parse(address).unwrap()
}

fn local(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

/// Returns a table in which the Nth address leads to a proxy on port N, counted from 1.
fn declaring(addresses: &[&str]) -> Table {
    let proxies = (1..).map(|port| Target::Proxy(local(port)));
    Table {
        entries: addresses
            .iter()
            .copied()
            .map(endpoint)
            .zip(proxies)
            .collect(),
        ..Table::new("worker")
    }
}

fn proxy(port: u16) -> Route {
    Route::Redirect(local(port))
}

fn undeclared(address: &str) -> Route {
    Route::Undeclared(endpoint(address))
}

#[test]
fn every_spelling_of_an_address_has_the_same_route() {
    let routes = scope().add(declaring(&["5432", "legacy:25", "[2001:db8::1]:80"]));
    for (to, expected) in [
        ("127.0.0.1:5432", proxy(1)),
        ("[::1]:5432", proxy(1)),
        ("0.0.0.0:5432", proxy(1)),
        ("127.0.1.1:5432", proxy(1)),
        ("192.0.2.1:5432", proxy(1)),
        ("192.0.2.7:25", proxy(2)),
        ("[2001:db8::1]:80", proxy(3)),
        ("[::1]:6379", undeclared("6379")),
        ("127.0.0.2:5432", undeclared("127.0.0.2:5432")),
        ("192.0.2.7:80", undeclared("legacy:80")),
    ] {
        assert_eq!(routes.route(Stream, at(to)), expected, "{to}");
    }
    assert_eq!(routes.route(Datagram, local(5432)), undeclared("5432"));
}

#[test]
fn a_search_domain_is_not_part_of_a_name_unless_it_is_declared() {
    let routes = scope().add(declaring(&["db", "crm.corp.example"]));
    for (queried, expected) in [
        ("db", proxy(1)),
        ("db.svc.corp.example", proxy(1)),
        ("crm.corp.example", proxy(2)),
        ("crm.corp.example.svc.corp.example", proxy(2)),
        ("pay.example.svc.corp.example", undeclared("pay.example:80")),
        ("laptop.corp.example", undeclared("80")),
    ] {
        let to = (routes.resolve(queried), 80).into();
        assert_eq!(routes.route(Stream, to), expected, "{queried}");
    }
}

#[test]
fn names_with_one_address_in_the_hosts_file_are_told_apart_by_port() {
    let routes = scope().add(declaring(&["pg:5432", "queue:6379", "pg", "queue"]));
    assert_eq!(routes.route(Stream, local(6379)), proxy(2));
    let ambiguous = Route::Ambiguous(endpoint("pg"), endpoint("queue"));
    assert_eq!(routes.route(Stream, local(80)), ambiguous);
}

#[test]
fn a_bound_port_is_open_only_to_its_rehearsal_and_transport() {
    let rehearsal = scope();
    let server = rehearsal.add(Table::new("server"));
    let client = rehearsal.add(Table::new("client"));
    server.record_port(Stream, local(0), 40_000);
    assert_eq!(client.route(Stream, local(40_000)), Route::Unchanged);
    assert_eq!(client.route(Datagram, local(40_000)), undeclared("40000"));
    let remote = "192.0.2.9:40000";
    assert_eq!(client.route(Stream, at(remote)), undeclared(remote));
    let stranger = scope().add(Table::new("stranger"));
    assert_eq!(stranger.route(Stream, local(40_000)), undeclared("40000"));
}

#[test]
fn a_port_in_a_container_does_not_open_the_same_port_of_the_machine() {
    let rehearsal = scope();
    let container = rehearsal.add(Table {
        is_isolated: true,
        harness: "198.51.100.1".parse().unwrap(),
        ..Table::new("container")
    });
    container.record_container("198.51.100.2".parse().unwrap());
    container.record_port(Stream, at("0.0.0.0:6379"), 6379);
    assert_eq!(
        container.route(Stream, at("198.51.100.2:6379")),
        Route::Unchanged
    );
    for machine in ["198.51.100.1:6379", "198.51.100.3:6379", "192.0.2.1:6379"] {
        assert_eq!(container.route(Stream, at(machine)), undeclared(machine));
    }
    let command = rehearsal.add(Table::new("command"));
    assert_eq!(command.route(Stream, local(6379)), undeclared("6379"));
}

#[test]
fn a_socket_in_a_container_does_not_open_the_same_path_of_the_machine() {
    let rehearsal = scope();
    let container = rehearsal.add(Table {
        is_isolated: true,
        ..Table::new("container")
    });
    let path = "/run/redis.sock";
    assert_eq!(
        container.route_to_socket("/run/app.sock", false),
        Route::Unchanged
    );
    assert_eq!(container.route_to_socket(path, false), undeclared(path));
    container.record_socket(path.to_owned());
    assert_eq!(container.route_to_socket(path, false), Route::Unchanged);
    let command = rehearsal.add(Table::new("command"));
    assert_eq!(command.route_to_socket(path, true), undeclared(path));
}

#[test]
fn the_first_socket_for_localhost_listens_where_the_harness_connects() {
    for (first, second, spare) in [
        ("[::1]:80", "127.0.0.1:80", "127.127.0.1:12000"),
        ("127.0.0.1:80", "[::1]:80", "[::1]:12000"),
    ] {
        let routes = scope().add(Table {
            fixed_port: Some(80),
            listen_port: Some(12_000),
            ..Table::new("web")
        });
        assert_eq!(routes.bind_address(Stream, at(first)), local(12_000));
        routes.record_port(Stream, at(first), 12_000);
        assert_eq!(routes.bind_address(Stream, at(second)), at(spare));
        assert_eq!(routes.route(Stream, at(second)), proxy(12_000));
    }
}

#[test]
fn a_unix_socket_is_refused_unless_it_has_a_reason_to_pass() {
    let routes = scope().add(declaring(&["/run/redis.sock", "app"]));
    routes.record_socket("/tmp/own/redis.sock".to_owned());
    for (path, exists, expected) in [
        ("/tmp/own/redis.sock", true, Route::Unchanged),
        ("/var/lib/redis.sock", true, proxy(1)),
        ("/run/docker.sock", true, undeclared("/run/docker.sock")),
        ("/run/app", true, undeclared("/run/app")),
        ("/run/docker.sock", false, Route::Missing),
        (
            "/tmp/.s.PGSQL.5432",
            false,
            undeclared("/tmp/.s.PGSQL.5432"),
        ),
        ("/var/run/nscd/socket", true, Route::Missing),
        ("/dev/log", true, Route::Unchanged),
    ] {
        assert_eq!(routes.route_to_socket(path, exists), expected, "{path}");
    }
}

#[test]
fn polling_a_socket_until_it_listens_is_not_reported_and_hides_nothing() {
    let rehearsal = scope();
    let routes = rehearsal.add(Table::new("worker"));
    let connect = |address, port| Event::Connect {
        address: endpoint(address),
        source_port: Some(port),
    };
    for port in 0..2000 {
        routes.report(connect("/tmp/web.sock", port));
    }
    routes.report(connect("db:5432", 1));
    routes.record_socket("/tmp/web.sock".to_owned());
    let events = rehearsal.reports().into_iter().map(|report| report.event);
    assert_eq!(events.collect::<Vec<_>>(), [connect("db:5432", 1)]);
}

#[test]
fn only_the_first_port_is_adopted_and_it_is_still_reported() {
    let scope = scope();
    let routes = scope.add(Table {
        adopts_port: true,
        listen_port: Some(12_000),
        ..Table::new("web")
    });
    assert_eq!(routes.bind_address(Stream, local(8080)), local(12_000));
    routes.record_port(Stream, local(8080), 12_000);
    assert_eq!(routes.bind_address(Stream, local(9100)), local(0));
    assert_eq!(scope.reports()[0].event, Event::Bind { port: 8080 });
}
