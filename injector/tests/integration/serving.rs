//! The webhook's HTTPS server: TLS, stalled connections and shutdown.

use testkit::wait_until;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::support::server::{DEADLINE, Server, head, read_answer, start};

const BODY: &str = r#"{"apiVersion":"admission.k8s.io/v1","kind":"AdmissionReview","request":{"uid":"u","kind":{"kind":"Pod"},"object":{}}}"#;

fn has_request(server: &Server) -> bool {
    let text = runtime::metrics::exposition(&server.registry).unwrap();
    text.contains("dapr_injector_sidecar_injection_requests_total 1")
}

#[tokio::test]
async fn a_review_is_answered_under_the_name_the_api_server_uses() {
    let mut server = start().await;
    let mut stream = server.connect().await;
    stream.write_all((head(BODY.len()) + BODY).as_bytes()).await.unwrap();
    let answer = read_answer(&mut stream).await;
    assert!(answer.starts_with("HTTP/1.1 200 OK") && answer.contains(r#""allowed":true"#), "{answer}");
    server.stop.cancel();
    server.ended().await;
}

#[tokio::test]
async fn shutdown_finishes_requests_in_flight_and_refuses_new_connections() {
    let mut server = start().await;
    let mut busy = server.connect().await;
    let mut idle = server.connect().await;
    busy.write_all(head(BODY.len()).as_bytes()).await.unwrap();
    busy.write_all(&BODY.as_bytes()[..10]).await.unwrap();
    wait_until("the request has begun", DEADLINE, async || has_request(&server).then_some(())).await;
    server.stop.cancel();
    let address = server.client.address;
    wait_until("the listener is closed", DEADLINE, async || TcpStream::connect(address).await.is_err().then_some(()))
        .await;
    assert_eq!(idle.read(&mut [0; 16]).await.unwrap_or(0), 0, "an idle connection is closed");
    busy.write_all(&BODY.as_bytes()[10..]).await.unwrap();
    let answer = read_answer(&mut busy).await;
    assert!(answer.contains(r#""allowed":true"#), "{answer}");
    server.ended().await;
}

#[tokio::test]
async fn connections_without_tls_or_http_do_not_disturb_others() {
    let server = start().await;
    let mut plain = TcpStream::connect(server.client.address).await.unwrap();
    plain.write_all(b"POST /mutate HTTP/1.1\r\n\r\n").await.unwrap();
    let silent = TcpStream::connect(server.client.address).await.unwrap();
    let mut garbage = server.connect().await;
    garbage.write_all(b"\x00\x01\x02 nonsense\r\n\r\n").await.unwrap();
    let mut half = server.connect().await;
    half.write_all(b"POST /mutate HT").await.unwrap();
    drop(half);
    let mut stream = server.connect().await;
    stream.write_all((head(BODY.len()) + BODY).as_bytes()).await.unwrap();
    assert!(read_answer(&mut stream).await.contains(r#""allowed":true"#));
    drop(silent);
}
