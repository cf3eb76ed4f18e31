//! Parses row descriptions and data rows.

use std::sync::Arc;

use super::Bind;
use super::frame::{Body, MalformedPg, lossy};
use super::message::{Format, Value};
use super::value;
use rehearsal_sql::ReturnedRow;

/// The columns of a result set.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Columns(Arc<[Column]>);

#[derive(Clone, Debug, PartialEq)]
struct Column {
    name: String,
    oid: u32,
    format: Format,
}

impl Columns {
    /// Parses a `RowDescription`.
    pub(super) fn parse(body: &[u8]) -> Result<Self, MalformedPg> {
        let mut body = Body::new(b'T', body);
        let count = body.u16("the column count")?;
        let column = |_| {
            let name = lossy(body.text("a column name")?);
            body.bytes(6, "a column's source table")?;
            let oid = body.u32("a column type")?;
            body.bytes(6, "a column size")?;
            let format = match body.u16("a column format")? {
                0 => Format::Text,
                _ => Format::Binary,
            };
            Ok(Column { name, oid, format })
        };
        (0..count).map(column).collect::<Result<_, _>>().map(Self)
    }

    /// Returns these columns with the result formats that a `Bind` message requested. If `formats`
    /// is empty, all columns use the text format. If it has one entry, all columns use that format.
    pub(super) fn with_formats(&self, formats: &[Format]) -> Self {
        let format_at = |index: usize| match formats {
            [] => Format::Text,
            [all] => *all,
            each => each.get(index).copied().unwrap_or(Format::Text),
        };
        let columns = self.0.iter().enumerate();
        let columns = columns.map(|(index, column)| Column {
            format: format_at(index),
            ..column.clone()
        });
        Self(columns.collect())
    }

    /// Parses a `DataRow`. Skips nulls, and skips values whose type is unknown.
    pub(super) fn values(&self, body: &[u8]) -> Result<ReturnedRow, MalformedPg> {
        let mut row = Vec::new();
        let mut body = Body::new(b'D', body);
        let count = body.u16("the value count")?;
        for index in 0..usize::from(count) {
            let length = body.u32("a value length")?;
            if length == u32::MAX {
                continue;
            }
            let bytes = body.bytes(length as usize, "a value")?;
            let Some(column) = self.0.get(index) else {
                continue;
            };
            let value = Value {
                format: column.format,
                bytes: Some(bytes),
            };
            if let Bind::Text(text) = value::decode(column.oid, value) {
                row.push((column.name.clone(), text));
            }
        }
        Ok(row)
    }
}
