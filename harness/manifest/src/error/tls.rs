//! Errors in the TLS settings of a manifest.

/// Why encryption cannot be had as it is asked for.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TlsFault {
    /// The taps of this dependency offer none.
    #[error("asks for TLS, and the taps of `{0}` speak in the clear")]
    NotOffered(String),
    /// A process is to trust somebody else than the taps of this dependency.
    #[error("names an authority that does not know the taps of `{0}`")]
    OtherAuthority(String),
    /// A client certificate, channel binding or GSSAPI.
    #[error("needs one encrypted connection from end to end, and a tap stands in between")]
    EndToEnd,
    /// A `url` that may fall back to the clear.
    #[error("leaves open whether the connection is encrypted")]
    Undecided,
    /// A file of certificates is of no use, for this reason.
    #[error("cannot be read: {0}")]
    Unreadable(String),
    /// No name of a region.
    #[error("is no AWS region")]
    Region,
}

impl TlsFault {
    pub(crate) fn help(&self) -> String {
        match self {
            Self::NotOffered(name) => format!("add `tls: true` to the dependency `{name}`"),
            Self::OtherAuthority(name) => format!("write `${{{name}.ca}}` for the file"),
            Self::EndToEnd => "leave it out and log in with a password; the tap verifies the \
                               server's certificate"
                .to_owned(),
            Self::Undecided => "write `sslmode=verify-full` or `sslmode=disable`".to_owned(),
            Self::Unreadable(_) => "name a PEM file, relative to the manifest".to_owned(),
            Self::Region => "write it like `eu-central-1`".to_owned(),
        }
    }
}
