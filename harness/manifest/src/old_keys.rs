//! Keeps manifests working after a key is renamed. The renamed keys are listed in
//! [`MANIFEST_KEYS`].
//!
//! Old key names are replaced in the YAML tree right after parsing, so the code that reads each
//! section only sees the current names.

use std::path::Path;

use rehearsal_core::renamed::{self, MANIFEST_KEYS, Rename};

use crate::yaml::node::{Node, Value};
use crate::yaml::source::{Source, SourceLocation, Span};

/// The `scope` argument of [`upgrade`] for a manifest file.
pub(crate) const MANIFEST: &[&str] = &[];
/// The scope of a mutants file, which has the same format as `mutants.named`.
pub(crate) const MUTANTS_FILE: &[&str] = &["mutants", "named"];

/// One use of an old key name or placeholder name.
pub(crate) struct OldKey {
    pub(crate) rename: &'static Rename,
    pub(crate) span: Span,
    /// The span of the new name, if the same mapping uses both names.
    pub(crate) conflict: Option<Span>,
}

impl OldKey {
    /// Formats the "renamed" warning, starting with the key's location.
    pub(crate) fn warning(&self, path: &Path, source: &Source<'_>) -> String {
        let SourceLocation { line, column, .. } =
            source.locate(source.narrow(self.span, self.rename.old));
        let warning = renamed::warning(self.rename.old, self.rename.new);
        format!("{}:{line}:{column}: {warning}", path.display())
    }
}

/// Replaces old key names with new ones in a parsed file, and returns the replaced keys in file
/// order. If a mapping uses both the old and the new name of a key, the entry with the old name is
/// removed.
///
/// `scope` says which part of a manifest the file corresponds to. For example, a mutants file
/// corresponds to `mutants.named`.
pub(crate) fn upgrade(root: &mut Node, scope: &[&str]) -> Vec<OldKey> {
    let mut found = Vec::new();
    visit(root, scope, &mut found);
    // A YAML alias can make the same key appear at several paths, so remove duplicates.
    found.sort_by_key(|key| (key.span, key.rename.old, key.conflict.is_none()));
    found.dedup_by_key(|key| (key.span, key.rename.old));
    found
}

fn visit(node: &mut Node, path: &[&str], found: &mut Vec<OldKey>) {
    for rename in MANIFEST_KEYS.iter().filter(|it| is_in_scope(it, path)) {
        match &mut node.value {
            Value::Table(entries) => found.extend(rename_key(entries, rename)),
            Value::Text(text) if is_placeholder(rename) && text.contains(rename.old) => {
                *text = text.replace(rename.old, rename.new);
                found.push(OldKey {
                    rename,
                    span: node.span,
                    conflict: None,
                });
            }
            _ => {}
        }
    }
    if let Value::Table(entries) = &mut node.value {
        for (key, value) in entries {
            if let Value::Text(name) | Value::Number(name) | Value::Flag(_, name) = &key.value {
                visit(value, &[path, &[name.as_str()]].concat(), found);
            }
        }
    }
}

fn rename_key(entries: &mut Vec<(Node, Node)>, rename: &'static Rename) -> Vec<OldKey> {
    let is_named = |key: &Node, name| matches!(&key.value, Value::Text(text) if text == name);
    let new_entry = entries.iter().find(|(key, _)| is_named(key, rename.new));
    let conflict = new_entry.map(|(key, _)| key.span);
    let mut found = Vec::new();
    entries.retain_mut(|(key, _)| {
        if !is_named(key, rename.old) {
            return true;
        }
        key.value = Value::Text(rename.new.to_owned());
        found.push(OldKey {
            rename,
            span: key.span,
            conflict,
        });
        conflict.is_none()
    });
    found
}

fn is_in_scope(rename: &Rename, path: &[&str]) -> bool {
    let scope = || rename.scope.split_terminator('.');
    let mut pairs = scope().zip(path);
    scope().count() == path.len() && pairs.all(|(part, key)| part == "*" || part == *key)
}

fn is_placeholder(rename: &Rename) -> bool {
    rename.old.starts_with("${")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::keys::{Keys, ValueType};
    use crate::manifest::RootKeys;
    use crate::{Editor, Manifest, ManifestErrorKind, NewValue};

    /// A valid manifest that uses the new name of every renamed key.
    const CURRENT: &str = include_str!("old_keys/current.yaml");

    fn parse(text: &str) -> Result<Manifest, crate::ManifestError> {
        Manifest::parse(Path::new("rehearsal.yaml"), text)
    }

    fn load(path: &Path, text: &str) -> Manifest {
        Manifest::parse(path, text).unwrap_or_else(|error| panic!("{}", error.to_plain_text()))
    }

    fn rename_warnings(manifest: &Manifest) -> Vec<&String> {
        manifest.rename_warnings.iter().collect()
    }

    /// Returns the location of `rename.new` in [`CURRENT`].
    fn locate(rename: &Rename) -> SourceLocation {
        fn search(node: &Node, path: &[&str], rename: &Rename) -> Option<Span> {
            let in_scope = is_in_scope(rename, path);
            let Value::Table(entries) = &node.value else {
                return in_scope.then_some(node.span);
            };
            entries.iter().find_map(|(key, value)| match &key.value {
                Value::Text(name) if in_scope && name == rename.new => Some(key.span),
                Value::Text(name) => search(value, &[path, &[name.as_str()]].concat(), rename),
                _ => None,
            })
        }
        let source = Source::new(CURRENT);
        let root = Node::parse(&source, CURRENT).unwrap();
        let span = search(&root, &[], rename).unwrap_or_else(|| panic!("add {rename:?}"));
        source.locate(source.narrow(span, rename.new))
    }

    fn replace(span: Span, replacement: &str) -> String {
        let mut text = CURRENT.to_owned();
        text.replace_range(span.offset..span.offset + span.length, replacement);
        text
    }

    /// Returns the debug output of a manifest without the parts that depend on its source text.
    fn contents(mut manifest: Manifest) -> String {
        manifest.warnings.clear();
        manifest.rename_warnings.clear();
        let debug = format!("{manifest:?}");
        debug.split_once(" queries: [").unwrap().0.to_owned()
    }

    /// Returns the types that are declared for the key `part`, or for the values of a map if `part`
    /// is `*`.
    fn children(shape: &'static ValueType, part: &str) -> Vec<&'static ValueType> {
        let find = |keys: &Keys| keys.entries.iter().find(|key| key.name == part);
        match shape {
            ValueType::Table(keys) => find(keys).map(|key| &key.shape).into_iter().collect(),
            ValueType::Map(value) if part == "*" => vec![value],
            ValueType::AnyOf(shapes) => shapes.iter().flat_map(|it| children(it, part)).collect(),
            _ => Vec::new(),
        }
    }

    #[test]
    fn every_old_spelling_works_and_warns_once() {
        let current = load(Path::new("rehearsal.yaml"), CURRENT);
        assert!(rename_warnings(&current).is_empty());
        for rename in MANIFEST_KEYS {
            let SourceLocation { line, column, span } = locate(rename);
            let manifest = load(Path::new("rehearsal.yaml"), &replace(span, rename.old));
            let warning = renamed::warning(rename.old, rename.new);
            let expected = format!("rehearsal.yaml:{line}:{column}: {warning}");
            assert_eq!(rename_warnings(&manifest), [&expected]);
            assert_eq!(contents(manifest), contents(current.clone()), "{rename:?}");
        }
    }

    #[test]
    fn rejects_both_spellings_of_a_key() {
        for rename in MANIFEST_KEYS.iter().filter(|it| !is_placeholder(it)) {
            let SourceLocation { column, span, .. } = locate(rename);
            let indent = " ".repeat(column - 1);
            let both = format!("{}: 1\n{indent}{}", rename.old, rename.new);
            let error = parse(&replace(span, &both)).unwrap_err();
            assert!(
                matches!(error.problems(), [only] if matches!(only.kind, ManifestErrorKind::BothSpellings { .. })),
                "{}",
                error.to_plain_text()
            );
        }
    }

    #[test]
    fn only_new_spellings_are_declared() {
        const ROOT: &ValueType = &ValueType::Table(RootKeys::ALL);
        for rename in MANIFEST_KEYS.iter().filter(|it| !is_placeholder(it)) {
            let is_declared = |name| {
                let path = rename.scope.split_terminator('.').chain([name]);
                let shapes = path.fold(vec![ROOT], |shapes, part| {
                    shapes.iter().flat_map(|it| children(it, part)).collect()
                });
                !shapes.is_empty()
            };
            assert!(is_declared(rename.new), "{rename:?}");
            assert!(!is_declared(rename.old), "{rename:?}");
        }
    }

    fn old_name(scope: &str, new: &str) -> &'static str {
        let mut renames = MANIFEST_KEYS.iter();
        let rename = renames.find(|it| it.scope == scope && it.new == new);
        rename.unwrap().old
    }

    #[test]
    fn upgrades_included_files() {
        let directory = tempfile::tempdir().unwrap();
        let write = |name, text: String| fs::write(directory.path().join(name), text).unwrap();
        let path = directory.path().join("rehearsal.yaml");
        let description = old_name("mutants.named.*", "description");
        let text = CURRENT.replace("  named:", "  file: mutants.yaml\n  named:");
        write("mutants.yaml", format!("late: {{ {description}: Late. }}"));

        let manifest = load(&path, &text);
        let warnings = rename_warnings(&manifest);
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        assert!(warnings[0].contains("mutants.yaml:1:9: "), "{warnings:?}");
        let mutants = manifest.all_mutants().unwrap();
        assert_eq!(mutants["late"].description.as_deref(), Some("Late."));

        let both = format!("late: {{ {description}: a, description: b }}");
        write("mutants.yaml", both);
        assert!(manifest.all_mutants().is_err());
    }

    #[test]
    fn editor_adds_to_an_old_key() {
        let old = old_name("messages", "correlate");
        let mut editor = Editor::new(format!("messages:\n  {old}:\n    a: 1\n"));
        let path = ["messages", "correlate"];
        assert!(editor.has(&path));
        let value = NewValue::Line("2".to_owned());
        editor.insert(&path, "b", &value, &[]).unwrap();
        let expected = format!("messages:\n  {old}:\n    a: 1\n    b: 2\n");
        assert_eq!(editor.text(), expected);
    }

    #[test]
    fn repository_has_no_old_spellings() {
        fn check(path: &Path) {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if path.is_dir() && !path.is_symlink() {
                if !name.starts_with('.') && !["target", "reports"].contains(&&*name) {
                    let entries = fs::read_dir(path).into_iter().flatten().flatten();
                    entries.for_each(|entry| check(&entry.path()));
                }
            } else if name.ends_with(".yaml") {
                let text = fs::read_to_string(path).unwrap();
                let source = Source::new(&text);
                // Some fixtures are malformed on purpose.
                let Ok(mut root) = Node::parse(&source, &text) else {
                    return;
                };
                let scopes: &[_] = match &root.value {
                    Value::Table(_) if text.contains("version:") => &[MANIFEST],
                    _ => &[MANIFEST, MUTANTS_FILE],
                };
                if let Some(old) = scopes.iter().flat_map(|it| upgrade(&mut root, it)).next() {
                    panic!("{}", old.warning(path, &source));
                }
            }
        }
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        for directory in ["rehearsal.yaml", "examples", "harness", "system"] {
            check(&root.join(directory));
        }
    }
}
