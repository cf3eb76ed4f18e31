//! Finds the tokens in the path of a URL. The path of a webhook is all that its callers need.
//!
//! A token cannot be told from a random ID, so both count. A name such as `batchUpdateCustomers` must not,
//! because it identifies a route in findings.

use std::ops::Range;

use crate::secret::{is_opaque, is_token};

/// A shorter run is random by chance too often, unless it is part of a webhook.
const MIN_LEN: usize = 16;
/// From this length on, words always have more vowels than random letters do.
const MIN_LEN_FOR_VOWELS: usize = 20;

/// Returns the length of the URL or path at the start of `text`, without its query.
pub(crate) fn path_length(text: &[u8]) -> usize {
    let is_part = |byte: &&u8| byte.is_ascii_graphic() && !b"?#\"'`<>\\".contains(byte);
    text.iter().take_while(is_part).count()
}

/// Returns the places of the tokens in `url`. That is a path, which may have a host before it.
pub(crate) fn path_tokens(url: &str) -> Vec<Range<usize>> {
    let path_start = url.find('/').unwrap_or(url.len());
    let mut tokens = Vec::new();
    let mut is_hook = false;
    let mut start = 0;
    let runs = url
        .as_bytes()
        .split(|byte| !byte.is_ascii_alphanumeric() && !b"-_".contains(byte));
    for run in runs {
        let range = start..start + run.len();
        start = range.end + 1;
        let run = str::from_utf8(run).unwrap_or_default();
        if range.start > path_start && (is_random(run) || is_hook && is_hook_token(run)) {
            tokens.push(range);
        }
        is_hook |= run.to_ascii_lowercase().contains("hook");
    }
    tokens
}

/// Elsewhere, a UUID or a short code is the ID of a record.
fn is_hook_token(run: &str) -> bool {
    let is_uuid = run.split('-').map(str::len).eq([8, 4, 4, 4, 12]);
    is_uuid || is_opaque(run) && run.contains(|letter: char| letter.is_ascii_digit())
}

/// Returns whether `text` has a long run of letters and digits that is not words, a number or a time.
pub fn is_random(text: &str) -> bool {
    let mut runs = text.split(|letter: char| !letter.is_ascii_alphanumeric());
    runs.any(|run| {
        let count = |kind: fn(&u8) -> bool| run.bytes().filter(kind).count();
        let capitals = count(u8::is_ascii_uppercase);
        let letters = count(u8::is_ascii_alphabetic);
        let vowels = count(|byte| b"aeiouy".contains(&byte.to_ascii_lowercase()));
        let pairs = run.as_bytes().windows(2);
        let switches = pairs.filter(|pair| pair[0].is_ascii_digit() != pair[1].is_ascii_digit());
        // A time such as `20270105T042318Z` has two letters.
        run.len() >= MIN_LEN
            && letters > 2
            && (is_token(run)
                || switches.count() >= 3
                || 3 * capitals >= run.len() && capitals < letters
                || run.len() >= MIN_LEN_FOR_VOWELS && 4 * vowels < letters)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tokens(url: &str) -> Vec<&str> {
        path_tokens(url).into_iter().map(|at| &url[at]).collect()
    }

    #[test]
    fn finds_the_random_segments_of_a_path() {
        for (url, token) in [
            ("/services/T1/B1/*", "madeUp3Hd8Ys5Bp0Jf6Ru2Ge"),
            (
                "/bot1234:*/sendMessage",
                "AAHdqTcvCH1vGWJxfSe-fSAs0K5PALDsaw",
            ),
            ("/v1/*/events", "9f86d081884c7d65"),
            ("/*.json", "xKqPzRtWvBnMcXsa"),
            ("/in/*", "qwhzkxmvbtrplsdfgjnc"),
            (
                "hooks.example.com/*",
                "0190b2c4-7d1e-7c3f-8a52-1b2c3d4e5f60",
            ),
            ("/webhooks/*", "k3j5h2g8f1"),
        ] {
            assert_eq!(tokens(&url.replace('*', token)), [token]);
        }
    }

    #[test]
    fn leaves_names_and_plain_ids_alone() {
        for url in [
            "/v1/customers:batchUpdateCustomers",
            "/getCustomerSubscriptionsById",
            "/webhooks/subscriptionCancelled",
            "/orders/0190b2c4-7d1e-7c3f-8a52-1b2c3d4e5f60",
            "/exports/20270105T042318Z/12345678901234567890",
            "a1b2c3d4e5f6a7b8c9d0.example.com/é",
        ] {
            assert_eq!(tokens(url), [""; 0], "{url}");
        }
    }
}
