//! Recognizes secrets that the manifest does not list, by their names and by their form.

use std::borrow::Cow;
use std::sync::LazyLock;

use regex::bytes::Regex;

/// The minimum length of a value that is masked wherever it appears. A shorter value is masked only
/// in quotes or after its name, as in `password=abc`. The same minimum applies to truncated values.
pub(crate) const MIN_BARE_LEN: usize = 6;
/// Like `MIN_BARE_LEN`, but for lowercase words and numbers, which are more likely to occur by
/// chance.
const MIN_BARE_WORD_LEN: usize = 12;
/// The minimum length of a token that is recognized without a name.
const MIN_TOKEN_LEN: usize = 20;
/// The minimum length of a run that [`is_opaque`] can tell from a word.
const MIN_OPAQUE_LEN: usize = 10;
pub(crate) const MASK: &str = "***";

/// The kinds of key that identify something and grant no access, as in `ROUTING_KEY`.
const PLAIN_KEYS: [&str; 14] = [
    "cache",
    "dedup",
    "foreign",
    "idempotency",
    "job",
    "list",
    "lock",
    "message",
    "object",
    "partition",
    "queue",
    "routing",
    "sort",
    "stream",
];

/// The kinds of key that always grant access.
const ACCESS_KEYS: [&str; 6] = ["access", "account", "api", "auth", "private", "secret"];

/// The last words of the names that describe a secret, as in `secret_name`.
const DESCRIPTIONS: [&str; 10] = [
    "algorithm",
    "class",
    "field",
    "header",
    "id",
    "name",
    "state",
    "status",
    "type",
    "version",
];

/// Every name that [`is_secret_name`] accepts contains one of these.
pub(crate) const NAME_HINTS: [&str; 8] = [
    "authorization",
    "credential",
    "key",
    "pass",
    "[_-]pat",
    "pwd",
    "secret",
    "token",
];

/// Matches any of the [`NAME_HINTS`].
pub(crate) static HINT: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(&format!("(?i-u){}", NAME_HINTS.join("|"))).expect("the pattern is valid")
});

/// Returns whether `text` may have a secret's name. This is fast enough for every call.
pub fn has_secret_hint(text: &str) -> bool {
    HINT.is_match(text.as_bytes())
}

/// Splits a name such as `X-Api-Key` or `apiKey` into lowercase words.
fn words(name: &str) -> Vec<String> {
    let mut spaced = String::with_capacity(name.len());
    let mut follows_lowercase = false;
    for letter in name.chars() {
        if follows_lowercase && letter.is_ascii_uppercase() {
            spaced.push(' ');
        }
        follows_lowercase = letter.is_ascii_lowercase();
        spaced.push(letter.to_ascii_lowercase());
    }
    let words = spaced.split(|letter: char| !letter.is_ascii_alphabetic());
    words
        .filter(|word| !word.is_empty())
        .map(str::to_owned)
        .collect()
}

/// Returns whether a variable, header or parameter with this name usually holds a secret.
pub fn is_secret_name(name: &str) -> bool {
    let words = words(name);
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match words[..] {
        // These say where or when a secret is kept or used.
        [.., "at" | "dir" | "file" | "path" | "url"] => false,
        // A shell sets this to the working directory.
        ["pwd"] => name != "PWD",
        [.., kind, "key"] if !PLAIN_KEYS.contains(&kind) => true,
        [
            ..,
            "apikey" | "authorization" | "credential" | "credentials" | "pass" | "passphrase"
            | "passwd" | "pwd" | "token",
        ]
        | [.., _, "pat"] => true,
        _ => words
            .iter()
            .any(|word| *word == "secret" || word.contains("password")),
    }
}

/// Returns whether a member of a body with a secret's `name` holds a secret. Many other things in a
/// body are called keys, as in `"template_key": "welcome"` and `"file_key": "uploads/1.pdf"`.
pub(crate) fn is_secret_member(name: &str, value: &str) -> bool {
    let may_identify = matches!(
        &words(name)[..],
        [.., kind, last] if last == "key" && !ACCESS_KEYS.contains(&kind.as_str())
    );
    !value.is_empty() && (!may_identify || is_opaque(value))
}

/// Returns whether a column, a field of a hash or a setting holds a secret. Many of them only describe
/// one, as `secret_name` and `password_changed` do, and their values occur elsewhere too.
pub(crate) fn is_secret_field(name: &str, value: &str) -> bool {
    if !has_secret_hint(name) || !is_secret_name(name) || !is_secret_member(name, value) {
        return false;
    }
    let last = words(name).pop().unwrap_or_default();
    let is_password =
        last.ends_with("password") || ["passphrase", "passwd", "pwd"].contains(&&*last);
    let is_date = value.split('-').take(2).map(str::len).eq([4, 2])
        && value.starts_with(|first: char| first.is_ascii_digit());
    let is_plain = !value.contains(char::is_alphabetic) || is_word(value) && !is_distinctive(value);
    !DESCRIPTIONS.contains(&&*last)
        && !["false", "true", "f", "t", "0", "1"].contains(&value)
        && !is_date
        && (is_password || !is_plain)
}

/// Returns whether a URL in this variable grants access by itself, as that of a webhook does.
pub fn names_secret_url(name: &str) -> bool {
    let is_hint = |word: &String| ["dsn", "hook", "secret", "webhook"].contains(&word.as_str());
    is_secret_name(name) || words(name).iter().any(is_hint)
}

fn is_word(value: &str) -> bool {
    value
        .bytes()
        .all(|byte| matches!(byte, b'a'..=b'z' | b'_' | b'-'))
}

/// Returns whether `value` is unlikely to occur by chance in unrelated text.
pub fn is_distinctive(value: &str) -> bool {
    let is_number = value.bytes().all(|byte| byte.is_ascii_digit());
    let shortest = if is_word(value) || is_number {
        MIN_BARE_WORD_LEN
    } else {
        MIN_BARE_LEN
    };
    value.len() >= shortest
}

/// Returns whether `value` looks like a generated token. A UUID does not, because it is usually an ID.
///
/// A token has a long run without `-`, `.` or `_`, which has at least three digits but is not a
/// number.
pub fn is_token(value: &str) -> bool {
    let is_random = |run: &str| {
        let digits = run.bytes().filter(u8::is_ascii_digit).count();
        run.len() >= MIN_TOKEN_LEN && (3..run.len()).contains(&digits)
    };
    value
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"+-.=_".contains(&byte))
        && value.split(['-', '.', '_']).any(is_random)
}

/// Returns whether `value` has a run of letters and digits that does not read as words. This accepts
/// more than [`is_token`], so use it only where a secret is likely, or where a mistake costs little.
pub fn is_opaque(value: &str) -> bool {
    let mut runs = value.split(|letter: char| !letter.is_ascii_alphanumeric());
    runs.any(|run| {
        let count = |kind: fn(&u8) -> bool| run.bytes().filter(kind).count();
        let digits = count(u8::is_ascii_digit);
        let capitals = count(u8::is_ascii_uppercase);
        // Half of a random text is in capitals, and far less of a name such as `sendMessage`.
        let is_mixed = (3..run.len()).contains(&digits)
            || 3 * capitals >= run.len() && count(u8::is_ascii_lowercase) > 0;
        run.len() >= MIN_TOKEN_LEN || run.len() >= MIN_OPAQUE_LEN && is_mixed
    })
}

/// Returns the names and the values of the secret parameters in a URL's query.
pub(crate) fn secret_parameters(query: &str) -> impl Iterator<Item = (&str, &str)> {
    query.split('&').filter_map(|parameter| {
        let (name, value) = parameter.split_once('=')?;
        // `key` is as often the name of a record.
        let is_secret = is_secret_name(name)
            || matches!(name, "sig" | "signature")
            || name == "key" && is_token(value);
        is_secret.then_some((name, value))
    })
}

/// Returns the secrets in an HTTP URL, apart from its password. A request shows them without the rest
/// of the URL. If the whole URL `is_secret`, any part except its host may be what grants access.
pub(crate) fn url_parts(url: &str, is_secret: bool) -> Vec<&str> {
    let Some(("http" | "https", rest)) = url.split_once("://") else {
        return Vec::new();
    };
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let user = authority
        .rsplit_once('@')
        .and_then(|(login, _)| login.split(':').next());
    let values = query.split('&').map(|parameter| {
        parameter
            .split_once('=')
            .map_or(parameter, |(_, value)| value)
    });
    let mut parts: Vec<&str> = path.split('/').chain(user).chain(values).collect();
    // A word such as `subscriptions` is also in other routes.
    parts.retain(|part| {
        is_token(part) || is_secret && (!is_word(part) || part.len() >= MIN_TOKEN_LEN)
    });
    parts.extend(secret_parameters(query).map(|(_, value)| value));
    parts.retain(|part| is_distinctive(part));
    parts
}

/// Masks the string literals in a line of code that are tokens, or that follow a secret's name, as in
/// `"X-Key": "abc"`, `token = 'abc'` and `setHeader("X-Key", "abc")`.
pub fn mask_literals(line: &str) -> String {
    let mut masked = String::new();
    let mut rest = line;
    while let Some(open) = rest.find(['"', '\'', '`']) {
        let quote = &rest[open..=open];
        masked += &rest[..open];
        rest = &rest[open + 1..];
        let mut closing = rest.match_indices(quote).map(|(at, _)| at);
        let close = closing.find(|at| !rest[..*at].ends_with('\\'));
        let literal = &rest[..close.unwrap_or(rest.len())];
        // A literal such as `"Bearer "` only comes before the secret.
        let is_value = !literal.is_empty() && !literal.ends_with(' ');
        let mut shown = Cow::Borrowed(literal);
        if is_token(literal) || is_value && ends_with_secret_name(&masked) {
            shown = MASK.into();
        }
        for part in url_parts(literal, false) {
            shown = shown.replace(part, MASK).into();
        }
        masked.extend([quote, &shown, close.map_or("", |_| quote)]);
        rest = close.map_or("", |at| &rest[at + 1..]);
    }
    masked + rest
}

/// Applies [`mask_literals`] to the indented lines of `output`, which is how a traceback quotes code.
pub fn mask_traceback(output: &[u8]) -> Cow<'_, [u8]> {
    let text = str::from_utf8(output).unwrap_or_default();
    if !text.contains("  ") {
        return output.into();
    }
    let mask = |line: &str| {
        if line.starts_with("  ") {
            mask_literals(line)
        } else {
            line.to_owned()
        }
    };
    let lines: Vec<String> = text.split('\n').map(mask).collect();
    lines.join("\n").into_bytes().into()
}

/// Returns whether `code` ends with a secret's name and something that assigns to it.
fn ends_with_secret_name(code: &str) -> bool {
    // These letters are prefixes of Python's literals.
    let code = code.trim_end_matches(['b', 'f', 'r']).trim_end();
    let target = match code.strip_suffix(',') {
        Some(argument) if argument.ends_with(['"', '\'']) => argument,
        None if code.ends_with([':', '=', '>']) => code,
        _ => return false,
    };
    let target = target.trim_end_matches([':', '=', '>', ' ', ']', '"', '\'']);
    let mut names =
        target.rsplit(|letter: char| !letter.is_ascii_alphanumeric() && !"-_".contains(letter));
    names.next().is_some_and(is_secret_name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognizes_the_usual_names() {
        for name in
            "SMS_API_KEY GH_TOKEN SECRET_KEY_BASE PGPASSWORD X-Key apiKey Proxy-Authorization GITHUB_PAT MYSQL_PWD"
                .split(' ')
        {
            assert!(is_secret_name(name), "{name}");
            assert!(has_secret_hint(name), "{name}");
        }
        for name in
            "key ROUTING_KEY Idempotency-Key PASSWORD_FILE TOKEN_URL MONKEY secrets PWD".split(' ')
        {
            assert!(!is_secret_name(name), "{name}");
        }
    }

    #[test]
    fn masks_the_code_in_a_traceback() {
        let masked = mask_traceback(b"Error: it's\n    pay(token='abc')\n");
        assert_eq!(*masked, *b"Error: it's\n    pay(token='***')\n");
    }

    #[test]
    fn finds_the_parts_of_a_url() {
        let url = "https://User77@h/subscriptions/T0Secret?id=Other99&api_key=Key1234";
        assert_eq!(url_parts(url, false), ["Key1234"]);
        assert_eq!(url_parts(url, true)[..3], ["T0Secret", "User77", "Other99"]);
    }

    #[test]
    fn masks_only_the_secret_literals_of_a_line() {
        for (line, secret) in [
            (r#"post("/pay", {"X-Key": "abc"})"#, "abc"),
            (r"headers['Authorization'] = f'Basic a\'b'", r"Basic a\'b"),
            (r#"request.set("X-Auth-Token", "abc").send("é")"#, "abc"),
            ("pay(apiKey => 'abc", "abc"),
            ("Client('a1b2c3d4e5f6g7h8i9j0k')", "a1b2c3d4e5f6g7h8i9j0k"),
            ("get('https://h/a?token=Abcdef&b=1')", "Abcdef"),
        ] {
            assert_eq!(mask_literals(line), line.replace(secret, MASK));
        }
        let plain =
            r#"post(env["API_KEY"], "a", token, "b", {"Authorization": "Bearer " + t}, key="c")"#;
        assert_eq!(mask_literals(plain), plain);
    }

    #[test]
    fn tells_tokens_from_words() {
        for value in ["xKqPzRtWvB", "re_a1b2c3d4e5", "qwhzkxmvbtrplsdfgjnc"] {
            assert!(is_opaque(value), "{value}");
        }
        for value in
            "chat.postMessage subscriptions PRODUCTION eu-central-1 postgresql16 1700000000"
                .split(' ')
        {
            assert!(!is_opaque(value), "{value}");
        }
    }

    #[test]
    fn a_field_that_only_describes_a_secret_is_not_one() {
        for (name, value, is_secret) in [
            ("api_key", "Value1", true),
            ("password", "hunter", true),
            ("password_hash", "$2b$10$abc", true),
            ("token", "0190b2c4-7d1e-7c3f-8a52-1b2c3d4e5f60", true),
            ("token", "pending", false),
            ("fencing_token", "1799406058123", false),
            ("has_password", "true", false),
            ("password_changed", "2027-01-08T12:00:00Z", false),
            ("secret_name", "Production1", false),
            ("file_key", "uploads/1.pdf", false),
            ("idempotency_key", "a1b2c3d4e5f6g7h8i9j0k", false),
        ] {
            assert_eq!(is_secret_field(name, value), is_secret, "{name} {value}");
        }
    }
}
