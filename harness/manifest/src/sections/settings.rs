//! Reads `settings`: named values that a scenario can override.

use indexmap::IndexMap;

use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::{child_path, named_entries, read_each, scalar};
use crate::values::noun::Noun;
use crate::yaml::node::Node;

/// A value that a scenario can override, as in `Given the attempt limit is 5`.
#[derive(Clone, Debug)]
pub struct Setting {
    pub default: String,
    /// The description that `rehearse steps` shows.
    pub doc: Option<String>,
}

keys! {
    SettingKeys: "setting", "Settings";

    /// The value to use if a scenario does not set one. It can be a string, number or boolean.
    DEFAULT("default") { shape: Scalar, default: Required, example: "3" }
    /// A description to show in `rehearse steps`.
    DOC("doc") {
        shape: Text,
        default: Described("none"),
        example: "The maximum number of attempts per job.",
    }
}

pub(crate) fn read_settings<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
) -> Option<IndexMap<String, Setting>> {
    let entries = named_entries(cx, node, "`settings`", Noun::Setting, &[])?;
    read_each(entries, |(name, node)| {
        let table = Table::read(cx, node, SettingKeys::ALL, child_path("`settings`", name))?;
        let key_path = table.key_path(SettingKeys::DEFAULT);
        let default = table
            .require(cx, SettingKeys::DEFAULT)
            .and_then(|node| scalar(cx, node, &key_path));
        let doc = table.text(cx, SettingKeys::DOC);
        let default = default?.to_owned();
        let doc = doc?.map(|(doc, _)| doc.to_owned());
        Some((name.to_owned(), Setting { default, doc }))
    })
}
