//! Verifies the checksums that a client sends with a body.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use crc_fast::CrcAlgorithm;
use ring::digest;

use crate::store::Content;

/// Returns whether `body` has each checksum among `headers`. One with an unknown algorithm counts as right.
pub(crate) fn are_right(headers: &BTreeMap<String, String>, body: &Content) -> io::Result<bool> {
    for (name, claimed) in headers {
        let actual = match name.as_str() {
            "content-md5" => body.md5.to_vec(),
            "x-amz-checksum-crc32" => crc(body, CrcAlgorithm::Crc32IsoHdlc)?[4..].to_vec(),
            "x-amz-checksum-crc32c" => crc(body, CrcAlgorithm::Crc32Iscsi)?[4..].to_vec(),
            "x-amz-checksum-crc64nvme" => crc(body, CrcAlgorithm::Crc64Nvme)?.to_vec(),
            "x-amz-checksum-sha1" => sha(body, &digest::SHA1_FOR_LEGACY_USE_ONLY)?,
            "x-amz-checksum-sha256" => sha(body, &digest::SHA256)?,
            _ => continue,
        };
        if STANDARD.encode(actual) != *claimed {
            return Ok(false);
        }
    }
    Ok(true)
}

fn crc(body: &Content, algorithm: CrcAlgorithm) -> io::Result<[u8; 8]> {
    let mut sum = crc_fast::Digest::new(algorithm);
    read(body, |bytes| sum.update(bytes))?;
    Ok(sum.finalize().to_be_bytes())
}

fn sha(body: &Content, algorithm: &'static digest::Algorithm) -> io::Result<Vec<u8>> {
    let mut sum = digest::Context::new(algorithm);
    read(body, |bytes| sum.update(bytes))?;
    Ok(sum.finish().as_ref().to_vec())
}

fn read(body: &Content, mut consume: impl FnMut(&[u8])) -> io::Result<()> {
    let mut file = BufReader::with_capacity(256 << 10, body.open()?);
    while let bytes @ [_, ..] = file.fill_buf()? {
        let length = bytes.len();
        consume(bytes);
        file.consume(length);
    }
    Ok(())
}
