//! The MySQL proxy. A call is a query or the execution of a prepared statement, with all of its
//! results. Other commands, and `SET`, are forwarded without being reported.
//!
//! | Module | Job |
//! |---|---|
//! | `greeting` | Lets the client log in, and logs in to the server on its behalf. |
//! | `session` | Finds the statements in a command, and which of them a response has made durable. |
//! | `connection` | Forwards commands and responses, and injects faults. |

mod confinement;
mod connection;
mod greeting;
mod session;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use rehearsal_proxy::intercept::{Proxy, ProxyContext};
use rehearsal_sql::table::TableWatcher;

use crate::login::Login;

/// The state that all proxies of one database share.
#[derive(Clone)]
pub(crate) struct Shared {
    pub(crate) login: Login,
    /// Whether `login` is the run's account on an external server.
    pub(crate) is_confined: bool,
    pub(crate) watcher: Arc<TableWatcher>,
    /// Whether the database may have a table whose writes are durable at once, such as MyISAM's. A
    /// trigger can reach it from any write.
    pub(crate) has_other_engines: Arc<AtomicBool>,
}

impl Shared {
    pub(crate) fn new(login: Login) -> Self {
        Self {
            login,
            is_confined: false,
            watcher: Arc::default(),
            has_other_engines: Arc::default(),
        }
    }
}

pub(crate) async fn open(mut context: ProxyContext, shared: Shared) -> io::Result<Proxy> {
    // With an authority, the listener would wait for the client's first byte. Here the server speaks first.
    let authority = context.tls.authority.take();
    Proxy::open(context, move |client, context| {
        connection::serve(client, context, authority.clone(), shared.clone())
    })
    .await
}
