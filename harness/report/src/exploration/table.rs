//! Lists the tests of an exploration by their crash points.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use comfy_table::Table;
use comfy_table::presets::UTF8_FULL_CONDENSED;
use rehearsal_core::normalized::SqlDetail;
use rehearsal_verdict::{FaultKind, Mark, Summary, TestCase, TestKey};

use super::coverage::singles;

/// The number of characters after which the description of a crash point is shortened in a table. It
/// leaves room for the results on a line of 100 columns.
const MAX_WIDTH: usize = 72;

/// Renders one table per process, with its crash points in call order.
pub(super) fn tables(summary: &Summary<'_>, sql: SqlDetail) -> String {
    let marks = singles(summary).map(|outcome| (outcome.test.key(), outcome.mark));
    let marks: BTreeMap<TestKey, Mark> = marks.collect();
    let owners = summary.plan.tests.iter().map(TestCase::subject);
    let mut text = String::new();
    for owner in owners.collect::<indexmap::IndexSet<_>>() {
        let tests = || {
            summary
                .plan
                .tests
                .iter()
                .filter(|test| test.subject() == owner)
        };
        let faults: BTreeSet<FaultKind> = tests().map(|test| test.fault).collect();
        let mut table = Table::new();
        table.load_style(UTF8_FULL_CONDENSED);
        let heading = faults.iter().map(|fault| fault.name());
        table.set_header(std::iter::once(owner.as_str()).chain(heading));
        let locations = tests().map(|test| &test.location);
        for location in locations.collect::<indexmap::IndexSet<_>>() {
            let cells = faults.iter().map(|fault| {
                let cell = tests().find(|test| test.location == *location && test.fault == *fault);
                match cell.map(|test| marks.get(&test.key())) {
                    None | Some(Some(Mark::Unreached)) => "·".to_owned(),
                    Some(None) => "not run".to_owned(),
                    Some(Some(mark)) => format_mark(*mark),
                }
            });
            let location = match sql {
                SqlDetail::Short => truncate(&sql.format_text(location)),
                SqlDetail::Full => location.clone(),
            };
            table.add_row(std::iter::once(location).chain(cells));
        }
        let _ = writeln!(text, "{table}");
    }
    text
}

/// For each test, lists the equivalent crash points that were merged into it.
pub(super) fn describe_merges(summary: &Summary<'_>) -> String {
    let mut text = String::new();
    for test in summary
        .plan
        .tests
        .iter()
        .filter(|test| !test.merged.is_empty())
    {
        let _ = writeln!(
            text,
            "{test} also covers these crash points, because nothing durable changes between \
                 them:\n    {}",
            test.merged.join("\n    ")
        );
    }
    if text.is_empty() {
        text += "no crash points were merged\n";
    }
    text
}

pub(super) fn format_mark(mark: Mark) -> String {
    format!("{} {}", symbol(mark), mark.label())
}

pub(super) fn symbol(mark: Mark) -> char {
    match mark {
        Mark::Survived => '✓',
        Mark::Unreached => '·',
        Mark::Unconfirmed => '~',
        Mark::Inconclusive => '?',
        Mark::Error => '!',
        Mark::Lost | Mark::Duplicated | Mark::Stuck | Mark::WrongState => '✗',
    }
}

fn truncate(location: &str) -> String {
    match location.char_indices().nth(MAX_WIDTH) {
        // A location looks like `after "CALL" (call 2)`. Shorten only the `CALL` part.
        Some((end, _)) => match location.rfind('"') {
            Some(quote) if quote > end => format!("{}…{}", &location[..end], &location[quote..]),
            _ => location.to_owned(),
        },
        None => location.to_owned(),
    }
}
