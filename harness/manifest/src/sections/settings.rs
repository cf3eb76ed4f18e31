//! `settings`: named values that a scenario may set.

use indexmap::IndexMap;

use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::{named_things, scalar};
use crate::values::noun::Noun;
use crate::yaml::node::Node;

/// A value that a scenario may set: `Given the attempt limit is 5`.
#[derive(Clone, Debug)]
pub struct Setting {
    /// What holds unless a scenario says otherwise.
    pub default: String,
    /// What it means, for `rehearse steps`.
    pub doc: Option<String>,
}

keys! {
    SettingKeys: "setting", "A value that a scenario may set";

    /// What holds unless a scenario says otherwise: a text, a number, or true or false.
    DEFAULT("default") { shape: Scalar, default: Required, example: "3" }
    /// What it means, for `rehearse steps`.
    DOC("doc") {
        shape: Text,
        default: Described("none"),
        example: "Attempts before a job is given up.",
    }
}

pub(crate) fn read_settings<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
) -> Option<IndexMap<String, Setting>> {
    let entries = named_things(cx, node, "`settings`", Noun::Setting, &[])?;
    let settings: Vec<_> = entries
        .into_iter()
        .map(|(name, node)| {
            let table = Table::read(cx, node, SettingKeys::ALL, format!("setting `{name}`"))?;
            let what = table.what(SettingKeys::DEFAULT);
            let default = table
                .need(cx, SettingKeys::DEFAULT)
                .and_then(|node| scalar(cx, node, &what));
            let doc = table.text(cx, SettingKeys::DOC);
            let (default, doc) = (default?.to_owned(), doc?.map(|(doc, _)| doc.to_owned()));
            Some((name.to_owned(), Setting { default, doc }))
        })
        .collect();
    settings.into_iter().collect()
}
