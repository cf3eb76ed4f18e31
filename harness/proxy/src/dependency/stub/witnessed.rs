//! Infers the writes of a service that is not a stub, by matching proxied requests to its routes.

use std::sync::Arc;

use super::contents::Contents;
use super::performed::Performed;
use super::routes::{PlayedRoute, Routes};
use crate::call::{Reply, Request};
use crate::http::{self, HttpReply, HttpRequest};

/// The routes of an external service, or of a process of the system under test.
pub struct Witnessed {
    routes: Routes,
    is_own: bool,
}

impl Witnessed {
    pub fn new(routes: Vec<PlayedRoute>, contents: Arc<dyn Contents>, is_own: bool) -> Self {
        Self {
            routes: Routes::new(routes, contents),
            is_own,
        }
    }

    /// Returns the outcome of a call, according to its reply.
    pub fn performed_in(&self, request: &Request, reply: &Reply) -> Option<Performed> {
        self.performed(request.get()?, reply.get::<HttpReply>()?.status)
    }

    /// Returns the outcome of a request that got `status`.
    ///
    /// Returns `None` for an error status. Also returns `None` for a request that matches no route
    /// if it only reads, or if the service is a process of the system and declares no routes.
    fn performed(&self, request: &HttpRequest, status: u16) -> Option<Performed> {
        if status >= 400 {
            return None;
        }
        let outcome = self.routes.outcome(request);
        let asked = !self.is_own || !self.routes.are_none();
        let may_matter = !outcome.stray || asked && !http::reads(&request.method);
        may_matter.then(|| Performed::of(request.clone(), &outcome, status))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use rehearsal_manifest::Template;
    use rehearsal_manifest::protocol::http::{ReplyBody, Route, RouteReply};

    struct Nobody;

    impl Contents for Nobody {
        fn of_message(&self, _: &str) -> Option<super::super::StubContent> {
            None
        }

        fn of_job(&self, _: &str) -> Option<super::super::StubContent> {
            None
        }
    }

    fn route(key_header: Option<&str>) -> PlayedRoute {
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
                body: ReplyBody::Empty,
            }],
        };
        PlayedRoute::new(route, &|_| None).unwrap()
    }

    fn request(method: &str, path: &str, key: &str) -> HttpRequest {
        HttpRequest {
            method: method.to_owned(),
            path: path.to_owned(),
            query: None,
            headers: vec![("idempotency-key".to_owned(), key.to_owned())].into(),
            body: Bytes::new(),
            is_cut: false,
        }
    }

    #[test]
    fn what_was_answered_well_was_performed() {
        let witnessed = Witnessed::new(vec![route(None)], Arc::new(Nobody), false);
        let payment = request("POST", "/payments/j1", "k");
        let performed = witnessed.performed(&payment, 201).unwrap();
        assert_eq!(performed.job.as_deref(), Some("j1"));
        assert!(performed.write && !performed.repeated);
        assert!(witnessed.performed(&payment, 201).unwrap().write);
        assert!(witnessed.performed(&payment, 503).is_none());
        assert!(
            witnessed
                .performed(&request("GET", "/rates", "k"), 200)
                .is_none()
        );
    }

    #[test]
    fn what_fits_no_route_and_may_have_written_is_told() {
        let charge = request("POST", "/charges", "k");
        let witnessed = Witnessed::new(vec![route(None)], Arc::new(Nobody), false);
        let performed = witnessed.performed(&charge, 201).unwrap();
        assert!(performed.stray && !performed.write);
        assert!(witnessed.performed(&charge, 500).is_none());
        let undescribed = Witnessed::new(Vec::new(), Arc::new(Nobody), false);
        assert!(undescribed.performed(&charge, 201).unwrap().stray);
    }

    #[test]
    fn a_process_of_the_system_without_a_route_is_no_service_of_somebody_else() {
        let charge = request("POST", "/charges", "k");
        let own = Witnessed::new(Vec::new(), Arc::new(Nobody), true);
        assert!(own.performed(&charge, 201).is_none());
        let described = Witnessed::new(vec![route(None)], Arc::new(Nobody), true);
        assert!(described.performed(&charge, 201).unwrap().stray);
    }

    #[test]
    fn a_key_that_it_honours_performs_once() {
        let witnessed = Witnessed::new(
            vec![route(Some("Idempotency-Key"))],
            Arc::new(Nobody),
            false,
        );
        let payment = request("POST", "/payments/j1", "k");
        assert!(witnessed.performed(&payment, 503).is_none());
        assert!(witnessed.performed(&payment, 201).unwrap().write);
        let again = witnessed.performed(&payment, 201).unwrap();
        assert!(again.repeated && !again.write);
        let other = request("POST", "/payments/j1", "l");
        assert!(witnessed.performed(&other, 201).unwrap().write);
    }
}
