//! Reads an object from the API server of Kubernetes, with the service account of the pod.

use std::{env, path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use hyper::{Method, StatusCode, header};
use network::{http::Url, text_file};
use security::tls;
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(10);

/// The largest response, in bytes. Kubernetes stores no object above 1.5 MiB, but an object's JSON is larger than that form.
const SIZE_MAX: usize = 8 << 20;

/// Returns the object at `path`, such as `/api/v1/nodes/NAME`, or `None` if it does not exist. `account` is the directory with `token` and
/// `ca.crt`.
///
/// # Errors
/// If the process is not in a pod, or the request fails, is refused or takes more than 10 seconds.
pub async fn get(account: &Path, path: &str) -> Result<Option<Value>, String> {
    let url = server()?;
    let token = account.join("token");
    let token =
        text_file::read(&token).map_err(|err| format!("cannot read {}: {err}", token.display()))?;
    let authority = account.join("ca.crt").display().to_string();
    let tls =
        tls::TlsSettings::read(|key| (key == "ssl.truststore.location").then(|| authority.clone()));
    let tls = tls.and_then(tls::TlsClient::open).map_err(|err| err.to_string())?;
    let request = url.request(Method::GET, path);
    let request = request.header(header::AUTHORIZATION, format!("Bearer {}", token.trim()));
    let request = request.body(Bytes::new()).map_err(|err| err.to_string())?;

    let response =
        tokio::time::timeout(TIMEOUT, url.exchange(Some(Arc::new(tls)), request, SIZE_MAX)).await;
    let response = response.unwrap_or_else(|_| Err("no response".to_owned()));
    let response =
        response.map_err(|why| format!("the request to Kubernetes at {url} has failed: {why}"))?;
    let object = serde_json::from_str::<Value>(response.body());
    match response.status() {
        StatusCode::OK => object.map(Some).map_err(|err| format!("{path} is not JSON: {err}")),
        StatusCode::NOT_FOUND => Ok(None),
        status => {
            let object = object.unwrap_or_default();
            let message = object["message"].as_str().unwrap_or("no reason is given");
            Err(format!("Kubernetes responds with {status}: {message}"))
        }
    }
}

fn server() -> Result<Url, String> {
    let variable = |name| {
        env::var(name).map_err(|_| format!("{name} is not set: this command works only in a pod"))
    };
    let host = variable("KUBERNETES_SERVICE_HOST")?;
    let port = variable("KUBERNETES_SERVICE_PORT")?;
    Url::parse(&if host.contains(':') {
        format!("https://[{host}]:{port}")
    } else {
        format!("https://{host}:{port}")
    })
}
