//! `sordini kubernetes`: prints a field of an object. The Helm chart needs it because the image has no `kubectl`.

use std::path::PathBuf;

use clap::Args;
use serde_json::Value;

use crate::{ToolConsole, ToolError, ToolResult};

#[derive(Debug, Args)]
pub struct KubernetesOptions {
    /// The object's path in the API, such as /api/v1/nodes/NAME
    #[arg(long, value_name = "path")]
    object: String,
    /// A JSON pointer, such as /spec/replicas. Of several, the first that exists is printed; if none does, nothing is
    #[arg(long, value_name = "pointer", required = true)]
    field: Vec<String>,
    /// The directory with the files `token` and `ca.crt`
    #[arg(
        long,
        value_name = "directory",
        default_value = "/var/run/secrets/kubernetes.io/serviceaccount"
    )]
    service_account: PathBuf,
}

pub(super) async fn run(options: KubernetesOptions, console: &mut ToolConsole) -> ToolResult {
    let object = client::kubernetes::get(&options.service_account, &options.object).await;
    let object = object.map_err(ToolError::Refused)?.unwrap_or_default();
    match options.field.iter().find_map(|it| object.pointer(it)) {
        Some(Value::String(text)) => console.line(text),
        Some(value) => console.line(&value.to_string()),
        None => Ok(()),
    }
}
