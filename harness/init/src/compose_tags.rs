//! Compose's YAML tags `!reset` and `!override`, which keep a value from being merged with earlier ones.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use serde_yaml::Tagged;

/// A tagged value of a Compose file.
#[derive(Debug)]
pub(super) struct Replacement {
    /// The keys that lead to the value.
    pub(super) path: Vec<String>,
    /// Whether the value itself is dropped too, as with `!reset`.
    pub(super) is_reset: bool,
}

/// The tagged values inside a YAML node.
#[derive(Debug, Default)]
pub(super) struct Tags(pub(super) Vec<Replacement>);

/// Removes the value at `path`. In a list such as `environment`, a key is the start of an item.
pub(super) fn remove(value: &mut Value, path: &[String]) {
    match (value, path) {
        (Value::Object(members), [key]) => members.retain(|name, _| name != key),
        (Value::Array(items), [key]) => {
            items.retain(|item| item.as_str().and_then(|text| text.split('=').next()) != Some(key));
        }
        (Value::Object(members), [key, rest @ ..]) => {
            if let Some(member) = members.get_mut(key) {
                remove(member, rest);
            }
        }
        _ => {}
    }
}

impl<'de> Deserialize<'de> for Tags {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self::default())
    }
}

macro_rules! scalars_have_no_tags {
    ($($visit:ident: $type:ty),*) => {
        $(fn $visit<E: Error>(self, _: $type) -> Result<Self, E> { Ok(self) })*
    };
}

impl<'de> Visitor<'de> for Tags {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a YAML node")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut members: A) -> Result<Self, A::Error> {
        while let Some((key, Tagged(Self(inner), tag))) = members.next_entry::<String, _>()? {
            // YAML's own tags, such as `!!str`, have another prefix.
            let own = tag.filter(|tag| tag.starts_with('!') && !tag.starts_with("!!"));
            if let Some(tag) = own
                .as_ref()
                .filter(|tag| *tag != "!reset" && *tag != "!override")
            {
                return Err(A::Error::custom(format!(
                    "unknown tag `{tag}` on `{key}`; Compose has `!reset` and `!override`"
                )));
            }
            let own = own.map(|tag| Replacement {
                path: Vec::new(),
                is_reset: tag == "!reset",
            });
            for mut replacement in own.into_iter().chain(inner) {
                replacement.path.insert(0, key.clone());
                self.0.push(replacement);
            }
        }
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Self, A::Error> {
        IgnoredAny.visit_seq(items).map(|_| self)
    }

    fn visit_unit<E: Error>(self) -> Result<Self, E> {
        Ok(self)
    }

    scalars_have_no_tags!(visit_bool: bool, visit_i64: i64, visit_u64: u64, visit_f64: f64, visit_str: &str);
}
