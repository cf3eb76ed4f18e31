//! Generates the manifest reference page and the JSON Schema from the `keys!` declarations.

mod page;
mod schema;

pub use self::page::reference_page;
pub use self::schema::schema;

use std::collections::BTreeMap;

use crate::keys::{Keys, ValueType};
use crate::manifest::RootKeys;

/// Returns every `keys!` declaration in the manifest format, by name.
fn tables() -> BTreeMap<&'static str, &'static Keys> {
    let mut tables = BTreeMap::new();
    let mut pending = vec![&ValueType::Table(RootKeys::ALL)];
    while let Some(shape) = pending.pop() {
        match *shape {
            ValueType::List(item) | ValueType::Map(item) => pending.push(item),
            ValueType::AnyOf(shapes) => pending.extend(shapes),
            ValueType::Table(table) => {
                tables.insert(table.table, table);
                pending.extend(table.entries.iter().map(|key| &key.shape));
            }
            _ => {}
        }
    }
    tables
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::keys::DefaultValue;

    /// Compares a file in `docs/` with its generated text, or rewrites it if `UPDATE_DOCS` is set.
    fn assert_up_to_date(name: &str, generated: &str) {
        let path = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../docs")
            .join(name);
        if std::env::var_os("UPDATE_DOCS").is_some() {
            std::fs::write(&path, generated).unwrap();
        }
        assert!(
            std::fs::read_to_string(&path).unwrap() == generated,
            "docs/{name} is stale; run `UPDATE_DOCS=1 cargo test -p rehearsal-manifest`"
        );
    }

    #[test]
    fn page_is_up_to_date() {
        assert_up_to_date("reference/manifest.md", &page::render());
    }

    #[test]
    fn schema_is_up_to_date() {
        let schema = serde_json::to_string_pretty(&schema()).unwrap() + "\n";
        assert_up_to_date("manifest.schema.json", &schema);
    }

    #[test]
    fn literal_defaults_match_their_types() {
        for key in tables().values().flat_map(|table| table.entries) {
            let DefaultValue::Literal(value) = key.default else {
                continue;
            };
            let matches = match key.shape {
                ValueType::Flag | ValueType::AnyOf([ValueType::Flag, ..]) => {
                    value.parse::<bool>().is_ok()
                }
                ValueType::Integer => value.parse::<u64>().is_ok(),
                ValueType::Duration => !key.default_duration().is_zero(),
                ValueType::Text | ValueType::Scalar => true,
                _ => key.shape.words().contains(&value),
            };
            assert!(matches, "{}", key.name);
        }
    }
}
