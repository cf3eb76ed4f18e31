//! The `processes` driver, which runs each process on the host in its own process group.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use futures::future::BoxFuture;
use rehearsal_core::driver::ContainerSettings;

use super::{
    Child, Driver, OpenFuture, Placement, Port, ProcessSpec, Registry, StartError, free_port,
};

/// The machine that the harness runs on. It implements both [`Driver`] and [`Placement`], because
/// all process instances run in the same place.
#[derive(Clone, Debug)]
struct Host(Registry);

pub(crate) fn open(registry: &Registry) -> OpenFuture<'_> {
    Box::pin(async move { Ok(Arc::new(Host(registry.clone())) as _) })
}

impl Driver for Host {
    fn host_address(&self) -> IpAddr {
        Ipv4Addr::LOCALHOST.into()
    }

    fn placement(&self) -> BoxFuture<'_, Result<Arc<dyn Placement>, StartError>> {
        Box::pin(async { Ok(Arc::new(self.clone()) as _) })
    }
}

impl Placement for Host {
    fn start<'a>(
        &'a self,
        spec: ProcessSpec,
        _: &'a ContainerSettings,
    ) -> BoxFuture<'a, Result<Child, StartError>> {
        Box::pin(Child::start(spec, &self.0))
    }

    fn port(&self) -> io::Result<Port> {
        let free = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()?));
        Ok(Port {
            listen: free,
            connect: free,
        })
    }
}
