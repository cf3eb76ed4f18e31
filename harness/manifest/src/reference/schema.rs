//! Generates the JSON Schema that text editors use to validate a manifest.

use serde_json::{Map, Value, json};

use super::tables;
use crate::keys::{DefaultValue, Key, Keys, ValueType};
use crate::manifest::RootKeys;
use crate::protocol::{self, Protocol};

const DURATION_PATTERN: &str = r"^\s*[0-9.]+ *(ms|s|m|h|(millisecond|second|minute|hour)s?)\s*$";

/// Returns the JSON Schema of a manifest.
pub fn schema() -> Value {
    let definitions: Map<String, Value> = tables()
        .into_values()
        .map(|keys| (definition_name(keys), table(keys)))
        .collect();
    let mut schema = table(RootKeys::ALL);
    schema["$schema"] = json!("http://json-schema.org/draft-07/schema#");
    schema["title"] = json!("rehearsal manifest");
    schema["definitions"] = Value::Object(definitions);
    schema
}

fn definition_name(keys: &Keys) -> String {
    keys.table.replace(' ', "_")
}

fn table(keys: &Keys) -> Value {
    let properties: Map<String, Value> = keys
        .entries
        .iter()
        .map(|key| (key.name.to_owned(), property(key)))
        .collect();
    let required: Vec<&str> = keys
        .entries
        .iter()
        .filter(|key| matches!(key.default, DefaultValue::Required))
        .map(|key| key.name)
        .collect();
    let mut table = json!({
        "type": "object",
        "description": keys.title,
        "properties": properties,
        "additionalProperties": false,
    });
    if !required.is_empty() {
        table["required"] = json!(required);
    }
    table
}

fn property(key: &Key) -> Value {
    let description = key.description;
    let mut property = value(&key.shape);
    property["description"] = json!(match key.default {
        DefaultValue::Required | DefaultValue::Unset => description.to_owned(),
        DefaultValue::Literal(value) => format!("{description}\n\nDefault: `{value}`"),
        DefaultValue::Described(text) => format!("{description}\n\nDefault: {text}"),
    });
    property
}

fn value(shape: &ValueType) -> Value {
    match shape {
        ValueType::Text => json!({ "type": "string" }),
        ValueType::Integer => json!({ "type": "integer", "minimum": 0 }),
        ValueType::Float => json!({ "type": "number" }),
        ValueType::Flag => json!({ "type": "boolean" }),
        ValueType::Scalar => json!({ "type": ["string", "number", "boolean"] }),
        ValueType::Duration => json!({ "type": "string", "pattern": DURATION_PATTERN }),
        ValueType::Protocol => {
            json!({ "enum": protocol::all().map(Protocol::key).collect::<Vec<_>>() })
        }
        ValueType::Any => json!({}),
        ValueType::Null => json!({ "type": "null" }),
        ValueType::Word(word) => json!({ "const": word }),
        ValueType::Words(words) => json!({ "enum": words }),
        ValueType::List(item) => json!({ "type": "array", "items": value(item) }),
        ValueType::Map(item) => json!({ "type": "object", "additionalProperties": value(item) }),
        // JSON Schema draft 7 ignores a `description` in the same object as a `$ref`, so wrap the
        // `$ref` in `allOf`.
        ValueType::Table(keys) => {
            json!({ "allOf": [{ "$ref": format!("#/definitions/{}", definition_name(keys)) }] })
        }
        ValueType::AnyOf(shapes) => {
            json!({ "anyOf": shapes.iter().map(value).collect::<Vec<_>>() })
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// Validates a value against the subset of JSON Schema that our schema uses.
    fn validate(root: &Value, schema: &Value, value: &Value) -> Result<(), String> {
        if let Some(name) = schema["$ref"].as_str() {
            let name = name.rsplit('/').next().unwrap();
            return validate(root, &root["definitions"][name], value);
        }
        for part in schema["allOf"].as_array().into_iter().flatten() {
            validate(root, part, value)?;
        }
        if let Some(parts) = schema["anyOf"].as_array() {
            let tried: Vec<_> = parts
                .iter()
                .map(|part| validate(root, part, value))
                .collect();
            if tried.iter().all(Result::is_err) {
                return Err(format!("{value} matches no alternative: {tried:?}"));
            }
        }
        for (key, words) in [("enum", &schema["enum"]), ("const", &schema["const"])] {
            let known = match words {
                Value::Null => continue,
                Value::Array(words) if key == "enum" => words.contains(value),
                word => word == value,
            };
            if !known {
                return Err(format!("{value} is not {words}"));
            }
        }
        let types = match &schema["type"] {
            Value::String(one) => vec![one.as_str()],
            Value::Array(several) => several.iter().filter_map(Value::as_str).collect(),
            _ => Vec::new(),
        };
        let has_type = |kind: &&str| match *kind {
            "object" => value.is_object(),
            "array" => value.is_array(),
            "string" => value.is_string(),
            "boolean" => value.is_boolean(),
            "null" => value.is_null(),
            "integer" => value.is_i64() || value.is_u64(),
            _ => value.is_number(),
        };
        if !types.is_empty() && !types.iter().any(has_type) {
            return Err(format!("{value} has none of the types {types:?}"));
        }
        for item in value.as_array().into_iter().flatten() {
            validate(root, &schema["items"], item)?;
        }
        let empty = Map::new();
        let entries = value.as_object().unwrap_or(&empty);
        for (key, value) in entries {
            match (&schema["properties"][key], &schema["additionalProperties"]) {
                (Value::Null, Value::Bool(false)) => return Err(format!("unknown key `{key}`")),
                (Value::Null, rest) => validate(root, rest, value)?,
                (property, _) => validate(root, property, value)?,
            }
        }
        for key in schema["required"].as_array().into_iter().flatten() {
            if value.is_object() && !entries.contains_key(key.as_str().unwrap()) {
                return Err(format!("`{key}` is missing"));
            }
        }
        Ok(())
    }

    #[test]
    fn keys_are_described_and_references_resolve() {
        let schema = schema();
        for (name, table) in schema["definitions"].as_object().unwrap() {
            for (key, property) in table["properties"].as_object().unwrap() {
                let description = property["description"].as_str().unwrap_or_default();
                assert!(description.len() > 5, "{key} of {name}");
            }
        }
        let text = schema.to_string();
        for reference in text.split("\"#/definitions/").skip(1) {
            let name = reference.split('"').next().unwrap();
            assert!(schema["definitions"][name].is_object(), "{name}");
        }
    }

    #[test]
    fn accepts_manifests_and_rejects_typos() {
        let schema = schema();
        let here = Path::new(env!("CARGO_MANIFEST_DIR"));
        for name in [
            "../../rehearsal.yaml",
            "../fixtures/manifests/good.yaml",
            "../cli/tests/python_system/rehearsal.yaml",
            "../fixtures/judge/rehearsal.yaml",
        ] {
            let text = std::fs::read_to_string(here.join(name)).unwrap();
            let value: Value = serde_yaml::from_str(&text).unwrap();
            assert_eq!(validate(&schema, &schema, &value), Ok(()), "{name}");
            let misspelled = text.replacen("\nprocesses:", "\nproceses:", 1);
            let value: Value = serde_yaml::from_str(&misspelled).unwrap();
            assert!(validate(&schema, &schema, &value).is_err(), "{name}");
        }
    }
}
