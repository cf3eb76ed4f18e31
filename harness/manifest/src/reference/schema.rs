//! The JSON Schema of a manifest, for editors.

use serde_json::{Map, Value, json};

use super::tables;
use crate::keys::{Fallback, Key, Keys, Shape};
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
        .filter(|key| matches!(key.default, Fallback::Required))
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
        Fallback::Required | Fallback::Unset => description.to_owned(),
        Fallback::Literal(value) => format!("{description}\n\nDefault: `{value}`"),
        Fallback::Described(text) => format!("{description}\n\nDefault: {text}"),
    });
    property
}

fn value(shape: &Shape) -> Value {
    match shape {
        Shape::Text => json!({ "type": "string" }),
        Shape::Integer => json!({ "type": "integer", "minimum": 0 }),
        Shape::Float => json!({ "type": "number" }),
        Shape::Flag => json!({ "type": "boolean" }),
        Shape::Scalar => json!({ "type": ["string", "number", "boolean"] }),
        Shape::Duration => json!({ "type": "string", "pattern": DURATION_PATTERN }),
        Shape::Protocol => {
            json!({ "enum": protocol::all().map(Protocol::key).collect::<Vec<_>>() })
        }
        Shape::Any => json!({}),
        Shape::Null => json!({ "type": "null" }),
        Shape::Word(word) => json!({ "const": word }),
        Shape::Words(words) => json!({ "enum": words }),
        Shape::List(item) => json!({ "type": "array", "items": value(item) }),
        Shape::Map(item) => json!({ "type": "object", "additionalProperties": value(item) }),
        // Draft 7 ignores a `description` next to a `$ref`, so the reference is wrapped.
        Shape::Table(keys) => {
            json!({ "allOf": [{ "$ref": format!("#/definitions/{}", definition_name(keys)) }] })
        }
        Shape::AnyOf(shapes) => json!({ "anyOf": shapes.iter().map(value).collect::<Vec<_>>() }),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// Validates a value against the subset of JSON Schema that our schema uses.
    fn fits(root: &Value, schema: &Value, value: &Value) -> Result<(), String> {
        if let Some(name) = schema["$ref"].as_str() {
            let name = name.rsplit('/').next().unwrap();
            return fits(root, &root["definitions"][name], value);
        }
        for part in schema["allOf"].as_array().into_iter().flatten() {
            fits(root, part, value)?;
        }
        if let Some(parts) = schema["anyOf"].as_array() {
            let tried: Vec<_> = parts.iter().map(|part| fits(root, part, value)).collect();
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
        let is = |kind: &&str| match *kind {
            "object" => value.is_object(),
            "array" => value.is_array(),
            "string" => value.is_string(),
            "boolean" => value.is_boolean(),
            "null" => value.is_null(),
            "integer" => value.is_i64() || value.is_u64(),
            _ => value.is_number(),
        };
        if !types.is_empty() && !types.iter().any(is) {
            return Err(format!("{value} has none of the types {types:?}"));
        }
        for item in value.as_array().into_iter().flatten() {
            fits(root, &schema["items"], item)?;
        }
        let empty = Map::new();
        let entries = value.as_object().unwrap_or(&empty);
        for (key, value) in entries {
            match (&schema["properties"][key], &schema["additionalProperties"]) {
                (Value::Null, Value::Bool(false)) => return Err(format!("unknown key `{key}`")),
                (Value::Null, rest) => fits(root, rest, value)?,
                (property, _) => fits(root, property, value)?,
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
    fn every_key_is_described_and_every_reference_leads_somewhere() {
        let schema = schema();
        for (name, table) in schema["definitions"].as_object().unwrap() {
            for (key, property) in table["properties"].as_object().unwrap() {
                let told = property["description"].as_str().unwrap_or_default();
                assert!(told.len() > 5, "{key} of {name}");
            }
        }
        let text = schema.to_string();
        for reference in text.split("\"#/definitions/").skip(1) {
            let name = reference.split('"').next().unwrap();
            assert!(schema["definitions"][name].is_object(), "{name}");
        }
    }

    #[test]
    fn manifests_fit_the_schema_and_a_slip_of_the_pen_does_not() {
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
            assert_eq!(fits(&schema, &schema, &value), Ok(()), "{name}");
            let slip = text.replacen("\nprocesses:", "\nproceses:", 1);
            let value: Value = serde_yaml::from_str(&slip).unwrap();
            assert!(fits(&schema, &schema, &value).is_err(), "{name}");
        }
    }
}
