//! The little XML that S3 needs: flat lists of elements with text.

use std::fmt::Display;

use quick_xml::escape::{escape, unescape};

/// Returns an element with text.
pub(crate) fn leaf(name: &str, text: impl Display) -> String {
    element(name, [escape(text.to_string()).into_owned()])
}

pub(crate) fn element(name: &str, children: impl IntoIterator<Item = String>) -> String {
    format!(
        "<{name}>{}</{name}>",
        children.into_iter().collect::<String>()
    )
}

pub(crate) fn root(name: &str, children: impl IntoIterator<Item = String>) -> String {
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n{}",
        element(name, children)
    )
}

pub(crate) fn error(code: &str, message: &str) -> String {
    root("Error", [leaf("Code", code), leaf("Message", message)])
}

/// Returns the text of each element with this name. Clients put attributes only on the root.
pub(crate) fn texts(xml: &str, name: &str) -> Vec<String> {
    let start = format!("<{name}>");
    let end = format!("</{name}>");
    let contents = xml
        .split(&start)
        .skip(1)
        .filter_map(|rest| rest.split_once(&end));
    contents
        .filter_map(|(text, _)| Some(unescape(text).ok()?.into_owned()))
        .collect()
}
