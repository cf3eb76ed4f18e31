//! Masks secrets in text before it is printed or written to a file.
//!
//! A [`Redactor`] replaces three things:
//!
//! - Registered secrets, and the password, the tokens or the AWS signature of any URL become a *mask*, such as
//!   `***(API_KEY#3f9a12)`. It has the secret's name, if there is one, and a part of its digest.
//! - The value of a sensitive JSON member becomes a *digest*, which is a short keyed hash.
//! - Values from sensitive members, columns and headers become digests everywhere else too.
//!
//! Digests are computed with a random key that is never stored. Within one harness process, equal
//! values have equal digests and different values have different ones. Without the key, even a short
//! value cannot be recovered by brute force.
//!
//! Only output is redacted. The proxies, correlation and the checker work with the real values.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::ops::Bound::{Included, Unbounded};
use std::sync::{LazyLock, OnceLock, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use base64::Engine as _;
use percent_encoding::{
    AsciiSet, NON_ALPHANUMERIC, percent_decode, percent_decode_str, utf8_percent_encode,
};
use regex::Regex;
use ring::hmac;

use crate::ids::MESSAGE_KEY_PREFIX;
use crate::members::{
    closing_quote, opening_quote, secret_members, strings_in, unescape, unquoted_length,
};
use crate::path_tokens::{path_length, path_tokens};
use crate::secret::{
    MASK, MIN_BARE_LEN, is_distinctive, is_opaque, is_secret_field, is_secret_name, is_token,
    names_secret_url, secret_parameters, url_parts,
};

/// A regular expression for a mask.
pub const MASK_PATTERN: &str = r"\*\*\*\([[:word:].-]*#[0-9a-f]{6}\)";
/// The text that `explore` shows for a value that may vary. It is never replaced with a digest.
const ANY: &str = "<any>";
const DIGEST_PREFIX: &str = "digest:";
/// The number of hex digits in a mask. They only have to tell apart the values in one report.
const MASK_DIGITS: usize = 6;
/// The length from which a run of letters counts as a generated ID.
pub const MIN_ID_LETTERS: usize = 20;
/// The schemes of the URLs whose paths can have tokens.
const WEB_SCHEMES: [&[u8]; 4] = [b"http", b"https", b"ws", b"wss"];
/// The texts between a name and its value, in the formats that bodies, logs and reports use.
const SEPARATORS: [&str; 17] = [
    "=",
    "='",
    "=\"",
    " = \"",
    "]=",
    "] = \"",
    "%5D=",
    ": ",
    ": \"",
    "\":\"",
    "\": \"",
    "': '",
    "\"=>\"",
    "\\\":\\\"",
    "\\\": \\\"",
    ">",
    "\"\r\n\r\n",
];
/// The marker for truncated text.
const ELLIPSIS: &[u8] = "…".as_bytes();
/// The marker that PostgreSQL appends when it truncates a value in an error message.
const DOTS: &[u8] = b"...";
/// The prefix length, in bytes, that `State::filter` hashes. No pattern may be shorter.
const MIN_PATTERN_LEN: usize = 3;
/// The most bytes that `Redactor::drain` holds back for a possibly incomplete secret.
const MAX_PENDING: usize = 64 * 1024;
/// The texts that always come before a secret. The last six are the parameters of a presigned URL,
/// in versions 4 and 2 of the signature. A process may log the others before a proxy has seen their
/// values. `uthorization` lacks its first letter, so it matches with both `A` and `a`.
const SECRET_PREFIXES: [&str; 12] = [
    "Bearer ",
    "uthorization: Basic ",
    "?access_token=",
    "&access_token=",
    "?api_key=",
    "&api_key=",
    "X-Amz-Signature=",
    "X-Amz-Credential=",
    "X-Amz-Security-Token=",
    "&Signature=",
    "AWSAccessKeyId=",
    "x-amz-security-token=",
];
const FILTER_BITS: usize = 1 << 16;
const URL_RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// Returns the global redactor. It is global because all rehearsals share one terminal.
pub fn redactor() -> &'static Redactor {
    static GLOBAL: LazyLock<Redactor> = LazyLock::new(Redactor::default);
    &GLOBAL
}

/// Masks secrets in `text` and escapes it for a terminal.
pub fn printable(text: &str) -> String {
    crate::escape::terminal(&redactor().text(text)).into_owned()
}

/// Returns whether a segment of a URL's path may grant access, so that no file should have it.
pub fn may_be_secret(segment: &str) -> bool {
    is_opaque(segment) || redactor().text(segment) != segment
}

/// The place that a sensitive value comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// An environment variable. Its value is masked.
    Variable,
    /// A database column, as `table.column`. Its values become digests.
    Column,
    /// An HTTP header or a message attribute. Its values become digests.
    Header,
    /// A JSON member at any depth. Its values become digests.
    Member,
}

/// A set of secrets, and the functions that mask them.
#[derive(Default)]
pub struct Redactor {
    state: RwLock<State>,
    key: OnceLock<hmac::Key>,
}

struct State {
    patterns: BTreeMap<Vec<u8>, Rule>,
    /// A bitset of hashed pattern prefixes. The scan skips input positions whose bit is not set.
    filter: Vec<u64>,
    names: BTreeMap<Source, BTreeSet<String>>,
    /// See [`Redactor::add_public`].
    public: BTreeSet<String>,
}

/// The secrets that a scan has found by their place.
#[derive(Default)]
struct Discoveries {
    /// The values of sensitive JSON members.
    values: Vec<String>,
    /// The tokens in URLs that are not registered yet.
    tokens: Vec<String>,
}

enum Rule {
    /// A value that is known before any call has it.
    Secret(String),
    /// A value that was found in a call or a table.
    Learned(String),
    /// The pattern is `://`.
    Url,
    /// The pattern is one of [`SECRET_PREFIXES`].
    Parameter,
    /// The pattern is a quoted member name.
    Member,
}

/// What a redacted text is used for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Display,
    /// An ID that must be equal throughout one history. See [`Redactor::json_except`].
    Identifier,
    /// A key that must be equal in every run. See [`Redactor::stable`].
    Key,
}

/// Whether the scanned input is complete.
#[derive(Clone, Copy, PartialEq, Eq)]
enum InputEnd {
    Complete,
    /// The input may have been cut in the middle of a secret.
    Truncated,
    /// More input may arrive.
    Open,
}

enum Match<'s> {
    None,
    /// More input is needed to decide whether a pattern matches.
    Incomplete,
    /// The bytes from the start offset to the end offset must be replaced with this text.
    Replace(usize, usize, &'s str),
    /// The bytes from the start offset to the end offset are a secret that has not been registered.
    Unregistered(usize, usize),
    /// The bytes from the start offset to the end offset are the value of a sensitive JSON member.
    /// They must be replaced with their digest.
    Value(usize, usize),
}

impl Redactor {
    /// Registers a password to mask.
    pub fn add_password(&self, value: &str) {
        for name in ["password", "Password", "PASSWORD"] {
            self.register(name, value, &self.mask("", value), Rule::Secret);
        }
    }

    /// Registers the password of each URL in `text`, so that the password is also masked when it
    /// appears on its own.
    pub fn add_url_passwords(&self, text: &str) {
        for (at, _) in text.match_indices("://") {
            let url = &text[at..];
            let in_authority = match url_password(url.as_bytes(), InputEnd::Complete) {
                Match::Unregistered(start, end) => Some(&url[start..end]),
                _ => None,
            };
            let parameters = url.split(['?', '&', ' ']);
            let in_query = parameters.filter_map(|parameter| parameter.strip_prefix("password="));
            for password in in_authority.into_iter().chain(in_query) {
                self.add_password(password);
                self.add_password(&percent_decode_str(password).decode_utf8_lossy());
            }
        }
    }

    /// Declares that the values of a variable, column, header or member are sensitive.
    pub fn add_name(&self, source: Source, name: &str) {
        let mut state = self.write();
        let member = match source {
            Source::Member => Some(name),
            // Reports show rows as JSON objects, in which each column is a member.
            Source::Column => name.rsplit('.').next(),
            Source::Variable | Source::Header => None,
        };
        if let Some(member) = member {
            for quote in ["\"", "'", "\\\"", "\\\\\\\""] {
                state.insert(format!("{quote}{member}{quote}"), Rule::Member);
            }
        }
        let names = state.names.entry(source).or_default();
        names.insert(name.to_owned());
    }

    /// Declares a text by which results refer to something, such as the name of a queue or the ID of a
    /// message. No part of it is taken for a secret because of the place in which it is found.
    pub fn add_public(&self, text: &str) {
        if !self.read().public.contains(text) {
            self.write().public.insert(text.to_owned());
        }
    }

    /// Returns the names that were declared for `source`.
    pub fn names(&self, source: Source) -> BTreeSet<String> {
        self.read().names.get(&source).cloned().unwrap_or_default()
    }

    /// Returns a number that grows whenever a further text is masked.
    pub fn count_secrets(&self) -> usize {
        self.read().patterns.len()
    }

    /// Returns whether any column, header or JSON member has been declared as sensitive.
    pub fn has_digests(&self) -> bool {
        let state = self.read();
        state.names.keys().any(|source| *source != Source::Variable)
    }

    /// Registers the secrets in an environment variable: the passwords of URLs, and the value if the
    /// variable was declared as sensitive.
    pub fn observe_variable(&self, name: &str, value: &str) {
        self.add_url_passwords(value);
        if self.names(Source::Variable).contains(name) {
            for part in url_parts(value, true) {
                self.add_variable_part(name, part);
            }
            self.add_lines(name, value);
        }
    }

    /// Programs often print a private key or a certificate line by line, so this registers each line
    /// too.
    fn add_lines(&self, name: &str, value: &str) {
        let lines = value.lines().map(str::trim);
        for part in lines.filter(|line| is_distinctive(line)).chain([value]) {
            self.add_variable_part(name, part);
        }
    }

    /// Like [`Self::observe_variable`], but also recognizes a secret by its name or its form. Use this
    /// only for a value that the user has written. A generated one can be a job ID.
    pub fn guess_variable(&self, name: &str, value: &str) {
        if is_secret_name(name) || is_token(value) {
            self.add_name(Source::Variable, name);
        }
        self.observe_variable(name, value);
        self.guess_url_parts(name, value);
        // A connection string or a key file has names of its own.
        for (member, part) in secret_members(value.as_bytes()) {
            let name = if is_distinctive(&part) { name } else { &member };
            self.add_lines(name, &part);
        }
    }

    /// Registers the secret parts of a URL in the variable `name`.
    pub fn guess_url_parts(&self, name: &str, url: &str) {
        for part in url_parts(url, names_secret_url(name)) {
            self.add_variable_part(name, part);
        }
    }

    /// Registers the value of a setting that is a secret.
    pub(crate) fn add_setting(&self, name: &str, value: &str) {
        if !self.read().is_public(value) {
            self.add_lines(name, value);
        }
    }

    /// Registers the parts of a URL that grants access by itself.
    pub(crate) fn add_secret_url(&self, name: &str, url: &str) {
        for part in url_parts(url, true) {
            self.add_setting(name, part);
        }
    }

    fn add_variable_part(&self, name: &str, part: &str) {
        let mask = self.mask(name, part);
        for form in [part, &percent_decode_str(part).decode_utf8_lossy()] {
            self.register(name, form, &mask, Rule::Secret);
        }
    }

    /// Registers the values of the secret parameters in the query of a request.
    pub fn observe_query(&self, query: &str) {
        for (name, value) in secret_parameters(query) {
            self.add_sent(name, value);
            self.add_sent(name, &percent_decode_str(value).decode_utf8_lossy());
        }
    }

    /// Registers the tokens in the path of a request.
    pub fn observe_path(&self, path: &str) {
        for token in path_tokens(path) {
            self.add_sent("", &path[token]);
        }
    }

    /// Registers the value of a column or of a field of a hash, if its name is that of a secret. The value
    /// may be JSON that has secret members.
    pub fn observe_field(&self, name: &str, value: &str) {
        if value.starts_with(['{', '[']) {
            self.observe_body(value.as_bytes());
            if is_secret_name(name) {
                for string in strings_in(value.as_bytes()) {
                    self.add_sent(name, &string);
                }
            }
        } else if is_secret_field(name, value) {
            self.add_sent(name, value);
        }
    }

    /// Registers the values of the secret members in the body of a request, a reply or a message.
    pub fn observe_body(&self, body: &[u8]) {
        for (name, value) in secret_members(body) {
            self.add_sent(&name, &value);
        }
    }

    fn add_credentials(&self, name: &str, value: &str) {
        let (scheme, token) = value.split_once(' ').unwrap_or(("", value));
        // A list of parameters is a signature, which is new in each request and reveals no secret.
        if token.contains(',') {
            return;
        }
        self.add_sent(name, token);
        if scheme.eq_ignore_ascii_case("basic")
            && let Ok(login) = base64::engine::general_purpose::STANDARD.decode(token)
            && let Some((user, password)) = String::from_utf8_lossy(&login).split_once(':')
        {
            // Some services take their key as the user.
            self.add_sent(name, if password.is_empty() { user } else { password });
        }
    }

    /// Masks a credential that was seen in a call.
    fn add_sent(&self, name: &str, value: &str) {
        // Most calls repeat a known credential, and its encodings are expensive to compute.
        let pattern = if is_distinctive(value) {
            value.to_owned()
        } else {
            format!("{name}={value}")
        };
        let is_new = {
            let state = self.read();
            !state.patterns.contains_key(pattern.as_bytes()) && !state.is_public(value)
        };
        if is_new && !value.starts_with(MASK) {
            self.register(name, value, &self.mask(name, value), Rule::Learned);
        }
    }

    /// Registers the value of a header, if the header was declared as sensitive or has credentials.
    pub fn observe_header(&self, name: &str, value: &str) {
        let declared = self.names(Source::Header);
        if declared
            .iter()
            .any(|header| header.eq_ignore_ascii_case(name))
        {
            self.add_digested(value);
            // Parts of the header can appear on their own, such as `abc` from `Bearer abc`, or `b`
            // and `d` from `a=b; c=d`.
            let parts = value.split([' ', ';', '=']).skip(1);
            for part in parts.filter(|part| is_distinctive(part)) {
                self.add_digested(part);
            }
        } else if is_secret_name(name) {
            self.add_credentials(name, value);
        }
    }

    /// Registers `value`, so that later output shows its digest instead. A value that could be an
    /// ordinary word or number is replaced only where it is enclosed in quotes.
    pub fn add_digested(&self, value: &str) {
        if value.is_empty() || value.starts_with(DIGEST_PREFIX) {
            return;
        }
        let digest = self.digest(value.as_bytes());
        let quotes: &[&str] = if is_distinctive(value) {
            &[""]
        } else {
            &["\"", "'", "\\\""]
        };
        let forms = encodings(value);
        let mut state = self.write();
        for form in forms {
            for quote in quotes {
                let replacement = Rule::Learned(format!("{quote}{digest}{quote}"));
                state.insert(format!("{quote}{form}{quote}"), replacement);
            }
        }
    }

    /// Returns the keyed hash of `content` in hex.
    pub fn keyed_hash(&self, content: &[u8]) -> String {
        let key = self.key.get_or_init(|| {
            let random = ring::rand::SystemRandom::new();
            hmac::Key::generate(hmac::HMAC_SHA256, &random)
                .expect("the system's random number generator is available")
        });
        hex(hmac::sign(key, content).as_ref())
    }

    pub fn text<'t>(&self, text: &'t str) -> Cow<'t, str> {
        self.string(text, Purpose::Display)
    }

    /// Redacts text that identifies a test or a finding. The result has no digests, and shows a
    /// secret as `***(NAME)`. It therefore stays the same if a secret is replaced, and texts with
    /// different variables stay different. The text may be masked already, as in a saved result.
    pub fn stable<'t>(&self, text: &'t str) -> Cow<'t, str> {
        static DIGITS: LazyLock<Regex> = LazyLock::new(|| {
            let digits = format!("#[0-9a-f]{{{MASK_DIGITS}}}");
            Regex::new(&format!(
                r"(\*\*\*)(?:\({digits}\)|(\([[:word:].-]+){digits}(\)))"
            ))
            .expect("the pattern is valid")
        });
        let masked = self.string(text, Purpose::Key);
        if !masked.contains(MASK) {
            return masked;
        }
        DIGITS.replace_all(&masked, "$1$2$3").into_owned().into()
    }

    /// Returns whether an identifier in a history is `original`. Another process may have masked it.
    pub fn is_saved_form(&self, saved: &str, original: &str) -> bool {
        saved == original
            || saved.contains(MASK)
                && self.stable(saved) == self.stable(&self.string(original, Purpose::Identifier))
    }

    /// Redacts the content of a call, which may be binary and may have been truncated.
    pub fn content<'c>(&self, content: &'c [u8]) -> Cow<'c, [u8]> {
        self.scan(content, InputEnd::Truncated, Purpose::Display).0
    }

    /// Redacts the strings in JSON text. Its structure and numbers do not change.
    pub fn json<'j>(&self, json: &'j str) -> Cow<'j, str> {
        self.json_except(json, &[])
    }

    /// Like [`json`](Self::json), but never uses digests in the top-level members listed in
    /// `identifiers`.
    ///
    /// These members hold IDs. The redactor may learn partway through a run that an ID is a
    /// sensitive value. Without this exception, the same ID would appear as plain text early in a
    /// file and as a digest later.
    pub fn json_except<'j>(&self, json: &'j str, identifiers: &[&str]) -> Cow<'j, str> {
        let bytes = json.as_bytes();
        let may_have_request = !identifiers.is_empty() && json.contains(" /");
        if !may_have_request && !self.read().may_match(bytes) {
            return Cow::Borrowed(json);
        }
        let mut redacted = String::with_capacity(json.len());
        let mut copied = 0;
        let mut at = 0;
        let mut depth = 0_usize;
        let mut purpose = Purpose::Display;
        while let Some(byte) = bytes.get(at) {
            at += 1;
            match byte {
                b'{' | b'[' => depth += 1,
                b'}' | b']' => depth = depth.saturating_sub(1),
                b'"' => {
                    let start = at - 1;
                    let Some(length) = closing_quote(&bytes[at..], b"\"") else {
                        break;
                    };
                    at += length + 1;
                    let Ok(value) = serde_json::from_str::<String>(&json[start..at]) else {
                        continue;
                    };
                    if depth == 1 && bytes.get(at) == Some(&b':') {
                        purpose = if identifiers.contains(&value.as_str()) {
                            Purpose::Identifier
                        } else {
                            Purpose::Display
                        };
                    }
                    if let Cow::Owned(masked) = self.string(&value, purpose) {
                        redacted.push_str(&json[copied..start]);
                        redacted.push_str(&serde_json::Value::from(masked).to_string());
                        copied = at;
                    }
                }
                _ => {}
            }
        }
        Cow::Owned(redacted + &json[copied..])
    }

    /// Redacts the bytes of a stream that have arrived, and removes them from `pending`. Bytes that
    /// may be the start of a secret stay in `pending` until more input arrives or `finished` is
    /// true.
    pub fn drain(&self, pending: &mut Vec<u8>, finished: bool) -> Vec<u8> {
        let end = if finished {
            InputEnd::Truncated
        } else {
            InputEnd::Open
        };
        let (redacted, consumed) = self.scan(pending, end, Purpose::Display);
        let redacted = redacted.into_owned();
        pending.drain(..consumed);
        redacted
    }

    /// Registers a secret. If `value` is a common word such as `postgres`, it would also match
    /// ordinary text. It is then masked only after `name`, as in `PASSWORD=postgres`.
    fn register(&self, name: &str, value: &str, mask: &str, rule: fn(String) -> Rule) {
        if value.is_empty() {
            return;
        }
        let mut prefixes = vec![String::new()];
        if !is_distinctive(value) {
            prefixes = SEPARATORS
                .map(|separator| format!("{name}{separator}"))
                .into();
        }
        let forms = encodings(value);
        let mut state = self.write();
        for form in forms {
            for prefix in &prefixes {
                state.insert(format!("{prefix}{form}"), rule(format!("{prefix}{mask}")));
            }
        }
    }

    fn mask(&self, name: &str, value: &str) -> String {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
        // Masking a text twice must give the same result, so the mask must not contain the secret. A
        // short value already follows its name.
        let has_name = is_distinctive(value) && !name.contains(value) && name.bytes().all(is_plain);
        let name = if has_name { name } else { "" };
        let digits = mask_digits(value, &self.keyed_hash(value.as_bytes()));
        format!("{MASK}({name}#{digits})")
    }

    /// Masks the tokens in an identifier such as `POST /hooks/abc`. The result depends only on the text,
    /// and not on what has been learned so far.
    fn without_tokens<'t>(&self, identifier: Cow<'t, str>) -> Cow<'t, str> {
        let request = identifier.split_once(" /");
        let is_method =
            |word: &str| word == "*" || word.bytes().all(|byte| byte.is_ascii_uppercase());
        let url = identifier.split_once("://");
        let start = match (request, url) {
            (Some((method, _)), _) if is_method(method) => method.len() + 1,
            (_, Some((scheme, _))) if WEB_SCHEMES.contains(&scheme.as_bytes()) => scheme.len() + 3,
            _ => return identifier,
        };
        let mut masked = identifier.clone();
        for token in path_tokens(&identifier[start..]).into_iter().rev() {
            let range = start + token.start..start + token.end;
            let token = &identifier[range.clone()];
            if !self.read().is_public(token) {
                masked.to_mut().replace_range(range, &self.mask("", token));
            }
        }
        masked
    }

    fn digest(&self, value: &[u8]) -> String {
        format!("{DIGEST_PREFIX}{}", &self.keyed_hash(value)[..16])
    }

    fn string<'t>(&self, text: &'t str, purpose: Purpose) -> Cow<'t, str> {
        let masked = match self.scan(text.as_bytes(), InputEnd::Complete, purpose).0 {
            Cow::Borrowed(_) => Cow::Borrowed(text),
            Cow::Owned(bytes) => Cow::Owned(String::from_utf8_lossy(&bytes).into_owned()),
        };
        match purpose {
            Purpose::Identifier => self.without_tokens(masked),
            Purpose::Display | Purpose::Key => masked,
        }
    }

    /// Returns the redacted bytes and the number of input bytes that were consumed.
    fn scan<'i>(&self, input: &'i [u8], end: InputEnd, purpose: Purpose) -> (Cow<'i, [u8]>, usize) {
        let mut found = Discoveries::default();
        let scanned = self.scan_once(input, end, purpose, &mut found);
        if found.values.is_empty() && found.tokens.is_empty() {
            return scanned;
        }
        for value in found.values.iter().filter(|value| is_distinctive(value)) {
            self.add_digested(value);
        }
        for token in &found.tokens {
            self.add_sent("", token);
        }
        // The first scan found new sensitive values. Scan again, because they may also appear
        // elsewhere in this input.
        self.scan_once(input, end, purpose, &mut found)
    }

    /// Replaces each match in `input`, and adds the secrets that it recognizes by their place to `found`.
    /// Stops early at a match that needs more input. The result is like that of `scan`.
    fn scan_once<'i>(
        &self,
        input: &'i [u8],
        end: InputEnd,
        purpose: Purpose,
        found: &mut Discoveries,
    ) -> (Cow<'i, [u8]>, usize) {
        let state = self.read();
        let mut output = Vec::new();
        let mut copied = 0;
        let mut at = 0;
        while at < input.len() {
            let rest = &input[at..];
            if rest.len() >= MIN_PATTERN_LEN && !state.passes_filter(rest) {
                at += 1;
                continue;
            }
            let end = match end {
                InputEnd::Open if rest.len() > MAX_PENDING => InputEnd::Truncated,
                end => end,
            };
            // In a stream, the start of the scheme may have been written already.
            let is_web =
                |scheme: &&[u8]| input[..at].ends_with(scheme) || scheme.ends_with(&input[..at]);
            if let Some(url) = rest.strip_prefix(b"://")
                && WEB_SCHEMES.iter().any(is_web)
            {
                let length = path_length(url);
                if length == url.len() && end == InputEnd::Open {
                    break;
                }
                let url = str::from_utf8(&url[..length]).unwrap_or_default();
                let tokens = path_tokens(url).into_iter().map(|token| &url[token]);
                let new = tokens.filter(|token| !state.patterns.contains_key(token.as_bytes()));
                found.tokens.extend(new.map(str::to_owned));
            }
            let (start, stop, replacement) = match state.find(rest, end, purpose) {
                Match::None => {
                    at += 1;
                    continue;
                }
                Match::Incomplete => break,
                Match::Replace(start, stop, replacement) => (start, stop, replacement.to_owned()),
                Match::Unregistered(start, stop) => {
                    let value = percent_decode(&rest[start..stop]).decode_utf8_lossy();
                    (start, stop, self.mask("", &value))
                }
                Match::Value(start, stop) => {
                    let value = unescape(&String::from_utf8_lossy(&rest[start..stop]));
                    let mut digest = self.digest(value.as_bytes());
                    if !matches!(rest[start - 1], b'"' | b'\'') {
                        // The digest is a string even if the value was a number or an object.
                        // Enclose the digest in the same kind of quote as the member's name.
                        let quote = String::from_utf8_lossy(opening_quote(rest));
                        digest = format!("{quote}{digest}{quote}");
                    }
                    found.values.push(value);
                    (start, stop, digest)
                }
            };
            output.extend_from_slice(&input[copied..at + start]);
            output.extend_from_slice(replacement.as_bytes());
            at += stop;
            copied = at;
        }
        if copied == 0 {
            return (Cow::Borrowed(&input[..at]), at);
        }
        output.extend_from_slice(&input[copied..at]);
        (Cow::Owned(output), at)
    }

    fn read(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Default for State {
    fn default() -> Self {
        let mut state = Self {
            patterns: BTreeMap::new(),
            filter: vec![0; FILTER_BITS / 64],
            names: BTreeMap::new(),
            public: BTreeSet::new(),
        };
        state.insert("://".to_owned(), Rule::Url);
        for name in SECRET_PREFIXES {
            state.insert(name.to_owned(), Rule::Parameter);
        }
        state
    }
}

impl State {
    fn insert(&mut self, pattern: String, rule: Rule) {
        let pattern = pattern.into_bytes();
        let bit = filter_bit(&pattern);
        self.filter[bit / 64] |= 1 << (bit % 64);
        // A secret keeps its first label, and a learned value never replaces an existing rule.
        let is_kept = matches!(
            (self.patterns.get(&pattern), &rule),
            (Some(Rule::Secret(_)), _) | (Some(_), Rule::Learned(_))
        );
        if !is_kept {
            self.patterns.insert(pattern, rule);
        }
    }

    /// A short value is masked only after its name, so it can be equal to anything.
    fn is_public(&self, value: &str) -> bool {
        // An instance of a process has a name such as `worker-1`.
        let process = value.trim_end_matches(|last: char| last.is_ascii_digit() || last == '#');
        let process = process.strip_suffix('-').unwrap_or(value);
        is_distinctive(value)
            && (value.contains(MESSAGE_KEY_PREFIX) && !is_token(value)
                || self.public.contains(process)
                || self.public.iter().any(|text| text.contains(value)))
    }

    fn passes_filter(&self, bytes: &[u8]) -> bool {
        let bit = filter_bit(bytes);
        self.filter[bit / 64] & (1 << (bit % 64)) != 0
    }

    fn may_match(&self, bytes: &[u8]) -> bool {
        let mut windows = bytes.windows(MIN_PATTERN_LEN);
        windows.any(|window| self.passes_filter(window))
    }

    /// Finds the pattern that matches at the start of `rest`.
    ///
    /// A secret that was cut off is tried first, and then the longest whole pattern that applies to
    /// `purpose`. The offsets in the result are relative to `rest`.
    fn find(&self, rest: &[u8], end: InputEnd, purpose: Purpose) -> Match<'_> {
        let applies = |rule: &Rule| match (rule, purpose) {
            // A short value in quotes can equal a quoted name, and can be learned at any time.
            (Rule::Learned(text), Purpose::Key) => !text.ends_with(['"', '\'']),
            (Rule::Learned(_) | Rule::Member, _) => purpose == Purpose::Display,
            _ => true,
        };
        // Wait for more input if all of `rest` is the start of a longer pattern.
        let after = self.patterns.range::<[u8], _>((Included(rest), Unbounded));
        let after = after.take(2).find(|(pattern, _)| pattern[..] != *rest);
        if end == InputEnd::Open && after.is_some_and(|(pattern, _)| pattern.starts_with(rest)) {
            return Match::Incomplete;
        }
        // Look for the start of a secret that was cut off, as in `s3cr3t-t…`. The map is sorted, so
        // the pattern that shares the longest prefix with `rest` comes directly before or after it.
        for (pattern, rule) in after.into_iter().chain(self.at_or_before(rest)) {
            let shared = common_prefix(pattern, rest);
            let is_truncated = rest[shared..].starts_with(ELLIPSIS)
                || rest[shared..].starts_with(DOTS)
                || (end == InputEnd::Truncated && shared == rest.len());
            let is_value = matches!(rule, Rule::Secret(_) | Rule::Learned(_)) && applies(rule);
            if is_value && (MIN_BARE_LEN..pattern.len()).contains(&shared) {
                if is_truncated {
                    return Match::Replace(0, shared, MASK);
                }
                if end == InputEnd::Open && DOTS.starts_with(&rest[shared..]) {
                    return Match::Incomplete;
                }
            }
        }
        // Look for the longest pattern that `rest` starts with. If the nearest pattern does not
        // fit, only one within their common prefix can, so the search continues with that prefix.
        let mut prefix = rest;
        while let Some((pattern, rule)) = self.at_or_before(prefix) {
            let shared = common_prefix(pattern, prefix);
            if shared == pattern.len() && applies(rule) {
                let found = match rule {
                    Rule::Learned(text) if purpose == Purpose::Key && !text.contains(MASK) => {
                        Match::Replace(0, shared, MASK)
                    }
                    Rule::Secret(text) | Rule::Learned(text) => Match::Replace(0, shared, text),
                    Rule::Url => url_password(rest, end),
                    Rule::Parameter => parameter_value(rest, shared, end),
                    Rule::Member => member_value(rest, shared, end),
                };
                // A variable has the same mask wherever it appears.
                if let Match::Unregistered(start, stop) = found
                    && let Some(Rule::Secret(text)) = self.patterns.get(&rest[start..stop])
                {
                    return Match::Replace(start, stop, text);
                }
                return found;
            }
            prefix = &rest[..shared.min(pattern.len() - 1)];
        }
        Match::None
    }

    fn at_or_before(&self, bytes: &[u8]) -> Option<(&Vec<u8>, &Rule)> {
        let mut before = self.patterns.range::<[u8], _>((Unbounded, Included(bytes)));
        before.next_back()
    }
}

/// Returns the part of `hash` that the mask of `value` shows. It has digits if `value` reads as a generated
/// ID, and only letters otherwise. A recording thus has the same addresses as the live run.
fn mask_digits(value: &str, hash: &str) -> String {
    /// A word with this many digits is taken for an ID wherever it occurs.
    const MIN_DIGITS: usize = 4;
    let mut runs = value.split(|letter: char| !letter.is_ascii_alphabetic());
    let is_id = value.contains(|letter: char| letter.is_ascii_digit())
        || runs.any(|run| run.len() >= MIN_ID_LETTERS);
    if !is_id {
        let letters = hash
            .bytes()
            .filter(u8::is_ascii_alphabetic)
            .chain([b'f'; MASK_DIGITS]);
        return letters.take(MASK_DIGITS).map(char::from).collect();
    }
    let parts = (0..=hash.len() - MASK_DIGITS).map(|at| &hash[at..at + MASK_DIGITS]);
    let mut parts =
        parts.filter(|part| part.bytes().filter(u8::is_ascii_digit).count() >= MIN_DIGITS);
    parts.next().unwrap_or(&hash[..MASK_DIGITS]).to_owned()
}

/// Finds the value of a URL's parameter, which begins at `start`.
fn parameter_value(rest: &[u8], start: usize, end: InputEnd) -> Match<'static> {
    let is_part = |byte: &&u8| byte.is_ascii_alphanumeric() || b"%/+=-_.".contains(byte);
    let stop = start + rest[start..].iter().take_while(is_part).count();
    if stop == rest.len() && end == InputEnd::Open {
        Match::Incomplete
    } else if stop == start {
        Match::None
    } else {
        Match::Unregistered(start, stop)
    }
}

fn filter_bit(bytes: &[u8]) -> usize {
    let word = u32::from_le_bytes([bytes[0], bytes[1], bytes[2], 0]);
    (word.wrapping_mul(0x9e37_79b1) >> 16) as usize
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut hex, byte| {
        let _ = write!(hex, "{byte:02x}");
        hex
    })
}

fn common_prefix(one: &[u8], other: &[u8]) -> usize {
    one.iter().zip(other).take_while(|(a, b)| a == b).count()
}

/// Returns the encodings in which a value may appear in output.
fn encodings(value: &str) -> BTreeSet<String> {
    let unquoted = |quoted: String| quoted[1..quoted.len() - 1].to_owned();
    let json = |text: &str| unquoted(serde_json::Value::from(text).to_string());
    let percent = utf8_percent_encode(value, URL_RESERVED).to_string();
    let mut ascii = String::new();
    for unit in json(value).encode_utf16() {
        let _ = match u8::try_from(unit) {
            Ok(byte) if byte.is_ascii() => ascii.write_char(byte.into()),
            _ => write!(ascii, "\\u{unit:04x}"),
        };
    }
    let mut forms = BTreeSet::from([
        value.to_owned(),
        unquoted(format!("{value:?}")),
        json(value),
        json(value).replace('/', "\\/"),
        ascii,
        value.replace('\'', "''"),
        value.replace('\\', "\\\\").replace('\'', "\\'"),
        percent.replace("%20", "+"),
        percent.replace("%2F", "/"),
        percent,
    ]);
    // An SQS request contains the message body as a JSON string, so a value in a JSON body is
    // escaped twice.
    forms.extend(forms.clone().iter().map(|form| json(form)));
    if is_distinctive(value) {
        forms.insert(base64::engine::general_purpose::STANDARD_NO_PAD.encode(value));
        // PostgreSQL shows `bytea` values in hex.
        forms.insert(hex(value.as_bytes()));
    }
    forms
}

/// Finds the password in `://user:password@host`.
fn url_password(rest: &[u8], end: InputEnd) -> Match<'static> {
    const START: usize = "://".len();
    let ends = |byte: &u8| byte.is_ascii_whitespace() || b"/?#\"'`<>\\".contains(byte);
    let length = rest[START..].iter().position(ends);
    if length.is_none() && end == InputEnd::Open {
        return Match::Incomplete;
    }
    let authority = &rest[..length.map_or(rest.len(), |length| START + length)];
    let Some(colon) = authority[START..].iter().position(|byte| *byte == b':') else {
        return Match::None;
    };
    let start = START + colon + 1;
    let after = &authority[start..];
    let password = match after.iter().rposition(|byte| *byte == b'@') {
        Some(at) => &after[..at],
        // There is no `@`, but the URL may have been truncated in the middle of the password. If
        // only digits follow the colon, treat them as a port.
        None => after
            .strip_suffix(ELLIPSIS)
            .filter(|cut| !cut.iter().all(u8::is_ascii_digit))
            .unwrap_or_default(),
    };
    let is_placeholder = password.starts_with(b"${") && password.ends_with(b"}");
    if is_placeholder
        || password.starts_with(MASK.as_bytes())
        || password.iter().all(|byte| *byte == b'*')
    {
        return Match::None;
    }
    Match::Unregistered(start, start + password.len())
}

/// Finds the value in `"name": value`. `name_end` is the offset just after the quoted name.
fn member_value(rest: &[u8], name_end: usize, end: InputEnd) -> Match<'static> {
    let skip_space = |at: usize| rest.len() - rest[at..].trim_ascii_start().len();
    let unfinished = |start: usize| match end {
        InputEnd::Open => Match::Incomplete,
        _ if start >= rest.len() => Match::None,
        _ => Match::Value(start, rest.len()),
    };
    let colon = skip_space(name_end);
    match rest.get(colon) {
        Some(b':') => {}
        Some(_) => return Match::None,
        None => return unfinished(colon),
    }
    let at = skip_space(colon + 1);
    let quote = opening_quote(&rest[at..]);
    let start = at + quote.len();
    let value = &rest[start..];
    let length = if quote.is_empty() {
        unquoted_length(value)
    } else {
        closing_quote(value, quote)
    };
    match length.map(|length| &value[..length]) {
        None => unfinished(start),
        Some(b"" | b"null") => Match::None,
        Some(value) if value == ANY.as_bytes() => Match::None,
        Some(value) if value.starts_with(DIGEST_PREFIX.as_bytes()) => Match::None,
        Some(value) => Match::Value(start, start + value.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOKEN: &str = "madeUp3Hd8Ys5Bp0Jf6Ru2Ge";

    fn with_password(password: &str) -> Redactor {
        let redactor = Redactor::default();
        redactor.add_password(password);
        redactor
    }

    /// Removes the names and the digits from the masks in `text`.
    fn bare(text: &str) -> String {
        let details = Regex::new(r"\([\w.-]*#[0-9a-f]{6}\)").unwrap();
        details.replace_all(text, "").into_owned()
    }

    #[test]
    fn masks_url_password_in_every_encoding() {
        let redactor = Redactor::default();
        redactor.add_url_passwords("redis://:p%40ss%22w0rd@host/0");
        for form in ["p%40ss%22w0rd", "p@ss\"w0rd", r#"p@ss\"w0rd"#, "p@ss\"w"] {
            assert_eq!(bare(&redactor.text(&format!("a {form}… b"))), "a ***… b");
        }
        assert_eq!(bare(&redactor.text("a://u:unknown@h:1/")), "a://u:***@h:1/");
        let harmless = "http://h:80/a@b amqp://u:${q.password}@h";
        assert_eq!(redactor.text(harmless), harmless);
    }

    #[test]
    fn masks_common_password_only_in_context() {
        assert_eq!(
            bare(
                &with_password("postgres")
                    .text("postgres://postgres:postgres@h PGPASSWORD=postgres")
            ),
            "postgres://postgres:***@h PGPASSWORD=***"
        );
    }

    #[test]
    fn masks_credentials_that_were_not_declared() {
        let redactor = Redactor::default();
        redactor.guess_variable("SMS_API_KEY", "Value1");
        redactor.guess_variable("CHAT_WEBHOOK_URL", "https://h/hooks/Value2");
        redactor.observe_header("authorization", "Basic dTpWYWx1ZTM=");
        redactor.observe_query("id=Plain1&token=Value4");
        redactor.observe_header("idempotency-key", "Plain2");
        redactor.observe_variable("ORDER_KEY", "Plain3");
        assert_eq!(
            bare(&redactor.text("Value1 /hooks/Value2 Value3 Value4 Bearer Value5")),
            "*** /hooks/*** *** *** Bearer ***"
        );
        assert_eq!(
            redactor.text("Plain1 Plain2 Plain3"),
            "Plain1 Plain2 Plain3"
        );
    }

    #[test]
    fn keys_depend_on_variables_and_not_on_their_values() {
        let redactor = Redactor::default();
        redactor.guess_variable("A_TOKEN", "Value1");
        redactor.guess_variable("B_TOKEN", "Value2");
        redactor.guess_variable("C_TOKEN", "Value1");
        redactor.add_digested("Value3");
        let key = "***(A_TOKEN)/***(B_TOKEN)/***";
        assert_eq!(redactor.stable("Value1/Value2/Value3"), key);
        assert_eq!(redactor.text(key), key);
    }

    #[test]
    fn json_stays_valid() {
        let redactor = with_password("n0t-this");
        redactor.add_password("123456789012");
        assert_eq!(
            bare(&redactor.json(r#"{"a":"\n0t-this","b":123456789012,"c":["\"n0t-this"]}"#)),
            r#"{"a":"\n0t-this","b":123456789012,"c":["\"***"]}"#
        );
    }

    #[test]
    fn masks_stream_at_any_chunk_size() {
        let redactor = with_password("s3cret\nvalue");
        redactor.add_name(Source::Member, "pin");
        let text = "a s3cret\nvalue b://u:pw@h {\"pin\": 12} (s3cret\nv...) s3c.";
        let expected = redactor.text(text);
        assert!(bare(&expected).starts_with("a *** b://u:***@h {\"pin\": \"digest:"));
        assert!(expected.ends_with("(***...) s3c."));
        for size in 1..text.len() {
            let mut pending = Vec::new();
            let mut output = Vec::new();
            for chunk in text.as_bytes().chunks(size) {
                pending.extend(chunk);
                output.extend(redactor.drain(&mut pending, false));
            }
            assert_eq!(String::from_utf8(output).unwrap(), expected);
        }
    }

    #[test]
    fn digests_are_keyed_and_equal_for_equal_values() {
        let redactor = Redactor::default();
        redactor.add_name(Source::Member, "card");
        let body = r#"{"copy":"4111\"X1","card":"4111\"X1","id":1}"#;
        let digest = redactor.digest(b"4111\"X1");
        let expected = format!(r#"{{"copy":"{digest}","card":"{digest}","id":1}}"#);
        let nested = |text: &str| serde_json::Value::from(text).to_string();
        assert_eq!(redactor.text(&nested(body)), nested(&expected));
        assert_eq!(redactor.text(body), expected);
        assert_eq!(redactor.text(&expected), expected);
        assert_ne!(Redactor::default().digest(b"4111\"X1"), digest);
        let object = redactor.text(r#"{"card":{"a":["}"]},"id":1}"#);
        assert!(object.starts_with(r#"{"card":"digest:"#) && object.ends_with(r#"","id":1}"#));
    }

    #[test]
    fn identifiers_do_not_become_digests() {
        let redactor = Redactor::default();
        redactor.add_digested("job-17");
        let line = redactor.json_except(r#"{"job":"job-17","text":"job-17"}"#, &["job"]);
        assert!(line.starts_with(r#"{"job":"job-17","text":"digest:"#));
    }

    #[test]
    fn masks_the_signature_of_a_presigned_url() {
        let redactor = Redactor::default();
        let url = "/k?X-Amz-Credential=AK%2F1&X-Amz-Signature=5a6c";
        let masked = "/k?X-Amz-Credential=***&X-Amz-Signature=***";
        assert_eq!(bare(&redactor.text(url)), masked);
        let mut pending = url.as_bytes().to_vec();
        let mut output = redactor.drain(&mut pending, false);
        pending.extend(b"ff'");
        output.extend(redactor.drain(&mut pending, true));
        assert_eq!(bare(str::from_utf8(&output).unwrap()), format!("{masked}'"));
    }

    #[test]
    fn different_values_keep_different_masks() {
        let redactor = Redactor::default();
        for value in ["Value1", "Value2"] {
            redactor.guess_variable("A_TOKEN", &format!("variable{value}"));
            redactor.observe_header("x-api-key", &format!("header{value}"));
            redactor.observe_body(format!("token=body{value}").as_bytes());
            redactor.add_password(&format!("login{value}"));
        }
        let starts = [
            "variable",
            "header",
            "body",
            "login",
            "Bearer ",
            "?api_key=",
            "a://u:",
        ];
        for start in starts {
            let masked = |value| redactor.text(&format!("{start}{value}@h")).into_owned();
            assert!(!masked("Value1").contains("Value1"), "{start}");
            assert_eq!(masked("Value1"), masked("Value1"));
            assert_ne!(masked("Value1"), masked("Value2"));
            assert_eq!(redactor.text(&masked("Value1")), masked("Value1"));
        }
    }

    #[test]
    fn a_saved_text_has_the_same_key_as_the_original() {
        let redactor = Redactor::default();
        redactor.guess_variable("A_TOKEN", "Value1");
        redactor.observe_body(b"api_key=Value2&secret=Value3");
        let text = "Value1/Value2/Value3?api_key=Value1 a://u:Value4@h";
        let key = "***(A_TOKEN)/***(api_key)/***(secret)?api_key=***(A_TOKEN) a://u:***@h";
        assert_eq!(redactor.stable(text), key);
        assert_eq!(Redactor::default().stable(&redactor.text(text)), key);
    }

    #[test]
    fn masks_the_secret_members_of_a_body() {
        let redactor = Redactor::default();
        let body = r#"{"to": "Plain1", "auth": {"apiKey": "Val/ue1", "password": "abc"}}"#;
        redactor.observe_body(body.as_bytes());
        let masked = r#"{"to": "Plain1", "auth": {"apiKey": "***", "password": "***"}}"#;
        let nested = |text: &str| serde_json::Value::from(text).to_string();
        assert_eq!(bare(&redactor.text(body)), masked);
        assert_eq!(bare(&redactor.text(&nested(body))), nested(masked));
        assert_eq!(
            bare(&redactor.text(r#"body.password = "abc""#)),
            r#"body.password = "***""#
        );
        assert_eq!(bare(&redactor.text("abc Val%2Fue1")), "abc ***");
    }

    #[test]
    fn masks_the_secrets_inside_a_variable() {
        let redactor = Redactor::default();
        redactor.guess_variable("STORAGE", "AccountName=Plain1;AccountKey=Value1==");
        redactor.guess_variable("PG", "host=Plain2 password=Value2");
        redactor.guess_variable("GOOGLE", r#"{"private_key":"Value3\nValue4"}"#);
        let masked = redactor.text("Plain1 Plain2 Value1== Value2 Value3 Value4");
        assert_eq!(bare(&masked), "Plain1 Plain2 *** *** *** ***");
    }

    #[test]
    fn masks_the_tokens_in_a_path() {
        let text = format!("{TOKEN} https://u:pw@h/a/{TOKEN}/b?c amqp://h/a1b2c3d4e5f6a7b8c9d0\n");
        let expected = "*** https://u:***@h/a/***/b?c amqp://h/a1b2c3d4e5f6a7b8c9d0\n";
        assert_eq!(bare(&Redactor::default().text(&text)), expected);
        let line = format!("posting to https://h/a/{TOKEN}\n");
        for size in 1..line.len() {
            let redactor = Redactor::default();
            let (mut pending, mut output) = (Vec::new(), Vec::new());
            for chunk in line.as_bytes().chunks(size) {
                pending.extend(chunk);
                output.extend(redactor.drain(&mut pending, false));
            }
            assert_eq!(
                bare(str::from_utf8(&output).unwrap()),
                "posting to https://h/a/***\n"
            );
        }
    }

    #[test]
    fn a_request_in_a_history_is_masked_the_same_way_from_the_start() {
        let redactor = Redactor::default();
        let line = format!(r#"{{"request":"POST /a/{TOKEN}"}}"#);
        let early = redactor.json_except(&line, &["request"]);
        redactor.observe_field("api_key", TOKEN);
        assert_eq!(bare(&early), r#"{"request":"POST /a/***"}"#);
        assert_eq!(redactor.json_except(&line, &["request"]), early);
        let saved = early.split('"').nth(3).unwrap();
        assert!(Redactor::default().is_saved_form(saved, &format!("POST /a/{TOKEN}")));
    }

    #[test]
    fn a_field_is_masked_unless_results_refer_to_its_value() {
        let redactor = Redactor::default();
        redactor.add_public("mail-worker-2");
        for value in [
            "Value1",
            "key-of-M1",
            "worker-2",
            r#"{"a": "Value2345678"}"#,
        ] {
            redactor.observe_field("token", value);
        }
        redactor.observe_field("tenant", "Plain1");
        let masked = redactor.text("Value1 Value2345678 key-of-M1 mail-worker-2 Plain1");
        assert_eq!(bare(&masked), "*** *** key-of-M1 mail-worker-2 Plain1");
    }
}
