//! Recognizes the keys that a worker library keeps for itself although its preset does not list them, as the
//! metrics of a newer version. The evidence is in the stacks of the calls.

use rehearsal_core::normalized::Signature;
use rehearsal_core::state::StoreKind;

use crate::compare::Difference;
use crate::judge::doomed::Writes;
use crate::model::flow::{CallKind, Flow, FlowCall, Source, UsedLibrary};

/// Returns the library that alone uses `key` in `flow`. `flows` are all that are known.
pub(super) fn owner<'f>(
    key: &Difference,
    flow: &'f Flow,
    flows: &[Flow],
) -> Option<&'f UsedLibrary> {
    let mut libraries = flow.libraries.iter();
    let library = libraries.find(|library| {
        key.store_kind == StoreKind::Keys && library.dependency.as_str() == key.store
    })?;
    let uses_key = |call: &&FlowCall| !Writes::of(&call.call).commands_on(key).is_empty();
    let is_upkeep = |call: &FlowCall| {
        // A queue holds the application's jobs, and a lock can block them.
        matches!(call.kind, CallKind::Read | CallKind::Write)
            && matches!(&call.source, Some(Source::Library(name)) if *name == library.name)
            // If the job's code passes for a library, all of its calls seem to be the library's.
            && call.missing_line.is_none()
            && !starts_with_id(call)
    };
    let mut own = flow.calls.iter().filter(uses_key).peekable();
    let mut all = flows.iter().flat_map(|flow| &flow.calls).filter(uses_key);
    let is_shared = all.any(|call| matches!(call.source, Some(Source::Line { .. })));
    (own.peek().is_some() && own.all(is_upkeep) && !is_shared).then_some(library)
}

/// Such a key matches any other.
fn starts_with_id(call: &FlowCall) -> bool {
    matches!(&call.call.signature, Signature::Commands(commands) if commands.iter().any(|command| command.contains(" {}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::DifferenceKind::MissingExpiry;
    use crate::for_tests::{damaged, flow};
    use crate::model::flow::MissingLine;

    /// Returns whether `key` is the library's. It makes all `calls` itself, until `change` says otherwise.
    fn is_owned(calls: &str, key: &str, change: fn(&mut FlowCall)) -> bool {
        let mut flow = flow(calls);
        flow.libraries.push(UsedLibrary {
            name: "Courier".to_owned(),
            dependency: "redis".into(),
            windows: Vec::new(),
            bookkeeping: Vec::new(),
        });
        for call in &mut flow.calls {
            call.source = Some(Source::Library("Courier".to_owned()));
        }
        change(&mut flow.calls[0]);
        owner(&damaged(MissingExpiry, key), &flow, &[]).is_some()
    }

    #[test]
    fn a_key_is_the_library_s_only_if_each_of_its_calls_shows_that() {
        let metrics = |change| is_owned("INCR m|{}, EXPIRE m|{}", "redis/m|7", change);
        assert!(metrics(|_| {}));
        assert!(!metrics(|call| call.source = None));
        assert!(!metrics(
            |call| call.source = Some(Source::Library("other".to_owned()))
        ));
        assert!(!metrics(
            |call| call.missing_line = Some(MissingLine::OnlyLibraries)
        ));
        assert!(!metrics(|call| call.kind = CallKind::Enqueue));
        assert!(!metrics(|call| call.kind = CallKind::Lock));
        assert!(!is_owned("INCR m|{}", "redis/credits", |_| {}));
        assert!(!is_owned("INCR {}:runs", "redis/credits", |_| {}));
    }
}
