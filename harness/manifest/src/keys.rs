//! The types and the macro that declare manifest keys.
//!
//! Each key is declared once, with [`keys!`], next to the function that reads it. The declaration
//! is used to validate the key and to supply its default value. The JSON Schema and
//! `docs/reference/manifest.md` are also generated from the declarations. After you change a
//! declaration, regenerate those files with `UPDATE_DOCS=1 cargo test -p rehearsal-manifest`.
//!
//! A `serde` or `schemars` derive would not work here, for two reasons. First, one YAML key can set
//! several fields of the resulting Rust types. Second, all errors must be reported at once, each
//! with its location in the file.

use std::time::Duration;

use rehearsal_core::duration::parse_nonzero;

use crate::suggestion::nearest;

/// The keys that one kind of table accepts. In this crate, *table* means a YAML mapping.
pub(crate) struct Keys {
    /// The name of the table in the JSON Schema and in `docs/reference/manifest.md`.
    pub(crate) table: &'static str,
    pub(crate) title: &'static str,
    /// The name of each key in `entries`, in the same order.
    pub(crate) names: &'static [&'static str],
    pub(crate) entries: &'static [Key],
}

/// The declaration of one key.
pub(crate) struct Key {
    pub(crate) name: &'static str,
    pub(crate) shape: ValueType,
    pub(crate) default: DefaultValue,
    /// The description, as one line of Markdown.
    pub(crate) description: &'static str,
    /// An example value in YAML, or an empty string.
    pub(crate) example: &'static str,
}

/// The values that a key accepts.
pub(crate) enum ValueType {
    Text,
    /// An integer that is not negative.
    Integer,
    Float,
    Flag,
    /// A string, a number or a boolean.
    Scalar,
    Duration,
    /// The name of a supported protocol, such as `postgres`.
    Protocol,
    Any,
    Null,
    /// Exactly this string.
    Word(&'static str),
    /// One of these strings.
    Words(&'static [&'static str]),
    List(&'static ValueType),
    /// A table whose keys the user chooses.
    Map(&'static ValueType),
    /// A table that accepts only the given keys.
    Table(&'static Keys),
    AnyOf(&'static [ValueType]),
}

/// What happens if a key is absent.
pub(crate) enum DefaultValue {
    /// The manifest is invalid.
    Required,
    /// The key has this YAML value.
    Literal(&'static str),
    /// The reading code computes the default. This Markdown text describes it in
    /// `docs/reference/manifest.md`.
    Described(&'static str),
    /// There is no default, usually because the key is one of several alternatives.
    Unset,
}

impl Keys {
    /// Returns the declaration of a key. Panics if this table does not have the key.
    pub(crate) fn key(&self, name: &str) -> &'static Key {
        let found = self.entries.iter().find(|key| key.name == name);
        found.unwrap_or_else(|| panic!("`{name}` is not a key of `{}`", self.table))
    }

    /// Returns the declared key whose spelling is closest to the unknown key `written`.
    pub(crate) fn suggest(&self, written: &str) -> Option<&'static str> {
        let known = || self.names.iter().copied();
        let nearest = nearest(written, known())?;
        known().find(|key| *key == nearest && *key != written)
    }
}

impl Key {
    /// Returns the default value. Panics if it is not a [`DefaultValue::Literal`].
    pub(crate) fn default_literal(&self) -> &'static str {
        match self.default {
            DefaultValue::Literal(value) => value,
            _ => panic!("`{}` has no literal default", self.name),
        }
    }

    /// Parses the default value as a duration. Panics if the default is not a valid duration.
    pub(crate) fn default_duration(&self) -> Duration {
        parse_nonzero(self.default_literal()).expect("the default is a duration")
    }
}

impl ValueType {
    /// Returns the fixed strings that this type accepts, such as `always` and `never`.
    pub(crate) fn words(&self) -> Vec<&'static str> {
        match self {
            Self::Word(word) => vec![word],
            Self::Words(words) => words.to_vec(),
            Self::AnyOf(shapes) => shapes.iter().flat_map(Self::words).collect(),
            _ => Vec::new(),
        }
    }
}

/// Declares the keys of one kind of table. The doc comment of a key is its description.
///
/// ```text
/// keys! {
///     LimitsKeys: "limits", "Timeouts";
///
///     /// The timeout for one step.
///     STEP("step") { shape: Duration, default: Literal("30s"), example: "10s" }
/// }
/// ```
///
/// This defines `LimitsKeys::ALL`, which is a [`Keys`], and `LimitsKeys::STEP`, which is the name
/// of the key.
///
/// If tables share a key, spell its name only once. The other tables reuse the constant, as in
/// `QUERY(QueryKeys::QUERY)`.
macro_rules! keys {
    (
        $owner:ident: $table:literal, $title:literal;
        $(
            $(#[doc = $description:literal])+
            $key:ident($name:expr) {
                shape: $shape:expr,
                default: $default:expr
                $(, example: $example:literal)? $(,)?
            }
        )+
    ) => {
        pub(crate) struct $owner;

        impl $owner {
            $(pub(crate) const $key: &'static str = $name;)+

            pub(crate) const ALL: &'static $crate::keys::Keys = {
                use $crate::keys::{DefaultValue::*, ValueType::*};
                &$crate::keys::Keys {
                    table: $table,
                    title: $title,
                    names: &[$(Self::$key),+],
                    entries: &[$($crate::keys::Key {
                        name: Self::$key,
                        shape: $shape,
                        default: $default,
                        description: concat!($($description),+).trim_ascii_start(),
                        example: concat!($($example)?),
                    }),+],
                }
            };
        }
    };
}

pub(crate) use keys;
