//! Finds the values that follow a secret's name in a body, such as `"api_key": "abc"`.
//!
//! The body is searched as text and is not parsed. One search therefore handles JSON at any depth,
//! JSON inside a string or a Redis command, the way Python and Ruby print a map, forms, multipart
//! forms, XML and connection strings.

use std::sync::LazyLock;

use percent_encoding::{percent_decode, percent_decode_str};
use regex::bytes::Regex;

use crate::secret::{HINT, is_distinctive, is_secret_member, is_secret_name};

/// Returns the name and the value of each secret member of `body`.
pub(crate) fn secret_members(body: &[u8]) -> Vec<(String, String)> {
    static ENCODED_JSON: LazyLock<Regex> =
        LazyLock::new(|| Regex::new("%22%3[Aa]").expect("the pattern is valid"));
    let mut members = search(body);
    if ENCODED_JSON.is_match(body) {
        let spaced = body
            .iter()
            .map(|byte| if *byte == b'+' { b' ' } else { *byte });
        let decoded: Vec<u8> = percent_decode(&spaced.collect::<Vec<_>>()).collect();
        members.extend(search(&decoded));
    }
    members
}

fn search(body: &[u8]) -> Vec<(String, String)> {
    // This runs for every call, so only the names that have a hint are examined.
    let is_in_name = |byte: &&u8| byte.is_ascii_alphanumeric() || b"_-".contains(byte);
    let mut members = Vec::new();
    let mut end = 0;
    while let Some(hint) = HINT.find_at(body, end) {
        let before = &body[..hint.start()];
        let start = hint.start() - before.iter().rev().take_while(is_in_name).count();
        end = hint.end() + body[hint.end()..].iter().take_while(is_in_name).count();
        let name = String::from_utf8_lossy(&body[start..end]);
        // The brackets in `user[password]` are encoded in a form.
        let name = match name.strip_prefix("5B") {
            Some(inner) if body[..start].ends_with(b"%") => inner,
            _ => &name,
        };
        if is_secret_name(name) {
            let mut values = values_after_name(&body[..start], &body[end..]).unwrap_or_default();
            values.retain(|value| is_secret_member(name, value));
            members.extend(values.into_iter().map(|value| (name.to_owned(), value)));
        }
    }
    members
}

/// Returns the values of the name that lies between `before` and `after`, if it has any.
fn values_after_name(before: &[u8], after: &[u8]) -> Option<Vec<String>> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let until = |bytes: &[u8], end: &[u8]| {
        let length = bytes.windows(end.len()).position(|window| window == end)?;
        Some(text(&bytes[..length]))
    };
    let mut brackets = [&b"]"[..], b"%5D"].into_iter();
    let after = brackets
        .find_map(|bracket| after.strip_prefix(bracket))
        .unwrap_or(after);
    if let [b'>', content @ ..] = after {
        let is_opening_tag = before.ends_with(b"<") || before.ends_with(b":");
        let value = until(content, b"<").filter(|_| is_opening_tag)?;
        return Some(vec![value.trim().to_owned()]);
    }
    let quote = opening_quote(after);
    let rest = &after[quote.len()..];
    if !quote.is_empty() && rest.starts_with(b"\r\n") {
        let headers = rest.windows(4).position(|window| window == b"\r\n\r\n")?;
        return Some(vec![until(&rest[headers + 4..], b"\r\n--")?]);
    }
    if let Some(value) = rest
        .strip_prefix(b"=")
        .filter(|value| !value.starts_with(b">"))
    {
        return match quoted(value) {
            Some((value, _)) => Some(vec![value]),
            None => form_value(value),
        };
    }
    let rest = rest.trim_ascii_start();
    let value = rest
        .strip_prefix(b":")
        .or(rest.strip_prefix(b"=>"))?
        .trim_ascii_start();
    if let Some((value, _)) = quoted(value) {
        return Some(vec![value]);
    }
    let value = &value[..unquoted_length(value).filter(|_| !quote.is_empty())?];
    match value.first()? {
        b'{' | b'[' => Some(strings_in(value)),
        // A short number under such a name is a count or a setting, as in `password_length`.
        b'0'..=b'9' => Some(vec![text(value)]).filter(|values| is_distinctive(&values[0])),
        _ => None,
    }
}

/// Returns the string at the start of `bytes`, and its length with the quotes.
fn quoted(bytes: &[u8]) -> Option<(String, usize)> {
    let quote = opening_quote(bytes);
    let content = &bytes[quote.len()..];
    let length = closing_quote(content, quote)?;
    let value = unescape(&String::from_utf8_lossy(&content[..length]));
    Some((value, length + 2 * quote.len()))
}

/// Returns the value at the start of `bytes`, both as it is written and as a form would decode it.
fn form_value(bytes: &[u8]) -> Option<Vec<String>> {
    let ends = |byte: &u8| byte.is_ascii_whitespace() || b"&;\"'\\<".contains(byte);
    let length = bytes.iter().position(ends).unwrap_or(bytes.len());
    let written = str::from_utf8(&bytes[..length]).ok()?;
    // These are expressions in a script or a statement, such as `token=ARGV[1]` and `token=$1`.
    if written.contains(['(', '[']) || written.starts_with(['$', '?', '=']) {
        return None;
    }
    let spaced = written.replace('+', " ");
    let decoded = percent_decode_str(&spaced).decode_utf8_lossy();
    let mut values = vec![decoded.into_owned(), written.to_owned()];
    values.dedup();
    Some(values)
}

/// Returns the strings in an array or an object that can be secrets. Not all of them are, as in
/// `"token": {"type": "bearer", "value": "aB3"}`.
pub(crate) fn strings_in(mut bytes: &[u8]) -> Vec<String> {
    let mut strings = Vec::new();
    while !bytes.is_empty() {
        let (value, length) = quoted(bytes).unwrap_or((String::new(), 1));
        bytes = &bytes[length..];
        let is_name = matches!(bytes.trim_ascii_start(), [b':' | b'=', ..]);
        if !is_name && crate::secret::is_opaque(&value) {
            strings.push(value);
        }
    }
    strings
}

/// Returns the quote at the start of `bytes`. If the quote is escaped, as in JSON inside a JSON
/// string, the result includes the backslashes.
pub(crate) fn opening_quote(bytes: &[u8]) -> &[u8] {
    let backslashes = bytes.iter().take_while(|byte| **byte == b'\\').count();
    match bytes.get(backslashes) {
        Some(b'"' | b'\'') => &bytes[..=backslashes],
        _ => &[],
    }
}

/// Returns the length of a string's content, up to the closing `quote`.
pub(crate) fn closing_quote(bytes: &[u8], quote: &[u8]) -> Option<usize> {
    let (mark, escapes) = quote.split_last()?;
    let mut backslashes = 0;
    for (at, byte) in bytes.iter().enumerate() {
        // Each time JSON is embedded in a JSON string, its backslashes are doubled. The number of
        // backslashes therefore shows whether this quote ends the string or is part of its content.
        if byte == mark && backslashes % (2 * quote.len()) == escapes.len() {
            return Some(at - escapes.len());
        }
        backslashes = if *byte == b'\\' { backslashes + 1 } else { 0 };
    }
    None
}

/// Returns the length of the number, literal, array or object at the start of `bytes`.
pub(crate) fn unquoted_length(bytes: &[u8]) -> Option<usize> {
    let mut at = 0;
    let mut depth = 0_usize;
    loop {
        let quote = opening_quote(&bytes[at..]);
        if depth > 0 && !quote.is_empty() {
            at += 2 * quote.len() + closing_quote(&bytes[at + quote.len()..], quote)?;
            continue;
        }
        match bytes.get(at)? {
            b'{' | b'[' => depth += 1,
            b'}' | b']' if depth > 0 => depth -= 1,
            b'}' | b']' | b',' | b' ' | b'\n' | b'"' if depth == 0 => return Some(at),
            _ => {}
        }
        at += 1;
    }
}

/// Removes all levels of JSON escaping.
pub(crate) fn unescape(text: &str) -> String {
    let mut text = text.to_owned();
    while text.contains('\\')
        && let Ok(decoded) = serde_json::from_str(&format!("\"{text}\""))
    {
        text = decoded;
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(body: &str) -> Vec<String> {
        let members = secret_members(body.as_bytes()).into_iter();
        members.map(|(_, value)| value).collect()
    }

    #[test]
    fn finds_a_secret_member_in_each_format() {
        for body in [
            r#"{"a": [{"b": {"apiKey" : "Value1234567"}}]}"#,
            r#"{"body":"{\"client_secret\":\"Value1234567\"}"}"#,
            r#"{"credentials": {"type": "bearer", "value": ["Value1234567"]}}"#,
            "LPUSH jobs {'password': 'Value1234567'}",
            r#"{:token=>"Value1234567"}"#,
            "{ mail_key: 'Value1234567' }",
            "to=a&api_key=Value1234567&b=1",
            "user%5Bpassword%5D=Value1234567",
            "user[token]=Value1234567",
            "payload=%7B%22token%22%3A+%22Value1234567%22%7D",
            "--x\r\nContent-Disposition: form-data; name=\"token\"\r\n\r\nValue1234567\r\n--x--",
            "<a><w:Password>Value1234567</w:Password></a>",
            "Server=h;Pwd=Value1234567;",
        ] {
            assert_eq!(values(body), ["Value1234567"], "{body}");
        }
        assert_eq!(values("password=a+b%21"), ["a b!", "a+b%21"]);
    }

    #[test]
    fn leaves_other_members_alone() {
        for body in [
            r#"{"routing_key": "Orders1", "key": "Orders1", "tokens": 12, "token": null}"#,
            r#"{"template_key": "welcome_email", "file_key": "uploads/1.pdf", "password": ""}"#,
            r#"{"password_length": 12, "password_changed_at": "2026-01-01T00:00:00Z"}"#,
            "local token=ARGV[1] update t set token=$1 where password = 1",
            r#"{"token": "cut off"#,
            "token",
        ] {
            assert_eq!(values(body), [""; 0], "{body}");
        }
    }
}
