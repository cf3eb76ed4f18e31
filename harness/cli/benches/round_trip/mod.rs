//! Round trips to one server by several routes: direct, through a proxy that only copies bytes,
//! through Toxiproxy where `toxiproxy-server` is installed, and through a tap.
//!
//! Clients are threads that block, so that only the proxies run on the runtime.

#![expect(clippy::print_stdout, reason = "figures are what a benchmark is for")]

mod proxies;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use rehearsal_proxy::tap::{Tap, TapContext};
use tokio::runtime::Runtime;

use self::proxies::Toxiproxy;

/// That of the command.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The routes take turns, so that whatever else the machine does meets each of them.
const TURNS: usize = 20;

/// The ways to one server.
pub(crate) struct Routes {
    direct: SocketAddr,
    copying: SocketAddr,
    toxiproxy: Option<Toxiproxy>,
    tap: Tap,
    /// Of each connection in one turn.
    round_trips: usize,
    /// Dropped last: the proxies run on it.
    _runtime: Runtime,
}

impl Routes {
    pub(crate) fn to(
        server: SocketAddr,
        open: impl AsyncFnOnce(TapContext) -> std::io::Result<Tap>,
    ) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let tap = runtime.block_on(open(proxies::context(server)));
        let toxiproxy = Toxiproxy::start(server);
        if toxiproxy.is_none() {
            println!("SKIPPED Toxiproxy: there is no `toxiproxy-server` in PATH");
        }
        Self {
            direct: server,
            copying: runtime.block_on(proxies::copying(server)),
            toxiproxy,
            tap: tap.expect("a free port"),
            round_trips: 500,
            _runtime: runtime,
        }
    }

    /// For round trips that take long.
    #[allow(dead_code, reason = "most benches have short ones")]
    pub(crate) fn in_turns_of(self, round_trips: usize) -> Self {
        Self {
            round_trips,
            ..self
        }
    }

    pub(crate) fn all(&self) -> Vec<(&'static str, SocketAddr)> {
        let mut all = vec![("direct", self.direct), ("copying", self.copying)];
        all.extend(self.toxiproxy.iter().map(|it| ("toxiproxy", it.address)));
        all.push(("tap", self.tap.address()));
        all
    }

    /// Prints a table. `connect` opens a connection and returns what makes one round trip on it.
    pub(crate) fn compare<C: FnMut() + Send>(
        &self,
        title: &str,
        connect: impl Fn(SocketAddr) -> C,
    ) {
        println!("{title}");
        println!("connections  route        p50 µs    p99 µs  round trips a second");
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
                self.times.extend(thread.join().expect("a client"));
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
