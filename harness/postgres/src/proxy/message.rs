//! Parses client messages.

use super::frame::{Body, MalformedPg};

/// A parsed client message. Its fields borrow from the frame's body.
#[derive(Debug, PartialEq)]
pub(super) enum Message<'a> {
    Parse {
        name: &'a [u8],
        sql: &'a [u8],
        oids: Vec<u32>,
    },
    Bind {
        portal: &'a [u8],
        statement: &'a [u8],
        values: Vec<Value<'a>>,
        /// The formats of the result columns.
        formats: Vec<Format>,
    },
    Describe {
        target: Target,
        name: &'a [u8],
    },
    Execute {
        portal: &'a [u8],
    },
    Close {
        target: Target,
        name: &'a [u8],
    },
    Query {
        sql: &'a [u8],
    },
    Function {
        oid: u32,
        values: Vec<Value<'a>>,
    },
    Sync,
    /// A message that does not affect the round trip.
    Other,
}

/// The kind of object that `Describe` or `Close` refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Statement,
    Portal,
}

/// A value in its wire format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Value<'a> {
    pub(super) format: Format,
    /// `None` for NULL.
    pub(super) bytes: Option<&'a [u8]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Text,
    Binary,
}

impl<'a> Message<'a> {
    pub(super) fn parse(tag: u8, body: &'a [u8]) -> Result<Self, MalformedPg> {
        let mut body = Body::new(tag, body);
        Ok(match tag {
            b'P' => {
                let name = body.text("the statement name")?;
                let sql = body.text("the statement text")?;
                let count = body.u16("the type count")?;
                let oids = (0..count)
                    .map(|_| body.u32("a type"))
                    .collect::<Result<_, MalformedPg>>()?;
                Self::Parse { name, sql, oids }
            }
            b'B' => {
                let portal = body.text("the portal name")?;
                let statement = body.text("the statement name")?;
                Self::Bind {
                    portal,
                    statement,
                    values: values(&mut body)?,
                    formats: formats(&mut body)?,
                }
            }
            b'D' => Self::Describe {
                target: target(&mut body)?,
                name: body.text("a name")?,
            },
            b'C' => Self::Close {
                target: target(&mut body)?,
                name: body.text("a name")?,
            },
            b'E' => Self::Execute {
                portal: body.text("the portal name")?,
            },
            b'Q' => Self::Query {
                sql: body.text("the query text")?,
            },
            b'F' => Self::Function {
                oid: body.u32("the function")?,
                values: values(&mut body)?,
            },
            b'S' => Self::Sync,
            _ => Self::Other,
        })
    }
}

fn target(body: &mut Body<'_>) -> Result<Target, MalformedPg> {
    // `S` means a statement and `P` means a portal. The server rejects any other letter, so it does
    // not matter how the proxy treats other letters.
    Ok(if body.byte("the target")? == b'S' {
        Target::Statement
    } else {
        Target::Portal
    })
}

fn formats(body: &mut Body<'_>) -> Result<Vec<Format>, MalformedPg> {
    let count = body.u16("the format count")?;
    let format = |_| {
        let code = body.u16("a format")?;
        Ok(if code == 0 {
            Format::Text
        } else {
            Format::Binary
        })
    };
    (0..count).map(format).collect()
}

fn values<'a>(body: &mut Body<'a>) -> Result<Vec<Value<'a>>, MalformedPg> {
    let formats = formats(body)?;
    let count = usize::from(body.u16("the value count")?);
    (0..count)
        .map(|position| {
            // If `formats` is empty, all values are text. If it has one entry, all values use that
            // format.
            let format = match formats.as_slice() {
                [] => Format::Text,
                [all] => *all,
                each => each.get(position).copied().unwrap_or(Format::Text),
            };
            let length = body.u32("a value length")?;
            let bytes = match length {
                u32::MAX => None,
                length => Some(body.bytes(length as usize, "a value")?),
            };
            Ok(Value { format, bytes })
        })
        .collect()
}
