//! Round trips through a tap, beside those through a proxy that only copies bytes.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use rehearsal::tap::{Tap, TapContext};
use tokio::io::copy_bidirectional;

#[expect(dead_code, reason = "the other benches compare HTTP")]
#[path = "../tap_http/latency.rs"]
mod latency;

const WARM_UP: usize = 2_000;
/// All take turns, so that what else the machine does meets each.
const TURNS: usize = 40;
const ROUND_TRIPS: usize = 500;

/// What client and server say.
#[derive(Clone, Copy)]
pub(crate) struct Exchanges {
    /// Once, with its answer.
    pub(crate) opening: &'static [u8],
    pub(crate) opened: &'static [u8],
    pub(crate) command: &'static [u8],
    /// The answer to the command of this number, from 1.
    pub(crate) answer: fn(u64) -> Vec<u8>,
}

pub(crate) fn measure(
    title: &str,
    exchanges: Exchanges,
    open: impl AsyncFnOnce(TapContext) -> std::io::Result<Tap>,
) {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let direct = serve(exchanges);
    let tap = runtime.block_on(open(latency::context(direct)));
    let tap = tap.expect("a free port");
    let proxy = runtime.block_on(copying(direct));
    let clients = [
        ("direct", direct),
        ("copied", proxy),
        ("tapped", tap.address()),
    ];
    compare(
        title,
        clients.map(|(name, address)| (name, Client::connect(address, exchanges))),
    );
}

/// A server that answers every command.
fn serve(exchanges: Exchanges) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    let address = listener.local_addr().expect("a bound listener");
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.expect("a connection");
            std::thread::spawn(move || {
                stream.set_nodelay(true).expect("an open socket");
                stream
                    .read_exact(&mut vec![0; exchanges.opening.len()])
                    .expect("the client opens");
                stream
                    .write_all(exchanges.opened)
                    .expect("the client reads");
                let mut command = vec![0; exchanges.command.len()];
                let mut number = 0;
                while stream.read_exact(&mut command).is_ok() {
                    number += 1;
                    stream
                        .write_all(&(exchanges.answer)(number))
                        .expect("the client reads");
                }
            });
        }
    });
    address
}

/// A proxy that copies bytes.
async fn copying(upstream: SocketAddr) -> SocketAddr {
    let listener = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
    let listener = listener.expect("a free port");
    let address = listener.local_addr().expect("a bound listener");
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let _ = client.set_nodelay(true);
            tokio::spawn(async move {
                let server = tokio::net::TcpStream::connect(upstream).await;
                let mut server = server.expect("a listener");
                let _ = server.set_nodelay(true);
                let _ = copy_bidirectional(&mut client, &mut server).await;
            });
        }
    });
    address
}

struct Client {
    stream: TcpStream,
    command: &'static [u8],
    answer: Vec<u8>,
    times: Vec<Duration>,
}

impl Client {
    fn connect(address: SocketAddr, exchanges: Exchanges) -> Self {
        let mut stream = TcpStream::connect(address).expect("a listener");
        stream.set_nodelay(true).expect("an open socket");
        stream
            .write_all(exchanges.opening)
            .expect("the server reads");
        stream
            .read_exact(&mut vec![0; exchanges.opened.len()])
            .expect("an answer");
        Self {
            stream,
            command: exchanges.command,
            answer: (exchanges.answer)(0),
            times: Vec::new(),
        }
    }

    fn exchange(&mut self) {
        let start = Instant::now();
        self.stream
            .write_all(self.command)
            .expect("the server reads");
        self.stream.read_exact(&mut self.answer).expect("an answer");
        self.times.push(start.elapsed());
    }

    fn percentile(&self, percent: usize) -> f64 {
        self.times[self.times.len() * percent / 100].as_secs_f64() * 1e6
    }
}

#[expect(clippy::print_stdout, reason = "figures are what a benchmark is for")]
fn compare(title: &str, mut clients: [(&str, Client); 3]) {
    for (_, client) in &mut clients {
        for _ in 0..WARM_UP {
            client.exchange();
        }
        client.times.clear();
    }
    for _ in 0..TURNS {
        for (_, client) in &mut clients {
            for _ in 0..ROUND_TRIPS {
                client.exchange();
            }
        }
    }
    println!(
        "{title}, {} round trips each, microseconds",
        TURNS * ROUND_TRIPS
    );
    for (_, client) in &mut clients {
        client.times.sort_unstable();
    }
    for percent in [50, 99] {
        let direct = clients[0].1.percentile(percent);
        for (name, client) in &clients {
            let time = client.percentile(percent);
            println!(
                "p{percent:<4}{name:<8}{time:>10.1}  added {:>8.1}",
                time - direct
            );
        }
    }
}
