//! Types and text handling that every other crate of the harness uses: IDs, SQL tokens, normalized
//! calls, secret masking, escaping and private directories. It depends on no other harness crate.

pub mod call;
pub mod driver;
pub mod duration;
pub mod escape;
pub mod excerpt;
pub mod ids;
pub mod index;
pub mod message_filter;
pub mod normalized;
pub mod private_dir;
pub mod redact;
pub mod renamed;
pub mod sql;
pub mod text;
pub mod timestamps;
pub mod url;
pub mod warning;
