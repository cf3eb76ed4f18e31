//! The interface for protocols that are layered on HTTP.

use bytes::Bytes;

use super::HttpRequest;
use super::message::{RequestMessage, ResponseMessage};
use crate::intercept::{Call, Reply, Request};

/// A request that the proxy rejects instead of forwarding.
pub struct Rejection {
    /// The response for the client.
    pub response: Box<ResponseMessage>,
    /// The reason to record in the history.
    pub reason: String,
}

/// A protocol on top of HTTP.
pub trait Dialect: Send + Sync + 'static {
    /// Returns whether long bodies may be streamed.
    fn may_stream(&self) -> bool {
        false
    }

    /// Parses a request. Any changes to `message` are forwarded to the dependency.
    fn parse_request(&self, message: &mut RequestMessage) -> Result<Request, Rejection>;

    /// Signs a request to a dependency that uses TLS. This runs after the interceptor has made any
    /// changes to the request.
    fn sign(&self, _message: &mut RequestMessage) {}

    /// Parses a response. Any changes to `message` are delivered to the client.
    fn parse_reply(&self, call: &Call, message: &mut ResponseMessage) -> Reply;

    /// Encodes a reply that the interceptor supplied. Returns `None` if the reply represents a
    /// broken connection.
    fn encode_reply(&self, reply: &Reply) -> Option<ResponseMessage>;

    /// Returns a copy of the parsed request with a different body.
    fn with_body(&self, request: &Request, body: &Bytes) -> Request;
}

/// Plain HTTP.
pub struct Plain;

impl Dialect for Plain {
    fn may_stream(&self) -> bool {
        true
    }

    fn parse_request(&self, message: &mut RequestMessage) -> Result<Request, Rejection> {
        Ok(Request::new(message.to_recorded()))
    }

    fn parse_reply(&self, _: &Call, message: &mut ResponseMessage) -> Reply {
        Reply::new(message.to_recorded())
    }

    fn encode_reply(&self, reply: &Reply) -> Option<ResponseMessage> {
        reply.get().map(ResponseMessage::from_recorded)
    }

    fn with_body(&self, request: &Request, body: &Bytes) -> Request {
        match request.get::<HttpRequest>() {
            Some(request) => Request::new(HttpRequest {
                body: body.clone(),
                ..request.clone()
            }),
            None => request.clone(),
        }
    }
}
