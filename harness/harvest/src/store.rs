//! The directory of samples. They can hold secrets, so only their owner can read them and Git ignores them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use rehearsal_core::private_dir::create_output_dir;
use rehearsal_core::redact::may_be_secret;
use rehearsal_manifest::sample::{self, Request, SEPARATOR, Sample};

use crate::error::HarvestError;
use crate::relocation::relocate;

/// The subdirectory for samples that add nothing now, but may after an edit of the manifest.
const UNUSED: &str = "unused";
/// A name becomes part of longer file names, which are limited to 255 bytes.
const MAX_NAME_LEN: usize = 160;

pub struct Store {
    directory: PathBuf,
    /// The most samples to take for one job or route.
    limit: usize,
    /// The only job types to harvest. Empty means all.
    jobs: Vec<String>,
    /// The request to try for each sample, if its own does not work.
    fallbacks: BTreeMap<String, Request>,
    /// The requests that were saved in case a job follows much later.
    tentative: BTreeSet<String>,
    /// The number of samples that this harvest has added, by the start of their names.
    added: BTreeMap<String, usize>,
    /// The origin of each number that is taken, by the start of the name. It is `None` once this harvest has
    /// used the number.
    numbers: BTreeMap<String, BTreeMap<usize, Option<String>>>,
}

impl Store {
    /// Opens the store of the manifest in `root`.
    ///
    /// # Errors
    /// If its directory cannot be created.
    pub fn open(root: &Path, limit: usize) -> Result<Self, HarvestError> {
        let directory = root.join(sample::DIRECTORY);
        create_output_dir(&directory.join(UNUSED))
            .and_then(|()| fs::write(directory.join(".gitignore"), "*\n"))
            .map_err(HarvestError::at(&directory))?;
        Ok(Self {
            directory,
            limit,
            jobs: Vec::new(),
            fallbacks: BTreeMap::new(),
            tentative: BTreeSet::new(),
            added: BTreeMap::new(),
            numbers: BTreeMap::new(),
        })
    }

    /// Leaves the samples of all other job types than `jobs` as they are, unless that list is empty.
    #[must_use]
    pub fn only_for(self, jobs: &[String]) -> Self {
        let jobs = jobs.iter().map(|job| file_name(job)).collect();
        Self { jobs, ..self }
    }

    /// Returns whether this harvest is about the sample `name`.
    pub fn includes(&self, name: &str) -> bool {
        self.jobs.is_empty() || self.jobs.iter().any(|job| job == sample::action_of(name))
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    pub(crate) fn limit(&self) -> usize {
        self.limit
    }

    /// Returns the number of samples that this harvest has added.
    pub fn added(&self) -> usize {
        self.added.values().sum()
    }

    /// Saves `sample` and returns its name, unless its job has enough. The first one for a job replaces
    /// those of earlier harvests, so that a part of a test suite leaves the other jobs alone. A sample keeps
    /// the number that its test had before, and so its saved results.
    pub(crate) fn add(&mut self, sample: &Sample) -> Result<Option<String>, HarvestError> {
        let prefix = prefix_of(sample);
        if !self.includes(&prefix) {
            return Ok(None);
        }
        let numbers = self.numbers.entry(prefix.clone()).or_default();
        if !self.added.contains_key(&prefix) {
            for path in [list(&self.directory)?, list(&self.directory.join(UNUSED))?].concat() {
                let stem = path.file_stem().unwrap_or_default().to_string_lossy();
                if stem.trim_end_matches(|c: char| c.is_ascii_digit()) == prefix {
                    let origin = Sample::read(&path).map(|old| Some(old.origin));
                    if let Err(error @ sample::SampleError::Newer { .. }) = origin {
                        return Err(error.into());
                    }
                    numbers.extend(stem[prefix.len()..].parse::<usize>().ok().zip(origin.ok()));
                    fs::remove_file(&path).map_err(HarvestError::at(&path))?;
                }
            }
        }
        let count = self.added.entry(prefix.clone()).or_default();
        if *count == self.limit {
            return Ok(None);
        }
        *count += 1;
        let mut taken = numbers.iter();
        let own = taken.find(|(_, origin)| origin.as_ref() == Some(&sample.origin));
        let next = numbers.keys().last().map_or(1, |highest| highest + 1);
        let number = own.map_or(next, |(number, _)| *number);
        numbers.insert(number, None);
        let name = format!("{prefix}{number}");
        self.write(&name, sample)?;
        Ok(Some(name))
    }

    /// Like [`Self::add`], for a request that has led to no job so far.
    pub(crate) fn add_tentative(&mut self, sample: &Sample) -> Result<(), HarvestError> {
        let name = self.add(sample)?;
        self.tentative.extend(name);
        Ok(())
    }

    /// Sets the sample `name` aside if it was only saved in case a job follows. Returns whether it was.
    ///
    /// # Errors
    /// If its file cannot be moved.
    pub fn withdraw(&mut self, name: &str) -> Result<bool, HarvestError> {
        let is_tentative = self.tentative.remove(name);
        if is_tentative {
            let path = self.path_of(name);
            let target = self
                .directory
                .join(UNUSED)
                .join(path.file_name().unwrap_or_default());
            fs::rename(&path, target).map_err(HarvestError::at(&path))?;
        }
        Ok(is_tentative)
    }

    pub(crate) fn set_fallback(&mut self, name: String, request: Request) {
        self.fallbacks.insert(name, request);
    }

    /// Gives the sample `name` its other request, if it has one. Returns whether it is worth another replay.
    ///
    /// # Errors
    /// If its file cannot be rewritten.
    pub fn fall_back(&mut self, name: &str) -> Result<bool, HarvestError> {
        let Some(request) = self.fallbacks.remove(name) else {
            return Ok(false);
        };
        let mut sample = Sample::read(&self.path_of(name))?;
        sample.request = Some(request);
        self.write(name, &sample).map(|()| true)
    }

    /// Copies the files of the sample `name` to where its replay has missed them, and returns that directory.
    /// `sought` has the addresses that the processes have asked for, and whether a file is there.
    ///
    /// # Errors
    /// If its file cannot be rewritten.
    pub fn relocate_files(
        &self,
        name: &str,
        sought: &BTreeMap<PathBuf, bool>,
    ) -> Result<Option<PathBuf>, HarvestError> {
        if sought.is_empty() {
            return Ok(None);
        }
        let mut sample = Sample::read(&self.path_of(name))?;
        let directory = relocate(&mut sample, sought);
        if directory.is_some() {
            self.write(name, &sample)?;
        }
        Ok(directory)
    }

    fn path_of(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{name}.json"))
    }

    fn write(&self, name: &str, sample: &Sample) -> Result<(), HarvestError> {
        let path = self.path_of(name);
        let write = || {
            // Such a file is private, and an interrupt leaves no half of it under the final name.
            let mut file = tempfile::NamedTempFile::new_in(&self.directory)?;
            file.write_all(&serde_json::to_vec(sample)?)?;
            file.persist(&path)?;
            Ok(())
        };
        write().map_err(HarvestError::at(&path))
    }

    /// Lets `explore` see only the samples for whose names `is_used` returns `true`.
    ///
    /// # Errors
    /// If a file cannot be moved.
    pub fn arrange(&self, is_used: impl Fn(&str) -> bool) -> Result<(), HarvestError> {
        let unused = self.directory.join(UNUSED);
        for path in [list(&self.directory)?, list(&unused)?].concat() {
            let name = sample::name_of(&path);
            if !self.includes(&name) {
                continue;
            }
            let directory = if is_used(&name) {
                &self.directory
            } else {
                &unused
            };
            let target = directory.join(path.file_name().unwrap_or_default());
            // A user may have copied a sample and edited it.
            if !target.exists() {
                fs::rename(&path, target).map_err(HarvestError::at(&path))?;
            }
        }
        Ok(())
    }
}

pub(crate) fn list(directory: &Path) -> Result<Vec<PathBuf>, HarvestError> {
    sample::list(directory).map_err(HarvestError::at(directory))
}

/// Returns the name of `sample` without its number, such as `send_mail#` for a job's message. A
/// request gets `send_mail#request`, or `POST-orders#request` if its job is unknown.
pub(crate) fn prefix_of(sample: &Sample) -> String {
    let route = sample.request.as_ref().map(|request| {
        let path = request.path.split('?').next().unwrap_or_default();
        let words = path
            .split('/')
            .filter(|segment| !segment.contains(|c: char| c.is_ascii_digit()))
            // The name appears in reports and in accepted findings.
            .filter(|segment| !may_be_secret(segment));
        request.method.clone() + &words.collect::<Vec<_>>().join("/")
    });
    let source = if route.is_some() { "request" } else { "" };
    let name = sample.job.clone().or(route).unwrap_or_default();
    format!("{}{SEPARATOR}{source}", file_name(&name))
}

/// Returns the name of a job or a route as the start of a file's name.
fn file_name(name: &str) -> String {
    let mut name = name.replace(
        |c: char| !c.is_ascii_alphanumeric() && !"._".contains(c),
        "-",
    );
    name.truncate(MAX_NAME_LEN);
    name.trim_matches(['-', '.']).to_owned()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn sample_of(job: &str) -> Sample {
        Sample {
            version: sample::VERSION,
            job: Some(job.to_owned()),
            message: Some(sample::Message {
                queue: "redis/jobs".to_owned(),
                body: String::new(),
                hashes: BTreeMap::new(),
            }),
            ..Sample::default()
        }
    }

    fn harvest(root: &Path, jobs: &[&str]) -> Store {
        let mut store = Store::open(root, 2).unwrap();
        for job in jobs {
            store.add(&sample_of(job)).unwrap();
        }
        store
    }

    fn names(store: &Store) -> Vec<String> {
        list(store.directory())
            .unwrap()
            .iter()
            .map(|path| sample::name_of(path))
            .collect()
    }

    #[test]
    fn a_harvest_replaces_only_the_jobs_that_it_meets() {
        let root = tempfile::tempdir().unwrap();
        let first = harvest(root.path(), &["ship", "ship", "ship", "mail"]);
        assert_eq!(names(&first), ["mail#1", "ship#1", "ship#2"]);
        first.arrange(|_| false).unwrap();
        let second = harvest(root.path(), &["ship"]);
        second.arrange(|_| true).unwrap();
        assert_eq!(names(&second), ["mail#1", "ship#1"]);
    }

    #[test]
    fn a_harvest_for_one_job_leaves_the_others_where_they_are() {
        let root = tempfile::tempdir().unwrap();
        harvest(root.path(), &["Shop::Ship", "mail"]);
        let store = Store::open(root.path(), 2).unwrap();
        let mut store = store.only_for(&["Shop::Ship".to_owned()]);
        assert_eq!(store.add(&sample_of("mail")).unwrap(), None);
        store.arrange(|_| false).unwrap();
        assert_eq!(names(&store), ["mail#1"]);
    }

    #[test]
    fn a_new_test_leaves_the_other_samples_their_numbers() {
        let root = tempfile::tempdir().unwrap();
        let add = |origins: &[&str]| {
            let mut store = Store::open(root.path(), 4).unwrap();
            let names = origins.iter().map(|origin| {
                let sample = Sample {
                    origin: (*origin).to_owned(),
                    ..sample_of("ship")
                };
                store.add(&sample).unwrap().unwrap()
            });
            names.collect::<Vec<_>>()
        };
        assert_eq!(add(&["b", "c"]), ["ship#1", "ship#2"]);
        assert_eq!(add(&["a", "b", "c"]), ["ship#3", "ship#1", "ship#2"]);
    }

    #[test]
    fn a_sample_is_private_and_stays_in_its_directory() {
        let root = tempfile::tempdir().unwrap();
        let store = harvest(root.path(), &["../a/b"]);
        let file = store.directory().join("a-b#1.json");
        assert_eq!(fs::metadata(file).unwrap().permissions().mode() & 0o077, 0);
    }

    #[test]
    fn the_name_of_a_request_has_no_token() {
        let request = sample::Request {
            process: "web".to_owned(),
            method: "POST".to_owned(),
            path: "/reset/xKqPzRtWvBnM/7/confirm?key=a".to_owned(),
            headers: [].into(),
            body: sample::Content(Vec::new()),
            login: Vec::new(),
        };
        let sample = Sample {
            request: Some(request),
            ..Sample::default()
        };
        assert_eq!(prefix_of(&sample), "POST-reset-confirm#request");
    }
}
