//! Reading `explore`.

use crate::error::problem::Defect;
use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::{list, text};
use crate::suggestion::nearest;
use crate::values::noun::Noun;
use crate::yaml::node::Node;

/// What exploring takes as it is.
#[derive(Clone, Debug, Default)]
pub struct Explore {
    /// Ends that a message may have under faults, though it has another without.
    pub allowed: Vec<String>,
    /// Tables, columns (`table.column`) and dependencies that are not compared.
    pub ignore: Vec<String>,
}

keys! {
    ExploreKeys: "explore", "What exploring takes as it is";

    /// Ends of `terminal` that a message may have under faults, though it has another one without.
    /// What it left behind is not compared then.
    ALLOWED("allowed") { shape: List(&Text), default: Described("none"), example: "[quarantined]" }
    /// Tables, columns (`table.column`), queues (`dependency/queue`) and services that are not
    /// compared.
    IGNORE("ignore") {
        shape: List(&Text),
        default: Described("none"),
        example: "[attempts, jobs.tries]",
    }
}

pub(crate) fn read_explore<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Explore> {
    let table = Table::read(cx, node, ExploreKeys::ALL, "`explore`")?;
    let allowed = read_texts(cx, &table, ExploreKeys::ALLOWED, |cx, node, end| {
        if cx.names.ends.contains_key(end) {
            return Some(());
        }
        let known: Vec<&str> = cx.names.ends.keys().copied().collect();
        cx.report(
            node.span,
            Defect::UnknownName {
                noun: Noun::End,
                name: end.to_owned(),
                nearest: nearest(end, known.iter().copied()),
                known: known.iter().map(|&name| name.to_owned()).collect(),
            },
        );
        None
    });
    // Tables are known only once a database is prepared: exploring says which are not there.
    let ignore = read_texts(cx, &table, ExploreKeys::IGNORE, |_, _, _| Some(()));
    Some(Explore {
        allowed: allowed?,
        ignore: ignore?,
    })
}

pub(crate) fn read_texts<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    key: &'static str,
    check: impl Fn(&mut Context<'n>, &'n Node, &str) -> Option<()>,
) -> Option<Vec<String>> {
    let Some(node) = table.get(key) else {
        return Some(Vec::new());
    };
    let what = table.what(key);
    let texts: Vec<_> = list(cx, node, &what)?
        .iter()
        .map(|item| {
            let written = text(cx, item, &what)?;
            check(cx, item, written)?;
            Some(written.to_owned())
        })
        .collect();
    texts.into_iter().collect()
}
