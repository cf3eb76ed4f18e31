//! The objects and uploads of one rehearsal. Their contents are in files with generated names.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Read as _, Write};
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use md5::{Digest as _, Md5};
use rehearsal_core::state::{self, Record, StoreKind, digest};
use rehearsal_core::text::hex;
use serde_json::{Map, Value};
use tempfile::{NamedTempFile, TempPath};

/// Longer contents are compared by their digest, as for files in `${scratch}`.
const MAX_TEXT_LEN: u64 = 4 << 20;
/// The `path` of the records of unfinished uploads. No bucket's name starts with a dot.
const UPLOADS: &str = ".uploads";

/// The data of an object or a part. Dropping it removes the file.
pub(crate) struct Content {
    file: TempPath,
    pub(crate) len: u64,
    pub(crate) md5: [u8; 16],
    /// The cached result of the method `compared`.
    compared: OnceLock<Value>,
}

/// A [`Content`] that is being written.
pub(crate) struct NewContent {
    file: BufWriter<NamedTempFile>,
    len: u64,
    md5: Md5,
}

impl NewContent {
    pub(crate) fn new(directory: &Path) -> io::Result<Self> {
        Ok(Self {
            file: BufWriter::new(NamedTempFile::new_in(directory)?),
            len: 0,
            md5: Md5::new(),
        })
    }

    pub(crate) fn finish(self) -> io::Result<Arc<Content>> {
        let file = self.file.into_inner()?.into_temp_path();
        Ok(Arc::new(Content {
            file,
            len: self.len,
            md5: self.md5.finalize().into(),
            compared: OnceLock::new(),
        }))
    }
}

impl Write for NewContent {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_all(bytes)?;
        self.md5.update(bytes);
        self.len += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Content {
    pub(crate) fn open(&self) -> io::Result<File> {
        File::open(&self.file)
    }

    pub(crate) fn etag(&self) -> String {
        format!("\"{}\"", hex(&self.md5))
    }

    /// Returns the text, or a digest if the data is binary or long.
    fn compared(&self) -> io::Result<Value> {
        if let Some(value) = self.compared.get() {
            return Ok(value.clone());
        }
        let mut text = String::new();
        let is_text = self.len < MAX_TEXT_LEN
            && self.open()?.read_to_string(&mut text).is_ok()
            && !text.contains('\0');
        let value = if is_text { text } else { digest(self.open()?)? };
        Ok(self.compared.get_or_init(|| value.into()).clone())
    }
}

pub(crate) struct Object {
    pub(crate) content: Arc<Content>,
    pub(crate) etag: String,
    /// The content type and the other metadata, with names in lower case.
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) modified: SystemTime,
}

impl Object {
    /// Entity tags, times and checksums depend on how an object was uploaded, so they are left out.
    fn record(&self, path: String) -> io::Result<Record> {
        let headers = self
            .headers
            .iter()
            .filter(|(name, _)| !name.starts_with("x-amz-checksum-"));
        let headers: Map<_, _> = headers
            .map(|(name, value)| (name.clone(), value.clone().into()))
            .collect();
        Ok(Record::new([
            ("path", path.into()),
            ("headers", headers.into()),
            ("body", self.content.compared()?),
        ]))
    }
}

#[derive(Clone)]
pub(crate) struct Upload {
    pub(crate) bucket: String,
    pub(crate) key: String,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) started: SystemTime,
    pub(crate) parts: BTreeMap<u32, Arc<Content>>,
    /// The ETag of the object once the upload is complete. AWS answers a repeated request with it.
    pub(crate) result: Option<String>,
}

pub(crate) type Bucket = BTreeMap<String, Arc<Object>>;

/// A clone shares the contents.
#[derive(Clone, Default)]
pub(crate) struct Store {
    pub(crate) buckets: BTreeMap<String, Bucket>,
    /// The uploads, by their IDs, which sort in the order of their starts.
    pub(crate) uploads: BTreeMap<String, Upload>,
    /// Whether a bucket is created at its first use.
    pub(crate) accepts_any_bucket: bool,
}

impl Store {
    /// Returns the objects that `other` lacks or has in another version, each with its path.
    pub(crate) fn surplus<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = (String, &'a Object)> {
        self.buckets.iter().flat_map(move |(name, bucket)| {
            let is_same = move |key, object| {
                other
                    .buckets
                    .get(name)
                    .and_then(|objects| objects.get(key))
                    .is_some_and(|counterpart| Arc::ptr_eq(counterpart, object))
            };
            let objects = bucket
                .iter()
                .filter(move |(key, object)| !is_same(*key, object));
            objects.map(move |(key, object)| (format!("{name}/{key}"), &**object))
        })
    }

    /// Returns what differs from `start`. This reads the contents of new objects.
    pub(crate) fn changes_since(&self, start: &Self, name: String) -> io::Result<state::Store> {
        let records = |one: &Self, other: &Self| -> io::Result<Vec<Record>> {
            one.surplus(other)
                .map(|(path, object)| object.record(path))
                .collect()
        };
        let mut added = records(self, start)?;
        let mut removed = records(start, self)?;
        // An object that was rewritten with the same content and headers is in both lists. It has
        // not changed, so remove it from both.
        removed.retain(|old| {
            added
                .iter()
                .position(|new| new == old)
                .map(|at| added.remove(at))
                .is_none()
        });
        // An unfinished multipart upload counts as a change too.
        for Upload { bucket, key, .. } in self
            .uploads
            .values()
            .filter(|upload| upload.result.is_none())
        {
            added.push(Record::new([
                ("path", UPLOADS.into()),
                ("object", format!("{bucket}/{key}").into()),
            ]));
        }
        Ok(state::Store {
            removed,
            ..state::Store::new(StoreKind::Objects, name, added)
        })
    }
}
