//! A minimal HTTP/1.1 client for tests, which sends plain requests to a port of 127.0.0.1.

use std::fmt::Write as _;
use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A response: its status code, its status line and headers in lower case, and its body.
pub type Answer = (u16, String, String);

/// Sends a GET request on a new connection.
pub async fn get(port: u16, path: &str, headers: &[(&str, &str)]) -> io::Result<Answer> {
    send("GET", port, path, headers).await
}

/// Sends a request without a body on a new connection. `Host` is set unless it is one of the headers.
pub async fn send(method: &str, port: u16, path: &str, headers: &[(&str, &str)]) -> io::Result<Answer> {
    let mut tcp = TcpStream::connect(("127.0.0.1", port)).await?;
    let host = format!("localhost:{port}");
    let own = [("Connection", "close"), ("Host", host.as_str())];
    let own = own.iter().filter(|(name, _)| headers.iter().all(|(given, _)| given != name));
    let mut request = format!("{method} {path} HTTP/1.1\r\n");
    for (name, value) in own.chain(headers) {
        write!(request, "{name}: {value}\r\n").expect("a string takes everything");
    }
    tcp.write_all(format!("{request}\r\n").as_bytes()).await?;
    let mut answer = String::new();
    tcp.read_to_string(&mut answer).await?;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok()).unwrap_or(0);
    Ok((status, head.to_lowercase(), body.to_owned()))
}
