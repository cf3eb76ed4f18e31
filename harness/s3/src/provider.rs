//! Gives each rehearsal its own server, which starts with the prepared objects.

use std::any::Any;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;
use std::{fs, io};

use futures::future::BoxFuture;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::state;
use rehearsal_manifest::Provide;
use rehearsal_manifest::protocol::s3::S3Config;
use rehearsal_proxy::dependency::{
    ClockScope, Lease, LeaseRequest, ManagedServer, ProtocolRuntime, ProvideError, Provider,
    ServerContext,
};
use rehearsal_proxy::intercept::{Proxy, ProxyContext};
use tokio::sync::OnceCell;

use crate::actions::Service;
use crate::proxy;
use crate::server::S3Server;
use crate::store::{Bucket, NewContent, Object, Store};

pub(crate) struct S3Provider {
    config: S3Config,
    names: Arc<[String]>,
    /// The directory for all contents of the run, and the buckets as the manifest describes them.
    declared: OnceCell<(PathBuf, Store)>,
    /// The buckets as the `prepare` commands have left them.
    prepared: Arc<OnceLock<Store>>,
}

impl S3Provider {
    pub(crate) fn new(config: S3Config) -> Self {
        Self {
            names: config.buckets.keys().cloned().collect(),
            config,
            declared: OnceCell::new(),
            prepared: Arc::default(),
        }
    }

    fn load(&self, context: &ServerContext<'_>) -> io::Result<(PathBuf, Store)> {
        let registry = &context.resources.registry;
        let label = format!("s3-{}", uuid::Uuid::new_v4().simple());
        let directory = registry
            .create_directory(&std::path::absolute(registry.directory())?, &label)
            .map_err(io::Error::other)?;
        let mut store = Store {
            accepts_any_bucket: self.names.is_empty(),
            ..Store::default()
        };
        for (name, from) in &self.config.buckets {
            let bucket = store.buckets.entry(name.clone()).or_default();
            if let Some(from) = from {
                let failed = |error| {
                    io::Error::other(format!(
                        "cannot fill the bucket `{name}` from {}: {error}; check its `from`",
                        from.display()
                    ))
                };
                fill(bucket, from, "", &directory).map_err(failed)?;
            }
        }
        Ok((directory, store))
    }
}

/// Adds the files under `from`, with `prefix` before their keys.
fn fill(bucket: &mut Bucket, from: &Path, prefix: &str, directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let key = format!("{prefix}{}", entry.file_name().to_string_lossy());
        if entry.file_type()?.is_dir() {
            fill(bucket, &entry.path(), &(key + "/"), directory)?;
            continue;
        }
        let mut content = NewContent::new(directory)?;
        io::copy(&mut fs::File::open(entry.path())?, &mut content)?;
        let content = content.finish()?;
        let headers =
            BTreeMap::from([("content-type".to_owned(), "binary/octet-stream".to_owned())]);
        bucket.insert(
            key,
            Arc::new(Object {
                etag: content.etag(),
                content,
                headers,
                modified: SystemTime::now(),
            }),
        );
    }
    Ok(())
}

impl Provider for S3Provider {
    fn is_shared(&self, _: &Provide) -> bool {
        false
    }

    fn clock_scope(&self) -> Option<ClockScope> {
        Some(ClockScope::Server)
    }

    fn start_embedded<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
    ) -> BoxFuture<'a, Result<Arc<dyn ManagedServer>, ProvideError>> {
        let starting = async {
            let (directory, declared) = self
                .declared
                .get_or_try_init(|| async { self.load(context) })
                .await?;
            let store = self.prepared.get().unwrap_or(declared).clone();
            S3Server::start(
                Service::new(store, directory.clone(), context.time.clone()),
                Arc::clone(&self.names),
            )
            .await
        };
        Box::pin(async { Ok(Arc::new(starting.await.map_err(|error| context.error(error))?) as _) })
    }

    fn lease<'a>(
        &'a self,
        _: &'a ServerContext<'a>,
        request: LeaseRequest<'a>,
    ) -> BoxFuture<'a, Result<Box<dyn Lease>, ProvideError>> {
        let server = (request.server as &dyn Any).downcast_ref::<S3Server>();
        let service = Arc::clone(&server.expect("S3 has only an embedded server").service);
        let start = Arc::new(service.store().clone());
        let lease = Buckets {
            service,
            start,
            saved: OnceLock::new(),
            names: Arc::clone(&self.names),
            prepared: Arc::clone(&self.prepared),
        };
        Box::pin(async { Ok(Box::new(lease) as _) })
    }
}

struct Buckets {
    service: Arc<Service>,
    start: Arc<Store>,
    saved: OnceLock<Store>,
    names: Arc<[String]>,
    prepared: Arc<OnceLock<Store>>,
}

impl Lease for Buckets {
    /// With an IP address, SDKs put the bucket in the path instead of the host name.
    fn placeholders(&self, address: SocketAddr) -> Vec<(String, String)> {
        vec![("url".to_owned(), format!("http://{address}"))]
    }

    fn state<'a>(
        &'a self,
        dependency: &'a DependencyName,
    ) -> BoxFuture<'a, Result<Vec<state::Store>, String>> {
        let service = Arc::clone(&self.service);
        let start = Arc::clone(&self.start);
        let name = dependency.to_string();
        let reading = tokio::task::spawn_blocking(move || {
            let now = service.store().clone();
            now.changes_since(&start, name)
        });
        Box::pin(async {
            Ok(vec![
                reading
                    .await
                    .map_err(io::Error::from)
                    .flatten()
                    .map_err(|error| error.to_string())?,
            ])
        })
    }

    fn save_state(&self) -> BoxFuture<'_, Result<(), String>> {
        self.saved.get_or_init(|| self.service.store().clone());
        Box::pin(async { Ok(()) })
    }

    fn reset(&self) -> BoxFuture<'_, Result<(), String>> {
        if let Some(saved) = self.saved.get() {
            self.service.store().clone_from(saved);
        }
        Box::pin(async { Ok(()) })
    }

    fn keep_prepared(&self) -> bool {
        let store = self.prepared.get_or_init(|| Store {
            uploads: BTreeMap::new(),
            ..self.service.store().clone()
        });
        let has_new_bucket =
            !store.accepts_any_bucket && store.buckets.keys().ne(self.start.buckets.keys());
        has_new_bucket
            || store
                .surplus(&self.start)
                .chain(self.start.surplus(store))
                .next()
                .is_some()
    }

    fn open_proxy<'a>(
        &'a self,
        _: &dyn ProtocolRuntime,
        context: ProxyContext,
    ) -> BoxFuture<'a, io::Result<Proxy>> {
        Box::pin(proxy::open(context, Arc::clone(&self.names)))
    }
}
