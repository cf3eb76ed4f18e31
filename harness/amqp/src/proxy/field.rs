//! Reads and writes the AMQP data types: numbers, strings and field tables.

use bytes::{Buf, BufMut, Bytes};

/// An AMQP field table whose values are converted to text. An array becomes one entry per element.
/// A nested table is not converted and stays as raw bytes.
pub(super) type Table = Vec<(Bytes, Bytes)>;

pub(super) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Returns the first value with this name.
pub(super) fn get(table: &Table, name: &str) -> Option<String> {
    let found = table.iter().find(|(key, _)| key == name);
    found.map(|(_, value)| text(value))
}

/// Reads fields in sequence. Each method returns `None` if the input is too short.
pub(super) struct FieldReader(pub(super) Bytes);

impl FieldReader {
    pub(super) fn take(&mut self, count: usize) -> Option<Bytes> {
        (count <= self.0.len()).then(|| self.0.split_to(count))
    }

    pub(super) fn u8(&mut self) -> Option<u8> {
        self.0.try_get_u8().ok()
    }

    pub(super) fn u16(&mut self) -> Option<u16> {
        self.0.try_get_u16().ok()
    }

    pub(super) fn u32(&mut self) -> Option<u32> {
        self.0.try_get_u32().ok()
    }

    pub(super) fn u64(&mut self) -> Option<u64> {
        self.0.try_get_u64().ok()
    }

    /// Reads one byte as eight flags. Index 0 of the result is the lowest bit.
    pub(super) fn bits(&mut self) -> Option<[bool; 8]> {
        let octet = self.u8()?;
        Some(std::array::from_fn(|bit| octet >> bit & 1 == 1))
    }

    pub(super) fn short_string(&mut self) -> Option<Bytes> {
        let length = self.u8()?;
        self.take(length.into())
    }

    pub(super) fn name(&mut self) -> Option<String> {
        self.short_string().map(|name| text(&name))
    }

    fn long_string(&mut self) -> Option<Bytes> {
        let length = self.u32()?;
        self.take(length.try_into().ok()?)
    }

    pub(super) fn table(&mut self) -> Option<Table> {
        let mut entries = Self(self.long_string()?);
        let mut table = Table::new();
        while !entries.0.is_empty() {
            let name = entries.short_string()?;
            let kind = entries.u8()?;
            let value = entries.value(kind)?;
            if kind != b'A' {
                table.push((name, value));
                continue;
            }
            let mut elements = Self(value);
            while let Some(kind) = elements.u8() {
                table.push((name.clone(), elements.value(kind)?));
            }
        }
        Some(table)
    }

    /// Reads a value and converts it to text. `kind` is a type tag as `RabbitMQ` defines it. These
    /// tags differ from those in the AMQP specification.
    fn value(&mut self, kind: u8) -> Option<Bytes> {
        let formatted = match kind {
            b'S' | b'x' | b'F' | b'A' => return self.long_string(),
            b'D' => return self.take(5),
            b'V' => String::new(),
            b't' => (self.u8()? != 0).to_string(),
            b'b' => self.u8()?.cast_signed().to_string(),
            b'B' => self.u8()?.to_string(),
            b's' => self.u16()?.cast_signed().to_string(),
            b'u' => self.u16()?.to_string(),
            b'I' => self.u32()?.cast_signed().to_string(),
            b'i' => self.u32()?.to_string(),
            b'l' | b'L' => self.u64()?.cast_signed().to_string(),
            b'T' => self.u64()?.to_string(),
            b'f' => f32::from_bits(self.u32()?).to_string(),
            b'd' => f64::from_bits(self.u64()?).to_string(),
            _ => return None,
        };
        Some(formatted.into())
    }
}

/// Writes fields in sequence.
#[derive(Default)]
pub(super) struct Writer(pub(super) Vec<u8>);

impl Writer {
    pub(super) fn raw(mut self, bytes: &[u8]) -> Self {
        self.0.put_slice(bytes);
        self
    }

    pub(super) fn u8(self, number: u8) -> Self {
        self.raw(&[number])
    }

    pub(super) fn u16(self, number: u16) -> Self {
        self.raw(&number.to_be_bytes())
    }

    pub(super) fn u32(self, number: u32) -> Self {
        self.raw(&number.to_be_bytes())
    }

    pub(super) fn u64(self, number: u64) -> Self {
        self.raw(&number.to_be_bytes())
    }

    /// Writes a short string, truncated to 255 bytes.
    pub(super) fn name(self, name: &str) -> Self {
        let length = u8::try_from(name.len()).unwrap_or(u8::MAX);
        self.u8(length).raw(&name.as_bytes()[..length.into()])
    }

    pub(super) fn long_string(self, bytes: &[u8]) -> Self {
        let length =
            u32::try_from(bytes.len()).expect("a frame written by the harness should fit in a u32");
        self.u32(length).raw(bytes)
    }

    pub(super) fn table(self, entries: &[(&str, &str)]) -> Self {
        let table = entries
            .iter()
            .fold(Self::default(), |table, (name, value)| {
                table.name(name).u8(b'S').long_string(value.as_bytes())
            });
        self.long_string(&table.0)
    }
}
