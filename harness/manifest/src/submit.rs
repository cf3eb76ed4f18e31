//! `messages.submit`: how the harness's client brings a message in.

use std::collections::BTreeMap;

use rehearsal_core::ids::{DependencyName, RoleName, StageName};

use super::{Place, Template};

/// How a message comes in.
#[derive(Clone, Debug)]
pub enum Submit {
    /// A process of the system takes it.
    Request(SubmitRequest),
    /// It is put on a queue.
    Put(SubmitPut),
}

impl Submit {
    /// The process that takes it, if one does.
    pub fn role(&self) -> Option<&RoleName> {
        match self {
            Self::Request(request) => Some(&request.role),
            Self::Put(_) => None,
        }
    }

    /// The stage at which the job is durable, if the manifest names one.
    pub fn durable(&self) -> Option<&StageName> {
        match self {
            Self::Request(request) => request.durable.as_ref(),
            Self::Put(_) => None,
        }
    }
}

/// A message that is put on a queue. Its id is its key, `${message.key}`, or its UUID.
#[derive(Clone, Debug)]
pub struct SubmitPut {
    /// Whose queue.
    pub dependency: DependencyName,
    /// The queue, as the manifest names it.
    pub queue: String,
    /// JSON; strings in it are templates.
    pub body: serde_json::Value,
}

/// The request that submits a message.
#[derive(Clone, Debug)]
pub struct SubmitRequest {
    /// The process that takes it.
    pub role: RoleName,
    pub method: String,
    pub path: Template,
    pub headers: BTreeMap<String, Template>,
    /// A JSON body; strings in it are templates.
    pub body: serde_json::Value,
    /// Where the answer (2xx) says which job it became.
    pub job: Place,
    /// The stage at which the job is durable: before it nobody may be told.
    pub durable: Option<StageName>,
}
