//! Creates and removes virtual hosts through the `RabbitMQ` management API.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use rehearsal_core::url::encode;
use reqwest::Method;
use serde_json::{Value, json};

use super::client::{AmqpCredentials, BrokerError};

const REQUEST_TIMEOUT: Duration = Duration::from_mins(1);

pub(crate) struct Management {
    pub(crate) address: SocketAddr,
    pub(crate) credentials: AmqpCredentials,
}

impl Management {
    pub(super) async fn create(&self, vhost: &str) -> Result<(), BrokerError> {
        let (vhost, user) = (encode(vhost), encode(&self.credentials.user));
        self.send(Method::PUT, format!("vhosts/{vhost}"), json!({}))
            .await?;
        let all = json!({ "configure": ".*", "write": ".*", "read": ".*" });
        self.send(Method::PUT, format!("permissions/{vhost}/{user}"), all)
            .await
    }

    pub(super) async fn remove(&self, vhost: &str) -> Result<(), BrokerError> {
        self.send(
            Method::DELETE,
            format!("vhosts/{}", encode(vhost)),
            json!({}),
        )
        .await
    }

    async fn send(&self, method: Method, path: String, body: Value) -> Result<(), BrokerError> {
        let sent = async {
            let client = reqwest::Client::builder()
                .no_proxy()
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
            Ok(response) if response.status().is_success() => return Ok(()),
            Ok(response) => format!("returned {} for {method} /api/{path}", response.status()),
            Err(error) => {
                let causes = std::iter::successors(error.source(), |cause| (*cause).source());
                format!("cannot be reached: {}", causes.last().unwrap_or(&error))
            }
        };
        Err(BrokerError::Management(self.address, reason))
    }
}
