//! Rewrites steps that use deprecated wording, as listed in [`renamed::STEPS`].

use std::borrow::Cow;
use std::sync::LazyLock;

use regex::Regex;
use rehearsal_core::renamed;

use super::arguments::Arguments;
use crate::StepText;

type Rules = Vec<(Regex, &'static str)>;

static TEXT_RULES: LazyLock<Rules> = LazyLock::new(|| compile(false));
static ROW_RULES: LazyLock<Rules> = LazyLock::new(|| compile(true));

const CELL_SEPARATOR: &str = " | ";

/// Returns the step with deprecated wording replaced, and a warning for each change.
///
/// `resolve` looks up a step's text and returns its arguments, or `None` if the step is undefined.
pub(super) fn apply(
    step: &StepText,
    resolve: impl Fn(&str) -> Option<Arguments>,
) -> (Cow<'_, StepText>, Vec<String>) {
    let mut current = Cow::Borrowed(step);
    let mut warnings = Vec::new();
    match resolve(&step.text) {
        Some(arguments) if arguments.is_custom() => return (current, warnings),
        Some(_) => {}
        None => {
            let text = rewrite(&TEXT_RULES, &step.text);
            if resolve(&text).is_none_or(|arguments| arguments.is_custom()) {
                return (current, warnings);
            }
            warnings.push(renamed::warning(&step.text, &text));
            current.to_mut().text = text;
            current.to_mut().verbatim = false;
        }
    }
    let rows = step.table.iter().flat_map(|table| &table.rows);
    for (index, row) in rows.enumerate() {
        let old = row.join(CELL_SEPARATOR);
        let new = rewrite(&ROW_RULES, &old);
        if new != old
            && let Some(table) = &mut current.to_mut().table
        {
            table.rows[index] = new.split(CELL_SEPARATOR).map(str::to_owned).collect();
            let (old, new) = (format!("| {old} |"), format!("| {new} |"));
            warnings.push(renamed::warning(&old, &new));
        }
    }
    (current, warnings)
}

fn compile(for_rows: bool) -> Rules {
    let renames = renamed::STEPS
        .iter()
        .filter(|it| it.new.contains(CELL_SEPARATOR) == for_rows);
    renames
        .map(|it| (Regex::new(it.old).expect("the pattern is valid"), it.new))
        .collect()
}

fn rewrite(rules: &Rules, text: &str) -> String {
    rules.iter().fold(text.to_owned(), |text, (old, new)| {
        old.replace(&text, *new).into_owned()
    })
}
