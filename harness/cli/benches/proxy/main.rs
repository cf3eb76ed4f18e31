//! Measures the latency that each protocol's proxy adds to a small call: `cargo bench --bench proxy`.
//! To measure only some protocols, name them: `cargo bench --bench proxy -- redis sqs`.

mod amqp;
mod http;
mod postgres;
mod proxies;
mod redis;
mod routes;
mod scripted;
mod sqs;

use routes::Routes;

/// Use the same allocator as the `rehearse` binary.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const PROTOCOLS: [(&str, fn()); 5] = [
    ("http", measure_http),
    ("sqs", sqs::measure),
    ("postgres", postgres::measure),
    ("redis", redis::measure),
    ("amqp", amqp::measure),
];

fn main() {
    // Cargo adds `--bench` to the arguments.
    let arguments = std::env::args().skip(1);
    let names: Vec<String> = arguments.filter(|name| name != "--bench").collect();
    for (protocol, measure) in PROTOCOLS {
        if names.is_empty() || names.iter().any(|name| name == protocol) {
            measure();
        }
    }
}

fn measure_http() {
    const REQUEST: &[u8] = b"GET /items/1 HTTP/1.1\r\nhost: service\r\nuser-agent: bench\r\n\
        accept: */*\r\naccept-encoding: gzip\r\n\r\n";
    const REPLY: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-type: text/plain\r\n\
        date: Thu, 01 Jan 1970 00:00:00 GMT\r\ncontent-length: 13\r\n\r\nhello, client";
    let routes = Routes::to(http::serve(REPLY), rehearsal_proxy::http::open);
    routes.compare("HTTP GET", |address| http::connect(address, REQUEST));
}
