//! Wraps `Recorder` with helpers that select calls by statement text and command tag.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use rehearsal_core::call::{Extent, Side};
use rehearsal_postgres::proxy::{SqlReply, SqlRequest};
use rehearsal_proxy::intercept::{Interceptor, Recorded, Recorder, ReplyAction, RequestAction};

/// Timeout for a single wait. It only guards against hangs.
pub const TIMEOUT: Duration = Duration::from_mins(1);

pub struct PgRecorder(Arc<Recorder>);

impl Deref for PgRecorder {
    type Target = Recorder;

    fn deref(&self) -> &Recorder {
        &self.0
    }
}

impl PgRecorder {
    pub fn new() -> Arc<Self> {
        Arc::new(Self(Recorder::new()))
    }

    pub fn interceptor(&self) -> Arc<dyn Interceptor> {
        self.0.clone()
    }

    /// Applies `decide` to each call whose SQL contains `text`. Other calls are forwarded.
    pub fn before(
        &self,
        text: &'static str,
        decide: impl Fn() -> BoxFuture<'static, RequestAction> + Send + Sync + 'static,
    ) {
        self.rule_before(move |call| {
            let mut statements = call.request.get::<SqlRequest>().unwrap().statements.iter();
            statements
                .any(|statement| statement.sql.contains(text))
                .then(&decide)
        });
    }

    /// Applies `decide` to replies with the command tag `tag`. Other replies are delivered.
    pub fn after(
        &self,
        tag: &'static str,
        decide: impl Fn() -> BoxFuture<'static, ReplyAction> + Send + Sync + 'static,
    ) {
        self.rule_after(move |reply| {
            let mut tags = reply.get::<SqlReply>()?.tags.iter();
            tags.any(|actual| actual == tag).then(&decide)
        });
    }

    /// Returns the channel and payload of the latest `NOTIFY`.
    pub fn last_notification(&self) -> Option<String> {
        self.events().iter().rev().find_map(|event| match event {
            Recorded::Notified(text) => Some(text.clone()),
            _ => None,
        })
    }

    pub fn requests(&self) -> Vec<SqlRequest> {
        let events = self.events();
        events
            .iter()
            .filter_map(|event| match event {
                Recorded::Before(call) => call.request.get().cloned(),
                _ => None,
            })
            .collect()
    }

    /// Returns the SQL of every statement in every call.
    pub fn statements(&self) -> Vec<String> {
        let statements = self
            .requests()
            .into_iter()
            .flat_map(|request| request.statements);
        statements
            .map(|statement| statement.sql.to_string())
            .collect()
    }

    pub fn replies(&self) -> Vec<SqlReply> {
        let events = self.events();
        events
            .iter()
            .filter_map(|event| match event {
                Recorded::After(_, reply, _) => reply.get().cloned(),
                _ => None,
            })
            .collect()
    }

    /// Returns the SQL of the statements that the proxy reported as committed.
    pub fn durable(&self) -> Vec<String> {
        let durable = self.replies().into_iter().flat_map(|reply| reply.durable);
        durable.map(|statement| statement.sql.to_string()).collect()
    }

    pub async fn wait_for_disconnect(&self) -> String {
        self.wait_until(|events| {
            events.iter().find_map(|event| match event {
                Recorded::Disconnected(_, reason) => Some(reason.clone()),
                _ => None,
            })
        })
        .await
    }

    pub async fn wait_for_abandon(&self) -> Side {
        self.wait_until(|events| {
            events.iter().find_map(|event| match event {
                Recorded::Abandoned(_, side) => Some(*side),
                _ => None,
            })
        })
        .await
    }

    /// Waits for a call whose SQL contains `text`.
    pub async fn wait_for_call(&self, text: &str) {
        self.wait_until(|events| {
            events.iter().find_map(|event| match event {
                Recorded::Before(call) => call
                    .request
                    .get::<SqlRequest>()?
                    .statements
                    .iter()
                    .any(|statement| statement.sql.contains(text))
                    .then_some(()),
                _ => None,
            })
        })
        .await;
    }

    pub fn extents(&self) -> Vec<Extent> {
        let events = self.events();
        events
            .iter()
            .filter_map(|event| match event {
                Recorded::Forwarded(_, extent) => Some(*extent),
                _ => None,
            })
            .collect()
    }
}
