//! Stands in for the results of an exploration in a build without the feature `explore`. The types
//! have no values, so the reports have the same fields in every build, and their lists are empty.

use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
pub enum JobReport {}

#[derive(Clone, Debug, Serialize)]
pub enum GuaranteeReport {}
