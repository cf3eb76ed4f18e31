//! `settings`: named values that a scenario may set.

use indexmap::IndexMap;

use super::context::Context;
use super::keys;
use super::node::Node;
use super::noun::Noun;
use super::table::Table;
use super::value::{named_things, scalar};

/// A value that a scenario may set: `Given the attempt limit is 5`.
#[derive(Clone, Debug)]
pub struct Setting {
    /// What holds unless a scenario says otherwise.
    pub default: String,
    /// What it means, for `rehearse steps`.
    pub doc: Option<String>,
}

pub(crate) fn read_settings<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
) -> Option<IndexMap<String, Setting>> {
    let entries = named_things(cx, node, "`settings`", Noun::Setting, &[])?;
    let settings: Vec<_> = entries
        .into_iter()
        .map(|(name, node)| {
            let table = Table::read(cx, node, keys::SETTING, format!("setting `{name}`"))?;
            let what = table.what("default");
            let default = table
                .need(cx, "default")
                .and_then(|node| scalar(cx, node, &what));
            let doc = table.text(cx, "doc");
            let (default, doc) = (default?.to_owned(), doc?.map(|(doc, _)| doc.to_owned()));
            Some((name.to_owned(), Setting { default, doc }))
        })
        .collect();
    settings.into_iter().collect()
}
