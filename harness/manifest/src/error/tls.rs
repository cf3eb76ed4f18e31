//! Errors in the TLS settings of a manifest.

/// The reason why a TLS option cannot be used. Each message is printed after the option, as in
/// "`sslmode=prefer` allows a fallback to an unencrypted connection".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TlsOptionError {
    #[error("requests TLS, but TLS is not enabled for dependency `{0}`")]
    NotEnabled(String),
    #[error("names a certificate authority that did not sign the proxy certificate for `{0}`")]
    WrongAuthority(String),
    /// The option requires a client certificate or GSSAPI. Neither works
    /// through a proxy that decrypts the traffic.
    #[error("requires end-to-end encryption, which is not possible through a proxy")]
    EndToEnd,
    #[error("allows a fallback to an unencrypted connection")]
    Optional,
    /// The certificate file cannot be loaded.
    #[error("cannot be read: {0}")]
    Unreadable(String),
    #[error("is not a valid AWS region")]
    Region,
}

impl TlsOptionError {
    pub(crate) fn help(&self) -> String {
        match self {
            Self::NotEnabled(name) => format!("add `tls: true` to the dependency `{name}`"),
            Self::WrongAuthority(name) => format!("use `${{{name}.ca}}` as the certificate file"),
            Self::EndToEnd => {
                "remove the option and authenticate with a password; the proxy verifies the \
             server's certificate"
                    .to_owned()
            }
            Self::Optional => "use `sslmode=verify-full` or `sslmode=disable`".to_owned(),
            Self::Unreadable(_) => {
                "give the path of a PEM file, relative to the manifest".to_owned()
            }
            Self::Region => "use a region such as `eu-central-1`".to_owned(),
        }
    }
}
