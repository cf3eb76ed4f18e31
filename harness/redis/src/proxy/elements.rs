//! The pieces of a command or reply that may each belong to a different message.

use bytes::Bytes;

use super::command::Command;

/// A piece of a command or reply that belongs to at most one message, such as `a` in
/// `LPUSH jobs a b`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Part {
    pub(crate) keys: Vec<Bytes>,
    /// The values in this part, such as list elements or set members.
    pub(crate) texts: Vec<Bytes>,
    /// The fields of a hash or a stream entry.
    pub(crate) fields: Vec<(Bytes, Bytes)>,
    /// The ID of a stream entry.
    pub(crate) entry: Option<Bytes>,
    /// The consumer group. A stream entry counts as a separate queue message in each group.
    pub(crate) group: Option<Bytes>,
}

/// One element that a reply delivers.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Element {
    /// The Redis key that the element came from.
    pub(crate) key: Bytes,
    pub(crate) text: Bytes,
    pub(crate) entry: Option<Bytes>,
    pub(crate) fields: Vec<(Bytes, Bytes)>,
}

impl Element {
    /// Converts the element into a [`Part`]. `command` is the command that received the element.
    pub(super) fn into_part(self, command: &Command) -> Part {
        let texts = if self.entry.is_none() {
            vec![self.text]
        } else {
            Vec::new()
        };
        Part {
            keys: vec![self.key],
            texts,
            fields: self.fields,
            entry: self.entry,
            group: command.group().cloned(),
        }
    }
}

pub(super) fn pairs(items: impl Iterator<Item = Bytes>) -> Vec<(Bytes, Bytes)> {
    let items: Vec<Bytes> = items.collect();
    let (pairs, _) = items.as_chunks::<2>();
    pairs.iter().cloned().map(Into::into).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proxy::value::RespValue;

    fn command(line: &str) -> Command {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        Command::new(&words)
    }

    fn text(text: &str) -> RespValue {
        RespValue::Text(Bytes::copy_from_slice(text.as_bytes()))
    }

    fn list(items: &[RespValue]) -> RespValue {
        RespValue::List(items.to_vec())
    }

    fn received(line: &str, reply: &RespValue) -> Vec<(String, String)> {
        let lossy = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
        let elements = command(line).received_elements(reply).into_iter();
        elements
            .map(|element| {
                let value = element.entry.as_ref().unwrap_or(&element.text);
                (lossy(&element.key), lossy(value))
            })
            .collect()
    }

    fn pair(one: &str, other: &str) -> (String, String) {
        (one.to_owned(), other.to_owned())
    }

    #[test]
    fn extracts_received_elements() {
        let a = text("a");
        let b = text("b");
        assert_eq!(received("LPOP jobs", &a), [pair("jobs", "a")]);
        let two = [pair("jobs", "a"), pair("jobs", "b")];
        assert_eq!(received("RPOP jobs 2", &list(&[a.clone(), b.clone()])), two);
        assert_eq!(
            received("BLPOP x jobs 0", &list(&[text("jobs"), a.clone()])),
            two[..1]
        );
        assert_eq!(received("BLMOVE jobs p LEFT LEFT 0", &a), two[..1]);
        assert_eq!(received("BLPOP jobs 1", &RespValue::Null), []);
        let popped = list(&[text("jobs"), list(&[a.clone(), b.clone()])]);
        assert_eq!(received("LMPOP 1 jobs LEFT COUNT 2", &popped), two);
        let flat = list(&[a.clone(), text("1"), b.clone(), text("2")]);
        assert_eq!(received("ZPOPMIN jobs 2", &flat), two);
        let nested = list(&[list(&[a.clone(), text("1")]), list(&[b, text("2")])]);
        assert_eq!(received("ZPOPMIN jobs 2", &nested), two);
        assert_eq!(
            received("ZMPOP 1 jobs MIN", &list(&[text("jobs"), nested])),
            two
        );
        let entry = list(&[text("1-0"), list(&[text("job"), a])]);
        let streams = list(&[list(&[text("s"), list(std::slice::from_ref(&entry))])]);
        let line = "XREADGROUP GROUP g c STREAMS s >";
        assert_eq!(received(line, &streams), [pair("s", "1-0")]);
        let map = RespValue::Map(vec![(text("s"), list(std::slice::from_ref(&entry)))]);
        assert_eq!(received(line, &map), [pair("s", "1-0")]);
        let claimed = list(&[text("0-0"), list(&[entry]), list(&[])]);
        assert_eq!(
            received("XAUTOCLAIM s g c 0 0", &claimed),
            [pair("s", "1-0")]
        );
        assert_eq!(
            received("XCLAIM s g c 0 1-0 JUSTID", &list(&[text("1-0")])),
            [pair("s", "1-0")]
        );
    }

    #[test]
    fn splits_commands_into_parts() {
        assert_eq!(command("LPUSH jobs a b").parts().len(), 2);
        assert_eq!(command("ZADD jobs NX CH 1 a 2 b").zadd_members().len(), 2);
        assert_eq!(command("DEL a b").parts().len(), 2);
        assert_eq!(command("XACK s g 1-0 2-0").parts().len(), 2);
        assert_eq!(command("XACKDEL s g ACKED IDS 2 1-0 2-0").parts().len(), 2);
        assert_eq!(command("HSET h a 1 b 2").parts()[0].fields.len(), 2);
        assert_eq!(command("XCLAIM s g c 0 1-0 IDLE 5").parts().len(), 1);
        assert_eq!(command("BLPOP jobs 0").parts(), []);
        let (id, fields) = command("XADD s MAXLEN ~ 100 LIMIT 5 * job 7")
            .xadd_entry()
            .unwrap();
        assert_eq!((id.as_ref(), fields.len()), (&b"*"[..], 1));
        assert_eq!(command("XADD s *").xadd_entry().unwrap().1, []);
    }
}
