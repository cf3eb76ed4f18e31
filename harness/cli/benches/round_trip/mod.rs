//! Compares round trips to a server over four routes: direct, through a plain TCP relay, through
//! Toxiproxy (if `toxiproxy-server` is installed), and through the harness's proxy.
//!
//! Clients are blocking threads, so only the proxies use the async runtime.

#![expect(clippy::print_stdout, reason = "a benchmark prints its results")]

mod proxies;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use rehearsal_proxy::tap::{Tap, TapContext};
use tokio::runtime::Runtime;

use self::proxies::Toxiproxy;

/// The same allocator as `rehearse`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The routes alternate for this many rounds, so that background load affects them equally.
const TURNS: usize = 20;

/// The routes to one server.
pub(crate) struct Routes {
    direct: SocketAddr,
    copying: SocketAddr,
    toxiproxy: Option<Toxiproxy>,
    tap: Tap,
    /// The number of round trips per connection in each round.
    round_trips: usize,
    /// Dropped last, because the proxies run on it.
    _runtime: Runtime,
}

impl Routes {
    pub(crate) fn to(
        server: SocketAddr,
        open: impl AsyncFnOnce(TapContext) -> std::io::Result<Tap>,
    ) -> Self {
        let runtime = Runtime::new().expect("failed to start the runtime");
        let tap = runtime.block_on(open(proxies::context(server)));
        let toxiproxy = Toxiproxy::start(server);
        if toxiproxy.is_none() {
            println!("SKIPPED Toxiproxy: `toxiproxy-server` is not in PATH");
        }
        Self {
            direct: server,
            copying: runtime.block_on(proxies::copying(server)),
            toxiproxy,
            tap: tap.expect("failed to open the proxy"),
            round_trips: 500,
            _runtime: runtime,
        }
    }

    /// Sets the number of round trips per round. Lower it for slow requests.
    #[allow(dead_code, reason = "most benchmarks use the default")]
    pub(crate) fn in_turns_of(self, round_trips: usize) -> Self {
        Self {
            round_trips,
            ..self
        }
    }

    pub(crate) fn all(&self) -> Vec<(&'static str, SocketAddr)> {
        let mut all = vec![("direct", self.direct), ("relay", self.copying)];
        all.extend(self.toxiproxy.iter().map(|it| ("toxiproxy", it.address)));
        all.push(("proxy", self.tap.address()));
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
                round_trips: self.round_trips,
                clients: (0..connections).map(|_| connect(address)).collect(),
                times: Vec::new(),
                took: Duration::ZERO,
            };
            let mut routes: Vec<Route<C>> = self.all().into_iter().map(route).collect();
            for route in &mut routes {
                route.warm_up();
            }
            for _ in 0..TURNS {
                routes.iter_mut().for_each(Route::take_turn);
            }
            routes.iter_mut().for_each(Route::print);
        }
    }
}

struct Route<C> {
    name: &'static str,
    round_trips: usize,
    clients: Vec<C>,
    times: Vec<Duration>,
    took: Duration,
}

impl<C: FnMut() + Send> Route<C> {
    fn warm_up(&mut self) {
        self.take_turn();
        self.times.clear();
        self.took = Duration::ZERO;
    }

    fn take_turn(&mut self) {
        let begun = Instant::now();
        std::thread::scope(|scope| {
            let (clients, count) = (self.clients.iter_mut(), self.round_trips);
            let spawn = |client| scope.spawn(move || timed(client, count));
            let threads: Vec<_> = clients.map(spawn).collect();
            for thread in threads {
                self.times.extend(thread.join().expect("a client thread panicked"));
            }
        });
        self.took += begun.elapsed();
    }

    fn print(&mut self) {
        self.times.sort_unstable();
        let count = self.times.len();
        let [p50, p99] = [50, 99].map(|p| self.times[count * p / 100].as_secs_f64() * 1e6);
        let rate = count as u128 * 1_000_000 / self.took.as_micros();
        let (connections, name) = (self.clients.len(), self.name);
        println!("{connections:>11}  {name:<9}{p50:>10.1}{p99:>10.1}{rate:>22}");
    }
}

fn timed(round_trip: &mut impl FnMut(), count: usize) -> Vec<Duration> {
    let one = |_| {
        let begun = Instant::now();
        round_trip();
        begun.elapsed()
    };
    (0..count).map(one).collect()
}
