//! Reads the server's response to one command.
//!
//! The login turns off the capabilities that change this format, such as `DEPRECATE_EOF`.

use mysql_common::constants::{ColumnFlags, ColumnType, StatusFlags};
use mysql_common::io::ParseBuf;
use mysql_common::packets::Column;
use mysql_common::value::{BinValue, Value, ValueDeserializer};
use rehearsal_core::state::text;
use rehearsal_sql::SqlError;

use crate::packet::{self, EOF, ERROR, Malformed, OK, command};

/// The first byte of a null value in a text row.
const NULL: u8 = 0xfb;
/// A longer packet that starts with [`EOF`] is a row.
const MAX_EOF_LEN: usize = 8;

/// The result of one statement.
#[derive(Debug)]
pub(crate) struct Outcome {
    /// Empty if the statement returns no rows.
    pub(crate) columns: Vec<Column>,
    /// The packets of the first rows.
    pub(crate) rows: Vec<Vec<u8>>,
    /// The number of rows that were returned or affected.
    pub(crate) count: u64,
    pub(crate) insert_id: u64,
    pub(crate) status: StatusFlags,
}

/// The packet that comes next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    Nothing,
    Outcome,
    Columns(u64),
    Row,
    Prepared,
    /// Packets without meaning for the proxy, up to this number of EOF packets.
    Definitions(u8),
    AnyPacket,
}

#[derive(Debug)]
pub(crate) struct Response {
    expected: Expected,
    max_rows: usize,
    pub(crate) outcomes: Vec<Outcome>,
    /// The error that ended the response, after the `outcomes`.
    pub(crate) error: Option<SqlError>,
    /// The ID of a statement that was prepared, and the number of its parameters.
    pub(crate) prepared: Option<(u32, u16)>,
}

impl Response {
    /// Expects the response to `command`, and keeps up to `max_rows` of each result.
    pub(crate) fn to(command: u8, max_rows: usize) -> Self {
        let expected = match command {
            command::QUIT | command::CLOSE | command::SEND_LONG_DATA => Expected::Nothing,
            command::QUERY | command::EXECUTE | command::PING | command::RESET_CONNECTION => {
                Expected::Outcome
            }
            command::PREPARE => Expected::Prepared,
            command::FETCH | command::FIELD_LIST => Expected::Definitions(1),
            _ => Expected::AnyPacket,
        };
        Self {
            expected,
            max_rows,
            outcomes: Vec::new(),
            error: None,
            prepared: None,
        }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.expected == Expected::Nothing
    }

    pub(crate) fn push(&mut self, payload: &[u8]) -> Result<(), Malformed> {
        self.expected = self
            .read(payload)
            .ok_or(Malformed("the response has an unexpected form"))?;
        Ok(())
    }

    /// Records one packet and returns what must follow it, or `None` if the packet does not fit.
    ///
    /// A statement's result is either one OK packet, or this sequence: the number of columns, a
    /// packet for each column, EOF, a packet for each row, EOF. An error ends the response at any
    /// point.
    fn read(&mut self, payload: &[u8]) -> Option<Expected> {
        let first = *payload.first()?;
        let mut fields = ParseBuf(&payload[1..]);
        let is_eof = first == EOF && payload.len() <= MAX_EOF_LEN;
        Some(match self.expected {
            _ if first == ERROR => {
                self.error = Some(packet::read_error(payload));
                // A result that breaks off is not an outcome.
                self.outcomes
                    .pop_if(|_| matches!(self.expected, Expected::Columns(_) | Expected::Row));
                Expected::Nothing
            }
            Expected::Outcome => {
                let mut outcome = Outcome {
                    columns: Vec::new(),
                    rows: Vec::new(),
                    count: 0,
                    insert_id: 0,
                    status: StatusFlags::empty(),
                };
                let expected = if first == OK {
                    outcome.count = fields.checked_eat_lenenc_int()?;
                    outcome.insert_id = fields.checked_eat_lenenc_int()?;
                    outcome.status = StatusFlags::from_bits_truncate(fields.checked_eat_u16_le()?);
                    after(outcome.status)
                } else {
                    Expected::Columns(
                        ParseBuf(payload)
                            .checked_eat_lenenc_int()
                            .filter(|count| *count > 0)?,
                    )
                };
                self.outcomes.push(outcome);
                expected
            }
            Expected::Columns(0) | Expected::Row if is_eof => {
                let _warnings = fields.checked_eat_u16_le()?;
                let status = StatusFlags::from_bits_truncate(fields.checked_eat_u16_le()?);
                let outcome = self.outcomes.last_mut()?;
                outcome.status = status;
                match self.expected {
                    Expected::Row => after(status),
                    // The client fetches the rows later, so it is not known that there are none.
                    _ if status.contains(StatusFlags::SERVER_STATUS_CURSOR_EXISTS) => {
                        outcome.count = 1;
                        Expected::Nothing
                    }
                    _ => Expected::Row,
                }
            }
            Expected::Columns(left) => {
                self.outcomes
                    .last_mut()?
                    .columns
                    .push(ParseBuf(payload).parse(()).ok()?);
                Expected::Columns(left.checked_sub(1)?)
            }
            Expected::Row => {
                let outcome = self.outcomes.last_mut()?;
                outcome.count += 1;
                if outcome.rows.len() < self.max_rows {
                    outcome.rows.push(payload.to_vec());
                }
                Expected::Row
            }
            Expected::Prepared => {
                let id = fields.checked_eat_u32_le()?;
                let columns = fields.checked_eat_u16_le()?;
                let parameters = fields.checked_eat_u16_le()?;
                self.prepared = Some((id, parameters));
                match u8::from(columns > 0) + u8::from(parameters > 0) {
                    0 => Expected::Nothing,
                    lists => Expected::Definitions(lists),
                }
            }
            Expected::Definitions(_) if !is_eof => self.expected,
            Expected::Definitions(lists @ 2..) => Expected::Definitions(lists - 1),
            Expected::Definitions(_) | Expected::AnyPacket | Expected::Nothing => Expected::Nothing,
        })
    }
}

/// Returns what follows an outcome that has ended with `status`.
fn after(status: StatusFlags) -> Expected {
    if status.contains(StatusFlags::SERVER_MORE_RESULTS_EXISTS) {
        Expected::Outcome
    } else {
        Expected::Nothing
    }
}

/// Returns the values of a row in the response to a query.
pub(crate) fn text_row(row: &[u8]) -> impl Iterator<Item = Option<&[u8]>> {
    let mut fields = ParseBuf(row);
    std::iter::from_fn(move || match *fields.0.first()? {
        NULL => fields.checked_skip(1).then_some(None),
        _ => fields.checked_eat_lenenc_str().map(Some),
    })
}

/// Returns the values of a row in the response to a prepared statement.
pub(crate) fn binary_row(columns: &[Column], row: &[u8]) -> Option<Vec<Option<String>>> {
    // The bitmap follows one byte, and its first two bits are unused.
    let (nulls, values) = row
        .get(1..)?
        .split_at_checked((columns.len() + 2).div_ceil(8))?;
    let mut fields = ParseBuf(values);
    let values = columns.iter().enumerate().map(|(index, column)| {
        if has_bit(nulls, index + 2) {
            return Some(None);
        }
        binary_value(&mut fields, column.column_type(), column.flags()).map(Some)
    });
    values.collect()
}

pub(crate) fn has_bit(bitmap: &[u8], index: usize) -> bool {
    bitmap
        .get(index / 8)
        .is_some_and(|byte| byte >> (index % 8) & 1 == 1)
}

/// Reads a value in the binary format, and returns it as the text format would have it.
pub(crate) fn binary_value(
    fields: &mut ParseBuf<'_>,
    kind: ColumnType,
    flags: ColumnFlags,
) -> Option<String> {
    use ColumnType as Type;
    // The library panics at the types that only the server uses internally.
    if matches!(
        kind,
        Type::MYSQL_TYPE_TIMESTAMP2
            | Type::MYSQL_TYPE_DATETIME2
            | Type::MYSQL_TYPE_TIME2
            | Type::MYSQL_TYPE_TYPED_ARRAY
            | Type::MYSQL_TYPE_UNKNOWN
    ) {
        return None;
    }
    Some(
        match fields
            .parse::<ValueDeserializer<BinValue>>((kind, flags))
            .ok()?
            .0
        {
            Value::Bytes(bytes) => text(&bytes),
            Value::Time(is_negative, days, hours, minutes, seconds, _) => {
                let sign = if is_negative { "-" } else { "" };
                let hours = u64::from(days) * 24 + u64::from(hours);
                format!("{sign}{hours:02}:{minutes:02}:{seconds:02}")
            }
            other => other.as_sql(true).trim_matches('\'').to_owned(),
        },
    )
}
