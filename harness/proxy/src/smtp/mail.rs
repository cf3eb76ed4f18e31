//! A decoded mail, and the server's reply to it.

use bytes::Bytes;
#[cfg(feature = "smtp")]
use mail_parser::{MessageParser, MessagePart, PartKind};
use rehearsal_core::call::Payload;
use rehearsal_core::catalog::Catalog;
use rehearsal_core::footprint::Footprint;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::normalized::{Facts, Signature};
#[cfg(feature = "smtp")]
use rehearsal_core::state::digest;
use rehearsal_core::timestamps::mask_timestamps;
use rehearsal_manifest::lookup::decoding;
use rehearsal_manifest::protocol::smtp::MAIL;
use rehearsal_manifest::{CaptureSource, CorrelationRule, Manifest, Pattern, Selector, Stage};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::call::{
    CallContext, Correlate, IdCandidate, ProtocolRequest, ProtocolResponse, Reply, Request, Subject,
};

/// The parts of a mail that its recipients care about. Headers such as `Date` and `Message-ID`, and
/// the MIME encoding, are left out because they differ each time the mail is sent.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Mail {
    /// The address in the `From` header.
    from: String,
    /// The recipients from `RCPT TO`, sorted. Unlike the headers, they include blind copies.
    to: Vec<String>,
    subject: String,
    text: String,
    html: String,
    attachments: Vec<Attachment>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Attachment {
    name: String,
    digest: String,
}

impl Mail {
    #[cfg(feature = "smtp")]
    pub(super) fn parse(mut to: Vec<String>, data: &[u8]) -> Self {
        to.sort();
        let mut mail = Self {
            to,
            ..Self::default()
        };
        // The parser would drop the first lines of a text that has no headers.
        let first_word = data.split(u8::is_ascii_whitespace).next();
        let has_headers = first_word.is_some_and(|word| word.contains(&b':'));
        let parsed = MessageParser::default().parse(data);
        let Some(message) = parsed.filter(|_| has_headers) else {
            mail.text = String::from_utf8_lossy(data).replace("\r\n", "\n");
            return mail;
        };
        let content = |is_html: bool, part: MessagePart<'_>| {
            let text = part.text();
            let text = text.filter(|_| matches!(part.kind(), PartKind::Html) == is_html);
            text.map(|text| text.replace("\r\n", "\n"))
        };
        mail.from.extend(
            message
                .from()
                .and_then(|senders| senders.first()?.address()),
        );
        mail.subject.push_str(message.subject().unwrap_or_default());
        let texts = message.text_body();
        let pages = message.html_body();
        mail.text
            .extend(texts.filter_map(|part| content(false, part)));
        mail.html
            .extend(pages.filter_map(|part| content(true, part)));
        let attachments = message.attachments().map(|part| Attachment {
            name: part.attachment_name().unwrap_or_default().to_owned(),
            digest: digest(&*part.decoded()).unwrap_or_default(),
        });
        mail.attachments.extend(attachments);
        mail
    }

    pub(super) fn from_json(json: &[u8]) -> Option<Self> {
        serde_json::from_slice(json).ok()
    }

    pub(super) fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("strings can be serialized")
    }

    /// Returns a description that is equal for two copies of a mail. It ignores the parts that a
    /// sender typically generates again: timestamps, links to inline images, and the contents of
    /// attachments.
    pub(super) fn identity(&self) -> String {
        let mut html = self.html.split("cid:");
        let mut stable_html = html.next().unwrap_or_default().to_owned();
        stable_html.extend(
            html.map(|rest| rest.trim_start_matches(|character| !"\"')> ".contains(character))),
        );
        let mut hasher = Sha256::new();
        let names = self.attachments.iter().map(|attachment| &attachment.name);
        for text in [&self.text, &stable_html].into_iter().chain(names) {
            hasher.update(mask_timestamps(text).as_bytes());
            hasher.update([0]);
        }
        let hash = hasher.finalize();
        let body = u32::from_be_bytes(std::array::from_fn(|index| hash[index]));
        format!("{} (body {body:08x})", mask_timestamps(&self.describe()))
    }

    fn texts(&self) -> impl Iterator<Item = &String> {
        let contents = [&self.subject, &self.text, &self.html];
        self.to.iter().chain(contents)
    }

    fn select(&self, selector: &Selector) -> Vec<String> {
        match selector {
            Selector::Body(pipeline) => decoding::read(&self.to_json(), pipeline),
            _ => Vec::new(),
        }
    }
}

impl ProtocolRequest for Mail {
    fn describe(&self) -> String {
        format!("{MAIL} {:?} to {}", self.subject, self.to.join(", "))
    }

    fn actions(&self) -> Vec<String> {
        vec![MAIL.to_owned()]
    }

    fn payload(&self) -> Payload {
        Payload {
            statements: None,
            content: self.to_json(),
        }
    }

    fn matches_filter(&self, filter: &str) -> bool {
        filter == MAIL
    }

    fn error_reply(&self, code: &str) -> Result<Reply, String> {
        let parsed = code.parse().map(MailReply).map(Reply::new);
        parsed.map_err(|_| format!("invalid SMTP reply code `{code}`"))
    }

    fn searchable_texts(&self) -> Vec<Bytes> {
        vec![self.to_json().into()]
    }

    fn may_change_state(&self) -> bool {
        true
    }
}

impl Correlate for Mail {
    fn ids(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<IdCandidate> {
        if let Some(CorrelationRule::Selectors(selectors)) =
            manifest.messages.correlate.get(dependency)
        {
            return IdCandidate::from_values(
                selectors.iter().flat_map(|selector| self.select(selector)),
            );
        }
        let texts = self.texts().cloned();
        texts.map(IdCandidate::TextWithoutSmallNumbers).collect()
    }

    fn normalize(&self, _: CallContext<'_>) -> Signature {
        Signature::Action {
            action: MAIL.to_owned(),
            queue: None,
        }
    }

    /// No call can read a mail, and the order of mails is not compared.
    fn examine(&self, _: &Signature, _: &Catalog) -> Facts {
        Footprint::default().into()
    }

    fn matches(&self, _: CallContext<'_>, pattern: &Pattern) -> bool {
        matches!(pattern, Pattern::Action { action, .. } if action == MAIL)
    }

    fn stage_subjects(&self, context: CallContext<'_>, stage: &Stage) -> Vec<Subject> {
        let captured = stage.capture.iter().filter_map(|(name, source)| {
            let CaptureSource::Selector(selector) = source else {
                return None;
            };
            Some((name.clone(), self.select(selector).into_iter().next()?))
        });
        vec![Subject {
            ids: self.ids(context.manifest, context.dependency),
            captured: captured.collect(),
            ..Subject::default()
        }]
    }
}

/// The reply code at the end of `DATA`.
#[derive(Debug)]
pub(super) struct MailReply(pub(super) u16);

impl MailReply {
    pub(super) const ACCEPTED: Self = Self(250);
}

impl ProtocolResponse for MailReply {
    fn describe(&self) -> String {
        self.0.to_string()
    }

    fn status(&self) -> Option<u16> {
        Some(self.0)
    }

    fn is_success(&self) -> bool {
        self.0 < 400
    }

    fn wrote(&self, _: &Request) -> bool {
        self.is_success()
    }
}

#[cfg(test)]
#[cfg(feature = "smtp")]
mod tests {
    use super::*;

    fn parse(data: &str) -> Mail {
        let to = vec!["b@example.com".to_owned(), "a@example.com".to_owned()];
        Mail::parse(to, data.replace('\n', "\r\n").as_bytes())
    }

    fn invoice(unique: &str, attachment: &str) -> Mail {
        parse(&format!(
            "Message-ID: <{unique}@shop>\nSubject: =?utf-8?q?Gr=C3=BC=C3=9Fe?=\n\
             Content-Type: multipart/mixed; boundary={unique}\n\n\
             --{unique}\nContent-Transfer-Encoding: base64\n\nb3JkZXIgTTE=\n\
             --{unique}\nContent-Disposition: attachment; filename=a.pdf\n\
             Content-Type: application/pdf\n\n{attachment}\n--{unique}--\n"
        ))
    }

    #[test]
    fn decodes_contents_and_ignores_encoding() {
        let mail = invoice("one", "pdf");
        assert_eq!((&*mail.subject, &*mail.text), ("Grüße", "order M1"));
        assert_eq!(mail.to, ["a@example.com", "b@example.com"]);
        assert_eq!(parse("From: Shop <a@shop>\n\nHi\n").from, "a@shop");
        assert_eq!(mail, invoice("two", "pdf"));
        assert_ne!(mail, invoice("one", "another pdf"));
        assert_eq!(parse("order M1\nis paid\n").text, "order M1\nis paid\n");
    }

    #[test]
    fn identity_ignores_only_generated_parts() {
        let identity = |body: &str| {
            parse(&format!("Subject: Hi\nContent-Type: text/html\n\n{body}\n")).identity()
        };
        assert_eq!(
            identity("paid 2026-01-02T03:04:05Z <img src=\"cid:1@shop\">"),
            identity("paid 2026-01-02T03:04:09Z <img src=\"cid:2@shop\">")
        );
        assert_ne!(identity("ticket 1"), identity("ticket 2"));
        assert_eq!(invoice("a", "x").identity(), invoice("b", "y").identity());
    }
}
