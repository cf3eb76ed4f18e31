//! Reads a YAML mapping that has a fixed set of keys.
//!
//! A method that takes a `Context` reports its errors there, so that one pass finds all of them.
//! Its `None` means "invalid, and already reported". An absent optional key gives its default or
//! `Some(None)`.

use std::time::Duration;

use indexmap::IndexMap;
use rehearsal_core::duration::{DurationError, parse_nonzero};

use super::context::Context;
use super::value::{child_path, json_path, mapping, number, text, wrong_type};
use crate::error::problem::{Expected, ManifestErrorKind};
use crate::keys::Keys;
use crate::values::json_path::PathStep;
use crate::yaml::node::{Node, Value};
use crate::yaml::source::Span;

/// A YAML mapping whose keys are declared with `keys!`.
pub(crate) struct Table<'n> {
    /// The path of this mapping as shown in error messages, including the backticks: ``
    /// `processes.worker` ``.
    pub(crate) title: String,
    /// The span to highlight if a key is missing.
    pub(crate) anchor: Span,
    keys: &'static Keys,
    entries: IndexMap<&'n str, &'n Node>,
}

impl<'n> Table<'n> {
    /// Reads a mapping and reports unknown and duplicate keys.
    pub(crate) fn read(
        cx: &mut Context<'n>,
        node: &'n Node,
        keys: &'static Keys,
        title: impl Into<String>,
    ) -> Option<Self> {
        let title = title.into();
        let mut entries = IndexMap::new();
        let mut misspelled = Vec::new();
        for (name, key, value) in mapping(cx, node, &title)? {
            if keys.names.contains(&name) {
                entries.insert(name, value);
                continue;
            }
            let nearest = keys.suggest(name);
            misspelled.extend(nearest.map(|nearest| (nearest, value)));
            let kind = ManifestErrorKind::UnknownKey {
                key: name.to_owned(),
                table: title.clone(),
                nearest: nearest.map(str::to_owned),
                known: keys.names,
            };
            cx.report(key, kind);
        }
        // Treat a misspelled key as the key that was probably meant. Otherwise, the same typo could
        // also cause a "missing key" error.
        for (name, value) in misspelled {
            entries.entry(name).or_insert(value);
        }
        Some(Self {
            title,
            anchor: node.anchor(),
            keys,
            entries,
        })
    }

    pub(crate) fn get(&self, key: &'static str) -> Option<&'n Node> {
        self.entries.get(self.keys.key(key).name).copied()
    }

    /// Returns the value of a required key, and reports an error if it is missing.
    pub(crate) fn require(&self, cx: &mut Context<'n>, key: &'static str) -> Option<&'n Node> {
        let found = self.get(key);
        if found.is_none() {
            cx.report(
                self.anchor,
                ManifestErrorKind::MissingKey {
                    key,
                    table: self.title.clone(),
                },
            );
        }
        found
    }

    /// Reads a required key with `read`.
    pub(crate) fn required<T>(
        &self,
        cx: &mut Context<'n>,
        key: &'static str,
        read: impl FnOnce(&mut Context<'n>, &'n Node) -> Option<T>,
    ) -> Option<T> {
        let node = self.require(cx, key)?;
        read(cx, node)
    }

    /// Reads an optional key with `read`. Returns `T::default()` if the key is absent.
    pub(crate) fn optional<T: Default>(
        &self,
        cx: &mut Context<'n>,
        key: &'static str,
        read: impl FnOnce(&mut Context<'n>, &'n Node) -> Option<T>,
    ) -> Option<T> {
        match self.get(key) {
            None => Some(T::default()),
            Some(node) => read(cx, node),
        }
    }

    /// Like [`Self::optional`], but also passes the key's path to `read`.
    pub(crate) fn or_default<T: Default>(
        &self,
        cx: &mut Context<'n>,
        key: &'static str,
        read: impl FnOnce(&mut Context<'n>, &'n Node, &str) -> Option<T>,
    ) -> Option<T> {
        self.optional(cx, key, |cx, node| read(cx, node, &self.key_path(key)))
    }

    /// Like [`Self::or_default`], but returns `Some(None)` if the key is absent.
    #[expect(clippy::option_option, reason = "`None` means invalid")]
    pub(crate) fn if_set<T>(
        &self,
        cx: &mut Context<'n>,
        key: &'static str,
        read: impl FnOnce(&mut Context<'n>, &'n Node, &str) -> Option<T>,
    ) -> Option<Option<T>> {
        self.or_default(cx, key, |cx, node, path| read(cx, node, path).map(Some))
    }

    /// Returns the keys and spans of the mapping under `key`. The result is empty if the value is
    /// not a mapping.
    pub(crate) fn keys_of(&self, key: &'static str) -> Vec<(&'n str, Span)> {
        let entries = match self.get(key).map(|node| &node.value) {
            Some(Value::Table(entries)) => entries.as_slice(),
            _ => &[],
        };
        let named = entries.iter().filter_map(|(key, _)| match &key.value {
            Value::Text(name) => Some((name.as_str(), key.span)),
            _ => None,
        });
        named.collect()
    }

    /// Returns the path of one of this mapping's keys, as shown in error messages.
    pub(crate) fn key_path(&self, key: &str) -> String {
        child_path(&self.title, key)
    }

    /// Returns the name and value of whichever of `keys` is set. Reports an error unless exactly
    /// one of them is set.
    pub(crate) fn exactly_one(
        &self,
        cx: &mut Context<'n>,
        keys: &[&'static str],
    ) -> Option<(&'static str, &'n Node)> {
        let mut present = keys.iter().filter_map(|&key| Some((key, self.get(key)?)));
        let Some(first) = present.next() else {
            let keys = keys.to_vec();
            let table = self.title.clone();
            return cx.fail(self.anchor, ManifestErrorKind::MissingOneOf { keys, table });
        };
        if let Some(second) = present.next() {
            let table = self.title.clone();
            let kind = ManifestErrorKind::ConflictingKeys {
                first: first.0,
                second: second.0,
                table,
            };
            cx.report_conflict(second.1.anchor(), first.1.anchor(), kind);
            return None;
        }
        Some(first)
    }

    /// Reports an error for each of `keys` that is set. `applies_to` completes the hint "it only
    /// applies to …".
    pub(crate) fn reject(
        &self,
        cx: &mut Context<'n>,
        keys: &[&'static str],
        applies_to: &'static str,
    ) {
        for &key in keys {
            if let Some(node) = self.get(key) {
                let table = self.title.clone();
                cx.report(
                    node.anchor(),
                    ManifestErrorKind::KeyNotAllowed {
                        key,
                        table,
                        applies_to,
                    },
                );
            }
        }
    }

    /// Reads a required string.
    pub(crate) fn require_text(
        &self,
        cx: &mut Context<'n>,
        key: &'static str,
    ) -> Option<(&'n str, Span)> {
        let node = self.require(cx, key)?;
        Some((text(cx, node, &self.key_path(key))?, node.span))
    }

    /// Reads an optional string. Returns `None` if it is invalid, and `Some(None)` if it is absent.
    #[expect(
        clippy::option_option,
        reason = "distinguishes an invalid key from an absent one"
    )]
    pub(crate) fn text(
        &self,
        cx: &mut Context<'n>,
        key: &'static str,
    ) -> Option<Option<(&'n str, Span)>> {
        match self.get(key) {
            None => Some(None),
            Some(node) => Some(Some((text(cx, node, &self.key_path(key))?, node.span))),
        }
    }

    /// Returns the keywords that are valid values of `key`, as declared in `keys!`.
    pub(crate) fn words(&self, key: &'static str) -> Vec<&'static str> {
        self.keys.key(key).shape.words()
    }

    /// Reads a boolean. If the key is absent, returns the default declared in `keys!`.
    pub(crate) fn flag(&self, cx: &mut Context<'n>, key: &'static str) -> Option<bool> {
        let default = self.keys.key(key).default_literal().parse();
        self.flag_or(cx, key, default.expect("the default is a boolean"))
    }

    /// Reads a boolean. If the key is absent, returns `default`.
    pub(crate) fn flag_or(
        &self,
        cx: &mut Context<'n>,
        key: &'static str,
        default: bool,
    ) -> Option<bool> {
        let Some(node) = self.get(key) else {
            return Some(default);
        };
        match node.value {
            Value::Flag(flag, _) => Some(flag),
            _ => wrong_type(cx, node, self.key_path(key), Expected::Boolean),
        }
    }

    /// Reads an integer from `min` to `max`. If the key is absent, returns the default declared in
    /// `keys!`.
    pub(crate) fn number(
        &self,
        cx: &mut Context<'n>,
        key: &'static str,

        (min, max): (u64, u64),
    ) -> Option<u64> {
        let Some(node) = self.get(key) else {
            let default = self.keys.key(key).default_literal().parse();
            return Some(default.expect("the default is an integer"));
        };
        number(cx, node, self.key_path(key), (min, max))
    }

    /// Reads a duration. If the key is absent, returns the default declared in `keys!`.
    pub(crate) fn duration(&self, cx: &mut Context<'n>, key: &'static str) -> Option<Duration> {
        let Some(node) = self.get(key) else {
            return Some(self.keys.key(key).default_duration());
        };
        duration(cx, node, self.key_path(key))
    }

    /// Reads a required JSON path.
    pub(crate) fn require_json_path(
        &self,
        cx: &mut Context<'n>,
        key: &'static str,
    ) -> Option<Vec<PathStep>> {
        let (written, span) = self.require_text(cx, key)?;
        json_path(cx, span, written)
    }
}

/// Reads a duration that is not zero.
pub(crate) fn duration<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    key_path: String,
) -> Option<Duration> {
    let (Value::Text(written) | Value::Number(written)) = &node.value else {
        return wrong_type(cx, node, key_path, "a duration such as `2s`");
    };
    match parse_nonzero(written) {
        Ok(duration) => Some(duration),
        Err(error) => {
            // A YAML number lacks a unit. Report that even for `1_0` or `0x10`, where
            // `parse_nonzero` may give another error.
            let number = matches!(node.value, Value::Number(_));
            let error = if number { DurationError::NoUnit } else { error };
            let kind = ManifestErrorKind::Duration {
                written: written.clone(),
                error,
            };
            cx.fail(node.span, kind)
        }
    }
}
