//! Lets several AWS services have one address, as they do with `LocalStack`.
//!
//! The address leads to the proxy of any one of them. That proxy looks at each request, and passes its
//! connection to the right one.

use std::collections::BTreeMap;

use rehearsal_core::ids::DependencyName;
use rehearsal_manifest::{Endpoint, Manifest};
use rehearsal_proxy::intercept::Proxy;

use super::sightings::signed_protocol;

/// Makes the proxies of the dependencies that share an address route each other's requests.
///
/// `on_missing` gets an address and a protocol if a request is for a service that has no dependency there. The
/// protocol is `sns` for a stub of SNS. With `on_missing`, the requests to SQS and S3 are looked at even if
/// those have an address to themselves.
pub(super) fn share<F>(
    manifest: &Manifest,
    proxies: &BTreeMap<&DependencyName, &Proxy>,
    on_missing: Option<&F>,
) where
    F: Fn(&Endpoint, &str) + Clone + Send + Sync + 'static,
{
    for (name, proxy) in proxies {
        let own = &manifest.dependencies[*name];
        let Some(first) = own.addresses.first() else {
            continue;
        };
        let mut address = first.clone();
        let mut entrances = BTreeMap::from([(own.protocol.key(), proxy.entrance())]);
        for (other, proxy) in proxies.iter().filter(|(other, _)| *other != name) {
            let other = &manifest.dependencies[*other];
            if let Some(common) = other
                .addresses
                .iter()
                .find(|address| own.addresses.contains(address))
            {
                address = common.clone();
                entrances
                    .entry(other.protocol.key())
                    .or_insert(proxy.entrance());
            }
        }
        let is_watched = on_missing.is_some() && ["sqs", "s3"].contains(&own.protocol.key());
        if entrances.len() == 1 && !is_watched {
            continue;
        }
        let on_missing = on_missing.cloned();
        let own = proxy.entrance();
        proxy.share(move |head| {
            let head = String::from_utf8_lossy(head).to_ascii_lowercase();
            if let Some((note, wanted)) = on_missing.as_ref().zip(signed_protocol(&head))
                && !entrances.contains_key(wanted)
            {
                let is_sns = head.contains("/sns/aws4_request");
                note(&address, if is_sns { "sns" } else { wanted });
            }
            // The proxy for SQS explains what is missing.
            let found = entrances.get(protocol_of(&head)).or(entrances.get("sqs"));
            found.unwrap_or(&own).clone()
        });
    }
}

/// Returns the protocol of the dependency that should get the request with this lowercase `head`.
fn protocol_of(head: &str) -> &'static str {
    if let Some(protocol) = signed_protocol(head) {
        return protocol;
    }
    let mut words = head.split(' ');
    let method = words.next();
    let target = words.next().unwrap_or_default();
    let is_health_check = target == "/" || target.starts_with("/_") || target == "/health";
    match method {
        Some("post") if target == "/" => "http",
        // A TLS handshake shows no service either.
        _ if is_health_check || !head.contains(" http/1.") => "sqs",
        // Only S3 has requests without a signature of version 4, such as those for a public object.
        _ => "s3",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_shows_its_service() {
        for (head, protocol) in [
            (
                "post / http/1.1\r\nx-amz-target: amazonsqs.sendmessage",
                "sqs",
            ),
            (
                "put /a/b http/1.1\r\nauthorization: credential=k/20270101/eu-west-1/s3/aws4_request",
                "s3",
            ),
            (
                "get /a/b?x-amz-credential=k%2f1%2fr%2fs3%2faws4_request http/1.1",
                "s3",
            ),
            ("get /a/b?awsaccesskeyid=k&signature=s http/1.1", "s3"),
            (
                "post / http/1.1\r\nauthorization: credential=k/20270101/us-east-1/sns/aws4_request",
                "http",
            ),
            (
                "post / http/1.1\r\ncontent-type: application/x-www-form-urlencoded",
                "http",
            ),
            ("get /_localstack/health http/1.1", "sqs"),
            ("\u{16}\u{3}\u{1}", "sqs"),
        ] {
            assert_eq!(protocol_of(head), protocol, "{head}");
        }
    }
}
