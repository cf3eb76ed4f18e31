//! The phrases with which a report names the fault of a test.

use rehearsal_core::ids::DependencyName;

use crate::model::flow::{Flow, short_name};
use crate::model::point::TestCase;

/// One fault in three lengths.
pub(crate) struct Words {
    /// The end of a title, such as "after a crash".
    pub(crate) trigger: String,
    /// A sentence, such as "`worker` dies after `insert orders`".
    pub(crate) event: String,
    /// The note in a sequence diagram, such as "killed".
    pub(crate) note: String,
}

/// The names of the things that a fault hits.
pub(crate) struct Scene<'a> {
    pub(super) flow: &'a Flow,
    pub(super) test: &'a TestCase,
    pub(super) process: &'a str,
    pub(super) dependency: &'a DependencyName,
    /// The site, such as "after `insert orders`".
    pub(crate) place: String,
    /// The call in backticks. It is empty if the site is not a call.
    pub(crate) call: String,
    /// The call as a diagram names it.
    pub(super) plain_call: String,
}

impl<'a> Scene<'a> {
    /// Describes the first fault of `test`, whose message has this `flow`.
    pub(crate) fn new(flow: &'a Flow, test: &'a TestCase) -> Self {
        let plain_call = test.site.crash_point().map(|point| short_name(&point.call));
        let call = flow.target(test).map(|target| flow.quote(target));
        let call = call.or_else(|| Some(format!("`{}`", plain_call.as_ref()?)));
        Self {
            flow,
            test,
            process: test.site.owner(),
            dependency: test.site.dependency(),
            place: test.location.replace('"', "`"),
            call: call.unwrap_or_default(),
            plain_call: plain_call.unwrap_or_default(),
        }
    }

    pub(crate) fn words(&self) -> Words {
        super::of(self.test.fault).words(self)
    }

    pub(super) fn is_at_call(&self) -> bool {
        self.test.site.crash_point().is_some()
    }
}
