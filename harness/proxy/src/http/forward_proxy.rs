//! Serves clients that send their requests to the address in `http_proxy` or `https_proxy`.
//!
//! Such a client names the host in its first line. For HTTPS, it asks for a tunnel with `CONNECT`.
//! The proxy ends the tunnel itself, and then reads the requests as usual.

use std::io;

use bytes::BytesMut;

use crate::intercept::{ProxyContext, ProxyEvent};
use crate::tls::{Stream, is_tls_error};

const MAX_CONNECT_LEN: usize = 16 * 1024;
/// Enough for a method, a scheme and the longest host name.
const PEEK_LEN: usize = 512;

/// Returns the host that the first line of a request names, if any.
fn requested_host(start: &[u8]) -> Option<String> {
    let start = String::from_utf8_lossy(start);
    let mut words = start.split(' ');
    let url = match (words.next()?, words.next()?) {
        ("CONNECT", target) => reqwest::Url::parse(&format!("http://{target}")),
        (_, target) => reqwest::Url::parse(target),
    };
    Some(url.ok()?.host_str()?.trim_matches(['[', ']']).to_owned())
}

/// Answers the client's first request if it is `CONNECT`, and accepts the TLS handshake that
/// follows.
pub(super) async fn accept_tunnel(client: &mut Stream, proxy: &ProxyContext) -> io::Result<()> {
    let Some(authority) = proxy
        .tls
        .tunnels
        .as_ref()
        .filter(|_| !client.is_encrypted())
    else {
        return Ok(());
    };
    let mut start = [0; PEEK_LEN];
    let length = client.peek(&mut start).await?;
    let Some(host) = requested_host(&start[..length]).filter(|_| start.starts_with(b"CONNECT "))
    else {
        return Ok(());
    };
    let mut head = BytesMut::new();
    while !head.ends_with(b"\r\n\r\n") {
        if client.read(&mut head).await? == 0 || head.len() > MAX_CONNECT_LEN {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    client.write(b"HTTP/1.1 200 OK\r\n\r\n").await?;
    // Some clients use a tunnel for plain HTTP too.
    if !client.begins_handshake().await {
        return Ok(());
    }
    let accepted = Box::pin(authority.accept_as(&host, client)).await;
    if let Some(error) = accepted.as_ref().err().filter(|error| is_tls_error(error)) {
        proxy
            .interceptor
            .on_event(ProxyEvent::ConnectionError(&format!(
                "the TLS handshake for `{host}` with the proxy for `{}` failed: {error}; configure \
             the process to trust the file that its variable `SSL_CERT_FILE` names",
                proxy.dependency
            )));
    }
    accepted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_host_in_first_line() {
        for (line, host) in [
            ("CONNECT API.example:443 HTTP/1.1", Some("api.example")),
            ("CONNECT [::1]:443 HTTP/1.0", Some("::1")),
            ("POST http://a.example:81/b?c HTTP/1.1", Some("a.example")),
            ("GET /?next=http://a.example HTTP/1.1", None),
        ] {
            assert_eq!(requested_host(line.as_bytes()).as_deref(), host, "{line}");
        }
    }
}
