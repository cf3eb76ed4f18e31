//! Reads the buckets of an S3 dependency.

use super::DependencyKeys;
use crate::keys::keys;
use crate::protocol::s3::S3Config;
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::{child_path, mapping, read_each};

keys! {
    BucketKeys: "bucket", "Buckets in S3";

    /// A directory whose files are in the bucket at the start, relative to the manifest.
    FROM("from") { shape: Text, default: Described("the bucket is empty"), example: "fixtures/inputs" }
}

pub(super) fn read_s3<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<S3Config> {
    let buckets = table.or_default(cx, DependencyKeys::BUCKETS, |cx, node, title| {
        read_each(mapping(cx, node, title)?, |(name, _, node)| {
            let bucket = Table::read(cx, node, BucketKeys::ALL, child_path(title, name))?;
            let from = bucket.text(cx, BucketKeys::FROM)?;
            Some((name.to_owned(), from.map(|(path, _)| cx.root.join(path))))
        })
    })?;
    Some(S3Config { buckets })
}
