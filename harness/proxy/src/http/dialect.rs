//! What a protocol on top of HTTP makes of requests and replies.

use bytes::Bytes;

use super::HttpRequest;
use super::message::{RequestMessage, ResponseMessage};
use crate::tap::{Call, Reply, Request};

/// A request that is not passed on.
pub struct Refusal {
    /// What the client gets.
    pub response: Box<ResponseMessage>,
    /// Why, for the record.
    pub reason: String,
}

/// A protocol on top of HTTP.
pub trait Dialect: Send + Sync + 'static {
    /// Whether a long body may be passed on as it comes.
    fn may_stream(&self) -> bool {
        false
    }

    /// What a request asks for. May alter what the dependency gets.
    fn request(&self, message: &mut RequestMessage) -> Result<Request, Refusal>;

    /// Signs a request to a dependency behind TLS, after it was held and perhaps altered.
    fn sign(&self, _message: &mut RequestMessage) {}

    /// What a response says. May alter what the client gets.
    fn reply(&self, call: &Call, message: &mut ResponseMessage) -> Reply;

    /// A director's reply in the protocol's form; nothing if it is no reply but a
    /// broken connection.
    fn answer(&self, reply: &Reply) -> Option<ResponseMessage>;

    /// A request as it reads with another body.
    fn with_body(&self, request: &Request, body: &Bytes) -> Request;
}

/// HTTP and nothing on top.
pub struct Plain;

impl Dialect for Plain {
    fn may_stream(&self) -> bool {
        true
    }

    fn request(&self, message: &mut RequestMessage) -> Result<Request, Refusal> {
        Ok(Request::new(message.recorded()))
    }

    fn reply(&self, _: &Call, message: &mut ResponseMessage) -> Reply {
        Reply::new(message.recorded())
    }

    fn answer(&self, reply: &Reply) -> Option<ResponseMessage> {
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
