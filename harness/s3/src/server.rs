//! Serves a [`Service`] over HTTP. Bodies pass through files, so memory does not grow with their size.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use nix::unistd::Pid;
use rehearsal_proxy::dependency::{ManagedServer, Server};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::actions::{ActionRequest, Failure, Response, Service};
use crate::chunked::Decoder;
use crate::operation::Operation;
use crate::store::NewContent;
use crate::xml;

const READ_SIZE: u64 = 256 << 10;
const INCOMPLETE: Failure = Failure(400, "IncompleteBody");

/// Keeps a failing `accept` from using a whole core.
const ACCEPT_PAUSE: Duration = Duration::from_millis(10);

type Body = UnsyncBoxBody<Bytes, io::Error>;

/// Dropping this value stops the server.
pub(crate) struct S3Server {
    pub(crate) service: Arc<Service>,
    address: SocketAddr,
    _accepting: JoinSet<()>,
}

impl S3Server {
    /// `buckets` are those of the manifest.
    pub(crate) async fn start(service: Service, buckets: Arc<[String]>) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let service = Arc::new(service);
        let mut accepting = JoinSet::new();
        let shared = Arc::clone(&service);
        accepting.spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                // Such an error is temporary, like a lack of file descriptors.
                let Ok((stream, _)) = listener.accept().await else {
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                };
                let _ = stream.set_nodelay(true);
                let service = Arc::clone(&shared);
                let buckets = Arc::clone(&buckets);
                let handler = hyper::service::service_fn(move |request| {
                    let service = Arc::clone(&service);
                    let buckets = Arc::clone(&buckets);
                    async move { Ok::<_, Infallible>(encode(handle(service, &buckets, request).await)) }
                });
                // With `half_close`, a request is finished even if its client dies after sending it.
                connections.spawn(http1::Builder::new().half_close(true).serve_connection(TokioIo::new(stream), handler));
                // Free the finished tasks.
                while connections.try_join_next().is_some() {}
            }
        });
        Ok(Self {
            service,
            address,
            _accepting: accepting,
        })
    }
}

async fn handle(
    service: Arc<Service>,
    buckets: &[String],
    request: hyper::Request<Incoming>,
) -> Result<Response, Failure> {
    let (head, mut body) = request.into_parts();
    let headers = head.headers.iter().map(|(name, value)| {
        (
            name.to_string(),
            String::from_utf8_lossy(value.as_bytes()).into_owned(),
        )
    });
    let mut headers: BTreeMap<String, String> = headers.collect();
    let header = |name: &str| headers.get(name).map(String::as_str);
    let mut decoder = Decoder::new(header("x-amz-content-sha256"));
    let mut content = NewContent::new(&service.directory)?;
    while let Some(frame) = body.frame().await {
        let bytes = frame
            .map_err(|_| INCOMPLETE)?
            .into_data()
            .unwrap_or_default();
        decoder
            .decode(&bytes)
            .ok_or(INCOMPLETE)?
            .into_iter()
            .try_for_each(|chunk| content.write_all(chunk))?;
    }
    let trailers = decoder.finish().ok_or(INCOMPLETE)?;
    let body = content.finish()?;
    if header("x-amz-decoded-content-length").is_some_and(|length| length.parse() != Ok(body.len)) {
        return Err(INCOMPLETE);
    }
    let target = head
        .uri
        .path_and_query()
        .map_or("/", |target| target.as_str());
    let operation = Operation::parse(head.method.as_str(), target, header, buckets)
        .map_err(|_| Failure(501, "NotImplemented"))?;
    headers.extend(trailers);
    let performing = tokio::task::spawn_blocking(move || {
        service.perform(&ActionRequest {
            operation,
            headers,
            body,
        })
    });
    performing.await.map_err(io::Error::from)?
}

fn encode(result: Result<Response, Failure>) -> hyper::Response<Body> {
    let response = result.unwrap_or_else(|Failure(status, code)| Response {
        status: Some(status),
        xml: xml::error(code, code),
        ..Response::default()
    });
    let mut builder = hyper::Response::builder().status(response.status.unwrap_or(200));
    for (name, value) in &response.headers {
        builder = builder.header(name, value.as_bytes());
    }
    let full = |text: String| {
        Full::new(Bytes::from(text))
            .map_err(|never| match never {})
            .boxed_unsync()
    };
    let built = match response.data {
        Some(mut data) => {
            let builder = builder.header("content-length", data.limit());
            let frames = std::iter::from_fn(move || {
                let mut bytes = Vec::new();
                let read = data.by_ref().take(READ_SIZE).read_to_end(&mut bytes);
                read.map(|count| (count > 0).then(|| Frame::data(bytes.into())))
                    .transpose()
            });
            builder.body(StreamBody::new(futures::stream::iter(frames)).boxed_unsync())
        }
        None if response.xml.is_empty() => builder.body(full(response.xml)),
        None => builder
            .header("content-type", "application/xml")
            .body(full(response.xml)),
    };
    // Only a trailer can have brought a name or a value that is not valid in a header.
    built.unwrap_or_else(|_| encode(Err(Failure(400, "InvalidArgument"))))
}

impl Server for S3Server {
    fn address(&self) -> SocketAddr {
        self.address
    }
}

/// The protocol lacks the capability to stop its server, so no fault calls these methods.
impl ManagedServer for S3Server {
    fn display_name(&self) -> &'static str {
        "the S3 server"
    }

    fn processes(&self) -> Vec<Pid> {
        Vec::new()
    }

    fn kill(&self) -> BoxFuture<'_, Result<String, String>> {
        Box::pin(async { Err("the S3 server cannot be killed".to_owned()) })
    }

    fn restart(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { self.kill().await.map(drop) })
    }
}
