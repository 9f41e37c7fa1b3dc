//! Clients that try to fill the memory of a process through its admin endpoints. A program of its own, because it
//! measures its memory.
#![allow(clippy::unwrap_used, reason = "assertions of a test")]

use std::net::SocketAddr;

use axum::Router;
use runtime::CancellationToken;
use runtime::admin::{listen, serve_http};
use testkit::process::memory_mib;
use testkit::tcp_from;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;

/// More than the kernel buffers.
const PAGE: usize = 8 << 20;

async fn serve() -> (SocketAddr, JoinSet<()>) {
    let listener = listen("127.0.0.1", 0).await.unwrap();
    let router = Router::new().fallback(async || vec![b'x'; PAGE]);
    let (address, mut server) = (listener.local_addr().unwrap(), JoinSet::new());
    server.spawn(async { serve_http(listener, router, CancellationToken::new()).await.unwrap() });
    (address, server)
}

#[tokio::test]
async fn unread_answers_give_way_to_those_of_other_addresses() {
    let ((address, _server), before, mut unread) = (serve().await, memory_mib("self", "VmHWM"), Vec::new());
    for number in 0..24 {
        let mut tcp = tcp_from(2 + number % 2, address).await.unwrap();
        tcp.write_all(&b"GET / HTTP/1.1\r\n\r\n".repeat(2)).await.unwrap();
        tcp.read_u8().await.unwrap();
        unread.push(tcp);
    }
    let grown = memory_mib("self", "VmHWM") - before;
    assert!(grown < 96, "{grown} MiB");
    let (status, _, body) = testkit::http::get(address.port(), "/", &[]).await.unwrap();
    assert_eq!((status, body.len()), (200, PAGE));
}

#[tokio::test]
async fn http2_and_long_headers_are_refused() {
    let (address, _server) = serve().await;
    let long = format!("GET / HTTP/1.1\r\nCookie: {}\r\n\r\n", "x".repeat(100 << 10));
    for request in ["PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &long] {
        let (mut tcp, mut answer) = (tcp_from(2, address).await.unwrap(), [0; 12]);
        // The server may close the connection before it has read everything.
        let is_answered = tcp.write_all(request.as_bytes()).await.is_ok() && tcp.read_exact(&mut answer).await.is_ok();
        assert!(!is_answered || answer == *b"HTTP/1.1 431", "{}", answer.escape_ascii());
    }
}
