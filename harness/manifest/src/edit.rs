//! Adds keys and list items to a manifest without reformatting it.
//!
//! New text follows the style of the surrounding YAML. The result is parsed again to verify that no
//! existing content changed.

mod flow;

use std::fmt::Write as _;

use self::flow::{find_closing_bracket, insert_in_flow};
use crate::yaml::node::{Node, Value};
use crate::yaml::source::Source;

/// A value to insert under a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NewValue {
    /// A value that fits on one line, such as `{ body: $.id }`.
    Line(String),
    /// A mapping with one entry per line.
    Table(Vec<Entry>),
}

/// One entry of an inserted mapping.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The key, as YAML source text.
    pub key: String,
    /// The value, as one line of YAML source text.
    pub value: String,
    /// A comment for the end of the line.
    pub comment: Option<String>,
}

/// The error returned when an edit cannot be made safely.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot add to `{path}` automatically: {reason}")]
pub struct EditError {
    pub path: String,
    pub reason: &'static str,
}

/// An editor for the text of a manifest. It adds content. Only `replace_flag` overwrites any.
///
/// A `path` argument is a sequence of keys, starting at the top level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Editor {
    text: String,
}

/// The YAML style of a mapping or list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Style {
    /// Flow style, as in `{ a: 1 }`. Holds the byte offset of the opening bracket.
    Flow(usize),
    /// Block style, with one entry per line. Holds the column of the parent key, or `None` at the
    /// top level.
    Block(Option<usize>),
}

impl Editor {
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into() }
    }

    /// Returns the text, including all edits so far.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns whether `path` exists.
    pub fn has(&self, path: &[&str]) -> bool {
        self.tree().is_some_and(|tree| find(&tree, path).is_some())
    }

    /// Returns the keys of the mapping at `path`.
    pub fn keys(&self, path: &[&str]) -> Vec<String> {
        let tree = self.tree();
        let Some(Value::Table(entries)) = tree
            .as_ref()
            .and_then(|tree| Some(&find(tree, path)?.value))
        else {
            return Vec::new();
        };
        let keys = entries.iter().filter_map(|(key, _)| match &key.value {
            Value::Text(text) => Some(text.clone()),
            _ => None,
        });
        keys.collect()
    }

    /// Returns the string at `path`.
    pub fn text_at(&self, path: &[&str]) -> Option<String> {
        match &find(&self.tree()?, path)?.value {
            Value::Text(text) => Some(text.clone()),
            _ => None,
        }
    }

    /// Returns whether the value at `path` is an empty list.
    pub fn is_empty_list(&self, path: &[&str]) -> bool {
        let tree = self.tree();
        let node = tree.as_ref().and_then(|tree| find(tree, path));
        matches!(node.map(|node| &node.value), Some(Value::List(elements)) if elements.is_empty())
    }

    /// Adds a key to the mapping at `path`. `comment` is omitted if the mapping is written in flow
    /// style (`{ ... }`).
    ///
    /// # Errors
    /// Fails if `path` is not a mapping, or if the edit would change existing content.
    pub fn insert(
        &mut self,
        path: &[&str],
        key: &str,
        value: &NewValue,
        comment: &[String],
    ) -> Result<(), EditError> {
        let error = |reason| EditError {
            path: path.join("."),
            reason,
        };
        let tree = self
            .tree()
            .ok_or_else(|| error("the file is not valid YAML"))?;
        let node = find(&tree, path).ok_or_else(|| error("the key does not exist"))?;
        let (entries, empty) = match &node.value {
            Value::Table(entries) => (entries.as_slice(), entries.is_empty()),
            Value::Null => (&[][..], true),
            _ => return Err(error("it is not a mapping")),
        };
        let style = self
            .style(node, path.is_empty())
            .ok_or_else(|| error("it uses an anchor, an alias or a tag"))?;
        let mut text = self.text.clone();
        match style {
            Style::Flow(open) => {
                let close = find_closing_bracket(&text, open)
                    .ok_or_else(|| error("it has an unclosed bracket"))?;
                insert_in_flow(
                    &mut text,
                    open,
                    close,
                    &format!("{key}: {}", value.to_flow()),
                );
            }
            Style::Block(parent) => {
                let column = match entries.first() {
                    Some((first, _)) => self.column(first.span.offset),
                    None => parent.map_or(0, |column| column + 2),
                };
                let from = match parent {
                    Some(_) => node.key.map_or(0, |key| key.offset),
                    None => 0,
                };
                let at = self.end_of_block(from, parent);
                let lines = value.to_block(key, column, comment, self.newline());
                self.insert_lines(&mut text, at, &lines, path.is_empty() && !empty);
            }
        }
        self.commit(text, &tree, path, |editor| {
            editor.has(&[path, &[key]].concat())
        })
    }

    /// Appends an item to the list at `path`.
    ///
    /// # Errors
    /// Fails if `path` is not a list, or if the edit would change existing content.
    pub fn append(&mut self, path: &[&str], element: &str) -> Result<(), EditError> {
        let error = |reason| EditError {
            path: path.join("."),
            reason,
        };
        let tree = self
            .tree()
            .ok_or_else(|| error("the file is not valid YAML"))?;
        let node = find(&tree, path).ok_or_else(|| error("the key does not exist"))?;
        let Value::List(elements) = &node.value else {
            return Err(error("it is not a list"));
        };
        let mut text = self.text.clone();
        match self.style(node, false) {
            Some(Style::Flow(open)) => {
                let close = find_closing_bracket(&text, open)
                    .ok_or_else(|| error("it has an unclosed bracket"))?;
                insert_in_flow(&mut text, open, close, element);
            }
            Some(Style::Block(Some(parent))) => {
                let Some(first) = elements.first() else {
                    return Err(error("it is an empty list without brackets"));
                };
                // Align the new item with the dash of the first one.
                let line = self.text[..first.span.offset]
                    .rfind('\n')
                    .map_or(0, |at| at + 1);
                let dash = self.text[line..].find('-').unwrap_or_default();
                let from = node.key.map_or(0, |key| key.offset);
                let at = self.end_of_list(from, parent, dash);
                let lines = format!("{:dash$}- {element}{}", "", self.newline());
                self.insert_lines(&mut text, at, &lines, false);
            }
            _ => return Err(error("it uses an anchor, an alias or a tag")),
        }
        let count = elements.len();
        self.commit(text, &tree, path, |editor| {
            editor.count(path) == Some(count + 1)
        })
    }

    /// Replaces the boolean at `path`, which only stands in for a `value` that was not known.
    ///
    /// # Errors
    /// Fails if `path` is not a plain boolean.
    pub fn replace_flag(&mut self, path: &[&str], value: &str) -> Result<(), EditError> {
        let span = self.tree().and_then(|tree| {
            let node = find(&tree, path)?;
            // An alias would lead to a value that other keys share.
            let between = self
                .text
                .get(node.key.map(|key| key.offset + key.length)?..node.span.offset)?;
            (matches!(node.value, Value::Flag(..)) && between.trim() == ":").then_some(node.span)
        });
        let span = span.ok_or_else(|| EditError {
            path: path.join("."),
            reason: "it is not a plain boolean",
        })?;
        self.text
            .replace_range(span.offset..span.offset + span.length, value);
        Ok(())
    }

    fn count(&self, path: &[&str]) -> Option<usize> {
        match &find(&self.tree()?, path)?.value {
            Value::List(elements) => Some(elements.len()),
            _ => None,
        }
    }

    /// Appends lines to the end of the file.
    pub fn add_lines(&mut self, lines: &str) {
        if !self.text.is_empty() && !self.text.ends_with('\n') {
            self.text += self.newline();
        }
        self.text += lines;
    }

    /// Replaces the editor's text with `text`. Fails if `text` has lost any old content or does not
    /// contain the new value.
    ///
    /// The new value can be missing if the edit accidentally placed it inside a YAML comment.
    fn commit(
        &mut self,
        text: String,
        before: &Node,
        path: &[&str],
        contains_new_value: impl Fn(&Self) -> bool,
    ) -> Result<(), EditError> {
        let after = Self { text };
        let is_preserved = after.tree().is_some_and(|tree| preserves(&tree, before));
        if !is_preserved || !contains_new_value(&after) {
            return Err(EditError {
                path: path.join("."),
                reason: "its YAML formatting is not supported",
            });
        }
        *self = after;
        Ok(())
    }

    fn tree(&self) -> Option<Node> {
        let source = Source::new(&self.text);
        Node::parse(&source, &self.text).ok()
    }

    fn newline(&self) -> &'static str {
        if self.text.contains("\r\n") {
            "\r\n"
        } else {
            "\n"
        }
    }

    /// Returns the zero-based column of a byte offset, in characters.
    fn column(&self, offset: usize) -> usize {
        let line = self.text[..offset].rfind('\n').map_or(0, |at| at + 1);
        self.text[line..offset].chars().count()
    }

    /// Returns the style of `node`, from the first character after its key's colon. Returns `None`
    /// if something else is on that line, such as an anchor, an alias or a tag.
    fn style(&self, node: &Node, root: bool) -> Option<Style> {
        if root {
            let flow = self.text[node.span.offset.min(self.text.len())..].starts_with('{');
            return Some(if flow {
                Style::Flow(node.span.offset)
            } else {
                Style::Block(None)
            });
        }
        let key = node.key?;
        let key_end = key.offset + key.length;
        let colon = key_end + self.text[key_end..].find(':')?;
        let rest = &self.text[colon + 1..];
        let spaces = rest.len() - rest.trim_start_matches([' ', '\t']).len();
        match rest[spaces..].chars().next() {
            Some('{' | '[') => Some(Style::Flow(colon + 1 + spaces)),
            None | Some('\n' | '\r' | '#') => Some(Style::Block(Some(self.column(key.offset)))),
            Some(_) => None,
        }
    }

    /// Returns the offset at which a block mapping ends. `from` and `parent` are the offset and
    /// column of its parent key.
    fn end_of_block(&self, from: usize, parent: Option<usize>) -> usize {
        // In YAML, a line that consists of `...` marks the end of the content.
        self.end_of(from, parent.is_some(), |column, line| match parent {
            Some(parent) => column > parent,
            None => column > 0 || line != "...",
        })
    }

    /// Returns the offset at which a block list ends. YAML allows the dashes to be in the same
    /// column as the list's key.
    fn end_of_list(&self, from: usize, parent: usize, dash: usize) -> usize {
        self.end_of(from, true, |column, line| {
            column > parent || (column == dash && line.starts_with('-'))
        })
    }

    /// Returns the offset after the last line of the block that starts at `from`. `is_inside` gets
    /// the indentation and the trimmed text of each line. Trailing blank lines and comments are
    /// left out.
    fn end_of(
        &self,
        from: usize,
        skip_first_line: bool,
        is_inside: impl Fn(usize, &str) -> bool,
    ) -> usize {
        let mut at = from;
        if skip_first_line {
            at += self.text[from..]
                .find('\n')
                .map_or(self.text.len() - from, |end| end + 1);
        }
        let mut end = at;
        for line in self.text[at..].split_inclusive('\n') {
            at += line.len();
            let content = line.trim();
            let column = line.len() - line.trim_start_matches(' ').len();
            if content.is_empty() || content.starts_with('#') {
                continue;
            }
            if !is_inside(column, content) {
                break;
            }
            end = at;
        }
        end
    }

    fn insert_lines(&self, text: &mut String, at: usize, lines: &str, add_blank_line: bool) {
        let newline = self.newline();
        let mut insertion = String::new();
        if at > 0 && !text[..at].ends_with('\n') {
            insertion += newline;
        }
        if add_blank_line {
            insertion += newline;
        }
        insertion += lines;
        text.insert_str(at, &insertion);
    }
}

impl NewValue {
    fn to_flow(&self) -> String {
        match self {
            Self::Line(line) => line.clone(),
            Self::Table(entries) => {
                let entries: Vec<String> = entries
                    .iter()
                    .map(|entry| format!("{}: {}", entry.key, entry.value))
                    .collect();
                format!("{{ {} }}", entries.join(", "))
            }
        }
    }

    fn to_block(&self, key: &str, column: usize, comment: &[String], newline: &str) -> String {
        let mut lines = String::new();
        // Below the top level, a single comment goes at the end of a one-line value.
        if let (Self::Line(line), [comment], true) = (self, comment, column > 0) {
            let _ = write!(lines, "{:column$}{key}: {line} # {comment}{newline}", "");
            return lines;
        }
        for comment in comment {
            let _ = write!(lines, "{:column$}# {comment}{newline}", "");
        }
        match self {
            Self::Line(line) => {
                let _ = write!(lines, "{:column$}{key}: {line}{newline}", "");
            }
            Self::Table(entries) => {
                let _ = write!(lines, "{:column$}{key}:{newline}", "");
                for entry in entries {
                    let inner = column + 2;
                    let _ = write!(lines, "{:inner$}{}: {}", "", entry.key, entry.value);
                    if let Some(comment) = &entry.comment {
                        let _ = write!(lines, " # {comment}");
                    }
                    lines += newline;
                }
            }
        }
        lines
    }
}

fn find<'n>(tree: &'n Node, path: &[&str]) -> Option<&'n Node> {
    path.iter().try_fold(tree, |node, key| match &node.value {
        Value::Table(entries) => {
            let is_key = |name: &Node| matches!(&name.value, Value::Text(text) if text == key);
            let found = entries.iter().find(|(name, _)| is_key(name));
            found.map(|(_, value)| value)
        }
        _ => None,
    })
}

/// Returns whether `after` contains everything in `before`, in the same order.
fn preserves(after: &Node, before: &Node) -> bool {
    match (&after.value, &before.value) {
        (Value::Table(after), Value::Table(before)) => {
            let mut rest = after.iter();
            before.iter().all(|(key, value)| {
                rest.any(|(found, current)| is_same_scalar(found, key) && preserves(current, value))
            })
        }
        (Value::List(after), Value::List(before)) => {
            after.len() >= before.len()
                && after
                    .iter()
                    .zip(before)
                    .all(|(after, before)| preserves(after, before))
        }
        (_, Value::Null) => true,
        _ => is_same_scalar(after, before),
    }
}

fn is_same_scalar(one: &Node, other: &Node) -> bool {
    match (&one.value, &other.value) {
        (Value::Null, Value::Null) => true,
        (Value::Flag(one, _), Value::Flag(other, _)) => one == other,
        (Value::Number(one), Value::Number(other)) | (Value::Text(one), Value::Text(other)) => {
            one == other
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests;
