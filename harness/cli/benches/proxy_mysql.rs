//! Measures MySQL proxy overhead on a prepared `SELECT`: `cargo bench --bench proxy_mysql`. It needs
//! `mariadbd`.

#![expect(clippy::unwrap_used, reason = "a benchmark may panic")]

mod round_trip;

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rehearsal_proxy::dependency::ProtocolRuntime as _;
use round_trip::Routes;

/// `CLIENT_PROTOCOL_41` and `CLIENT_SECURE_CONNECTION`.
const CAPABILITIES: u32 = 0x8200;
const EOF: u8 = 0xfe;

fn main() {
    let directory = tempfile::tempdir().unwrap();
    let free =
        TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).and_then(|listener| listener.local_addr());
    let address = free.unwrap();
    let _server = Server::start(directory.path(), address);
    let routes = Routes::to(address, |context| rehearsal_mysql::Runtime.open(context));
    routes.compare("MySQL SELECT", select_client);
}

struct Server(Child);

impl Server {
    /// Starts a server without accounts, which needs no data directory of its own.
    fn start(directory: &Path, address: SocketAddr) -> Self {
        let mut child = Command::new("/usr/sbin/mariadbd")
            .args(["--no-defaults", "--skip-grant-tables", "--user=root"])
            .args(["--socket=socket", "--bind-address=127.0.0.1"])
            .arg(format!("--datadir={}", directory.display()))
            .arg(format!("--port={}", address.port()))
            .stderr(Stdio::piped())
            .spawn()
            .expect("failed to start /usr/sbin/mariadbd");
        let mut lines = BufReader::new(child.stderr.as_mut().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap().contains("ready for connections")));
        Self(child)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

struct Client(BufReader<TcpStream>);

impl Client {
    fn send(&mut self, sequence: u8, payload: &[u8]) {
        let [low, middle, high, ..] = payload.len().to_le_bytes();
        let packet = [&[low, middle, high, sequence], payload].concat();
        self.0.get_mut().write_all(&packet).unwrap();
    }

    fn receive(&mut self) -> Vec<u8> {
        let mut header = [0; 4];
        self.0.read_exact(&mut header).unwrap();
        header[3] = 0;
        let mut payload = vec![0; u32::from_le_bytes(header) as usize];
        self.0.read_exact(&mut payload).unwrap();
        assert_ne!(payload[0], 0xff, "{}", String::from_utf8_lossy(&payload));
        payload
    }

    /// Skips the parameters and the columns of a statement, or the columns and the rows of a result.
    fn skip_two_lists(&mut self) {
        for _ in 0..2 {
            while self.receive()[0] != EOF {}
        }
    }
}

/// Opens a connection and returns a closure that runs one prepared `SELECT` on it.
fn select_client(address: SocketAddr) -> impl FnMut() + Send {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_nodelay(true).unwrap();
    let mut client = Client(BufReader::new(stream));
    client.receive();
    // The maximum packet size, UTF-8, the reserved bytes, the user and an empty password.
    let rest = [&[0, 0, 0, 1, 45][..], &[0; 23], b"root\0\0"].concat();
    client.send(1, &[&CAPABILITIES.to_le_bytes()[..], &rest].concat());
    client.receive();
    client.send(0, b"\x16SELECT ?");
    let id = client.receive()[1..5].to_vec();
    client.skip_two_lists();
    // No cursor, one iteration, no nulls, and a parameter of the type `LONGLONG`.
    let options = [0, 1, 0, 0, 0, 0, 1, 8, 0];
    let execute = [&[0x17][..], &id, &options, &7_i64.to_le_bytes()].concat();
    move || {
        client.send(0, &execute);
        client.skip_two_lists();
    }
}
