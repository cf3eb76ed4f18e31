//! Names and IDs. Each has its own type, so that a stage name cannot be passed where a message name
//! is expected.

use std::fmt;

use arcstr::ArcStr;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Comes before the name of a message in its key, as in `key-of-M1`.
pub const MESSAGE_KEY_PREFIX: &str = "key-of-";

macro_rules! name {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(ArcStr);

        impl $name {
            /// Wraps a name from a manifest or a feature file.
            pub fn new(name: impl Into<String>) -> Self {
                Self::from(name.into().as_str())
            }

            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl From<&str> for $name {
            fn from(name: &str) -> Self {
                Self(ArcStr::from(name))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_tuple(stringify!($name)).field(&self.as_str()).finish()
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(&self.0)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                String::deserialize(deserializer).map(Self::new)
            }
        }
    };
}

name! {
    /// The ID of one invocation of `rehearse`. Every resource that the run creates is tagged with
    /// this ID.
    RunId
}
name! {
    /// The name of a role, which is an entry under `processes` in the manifest, such as `api` or
    /// `worker`. A role can have several instances.
    RoleName
}
name! {
    /// The name of a dependency in the manifest, such as `database` or `queue`.
    DependencyName
}
name! {
    /// The name of a stage, which is a point in the processing of a message, such as `packed`.
    StageName
}
name! {
    /// The name of a message in a feature file, such as `M3`.
    MessageName
}

macro_rules! number {
    ($(#[$doc:meta])* $name:ident, $prefix:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }
    };
}

number! {
    /// The ID of a call, unique within a rehearsal.
    CallId, "call-"
}
number! {
    /// The ID of a connection that a proxy accepted, unique within a rehearsal.
    ConnectionId, "connection-"
}
number! {
    /// The ID of a fault, unique within a rehearsal.
    FaultId, "fault-"
}

/// One lifetime of a process, from start to exit. For example, `worker-1#2` is the first worker
/// instance after its second start.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
#[serde(try_from = "String")]
pub struct Incarnation {
    pub role: RoleName,
    /// The instance number, starting at 1.
    pub instance: u32,
    /// The number of times that this instance has been started, including this time.
    pub start: u32,
}

impl Incarnation {
    /// Returns the name of the instance without the start number, such as `worker-1`.
    pub fn process(&self) -> String {
        format!("{}-{}", self.role, self.instance)
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}#{}", self.role, self.instance, self.start)
    }
}

impl Serialize for Incarnation {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// The error for a string that is not a valid incarnation.
#[derive(Debug, thiserror::Error)]
#[error("invalid incarnation `{0}`: expected a name such as `worker-1#2`")]
pub struct ParseIncarnationError(String);

impl TryFrom<String> for Incarnation {
    type Error = ParseIncarnationError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let parsed = text.rsplit_once('#').and_then(|(process, start)| {
            let (role, instance) = process.rsplit_once('-')?;
            Some(Self {
                role: RoleName::new(role),
                instance: instance.parse().ok()?,
                start: start.parse().ok()?,
            })
        });
        parsed.ok_or(ParseIncarnationError(text))
    }
}

/// The origin of a call.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Caller {
    /// A process of the system under test.
    Process(Incarnation),
    /// The harness, acting as the system's client.
    Client,
}

impl Caller {
    /// Returns the incarnation, or `None` for the client.
    pub fn incarnation(&self) -> Option<&Incarnation> {
        match self {
            Self::Process(incarnation) => Some(incarnation),
            Self::Client => None,
        }
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Process(incarnation) => incarnation.fmt(f),
            Self::Client => f.write_str("client"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incarnation_round_trips() {
        let incarnation = Incarnation {
            role: "dead-letter-reader".into(),
            instance: 2,
            start: 13,
        };
        let text = incarnation.to_string();
        assert_eq!(text, "dead-letter-reader-2#13");
        assert_eq!(Incarnation::try_from(text).unwrap(), incarnation);
        assert!(Incarnation::try_from("worker".to_owned()).is_err());
    }
}
