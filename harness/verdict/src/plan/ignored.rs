//! Finds the writes that change only what `explore.ignore` leaves out.

use std::collections::BTreeSet;

use regex::Regex;
use rehearsal_core::footprint::Footprint;
use rehearsal_core::normalized::StatementFacts;

use crate::compare::compile;
use crate::model::conflict::{conflict, is_read};
use crate::model::flow::{CallKind, Flow, FlowCall};
use crate::plan::TestPlan;

/// The entries of `explore.ignore`.
pub(super) struct Ignored(Vec<Regex>);

impl Ignored {
    pub(super) fn of(plan: &TestPlan) -> Self {
        let entries = plan.coverage.ignored.iter();
        Self(entries.map(|entry| compile(entry)).collect())
    }

    fn covers(&self, address: &str) -> bool {
        self.0.iter().any(|entry| entry.is_match(address))
    }

    /// Returns whether `call` is a durable write, all of which goes to ignored tables, columns or keys.
    pub(super) fn hides(&self, call: &FlowCall) -> bool {
        let facts = &call.call.facts;
        let Footprint::Known { writes, .. } = facts.footprint() else {
            return false;
        };
        let is_hidden = |name: &String| match facts.statements() {
            [] => self.covers(&format!("{}/{name}", call.call.dependency)),
            statements => self.covers(name) || self.hides_updates(statements, name),
        };
        call.kind == CallKind::Write && !writes.is_empty() && writes.iter().all(is_hidden)
    }

    /// Returns whether `statements` change `table` only by updates of ignored columns.
    fn hides_updates(&self, statements: &[StatementFacts], table: &str) -> bool {
        let is_hidden = |statement: &StatementFacts| {
            let is_ignored = |column| self.covers(&format!("{table}.{column}"));
            let columns = statement.updated.get(table);
            statement.inserted.is_none()
                && columns.is_some_and(|columns| columns.iter().all(is_ignored))
        };
        let mut own = statements
            .iter()
            .filter(|statement| statement.may_write && statement.tables().any(|own| own == table))
            .peekable();
        // Without such a statement, a trigger writes the table.
        own.peek().is_some() && own.all(is_hidden)
    }

    /// Returns whether a hold before `call` can show nothing that is compared.
    ///
    /// Ignored state can still be a marker or a lock, such as a `mailed_at` that a job checks. So either no
    /// call of the `flows` may read it, or `min_routes` routes must make the same write, as with the time of a login.
    pub(super) fn needs_no_race(&self, call: &FlowCall, flows: &[Flow], min_routes: usize) -> bool {
        let is_unread = || {
            let mut calls = flows.iter().flat_map(|flow| &flow.calls);
            calls.all(|other| !conflict(other, call) || !is_read(other) && self.hides(other))
        };
        let is_middleware = || {
            let routes = flows.iter().filter_map(|flow| {
                let (server, route) = flow.route.as_ref()?;
                let mut own = flow.calls_of(server.as_str());
                own.any(|other| other.call == call.call).then_some(route)
            });
            routes.collect::<BTreeSet<_>>().len() >= min_routes
        };
        self.hides(call) && (is_unread() || is_middleware())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::flow;

    fn ignored() -> Ignored {
        Ignored(["audit", "users.seen_at", "redis/hits"].map(compile).into())
    }

    /// Returns a flow whose last call is durable.
    fn ending_in_write(calls: &str) -> Flow {
        let mut flow = flow(calls);
        flow.calls.last_mut().unwrap().kind = CallKind::Write;
        flow
    }

    #[test]
    fn a_write_is_hidden_only_if_all_of_it_is_ignored() {
        for (call, expected) in [
            ("insert into audit values (?)", true),
            ("update users set seen_at = ?", true),
            ("SET hits", true),
            ("update users set name = ?", false),
            ("delete from users", false),
            ("SET orders", false),
            ("select repair ()", false),
        ] {
            let flow = ending_in_write(call);
            assert_eq!(ignored().hides(&flow.calls[0]), expected, "{call}");
        }
    }

    #[test]
    fn ignored_state_that_may_be_a_marker_keeps_its_race() {
        let needs_none =
            |flows: &[Flow]| ignored().needs_no_race(flows[0].calls.last().unwrap(), flows, 3);
        let log = "select from users, insert into audit values (?)";
        assert!(needs_none(&[ending_in_write(log)]));
        let login = |route: &str| Flow {
            route: Some(("worker".into(), route.into())),
            ..ending_in_write("select from users, update users set seen_at = ?")
        };
        assert!(!needs_none(&["GET /a", "GET /b"].map(login)));
        assert!(needs_none(&["GET /a", "GET /b", "GET /c"].map(login)));
    }
}
