//! Creates and removes virtual hosts and users through the `RabbitMQ` management API.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use rehearsal_core::url::encode;
use rehearsal_proxy::dependency::{Account, RunNames};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::client::{AmqpCredentials, BrokerError};

pub(crate) const VHOST_PREFIX: &str = "rehearse-";
const REQUEST_TIMEOUT: Duration = Duration::from_mins(1);

pub(crate) struct Management {
    pub(crate) address: SocketAddr,
    pub(crate) credentials: AmqpCredentials,
}

impl Management {
    pub(crate) async fn create_account(&self, account: &Account) -> Result<(), BrokerError> {
        // A user without tags cannot use the management API.
        let user = json!({ "password": account.password, "tags": "" });
        self.send(Method::PUT, format!("users/{}", account.user), user)
            .await
            .map(drop)
    }

    pub(crate) async fn remove_run(&self, names: &RunNames) -> Result<(), BrokerError> {
        let listed = self
            .send(Method::GET, "vhosts?columns=name".to_owned(), json!({}))
            .await?;
        let prefix = format!("{VHOST_PREFIX}{}", names.prefix);
        for vhost in listed.as_array().into_iter().flatten() {
            if let Some(name) = vhost["name"].as_str()
                && name.starts_with(&prefix)
            {
                self.remove(name).await?;
            }
        }
        self.send(Method::DELETE, format!("users/{}", names.user), json!({}))
            .await
            .map(drop)
    }

    /// Creates a virtual host in which `user` has all permissions.
    pub(super) async fn create(&self, vhost: &str, user: &str) -> Result<(), BrokerError> {
        let vhost = encode(vhost);
        let user = encode(user);
        self.send(Method::PUT, format!("vhosts/{vhost}"), json!({}))
            .await?;
        let all = json!({ "configure": ".*", "write": ".*", "read": ".*" });
        self.send(Method::PUT, format!("permissions/{vhost}/{user}"), all)
            .await
            .map(drop)
    }

    pub(super) async fn remove(&self, vhost: &str) -> Result<(), BrokerError> {
        self.send(
            Method::DELETE,
            format!("vhosts/{}", encode(vhost)),
            json!({}),
        )
        .await
        .map(drop)
    }

    /// Returns the body of the reply, or null if it has none.
    async fn send(&self, method: Method, path: String, body: Value) -> Result<Value, BrokerError> {
        let sent = async {
            let client = rehearsal_process::http_client()
                .timeout(REQUEST_TIMEOUT)
                .build()?;
            let request = client.request(
                method.clone(),
                format!("http://{}/api/{path}", self.address),
            );
            request
                .basic_auth(&self.credentials.user, Some(&self.credentials.password))
                .json(&body)
                .send()
                .await
        };
        let reason = match sent.await {
            Ok(response) if response.status().is_success() => {
                return Ok(response.json().await.unwrap_or_default());
            }
            Ok(response)
                if method == Method::DELETE && response.status() == StatusCode::NOT_FOUND =>
            {
                return Ok(Value::Null);
            }
            Ok(response) => format!("returned {} for {method} /api/{path}", response.status()),
            Err(error) => {
                let causes = std::iter::successors(error.source(), |cause| (*cause).source());
                format!("cannot be reached: {}", causes.last().unwrap_or(&error))
            }
        };
        Err(BrokerError::Management(self.address, reason))
    }
}
