//! Finds the functions of Python and Ruby files with tree-sitter.

use std::collections::BTreeMap;
use std::ops::Range;

use tree_sitter::{Language, Node, Parser};

use super::{Function, Outline};
use crate::short_digest;

/// The kinds of node in a grammar that matter here.
struct Grammar {
    language: Language,
    functions: &'static [&'static str],
    /// Whether a function has a docstring, and is a generator if it yields.
    has_visible_parts: bool,
}

impl Grammar {
    fn of(extension: &str) -> Option<Self> {
        Some(match extension {
            "py" => Self {
                language: tree_sitter_python::LANGUAGE.into(),
                functions: &["function_definition"],
                has_visible_parts: true,
            },
            "rb" => Self {
                language: tree_sitter_ruby::LANGUAGE.into(),
                functions: &["method", "singleton_method"],
                has_visible_parts: false,
            },
            _ => return None,
        })
    }
}

pub(super) fn parse(extension: &str, source: &[u8]) -> Option<Outline> {
    let grammar = Grammar::of(extension)?;
    let mut parser = Parser::new();
    parser.set_language(&grammar.language).ok()?;
    let tree = parser.parse(source, None)?;
    let root = Some(tree.root_node()).filter(|root| !root.has_error())?;
    let mut functions = BTreeMap::new();
    let mut statements = Vec::new();
    let mut has_code = false;
    for node in root.children(&mut root.walk()) {
        let is_comment = node.kind() == "comment";
        has_code |= !is_comment;
        // The first comments can set the encoding, or freeze Ruby's strings.
        if !is_comment || !has_code {
            statements.push(cut_bodies(&grammar, node, source, &mut functions));
        }
    }
    Some(Outline {
        top: short_digest(statements.join(&0)),
        functions,
    })
}

/// Returns the text of `statement` without the bodies of its functions, and adds those to `functions`.
fn cut_bodies(
    grammar: &Grammar,
    statement: Node<'_>,
    source: &[u8],
    functions: &mut BTreeMap<String, Function>,
) -> Vec<u8> {
    let mut text = Vec::new();
    let mut copied = statement.start_byte();
    let mut pending = vec![statement];
    while let Some(node) = pending.pop() {
        let Some(body) = body_of(grammar, node) else {
            let children: Vec<_> = node.children(&mut node.walk()).collect();
            pending.extend(children.into_iter().rev());
            continue;
        };
        let name = node.child_by_field_name("name");
        let name = name.and_then(|name| name.utf8_text(source).ok());
        let mut keys = (1..).map(|number| format!("{}#{number}", name.unwrap_or_default()));
        let key = keys.find(|key| !functions.contains_key(key));
        let decorated = node.parent();
        let decorated = decorated.filter(|parent| parent.kind() == "decorated_definition");
        let first_line = decorated.unwrap_or(node).start_position().row + 1;
        text.extend(&source[copied..body.start]);
        text.extend(visible_parts(grammar, node, source));
        copied = body.end;
        let function = Function {
            lines: first_line..=node.end_position().row + 1,
            body: short_digest(&source[body]),
        };
        functions.insert(key.expect("the numbers never end"), function);
    }
    text.extend(&source[copied..statement.end_byte()]);
    text
}

/// Returns the docstring of `function`, and a mark if it is a generator.
fn visible_parts(grammar: &Grammar, function: Node<'_>, source: &[u8]) -> Vec<u8> {
    let body = function.child_by_field_name("body");
    let Some(body) = body.filter(|_| grammar.has_visible_parts) else {
        return Vec::new();
    };
    let docstring = first_child(&body).filter(|statement| {
        let wrappers = [
            "expression_statement",
            "parenthesized_expression",
            "concatenated_string",
        ];
        let mut start = std::iter::successors(Some(*statement), first_child);
        let value = start.find(|node| !wrappers.contains(&node.kind()));
        value.is_some_and(|node| node.kind() == "string")
    });
    let mut parts = docstring.map_or_default(|node| source[node.byte_range()].to_vec());
    let mut pending = vec![body];
    while let Some(node) = pending.pop() {
        if node.kind() == "yield" {
            parts.extend(b"yield");
            break;
        }
        if !grammar.functions.contains(&node.kind()) {
            pending.extend(node.named_children(&mut node.walk()));
        }
    }
    parts
}

fn first_child<'t>(node: &Node<'t>) -> Option<Node<'t>> {
    let mut cursor = node.walk();
    let mut children = node.named_children(&mut cursor);
    children.find(|child| child.kind() != "comment")
}

/// Returns the bytes after the signature, if `node` is a function.
fn body_of(grammar: &Grammar, node: Node<'_>) -> Option<Range<usize>> {
    let body = node.child_by_field_name("body");
    let body = body.filter(|_| grammar.functions.contains(&node.kind()))?;
    // A comment on the first line of a body precedes its node.
    let mut earlier = std::iter::successors(body.prev_sibling(), Node::prev_sibling);
    let signature = earlier.find(|sibling| sibling.kind() != "comment")?;
    Some(signature.end_byte()..node.end_byte())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PYTHON: &str = "\
import mail
LIMIT = 3

@task(retries=1)
def charge(order):
    # First
    def inner():
        return 1
    return inner()

class Order:
    def save(self):
        return 2

def helper(count=1):
    return 3
";

    fn changes_top(extension: &str, source: &str, old: &str, new: &str) -> bool {
        assert!(source.contains(old), "{old}");
        let [before, after] = [source, &source.replace(old, new)]
            .map(|text| Outline::parse(extension, text.as_bytes()).unwrap());
        before.top != after.top
    }

    #[test]
    fn the_top_level_of_python_is_all_that_runs_at_the_import() {
        let new_function = |text: &str| format!("{text}:\n    pass\n\nclass Order");
        for (old, new, is_changed) in [
            ("return 1", "return 10\n\n        # More", false),
            ("# First", "# Second", false),
            ("return 2", "return 20", false),
            ("LIMIT = 3\n", "LIMIT = 3\n\n# Why\n", false),
            ("class Order", &new_function("def on_error()"), true),
            ("return 1", "yield 1", false),
            ("return 3", "log('three')", false),
            ("return 3", "yield 3", true),
            ("# First", "# First\n    'Charges once.'", true),
            ("LIMIT = 3", "LIMIT = 4", true),
            ("import mail", "# coding: latin-1\nimport mail", true),
            ("retries=1", "retries=2", true),
            ("def charge(order)", "def charge(order, force)", true),
            (
                "return 2",
                "return 2\n    def delete(self):\n        pass",
                true,
            ),
            ("return 2", "return 2\n    strict = True", true),
            ("return 3", "return 3\nLIMIT = 5", true),
        ] {
            assert_eq!(changes_top("py", PYTHON, old, new), is_changed, "{new}");
        }
    }

    #[test]
    fn a_line_belongs_to_the_outermost_function_with_its_decorators() {
        let outline = Outline::parse("py", PYTHON.as_bytes()).unwrap();
        let at = |line| {
            let lines = [line].into();
            let keys = outline.functions_at(&lines).map(|(key, _)| key.clone());
            keys.collect::<Vec<_>>().join(" ")
        };
        assert_eq!(
            [4, 7, 11, 12].map(at),
            ["charge#1", "charge#1", "", "save#1"]
        );
    }

    #[test]
    fn ruby_has_methods() {
        let source = "class Job\n  retry_on Timeout\n  def perform(id)\n    charge(id)\n  rescue Error\n    raise\n  end\nend\n";
        for (old, new, is_changed) in [
            ("charge(id)", "refund(id)", false),
            ("raise", "nil", false),
            ("Timeout", "Error", true),
            ("end\nend\n", "end\nend\ndef charge\n  1\nend\n", true),
        ] {
            assert_eq!(changes_top("rb", source, old, new), is_changed, "{new}");
        }
    }

    #[test]
    fn a_syntax_error_has_no_outline() {
        assert!(Outline::parse("py", b"def charge():\n    return (1\n").is_none());
    }
}
