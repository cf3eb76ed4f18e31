//! Counts the writes to a real HTTP service. Each proxied request is matched against the routes
//! that the manifest declares for the service.

use std::sync::Arc;

use super::contents::ContentSource;
use super::request_log::{HandledRequest, RequestCallback};
use super::routes::{Routes, StubRoute};
use crate::call::{Reply, Request};
use crate::http::{self, HttpReply, HttpRequest};

/// A real HTTP service whose writes are counted. It is either external or a process of the system
/// under test.
pub struct ObservedService {
    routes: Routes,
    is_internal: bool,
    on_request: RequestCallback,
}

impl ObservedService {
    pub fn new(
        routes: Vec<StubRoute>,
        contents: Arc<dyn ContentSource>,
        is_internal: bool,
    ) -> Self {
        Self {
            routes: Routes::new(routes, contents),
            is_internal,
            on_request: Box::new(|_| {}),
        }
    }

    /// Sets a function that is called with each outcome of [`Self::observe_call`].
    #[must_use]
    pub fn on_request(self, callback: impl Fn(&HandledRequest) + Send + Sync + 'static) -> Self {
        Self {
            on_request: Box::new(callback),
            ..self
        }
    }

    /// Returns the outcome of a call, according to its reply.
    pub fn observe_call(&self, request: &Request, reply: &Reply) -> Option<HandledRequest> {
        self.observe(request.get()?, reply.get::<HttpReply>()?.status)
            .inspect(|handled| (self.on_request)(handled))
    }

    /// Returns the outcome of a request to which the service responded with `status`.
    ///
    /// Returns `None` in these cases:
    /// - `status` is an error.
    /// - The request is read-only and matches no route.
    /// - The service is part of the system under test and declares no routes.
    fn observe(&self, request: &HttpRequest, status: u16) -> Option<HandledRequest> {
        if status >= 400 {
            return None;
        }
        let outcome = self.routes.outcome(request);
        let expects_routes = !self.is_internal || !self.routes.is_empty();
        let is_relevant =
            outcome.route.is_some() || expects_routes && !http::is_read_only(&request.method);
        is_relevant.then(|| HandledRequest::new(request.clone(), &outcome, status))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use rehearsal_manifest::Template;
    use rehearsal_manifest::protocol::http::{ReplyBody, Route, RouteReply};

    struct NoContents;

    impl ContentSource for NoContents {
        fn for_message(&self, _: &str) -> Option<super::super::StubContent> {
            None
        }

        fn for_job(&self, _: &str) -> Option<super::super::StubContent> {
            None
        }
    }

    fn route(key_header: Option<&str>) -> StubRoute {
        let route = Route {
            method: "POST".to_owned(),
            path: "/payments/{job}".to_owned(),
            write: None,
            store: false,
            job: None,
            group: None,
            key_header: key_header.map(Template::literal),
            replies: vec![RouteReply {
                status: 200,
                headers: Vec::new(),
                body: ReplyBody::Empty,
            }],
        };
        StubRoute::new(route, &|_| None).unwrap()
    }

    fn request(method: &str, path: &str, key: &str) -> HttpRequest {
        HttpRequest {
            method: method.to_owned(),
            path: path.to_owned(),
            query: None,
            headers: vec![("idempotency-key".to_owned(), key.to_owned())].into(),
            body: Bytes::new(),
            is_truncated: false,
        }
    }

    #[test]
    fn successful_request_counts_as_write() {
        let service = ObservedService::new(vec![route(None)], Arc::new(NoContents), false);
        let payment = request("POST", "/payments/j1", "k");
        let handled = service.observe(&payment, 201).unwrap();
        assert_eq!(handled.job.as_deref(), Some("j1"));
        assert!(handled.is_write && !handled.is_deduplicated);
        assert!(service.observe(&payment, 201).unwrap().is_write);
        assert!(service.observe(&payment, 503).is_none());
        assert!(
            service
                .observe(&request("GET", "/rates", "k"), 200)
                .is_none()
        );
    }

    #[test]
    fn reports_unmatched_write() {
        let charge = request("POST", "/charges", "k");
        let service = ObservedService::new(vec![route(None)], Arc::new(NoContents), false);
        let handled = service.observe(&charge, 201).unwrap();
        assert!(handled.is_unmatched() && !handled.is_write);
        assert!(service.observe(&charge, 500).is_none());
        let without_routes = ObservedService::new(Vec::new(), Arc::new(NoContents), false);
        assert!(without_routes.observe(&charge, 201).unwrap().is_unmatched());
    }

    #[test]
    fn ignores_internal_service_without_routes() {
        let charge = request("POST", "/charges", "k");
        let internal = ObservedService::new(Vec::new(), Arc::new(NoContents), true);
        assert!(internal.observe(&charge, 201).is_none());
        let with_routes = ObservedService::new(vec![route(None)], Arc::new(NoContents), true);
        assert!(with_routes.observe(&charge, 201).unwrap().is_unmatched());
    }

    #[test]
    fn identical_put_or_delete_is_one_write() {
        let mut any_method = route(None).route;
        any_method.method = "*".to_owned();
        let routes = vec![StubRoute::new(any_method, &|_| None).unwrap()];
        let service = ObservedService::new(routes, Arc::new(NoContents), false);
        for (method, path, body, is_write) in [
            ("PUT", "/payments/j1", "a", true),
            ("PUT", "/payments/j2", "a", true),
            ("PUT", "/payments/j1", "a", false),
            ("PUT", "/payments/j1", "b", true),
            ("POST", "/payments/j1", "b", true),
            ("PUT", "/payments/j1", "b", true),
            ("DELETE", "/payments/j1", "", true),
            ("DELETE", "/payments/j1", "", false),
        ] {
            let request = HttpRequest {
                body: body.into(),
                ..request(method, path, "")
            };
            let handled = service.observe(&request, 200).unwrap();
            assert_eq!(handled.is_write, is_write, "{method} {path} {body}");
            assert_eq!(handled.is_deduplicated, !is_write);
        }
    }

    #[test]
    fn idempotency_key_deduplicates_writes() {
        let service = ObservedService::new(
            vec![route(Some("Idempotency-Key"))],
            Arc::new(NoContents),
            false,
        );
        let payment = request("POST", "/payments/j1", "k");
        assert!(service.observe(&payment, 503).is_none());
        assert!(service.observe(&payment, 201).unwrap().is_write);
        let again = service.observe(&payment, 201).unwrap();
        assert!(again.is_deduplicated && !again.is_write);
        assert_eq!(again.repeated_key.as_deref(), Some("k"));
        let other = request("POST", "/payments/j1", "l");
        assert!(service.observe(&other, 201).unwrap().is_write);
    }
}
