//! Measures HTTP proxy overhead on a round trip: `cargo bench --bench proxy_http`.

#[path = "round_trip/http.rs"]
mod http;
mod round_trip;

use round_trip::Routes;

const REQUEST: &[u8] = b"GET /items/1 HTTP/1.1\r\nhost: service\r\nuser-agent: bench\r\n\
    accept: */*\r\naccept-encoding: gzip\r\n\r\n";
const REPLY: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-type: text/plain\r\n\
    date: Thu, 01 Jan 1970 00:00:00 GMT\r\ncontent-length: 13\r\n\r\nhello, client";

fn main() {
    let routes = Routes::to(http::serve(REPLY), rehearsal_proxy::http::open);
    routes.compare("HTTP GET", |address| http::connect(address, REQUEST));
}
