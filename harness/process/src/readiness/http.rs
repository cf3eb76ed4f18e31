//! Readiness by an HTTP health check.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use reqwest::redirect::Policy;

use super::condition::Condition;

const TICK: Duration = Duration::from_millis(5);
const TRY: Duration = Duration::from_secs(2);

/// The prefix of the observation when the server responded with a non-2xx status.
pub const ANSWERED: &str = "status";

/// Returns a condition that is met when `GET http://address/path` returns 2xx.
pub fn http(address: SocketAddr, path: &str) -> Condition {
    let url = format!("http://{address}{path}");
    Condition::new(format!("GET {url} to return 2xx"), |seen| async move {
        let client = match reqwest::Client::builder()
            .no_proxy()
            .redirect(Policy::none())
            .timeout(TRY)
            .build()
        {
            Ok(client) => client,
            Err(error) => {
                seen.note(format!("an error creating the HTTP client: {error}"));
                return std::future::pending().await;
            }
        };
        loop {
            match client.get(&url).send().await {
                Ok(answer) if answer.status().is_success() => return,
                Ok(answer) => seen.note(format!("{ANSWERED} {}", answer.status())),
                Err(error) => seen.note(innermost(&error)),
            }
            tokio::time::sleep(TICK).await;
        }
    })
}

/// Returns the root cause, because the outer errors only repeat the URL.
fn innermost(error: &dyn Error) -> String {
    let mut error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
