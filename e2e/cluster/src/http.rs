//! HTTP requests to programs on this machine.

use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use http_body_util::BodyExt;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use tokio::runtime::Builder;
use tokio::time::timeout;

/// The address at which plain processes listen, such as those of a cluster without a node.
pub const LOOPBACK: &str = "127.0.0.1";
/// Time limit for a request with its answer.
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone)]
pub struct Answer {
    pub status: u16,
    pub body: String,
}

/// Blocks until there is an answer. Uses its own thread, because tests also call it in async tasks, which cannot block
/// on another runtime.
pub fn get(host: &str, port: u16, path: &str) -> Result<Answer> {
    let url = format!("http://{host}:{port}{path}");
    let exchange = || -> Result<Answer> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async { timeout(TIMEOUT, request("GET", &url, String::new())).await? })
    };
    let ended = thread::scope(|scope| scope.spawn(exchange).join());
    ended.map_err(|_| anyhow!("the thread of the request panicked"))?.with_context(|| format!("GET {url}"))
}

/// Sends a request whose body is JSON or empty. Has no time limit.
pub async fn request(method: &str, url: &str, body: String) -> Result<Answer> {
    let client = Client::builder(TokioExecutor::new()).build_http::<String>();
    let request = http::Request::builder().method(method).uri(url).header("content-type", "application/json");
    let response = client.request(request.body(body)?).await?;
    let status = response.status().as_u16();
    let body = response.into_body().collect().await?.to_bytes();
    Ok(Answer { status, body: String::from_utf8_lossy(&body).into_owned() })
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_request_can_be_sent_from_an_async_task() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let server = thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            BufReader::new(&stream).read_line(&mut String::new()).unwrap();
            stream.write_all(b"HTTP/1.1 404 Not Found\r\nContent-Length: 4\r\n\r\nnone").unwrap();
        });
        let answer = get("127.0.0.1", port, "/").unwrap();
        server.join().unwrap();
        assert_eq!((answer.status, answer.body.as_str()), (404, "none"));
    }
}
