//! Checks readiness with an HTTP request.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use rehearsal_core::text::root_cause;
use reqwest::redirect::Policy;

use super::condition::Condition;
use super::retry::pause_after;

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// The word before the status code in the description of a failed check, as in `status 503`.
pub const STATUS_PREFIX: &str = "status";

/// Returns a condition that is met when `GET http://address/path` returns 2xx.
pub fn http(address: SocketAddr, path: &str) -> Condition {
    let url = format!("http://{address}{path}");
    Condition::new(format!("GET {url} to return 2xx"), |observed| async move {
        let client = match crate::http_client()
            .redirect(Policy::none())
            .timeout(ATTEMPT_TIMEOUT)
            .build()
        {
            Ok(client) => client,
            Err(error) => {
                observed.record(format!("an error creating the HTTP client: {error}"));
                return std::future::pending().await;
            }
        };
        let started = Instant::now();
        loop {
            match client.get(&url).send().await {
                Ok(response) if response.status().is_success() => return,
                Ok(response) => observed.record(format!("{STATUS_PREFIX} {}", response.status())),
                Err(error) => observed.record(root_cause(&error)),
            }
            tokio::time::sleep(pause_after(started.elapsed())).await;
        }
    })
}
