//! Reads `files`: the real files that the system may change.

use super::explore::read_texts;
use crate::error::problem::ManifestErrorKind;
use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::yaml::node::Node;

/// The `files` section.
#[derive(Clone, Debug, Default)]
pub struct Files {
    /// Each path is absolute, starts with `~`, or is relative to the manifest's directory.
    pub allow: Vec<String>,
}

keys! {
    FilesKeys: "files", "Real files";

    /// Files and directories that your processes really change. All tests share them, and they are
    /// not compared. A path must exist. It is absolute, starts with `~/`, or is relative to the
    /// manifest. `/` turns the protection of files off.
    ALLOW("allow") { shape: List(&Text), default: Described("none"), example: "[/var/log/shop]" }
}

pub(crate) fn read_files<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Files> {
    let table = Table::read(cx, node, FilesKeys::ALL, "`files`")?;
    let allow = read_texts(cx, &table, FilesKeys::ALLOW, |cx, node, path| {
        if !path.is_empty() && !path.contains('*') && !path.contains("${") {
            return Some(());
        }
        let written = path.to_owned();
        cx.fail(node.span, ManifestErrorKind::AllowedPath { written })
    });
    Some(Files { allow: allow? })
}
