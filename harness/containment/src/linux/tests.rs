//! Runs real processes under the filter, with both ways to get hold of a socket.

use std::net::{TcpListener, UdpSocket};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr as UnixAddress, UnixListener};
use std::process::Command;
use std::sync::Arc;

use rehearsal_core::endpoint::Endpoint;

use super::*;
use crate::machine::Machine;
use crate::policy::{Table, Target};
use crate::scope::{Event, Scope};

const PRELUDE: &str = "
import ctypes, os, select, threading
from errno import *
from socket import *
setdefaulttimeout(60)
def reach(to, family=AF_INET):
    with socket(family) as client:
        client.setblocking(True)
        return client.connect_ex(to) or client.getpeername()[1]
def error_of(call, *arguments):
    try: call(*arguments)
    except OSError as error: return error.errno
";

fn python(script: &str) {
    let script = format!("{PRELUDE}{script}");
    let output = Command::new("python3")
        .args(["-c", &script])
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

/// Runs a Python `script` that asserts what it sees, and checks what was reported.
fn assert_runs(table: &Table, script: &str, expected: &[Event]) {
    for access in [Access::available(), Access::Supply] {
        println!("with {access:?}");
        let scope = Scope::new(Arc::new(Machine::read()));
        thread::scope(|threads| {
            threads.spawn(|| {
                contain_with(scope.add(table.clone()), access).unwrap();
                python(script);
                // The supervisor empties its sink before it answers this call.
                UdpSocket::bind("127.0.0.1:0").unwrap();
            });
        });
        let events = scope.reports().into_iter().map(|report| report.event);
        assert_eq!(events.collect::<Vec<_>>(), expected);
    }
}

fn server() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, port)
}

fn declaring(addresses: &[&str], proxy: &TcpListener) -> Table {
    let target = Target::Proxy(proxy.local_addr().unwrap());
    let entries = addresses
        .iter()
        .map(|address| (Endpoint::parse(address).unwrap(), target));
    Table {
        entries: entries.collect(),
        ..Table::new("test")
    }
}

fn refused(address: &str) -> Event {
    Event::Connect {
        address: Endpoint::parse(address).unwrap(),
        source_port: None,
    }
}

#[test]
fn a_declared_address_leads_to_its_proxy() {
    let (proxy, port) = server();
    let table = declaring(&["db", "5432", "127.0.0.7:80", "/redis.sock"], &proxy);
    let script = format!(
        "
assert reach(('DB.', 1)) == {port}
assert reach(('localhost', 5432)) == {port}
assert reach(('::1', 5432), AF_INET6) == {port}
assert reach(('::ffff:127.0.0.7', 80), AF_INET6) == {port}
assert reach('/run/x/redis.sock', AF_UNIX) == {port}"
    );
    assert_runs(&table, &script, &[]);
}

#[test]
fn an_undeclared_address_is_refused_and_reported() {
    let (real, port) = server();
    let script = format!(
        "
assert reach(('127.0.0.1', {port})) == ECONNREFUSED
assert reach(('::ffff:127.0.0.1', {port}), AF_INET6) == ECONNREFUSED
assert reach(('pay.example', 443)) == ECONNREFUSED"
    );
    let expected = [refused(&port.to_string()), refused("pay.example:443")];
    assert_runs(&Table::new("test"), &script, &expected);
    assert!(real.accept().is_err());
}

#[test]
fn a_descendant_without_an_environment_is_contained() {
    let (real, port) = server();
    let script = format!("assert os.system('env -i bash -c \": > /dev/tcp/127.0.0.1/{port}\"')");
    assert_runs(&Table::new("test"), &script, &[refused(&port.to_string())]);
    assert!(real.accept().is_err());
}

#[test]
fn only_the_rehearsals_own_unix_sockets_are_reachable() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory
        .path()
        .canonicalize()
        .unwrap()
        .display()
        .to_string();
    let _file = UnixListener::bind(format!("{directory}/real")).unwrap();
    let name = UnixAddress::from_abstract_name(&directory).unwrap();
    let _abstract = UnixListener::bind_addr(&name).unwrap();
    let script = format!(
        "
os.chdir('{directory}')
for real in 'real', '\\0{directory}':
    assert error_of(socket(AF_UNIX).bind, real) == EADDRINUSE
    assert reach(real, AF_UNIX) == ECONNREFUSED
for bound, used in ('own', '{directory}/./own'), ('\\0{directory}/own',) * 2:
    own = socket(AF_UNIX); own.bind(bound); own.listen()
    socket(AF_UNIX).connect(used)
os.remove('own')"
    );
    let expected = [
        refused(&format!("{directory}/real")),
        refused(&format!("/@{directory}")),
    ];
    assert_runs(&Table::new("test"), &script, &expected);
}

#[test]
fn a_fixed_port_is_private_but_its_owner_reaches_it() {
    let (real, port) = server();
    let script = format!(
        "
for _ in range(2):
    with create_server(('127.0.0.1', {port})) as own:
        assert reach(('localhost', {port})) == own.getsockname()[1] != {port}"
    );
    assert_runs(&Table::new("test"), &script, &[Event::Bind { port }]);
    assert!(real.accept().is_err());
}

#[test]
fn a_port_that_the_kernel_has_chosen_works_as_usual() {
    let script = "
with socket() as probe:
    probe.bind(('127.0.0.1', 0)); address = probe.getsockname()
own = socket(); own.bind(address); own.listen()
assert reach(address) == address[1]
assert own.accept()[0].recv(1) == b''
own.close()
assert reach(address) == ECONNREFUSED
unbound = socket(); unbound.listen()
create_connection(('127.0.0.1', unbound.getsockname()[1]))";
    assert_runs(&Table::new("test"), script, &[]);
}

#[test]
fn a_redirected_socket_keeps_its_options_duplicates_and_epoll_entry() {
    let (proxy, port) = server();
    let script = format!(
        "
first = socket(); first.setblocking(False)
first.setsockopt(SOL_SOCKET, SO_KEEPALIVE, 1)
client = first.dup(); twin = first.dup(); first.close()
events = select.epoll(); events.register(client, select.EPOLLOUT)
thread = threading.Thread(target=client.connect_ex, args=[('127.0.0.1', 5432)])
thread.start(); thread.join()
assert events.poll() == [(client.fileno(), select.EPOLLOUT)]
assert client.connect_ex(('127.0.0.1', 5432)) in (0, EISCONN)
assert twin.getpeername()[1] == {port}
assert client.getsockopt(SOL_SOCKET, SO_KEEPALIVE) and not os.get_blocking(client.fileno())"
    );
    assert_runs(&declaring(&["5432"], &proxy), &script, &[]);
}

#[test]
fn datagrams_stay_inside_the_rehearsal() {
    let real = UdpSocket::bind("127.0.0.1:0").unwrap();
    real.set_nonblocking(true).unwrap();
    let port = real.local_addr().unwrap().port();
    let script = format!(
        "
udp = lambda: socket(type=SOCK_DGRAM)
assert udp().sendto(b'a', ('127.0.0.1', {port})) == 1
assert udp().sendmsg([b'a', b'b'], [], 0, ('127.0.0.1', {port})) == 2
client = udp(); client.connect(('127.0.0.1', {port})); client.send(b'a')
udp().connect(('127.0.0.9', 80))
own = udp(); own.bind(('127.0.0.1', 0))
client = udp(); client.sendto(b'ping', own.getsockname())
own.sendto(*own.recvfrom(9))
assert client.recvfrom(9) == (b'ping', own.getsockname())"
    );
    assert_runs(
        &Table::new("test"),
        &script,
        &[Event::Datagram(Endpoint::local(port))],
    );
    assert!(real.recv(&mut [0]).is_err());
}

#[test]
fn a_dns_reply_seems_to_come_from_the_server_that_was_asked() {
    let script = r"
query = b'id\1\0\0\1\0\0\0\0\0\0\2db\0\0\1\0\1'
for family, server in (AF_INET, ('127.0.0.54', 53)), (AF_INET6, ('::1', 53, 0, 0)):
    client = socket(family, SOCK_DGRAM)
    for receive in client.recvfrom, client.recvmsg:
        client.sendto(query, server)
        reply, *_, source = receive(512)
        assert source == server and inet_ntoa(reply[-4:]) == gethostbyname('db')";
    assert_runs(&Table::new("test"), script, &[]);
}

#[test]
fn the_other_ways_to_connect_seem_unsupported() {
    let (real, port) = server();
    let script = format!(
        "
to = ('127.0.0.1', {port})
assert error_of(socket().sendto, b'a', MSG_FASTOPEN, to) == EOPNOTSUPP
assert error_of(socket().sendmsg, [b'a'], [], MSG_FASTOPEN, to) == EOPNOTSUPP
libc = ctypes.CDLL(None, use_errno=True)
assert libc.syscall({}, 1, None) == -1 and ctypes.get_errno() == ENOSYS",
        nix::libc::SYS_io_uring_setup
    );
    assert_runs(&Table::new("test"), &script, &[]);
    assert!(real.accept().is_err());
}

#[test]
fn a_wrong_argument_gets_the_kernels_error() {
    let script = r"
libc = ctypes.CDLL(None, use_errno=True)
client = socket()
for call, arguments, expected in [
    (libc.connect, (client.fileno(), ctypes.c_void_p(8), 16), EFAULT),
    (libc.sendmsg, (client.fileno(), ctypes.c_void_p(-1), 0), EFAULT),
    (libc.connect, (client.fileno(), b'\2\0', 2), EINVAL),
    (libc.connect, (999, b'\2\0\0\1\x7f\0\0\1' + bytes(8), 16), EBADF),
]:
    assert call(*arguments) == -1 and ctypes.get_errno() == expected, arguments";
    assert_runs(&Table::new("test"), script, &[]);
}

#[test]
fn nothing_is_reachable_after_the_supervisor_has_died() {
    let (real, port) = server();
    let orphan = thread::spawn(move || {
        drop(Listener::install(&filter::program(Access::Borrow).unwrap()).unwrap());
        python(&format!("assert reach(('127.0.0.1', {port})) == ENOSYS"));
    });
    orphan.join().unwrap();
    assert!(real.accept().is_err());
}

#[test]
fn the_check_notices_another_supervisor() {
    assert_eq!(check(), Ok(()));
    let nested = thread::spawn(|| {
        contain_this_thread(Scope::new(Arc::default()).add(Table::new("test"))).unwrap();
        check()
    });
    assert_eq!(nested.join().unwrap(), Err(Unavailable::Supervised));
}

#[test]
fn notes_the_files_that_a_process_uses() {
    use crate::file_log::FileUse::{Appended, Checked, Linked, Read, Renamed, Written};

    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().canonicalize().unwrap();
    let scope = Scope::new(Arc::default());
    let log = crate::FileLog::default();
    let routes = scope.add(Table {
        file_log: Some(log.clone()),
        ..Table::new("test")
    });
    let script = format!(
        "os.chdir('{}'); os.listdir(); os.path.exists('seeds'); open('log', 'a'); open('out', 'w'); \
         os.mkdir('made'); os.symlink('target', 'made/link'); open('old', 'w'); os.rename('old', 'new')",
        root.display()
    );
    let process = thread::spawn(move || {
        contain_this_thread(routes).unwrap();
        python(&script);
    });
    process.join().unwrap();
    let files = log.notes().unwrap();
    assert_eq!(
        ["", "seeds", "log", "out", "made", "made/target", "old"]
            .map(|name| files[&root.join(name)].usage),
        [Read, Checked, Appended, Written, Checked, Linked, Renamed]
    );
}
