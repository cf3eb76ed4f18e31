//! Logging in for a client, where its own proof cannot pass.
//!
//! Over TLS a server offers SCRAM with channel binding. A client that takes the offer binds to
//! the tap's certificate; one from which the offer is hidden reports that. The server refuses
//! both, as it should. So the tap asks the client for its password and makes the exchange itself
//! (RFC 5802, without binding). It is still the server that accepts or refuses the password.

use std::num::NonZeroU32;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::{BufMut, Bytes, BytesMut};
use rehearsal_proxy::tap::wire::ended;
use ring::{digest, hmac, pbkdf2};

use super::connection::PgConnection;
use super::ending::PgEnding;
use super::frame::{self, HEADER, lossy};

const CLEARTEXT: u32 = 3;
const SASL: u32 = 10;
const SASL_CONTINUE: u32 = 11;
const SASL_FINAL: u32 = 12;

/// Whether the body of an authentication request offers channel binding.
pub(super) fn offers_binding(body: &[u8]) -> bool {
    body.strip_prefix(&SASL.to_be_bytes()).is_some_and(|names| {
        names
            .split(|&byte| byte == 0)
            .any(|name| name == b"SCRAM-SHA-256-PLUS")
    })
}

impl PgConnection {
    /// Answers the offer that was just scanned, whose body is so long.
    pub(super) async fn log_in(&mut self, offer: usize) -> Result<(), PgEnding> {
        let mut asking = self.take_scanned();
        asking.truncate(asking.len() - offer - HEADER);
        frame::put(&mut asking, b'R', |body| body.put_u32(CLEARTEXT));
        self.deliver_instead(&asking).await?;
        let password = self.password().await?;

        let first = format!("n=,r={}", STANDARD.encode(rand::random::<[u8; 18]>()));
        let mut initial = BytesMut::new();
        frame::put_text(&mut initial, "SCRAM-SHA-256");
        let message = format!("n,,{first}");
        initial.put_u32(u32::try_from(message.len()).expect("a nonce is short"));
        initial.put_slice(message.as_bytes());
        let challenge = self.step(&initial, SASL_CONTINUE).await?;
        let (last, signature) = prove(&password, &first, &challenge).ok_or_else(not_scram)?;
        if self.step(last.as_bytes(), SASL_FINAL).await? != signature {
            return Err(not_scram());
        }
        Ok(())
    }

    async fn password(&mut self) -> Result<Bytes, PgEnding> {
        loop {
            match frame::first(&self.client.buffer, frame::from_client)? {
                Some((b'p', length)) if length > HEADER => {
                    let message = self.client.buffer.split_to(length).freeze();
                    return Ok(message.slice(HEADER..length - 1));
                }
                Some(_) => return Err(PgEnding::Client("gave no password".to_owned())),
                None => self.read_either().await?,
            }
        }
    }

    /// Sends one message of the exchange and returns the answer. An error goes to the client.
    async fn step(&mut self, message: &[u8], expected: u32) -> Result<String, PgEnding> {
        let mut framed = BytesMut::new();
        frame::put(&mut framed, b'p', |body| body.put_slice(message));
        if let (_, Some(ending)) = self.forward(&framed).await {
            return Err(ending);
        }
        loop {
            match self.next_frame()? {
                Some((b'R', body)) => {
                    let scanned = self.take_scanned();
                    let answer = scanned[body].strip_prefix(&expected.to_be_bytes());
                    return answer.map(lossy).ok_or_else(not_scram);
                }
                Some(_) => self.deliver().await?,
                None => self.read_either().await?,
            }
        }
    }

    /// Waits for more from either side, while a session starts.
    pub(super) async fn read_either(&mut self) -> Result<(), PgEnding> {
        tokio::select! {
            read = self.client.fill() => ended(read).map_or(Ok(()), |why| Err(PgEnding::Client(why))),
            read = self.upstream.fill() => match ended(read) {
                Some(reason) => Err(self.upstream_ended(reason).await),
                None => Ok(()),
            },
            () = self.context.closing.cancelled() => Err(PgEnding::Closing),
        }
    }
}

fn not_scram() -> PgEnding {
    PgEnding::Upstream("did not complete the SCRAM exchange".to_owned())
}

/// The client's final message, and the one that the server must answer it with.
fn prove(password: &[u8], first: &str, challenge: &str) -> Option<(String, String)> {
    let part = |name: &str| challenge.split(',').find_map(|it| it.strip_prefix(name));
    let (_, own_nonce) = first.split_once(",r=")?;
    let nonce = part("r=").filter(|nonce| nonce.starts_with(own_nonce))?;
    let salt = STANDARD.decode(part("s=")?).ok()?;
    let rounds: NonZeroU32 = part("i=")?.parse().ok()?;
    // PostgreSQL takes a password that cannot be normalised as it is.
    let text = std::str::from_utf8(password).ok();
    let normal = text.and_then(|text| stringprep::saslprep(text).ok());
    let password = normal.as_deref().map_or(password, str::as_bytes);

    let mut salted = [0; digest::SHA256_OUTPUT_LEN];
    pbkdf2::derive(
        pbkdf2::PBKDF2_HMAC_SHA256,
        rounds,
        &salt,
        password,
        &mut salted,
    );
    let sign = |key: &[u8], text: &str| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes())
    };
    let last = format!("c=biws,r={nonce}");
    let exchange = format!("{first},{challenge},{last}");
    let key = sign(&salted, "Client Key");
    let mask = sign(
        digest::digest(&digest::SHA256, key.as_ref()).as_ref(),
        &exchange,
    );
    let pairs = key.as_ref().iter().zip(mask.as_ref());
    let proof: Vec<u8> = pairs.map(|(key, mask)| key ^ mask).collect();
    let signature = sign(sign(&salted, "Server Key").as_ref(), &exchange);
    Some((
        format!("{last},p={}", STANDARD.encode(proof)),
        format!("v={}", STANDARD.encode(signature)),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_test_vector_of_rfc_7677() {
        let challenge = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                         s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        let (last, signature) =
            prove(b"pencil", "n=user,r=rOprNGfwEbeRWgbNEkqO", challenge).unwrap();
        assert!(last.ends_with(",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="));
        assert_eq!(signature, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
        assert_eq!(prove(b"pencil", "n=user,r=another", challenge), None);
    }
}
