//! HTTP requests that do not block the thread of the load.

use anyhow::{Result, ensure};
use http_body_util::BodyExt as _;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;

/// Returns the body of the answer from a port of the loopback interface. Fails unless the status is a success.
pub async fn get(port: u16, path: &str) -> Result<String> {
    let client = Client::builder(TokioExecutor::new()).build_http::<String>();
    let response = client.get(format!("http://127.0.0.1:{port}{path}").parse()?).await?;
    let status = response.status();
    let body = String::from_utf8_lossy(&response.into_body().collect().await?.to_bytes()).into_owned();
    ensure!(status.is_success(), "GET {path}: {status}: {body}");
    Ok(body)
}
