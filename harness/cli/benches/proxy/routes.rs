//! Compares round trips to a server over four routes: direct, through a plain TCP forwarder
//! (`relay`), through Toxiproxy, and through the harness's proxy. Toxiproxy is skipped unless
//! `toxiproxy-server` is installed.
//!
//! Each client runs on its own thread and uses blocking I/O, so only the proxies use the async
//! runtime.

#![expect(clippy::print_stdout, reason = "a benchmark prints its results")]

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use rehearsal_proxy::intercept::{Proxy, ProxyContext};
use tokio::runtime::Runtime;

use crate::proxies::{self, Toxiproxy};

/// The number of rounds. The routes take turns in each round, so that background load affects all
/// of them equally.
const ROUNDS: usize = 20;
/// The number of round trips per connection in each round.
const ROUND_TRIPS: usize = 500;

/// The routes to one server.
pub(crate) struct Routes {
    direct: SocketAddr,
    relay: SocketAddr,
    toxiproxy: Option<Toxiproxy>,
    proxy: Proxy,
    /// The async runtime that the proxies run on. This field is last so that it is dropped after
    /// the proxies.
    _runtime: Runtime,
}

impl Routes {
    pub(crate) fn to(
        server: SocketAddr,
        open: impl AsyncFnOnce(ProxyContext) -> std::io::Result<Proxy>,
    ) -> Self {
        let runtime = Runtime::new().expect("failed to start the runtime");
        let proxy = runtime.block_on(open(proxies::context(server)));
        let toxiproxy = Toxiproxy::start(server);
        if toxiproxy.is_none() {
            println!("SKIPPED Toxiproxy: `toxiproxy-server` is not in PATH");
        }
        Self {
            direct: server,
            relay: runtime.block_on(proxies::start_relay(server)),
            toxiproxy,
            proxy: proxy.expect("failed to open the proxy"),
            _runtime: runtime,
        }
    }

    fn all(&self) -> Vec<(&'static str, SocketAddr)> {
        let mut all = vec![("direct", self.direct), ("relay", self.relay)];
        all.extend(
            self.toxiproxy
                .iter()
                .map(|toxiproxy| ("toxiproxy", toxiproxy.address)),
        );
        all.push(("proxy", self.proxy.address()));
        all
    }

    /// Prints the latency and throughput of each route. `connect` must open a connection and return
    /// a closure that makes one round trip on it.
    pub(crate) fn compare<C: FnMut() + Send>(
        &self,
        title: &str,
        connect: impl Fn(SocketAddr) -> C,
    ) {
        println!("{title}");
        println!("connections  route        p50 µs    p99 µs         round trips/s");
        for connections in [1, 16] {
            let route = |(name, address)| Route {
                name,
                clients: (0..connections).map(|_| connect(address)).collect(),
                times: Vec::new(),
                elapsed: Duration::ZERO,
            };
            let mut routes: Vec<Route<C>> = self.all().into_iter().map(route).collect();
            for route in &mut routes {
                route.warm_up();
            }
            for _ in 0..ROUNDS {
                routes.iter_mut().for_each(Route::run_round);
            }
            routes.iter_mut().for_each(Route::print);
        }
    }
}

struct Route<C> {
    name: &'static str,
    clients: Vec<C>,
    times: Vec<Duration>,
    elapsed: Duration,
}

impl<C: FnMut() + Send> Route<C> {
    fn warm_up(&mut self) {
        self.run_round();
        self.times.clear();
        self.elapsed = Duration::ZERO;
    }

    fn run_round(&mut self) {
        let start = Instant::now();
        std::thread::scope(|scope| {
            let clients = self.clients.iter_mut();
            let spawn = |client| scope.spawn(move || time_round_trips(client));
            let threads: Vec<_> = clients.map(spawn).collect();
            for thread in threads {
                self.times
                    .extend(thread.join().expect("a client thread panicked"));
            }
        });
        self.elapsed += start.elapsed();
    }

    fn print(&mut self) {
        self.times.sort_unstable();
        let count = self.times.len();
        let [p50, p99] = [50, 99].map(|p| self.times[count * p / 100].as_secs_f64() * 1e6);
        let rate = count as u128 * 1_000_000 / self.elapsed.as_micros();
        let connections = self.clients.len();
        let name = self.name;
        println!("{connections:>11}  {name:<9}{p50:>10.1}{p99:>10.1}{rate:>22}");
    }
}

fn time_round_trips(round_trip: &mut impl FnMut()) -> Vec<Duration> {
    let time_one = |_| {
        let start = Instant::now();
        round_trip();
        start.elapsed()
    };
    (0..ROUND_TRIPS).map(time_one).collect()
}
