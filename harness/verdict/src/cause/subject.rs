//! Names the calls about which a cause speaks.

use rehearsal_core::normalized::Signature;

use crate::compare::DifferenceKind;
use crate::judge::damage::Window;
use crate::model::conflict::{is_write, uses};
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{CallKind, Flow, FlowCall};

/// The window that a cause explains.
#[derive(Clone, Copy)]
pub(super) struct Subject<'a> {
    pub(super) flow: &'a Flow,
    pub(super) window: &'a Window<'a>,
    pub(super) blamed: Option<&'a FlowCall>,
}

impl Subject<'_> {
    pub(super) fn fault(&self) -> FaultKind {
        self.window.trigger.fault
    }

    /// Names the call that is to blame.
    pub(super) fn call(&self) -> String {
        self.blamed
            .map_or_else(|| "a call".to_owned(), |call| self.flow.quote(call))
    }

    /// Names the call that closes the window.
    pub(super) fn next(&self) -> String {
        let [_, closing] = self.window.bounds(self.flow);
        closing.map_or_else(
            || "the rest of the work".to_owned(),
            |call| self.flow.quote(call),
        )
    }

    /// Names the call that got the fault.
    pub(super) fn held(&self) -> String {
        let target = self.flow.target(&self.window.example().test);
        target.map_or_else(|| self.next(), |call| self.flow.quote(call))
    }

    /// Names the write that replaces a value after the blamed read.
    pub(super) fn overwrite(&self) -> String {
        let write = self
            .blamed
            .and_then(|read| overwrite_after(self.flow, read, self.window));
        write.map_or_else(|| self.held(), |call| self.flow.quote(call))
    }

    /// Returns the kind of server to which the blamed call goes.
    pub(super) fn medium(&self) -> Option<Medium> {
        self.blamed.map(|call| Medium::of(self.flow, call))
    }
}

/// Returns the first write that follows `read` in its process, and that changes a damaged record.
fn overwrite_after<'f>(
    flow: &'f Flow,
    read: &FlowCall,
    window: &Window<'_>,
) -> Option<&'f FlowCall> {
    let mut later = flow
        .calls_of(read.process.as_str())
        .skip_while(|call| !std::ptr::eq(*call, read));
    later.find(|call| {
        let mut changed = window
            .example()
            .differences
            .iter()
            .filter(|row| row.kind == DifferenceKind::Changed);
        is_write(call) && changed.any(|row| uses(call, row))
    })
}

/// The kind of server whose features a fix can use.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Medium {
    Database,
    Keys,
    Objects,
    Http,
    Mail,
    Queue,
}

impl Medium {
    /// The fix for a race on a server that has neither transactions nor locks.
    pub(super) const CONDITIONAL_WRITE: &str =
        "write with `If-Match` or `If-None-Match`, and start again if that fails";
    /// The fix for a race on keys.
    pub(super) const WATCH: &str =
        "read and write in one command or script, or `WATCH` the key and start again if it changes";

    fn of(flow: &Flow, call: &FlowCall) -> Self {
        match &call.call.signature {
            _ if call.kind == CallKind::Enqueue
                && !flow.databases.contains(&call.call.dependency) =>
            {
                Self::Queue
            }
            Signature::Statements(_) | Signature::Commit(_) => Self::Database,
            Signature::Commands(_) => Self::Keys,
            Signature::Request { .. } => Self::Http,
            Signature::Action { .. } if call.kind.is_request() => Self::Mail,
            Signature::Action { .. } => Self::Objects,
        }
    }
}
