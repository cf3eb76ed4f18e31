//! Carries out S3 actions, such as `PutObject`, on the in-process store of one rehearsal. Start at
//! `Service::perform`. Each function runs on a thread that may block.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Take};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use md5::{Digest as _, Md5};
use rehearsal_clock::Time;
use rehearsal_core::text::hex;
use rehearsal_core::url::decode;
use time::OffsetDateTime;
use time::format_description::well_known::{Rfc2822, Rfc3339};

use crate::checksum;
use crate::operation::{Action, Operation};
use crate::store::{Bucket, Content, NewContent, Object, Store, Upload};
use crate::xml::{self, element, leaf};

/// The limits of AWS.
const MIN_PART_LEN: u64 = 5 << 20;
const MAX_PARTS: u32 = 10_000;
const MAX_KEYS: usize = 1000;
const MAX_KEY_LEN: usize = 1024;
/// Enough for the longest list of keys or parts.
const MAX_XML_LEN: u64 = 8 << 20;
/// The request headers that an object keeps, apart from its metadata and checksums.
const STORED_HEADERS: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
];

/// The starts of the headers that set an object's access, encryption and lifetime. They have no
/// effect here, but a retry that drops one must show as a difference.
const SETTINGS: [&str; 7] = [
    "x-amz-acl",
    "x-amz-grant-",
    "x-amz-object-lock-",
    "x-amz-server-side-encryption",
    "x-amz-storage-class",
    "x-amz-tagging",
    "x-amz-website-redirect-location",
];

fn is_setting(name: &str) -> bool {
    let is_excluded = name.ends_with("-customer-key") || name.ends_with("-directive");
    SETTINGS.iter().any(|prefix| name.starts_with(prefix)) && !is_excluded
}

/// An HTTP status and the code of an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Failure(pub(crate) u16, pub(crate) &'static str);

const NO_KEY: Failure = Failure(404, "NoSuchKey");
const NO_UPLOAD: Failure = Failure(404, "NoSuchUpload");
const PRECONDITION: Failure = Failure(412, "PreconditionFailed");
const INVALID: Failure = Failure(400, "InvalidArgument");
const MALFORMED: Failure = Failure(400, "MalformedXML");

impl From<io::Error> for Failure {
    fn from(_: io::Error) -> Self {
        Self(500, "InternalError")
    }
}

pub(crate) struct ActionRequest {
    pub(crate) operation: Operation,
    /// The headers and trailers, with names in lower case.
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: Arc<Content>,
}

#[derive(Default)]
pub(crate) struct Response {
    /// `None` means 200.
    pub(crate) status: Option<u16>,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) xml: String,
    /// The part of an object that is the body instead of `xml`.
    pub(crate) data: Option<Take<File>>,
}

impl Response {
    fn xml(name: &str, children: impl IntoIterator<Item = String>) -> Self {
        Self {
            xml: xml::root(name, children),
            ..Self::default()
        }
    }

    fn no_content() -> Self {
        Self {
            status: Some(204),
            ..Self::default()
        }
    }
}

impl ActionRequest {
    fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(String::as_str)
    }

    fn xml(&self) -> Result<String, Failure> {
        io::read_to_string(self.body.open()?.take(MAX_XML_LEN)).map_err(|_| MALFORMED)
    }

    fn checksums(&self) -> BTreeMap<String, String> {
        let is_value = |name: &str| {
            name.strip_prefix("x-amz-checksum-")
                .is_some_and(|algorithm| {
                    algorithm.starts_with("crc") || algorithm.starts_with("sha")
                })
        };
        self.headers
            .clone()
            .into_iter()
            .filter(|(name, _)| is_value(name))
            .collect()
    }

    /// Returns the request headers to store with an object, apart from its checksums. `aws-chunked`
    /// is removed from `content-encoding`, because it describes only the upload.
    fn metadata(&self) -> BTreeMap<String, String> {
        let mut headers = self.operation.signed_headers.clone();
        headers.extend(self.headers.clone());
        headers.retain(|name, value| {
            if name == "content-encoding" {
                let rest = value.replace("aws-chunked", "");
                rest.trim_matches([',', ' ']).clone_into(value);
            }
            name.starts_with("x-amz-meta-")
                || is_setting(name)
                || STORED_HEADERS.contains(&&**name) && !value.is_empty()
        });
        headers
            .entry("content-type".to_owned())
            .or_insert_with(|| "binary/octet-stream".to_owned());
        headers
    }

    /// Returns whether the header `name` is present, and if so whether it matches `object`.
    fn matches(&self, name: &str, object: Option<&Arc<Object>>) -> Option<bool> {
        let mut tags = self
            .header(name)?
            .split(',')
            .map(|tag| tag.trim().trim_matches('"'));
        Some(object.is_some_and(|object| {
            tags.any(|tag| tag == "*" || tag == object.etag.trim_matches('"'))
        }))
    }

    fn check_conditions(&self, current: Option<&Arc<Object>>) -> Result<(), Failure> {
        match (
            self.matches("if-match", current),
            self.matches("if-none-match", current),
        ) {
            (Some(false), _) if current.is_none() => Err(NO_KEY),
            (Some(false), _) | (_, Some(true)) => Err(PRECONDITION),
            _ => Ok(()),
        }
    }
}

/// One rehearsal's S3.
pub(crate) struct Service {
    store: Mutex<Store>,
    /// The directory for the contents.
    pub(crate) directory: PathBuf,
    time: Time,
}

impl Service {
    pub(crate) fn new(store: Store, directory: PathBuf, time: Time) -> Self {
        Self {
            store: Mutex::new(store),
            directory,
            time,
        }
    }

    pub(crate) fn store(&self) -> MutexGuard<'_, Store> {
        self.store.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn validate(&self, operation: &Operation) -> Result<(), Failure> {
        let now = self.time.wall_time();
        if operation.expires.is_some_and(|end| end < now) {
            return Err(Failure(403, "AccessDenied"));
        }
        if operation.key.len() > MAX_KEY_LEN {
            return Err(Failure(400, "KeyTooLongError"));
        }
        Ok(())
    }

    pub(crate) fn perform(&self, request: &ActionRequest) -> Result<Response, Failure> {
        let operation = &request.operation;
        // The checksum in a request of another action is that of the whole object.
        let has_body = [Action::PutObject, Action::UploadPart, Action::DeleteObjects]
            .contains(&operation.action);
        if has_body && !checksum::are_right(&request.headers, &request.body)? {
            return Err(Failure(400, "BadDigest"));
        }
        let mut store = self.store();
        let Operation {
            action,
            bucket: name,
            key,
            ..
        } = operation;
        self.validate(operation)?;
        match *action {
            Action::ListBuckets => {
                let created = leaf("CreationDate", iso_time(SystemTime::UNIX_EPOCH));
                let buckets = store
                    .buckets
                    .keys()
                    .map(|name| element("Bucket", [leaf("Name", name), created.clone()]));
                return Ok(Response::xml(
                    "ListAllMyBucketsResult",
                    [element("Buckets", buckets)],
                ));
            }
            _ if *action == Action::CreateBucket || store.accepts_any_bucket => {
                store.buckets.entry(name.clone()).or_default();
            }
            _ => {}
        }
        let bucket = store
            .buckets
            .get_mut(name)
            .ok_or(Failure(404, "NoSuchBucket"))?;
        match *action {
            Action::CreateBucket | Action::HeadBucket => Ok(Response::default()),
            Action::GetBucketLocation => Ok(Response::xml("LocationConstraint", [])),
            Action::DeleteBucket if !bucket.is_empty() => Err(Failure(409, "BucketNotEmpty")),
            Action::DeleteBucket => {
                store.buckets.remove(name);
                Ok(Response::no_content())
            }
            Action::ListObjects | Action::ListObjectsV2 => list_objects(bucket, operation),
            Action::GetObject | Action::HeadObject => {
                get_object(bucket.get(key).ok_or(NO_KEY)?, request)
            }
            Action::DeleteObject => {
                request.check_conditions(bucket.get(key))?;
                bucket.remove(key);
                Ok(Response::no_content())
            }
            Action::DeleteObjects => {
                let body = request.xml()?;
                let keys = xml::texts(&body, "Key");
                let is_quiet = xml::texts(&body, "Quiet") == ["true"];
                keys.first().ok_or(MALFORMED)?;
                bucket.retain(|key, _| !keys.contains(key));
                let deleted = keys
                    .iter()
                    .filter(|_| !is_quiet)
                    .map(|key| element("Deleted", [leaf("Key", key)]));
                Ok(Response::xml("DeleteResult", deleted))
            }
            Action::PutObject => {
                let headers = request
                    .metadata()
                    .into_iter()
                    .chain(request.checksums())
                    .collect();
                self.put(
                    bucket,
                    request,
                    Arc::clone(&request.body),
                    request.body.etag(),
                    headers,
                )?;
                Ok(stored(request))
            }
            Action::CopyObject => self.copy(&mut store, request),
            Action::ListMultipartUploads => Ok(list_uploads(&store, operation)),
            Action::CreateMultipartUpload => Ok(self.create_upload(&mut store, request)),
            _ => self.perform_multipart(store, request),
        }
    }

    fn copy(&self, store: &mut Store, request: &ActionRequest) -> Result<Response, Failure> {
        let source = find_source(store, request)?;
        // A copy has the request's settings, and by default the metadata and the tags of its source.
        let is_inherited = |name: &str| match name {
            "x-amz-tagging" => request.header("x-amz-tagging-directive") != Some("REPLACE"),
            _ => !is_setting(name) && request.header("x-amz-metadata-directive") != Some("REPLACE"),
        };
        let mut headers = request.metadata();
        let mut inherited = source.headers.clone();
        headers.retain(|name, _| !is_inherited(name));
        inherited.retain(|name, _| is_inherited(name));
        headers.append(&mut inherited);
        let bucket = store
            .buckets
            .entry(request.operation.bucket.clone())
            .or_default();
        let etag = source.content.etag();
        self.put(
            bucket,
            request,
            Arc::clone(&source.content),
            etag.clone(),
            headers,
        )?;
        Ok(self.copied("CopyObjectResult", &etag))
    }

    fn put(
        &self,
        bucket: &mut Bucket,
        request: &ActionRequest,
        content: Arc<Content>,
        etag: String,
        headers: BTreeMap<String, String>,
    ) -> Result<(), Failure> {
        let key = &request.operation.key;
        request.check_conditions(bucket.get(key))?;
        bucket.insert(
            key.clone(),
            Arc::new(Object {
                content,
                etag,
                headers,
                modified: self.time.wall_time(),
            }),
        );
        Ok(())
    }

    fn copied(&self, name: &str, etag: &str) -> Response {
        Response::xml(
            name,
            [
                leaf("ETag", etag),
                leaf("LastModified", iso_time(self.time.wall_time())),
            ],
        )
    }

    fn create_upload(&self, store: &mut Store, request: &ActionRequest) -> Response {
        let Operation { bucket, key, .. } = &request.operation;
        let target = [leaf("Bucket", bucket), leaf("Key", key)];
        let id = format!(
            "{:08x}{}",
            store.uploads.len(),
            uuid::Uuid::new_v4().simple()
        );
        let bucket = bucket.clone();
        let key = key.clone();
        let started = self.time.wall_time();
        store.uploads.insert(
            id.clone(),
            Upload {
                bucket,
                key,
                headers: request.metadata(),
                started,
                parts: BTreeMap::new(),
                result: None,
            },
        );
        Response::xml(
            "InitiateMultipartUploadResult",
            target.into_iter().chain([leaf("UploadId", id)]),
        )
    }

    /// Carries out an action on a multipart upload that already exists. Keeps the store locked
    /// while it copies data, so that a condition and its write are atomic.
    fn perform_multipart(
        &self,
        mut store: MutexGuard<'_, Store>,
        request: &ActionRequest,
    ) -> Result<Response, Failure> {
        let operation @ Operation {
            action,
            bucket,
            key,
            ..
        } = &request.operation;
        let id = operation.argument("uploadId");
        let target = [leaf("Bucket", bucket), leaf("Key", key)];
        let source = (*action == Action::UploadPartCopy)
            .then(|| find_source(&store, request))
            .transpose()?;
        let Store {
            buckets, uploads, ..
        } = &mut *store;
        let upload = uploads
            .get_mut(id)
            .filter(|upload| upload.bucket == *bucket && upload.key == *key)
            .ok_or(NO_UPLOAD)?;
        let number = || {
            operation
                .argument("partNumber")
                .parse()
                .ok()
                .filter(|number| (1..=MAX_PARTS).contains(number))
                .ok_or(INVALID)
        };
        match (*action, source) {
            (Action::CompleteMultipartUpload, _) => {
                // A repeated request gets the same reply, and does not write the object again.
                if upload.result.is_none() {
                    let (content, etag) = self.join_parts(upload, &request.xml()?)?;
                    self.put(
                        buckets.entry(bucket.clone()).or_default(),
                        request,
                        content,
                        etag.clone(),
                        upload.headers.clone(),
                    )?;
                    upload.result = Some(etag);
                    upload.parts = BTreeMap::new();
                }
                let rest = upload
                    .result
                    .iter()
                    .map(|etag| leaf("ETag", etag))
                    .chain([leaf("Location", operation.path())]);
                Ok(Response::xml(
                    "CompleteMultipartUploadResult",
                    target.into_iter().chain(rest),
                ))
            }
            _ if upload.result.is_some() => Err(NO_UPLOAD),
            (Action::AbortMultipartUpload, _) => {
                uploads.remove(id);
                Ok(Response::no_content())
            }
            (Action::ListParts, _) => Ok(list_parts(id, upload, target)),
            // `UploadPartCopy`, the only action with a source.
            (_, Some(source)) => {
                let range = read_range(
                    request.header("x-amz-copy-source-range"),
                    source.content.len,
                )?;
                let mut part = NewContent::new(&self.directory)?;
                io::copy(&mut open_range(&source.content, range)?, &mut part)?;
                let part = part.finish()?;
                let response = self.copied("CopyPartResult", &part.etag());
                upload.parts.insert(number()?, part);
                Ok(response)
            }
            _ => {
                // Only `UploadPart` is left.
                upload.parts.insert(number()?, Arc::clone(&request.body));
                Ok(stored(request))
            }
        }
    }

    /// Returns the content and the ETag that the parts listed in `body` make.
    fn join_parts(&self, upload: &Upload, body: &str) -> Result<(Arc<Content>, String), Failure> {
        let numbers: Vec<u32> = xml::texts(body, "PartNumber")
            .iter()
            .filter_map(|number| number.parse().ok())
            .collect();
        let etags = xml::texts(body, "ETag");
        let last = *numbers
            .last()
            .filter(|_| numbers.len() == etags.len())
            .ok_or(MALFORMED)?;
        if !numbers.is_sorted_by(|one, next| one < next) {
            return Err(Failure(400, "InvalidPartOrder"));
        }
        let mut content = NewContent::new(&self.directory)?;
        let mut digests = Md5::new();
        for (number, etag) in numbers.iter().zip(&etags) {
            let part = upload
                .parts
                .get(number)
                .filter(|part| hex(&part.md5) == etag.trim_matches('"'));
            let part = part.ok_or(Failure(400, "InvalidPart"))?;
            if part.len < MIN_PART_LEN && *number != last {
                return Err(Failure(400, "EntityTooSmall"));
            }
            io::copy(&mut part.open()?, &mut content)?;
            digests.update(part.md5);
        }
        Ok((
            content.finish()?,
            format!("\"{}-{}\"", hex(&digests.finalize()), numbers.len()),
        ))
    }
}

fn list_parts(id: &str, upload: &Upload, target: [String; 2]) -> Response {
    let parts = upload.parts.iter().map(|(number, part)| {
        element(
            "Part",
            [
                leaf("PartNumber", number),
                leaf("ETag", part.etag()),
                leaf("Size", part.len),
            ],
        )
    });
    Response::xml(
        "ListPartsResult",
        parts
            .chain(target)
            .chain([leaf("UploadId", id), leaf("IsTruncated", false)]),
    )
}

fn list_uploads(store: &Store, operation: &Operation) -> Response {
    let bucket = &operation.bucket;
    let is_listed = |upload: &Upload| {
        upload.result.is_none()
            && upload.bucket == *bucket
            && upload.key.starts_with(operation.argument("prefix"))
    };
    let mut uploads: Vec<_> = store
        .uploads
        .iter()
        .filter(|(_, upload)| is_listed(upload))
        .collect();
    uploads.sort_by_key(|(_, upload)| &upload.key);
    let uploads = uploads.iter().map(|(id, upload)| {
        element(
            "Upload",
            [
                leaf("Key", &upload.key),
                leaf("UploadId", id),
                leaf("Initiated", iso_time(upload.started)),
            ],
        )
    });
    Response::xml(
        "ListMultipartUploadsResult",
        uploads.chain([leaf("Bucket", bucket), leaf("IsTruncated", false)]),
    )
}

/// Returns the response to a request whose body was stored.
fn stored(request: &ActionRequest) -> Response {
    let headers = request
        .checksums()
        .into_iter()
        .chain([("etag".to_owned(), request.body.etag())]);
    Response {
        headers: headers.collect(),
        ..Response::default()
    }
}

fn find_source(store: &Store, request: &ActionRequest) -> Result<Arc<Object>, Failure> {
    let source = request.header("x-amz-copy-source").unwrap_or_default();
    let source = decode(source.split('?').next().unwrap_or_default());
    let (bucket, key) = source
        .strip_prefix('/')
        .unwrap_or(&source)
        .split_once('/')
        .ok_or(INVALID)?;
    let object = store
        .buckets
        .get(bucket)
        .and_then(|objects| objects.get(key))
        .ok_or(NO_KEY)?;
    let matches = |name| request.matches(name, Some(object));
    if matches("x-amz-copy-source-if-match") == Some(false)
        || matches("x-amz-copy-source-if-none-match") == Some(true)
    {
        return Err(PRECONDITION);
    }
    Ok(Arc::clone(object))
}

fn get_object(object: &Arc<Object>, request: &ActionRequest) -> Result<Response, Failure> {
    if request.matches("if-match", Some(object)) == Some(false) {
        return Err(PRECONDITION);
    }
    let len = object.content.len;
    let mut headers = object.headers.clone();
    let range = read_range(request.header("range"), len)?;
    let is_unchanged = request.matches("if-none-match", Some(object)) == Some(true);
    // The checksum is that of the whole object, so an SDK would reject any other body that has it.
    let has_checksums =
        range.is_none() && !is_unchanged && request.header("x-amz-checksum-mode").is_some();
    headers.retain(|name, _| has_checksums || !name.starts_with("x-amz-checksum-"));
    let modified = OffsetDateTime::from(object.modified)
        .format(&Rfc2822)
        .unwrap_or_default()
        .replace("+0000", "GMT");
    let mut own = vec![
        ("etag", object.etag.clone()),
        ("last-modified", modified),
        ("accept-ranges", "bytes".to_owned()),
    ];
    own.extend(range.as_ref().map(|range| {
        (
            "content-range",
            format!("bytes {}-{}/{len}", range.start, range.end - 1),
        )
    }));
    headers.extend(
        own.into_iter()
            .map(|(name, value)| (name.to_owned(), value)),
    );
    if is_unchanged {
        return Ok(Response {
            status: Some(304),
            headers,
            ..Response::default()
        });
    }
    let status = range.as_ref().map(|_| 206);
    Ok(Response {
        status,
        headers,
        data: Some(open_range(&object.content, range)?),
        ..Response::default()
    })
}

/// Reads a header such as `bytes=0-9`. As in HTTP, one that is not understood means the whole object.
fn read_range(header: Option<&str>, len: u64) -> Result<Option<Range<u64>>, Failure> {
    let Some((first, last)) =
        header.and_then(|header| header.strip_prefix("bytes=")?.split_once('-'))
    else {
        return Ok(None);
    };
    let range = match (first.parse::<u64>(), last.parse::<u64>()) {
        (Ok(first), Ok(last)) if first <= last => first..len.min(last.saturating_add(1)),
        (Ok(first), _) if last.is_empty() => first..len,
        (_, Ok(count)) if first.is_empty() => len.saturating_sub(count)..len,
        _ => return Ok(None),
    };
    (!range.is_empty())
        .then_some(Some(range))
        .ok_or(Failure(416, "InvalidRange"))
}

fn open_range(content: &Content, range: Option<Range<u64>>) -> io::Result<Take<File>> {
    let range = range.unwrap_or(0..content.len);
    let mut file = content.open()?;
    file.seek(SeekFrom::Start(range.start))?;
    Ok(file.take(range.end - range.start))
}

/// Returns one page of keys. Keys that have the delimiter after the prefix are listed once, as a
/// common prefix. With the delimiter `/`, the keys `a/1` and `a/2` give `a/`. The marker for the
/// next page is the last name on this page.
fn list_objects(bucket: &Bucket, operation: &Operation) -> Result<Response, Failure> {
    let prefix = operation.argument("prefix");
    let delimiter = operation.argument("delimiter");
    let limit = match operation.argument("max-keys") {
        "" => MAX_KEYS,
        written => written.parse::<usize>().map_err(|_| INVALID)?.min(MAX_KEYS),
    };
    let markers =
        ["marker", "start-after", "continuation-token"].map(|name| operation.argument(name));
    let after = markers.into_iter().max().unwrap_or_default();
    // Each entry is a key, or the common prefix of several. The flag tells the two apart.
    let entries = bucket.keys().filter_map(|key| {
        let end = key
            .strip_prefix(prefix)?
            .find(delimiter)
            .filter(|_| !delimiter.is_empty());
        Some(end.map_or((&**key, false), |end| {
            (&key[..prefix.len() + end + delimiter.len()], true)
        }))
    });
    let entries: BTreeSet<(&str, bool)> = entries.filter(|(name, _)| *name > after).collect();
    let page: Vec<_> = entries.iter().take(limit).collect();
    let next = page
        .last()
        .filter(|_| entries.len() > limit)
        .map(|entry| entry.0);
    let mut children = vec![
        leaf("Name", &operation.bucket),
        leaf("Prefix", prefix),
        leaf("MaxKeys", limit),
        leaf("KeyCount", page.len()),
        leaf("IsTruncated", next.is_some()),
    ];
    children.extend(next.map(|marker| {
        leaf(
            if operation.action == Action::ListObjects {
                "NextMarker"
            } else {
                "NextContinuationToken"
            },
            marker,
        )
    }));
    children.extend((!delimiter.is_empty()).then(|| leaf("Delimiter", delimiter)));
    children.extend(page.into_iter().map(|(name, is_prefix)| {
        match bucket.get(*name).filter(|_| !is_prefix) {
            None => element("CommonPrefixes", [leaf("Prefix", name)]),
            Some(it) => element(
                "Contents",
                [
                    leaf("Key", name),
                    leaf("LastModified", iso_time(it.modified)),
                    leaf("ETag", &it.etag),
                    leaf("Size", it.content.len),
                    leaf("StorageClass", "STANDARD"),
                ],
            ),
        }
    }));
    Ok(Response::xml("ListBucketResult", children))
}

/// Formats whole seconds with three decimal places, as AWS does and some clients require.
fn iso_time(time: SystemTime) -> String {
    let time = OffsetDateTime::from(time).replace_nanosecond(0).ok();
    time.and_then(|time| time.format(&Rfc3339).ok())
        .unwrap_or_default()
        .replace('Z', ".000Z")
}
