//! What one peer cannot take from others, and what it costs the server.

use bytes::Bytes;
use client_limits::Bounds;
use grpc_server::{Admission, End};
use http::StatusCode;
use http::header::DATE;
use testkit::wait_until;
use tokio::io::AsyncReadExt as _;
use tokio::time::timeout;
use tonic::{Code, Status};

use crate::support::{ADDRESS, Client, DEADLINE, Server};

const ANOTHER_ADDRESS: u8 = 2;

async fn stream(client: &Client) -> h2::RecvStream {
    client.send("/stream").await.expect("a stream").await.expect("an answer").into_body()
}

#[tokio::test]
async fn a_connection_without_a_stream_gives_way_in_order() {
    let mut server = Server::start(Admission::default().per_peer(2)).await;
    let (busy, mut leaked) = (Client::connect(&server).await, Client::connect(&server).await);
    let _stream = stream(&busy).await;
    leaked.call("/").await.expect("an answer");
    let accepted = || async {
        let new = Client::connect(&server).await;
        new.call("/").await.ok().map(|_| new)
    };
    let _new = wait_until("a connection is accepted", DEADLINE, accepted).await;
    leaked.until_closed().await;
    assert_eq!(server.next_end().await, End::InOrder);
    assert_eq!(busy.call("/").await.expect("an answer"), StatusCode::OK);
}

#[tokio::test]
async fn a_service_for_streams_closes_a_connection_after_its_last_one() {
    let server = Server::start(Admission::default().closing_idle()).await;
    let (busy, mut leaked) = (Client::connect(&server).await, Client::connect(&server).await);
    let _stream = stream(&busy).await;
    leaked.call("/").await.expect("an answer");
    leaked.until_closed().await;
    assert_eq!(busy.call("/").await.expect("an answer"), StatusCode::OK);
}

#[tokio::test]
async fn an_address_with_too_many_connections_gets_no_other_until_one_ends() {
    let server = Server::start(Admission::default().per_peer(2)).await;
    let clients = [Client::connect(&server).await, Client::connect(&server).await];
    let _streams = [stream(&clients[0]).await, stream(&clients[1]).await];
    let mut refused = testkit::tcp_from(ADDRESS, server.address).await.expect("it listens");
    let end = timeout(DEADLINE, refused.read(&mut [0; 1])).await.expect("it is closed");
    assert_eq!(end.expect("it is closed in order"), 0);
    assert_eq!(server.admission.counters().refused_for_peer(), 1);
    let other = Client::connect_from(ANOTHER_ADDRESS, &server).await;
    assert_eq!(other.call("/").await.expect("an answer"), StatusCode::OK);
    drop(clients);
    let accepted = || async { Client::connect(&server).await.call("/").await.ok() };
    wait_until("a connection is accepted", DEADLINE, accepted).await;
}

/// The gRPC status of a refused request is in the headers.
async fn refusal(client: &Client) -> Option<Code> {
    let response = client.send("/").await.expect("a stream").await.expect("an answer");
    Status::from_header_map(response.headers()).map(|status| status.code())
}

#[tokio::test]
async fn an_address_with_too_many_unfinished_requests_gets_no_other_until_one_ends() {
    let server = Server::start(Admission::default().requests(4, 1)).await;
    let (client, other) = (Client::connect(&server).await, Client::connect_from(ANOTHER_ADDRESS, &server).await);
    let _free = [client.send("/stream").await.expect("a stream"), other.send("/stream").await.expect("a stream")];
    let _stream = client.send("/stream").await.expect("a stream");
    let (answer, mut body) = client.begin("/read").await.expect("a stream");
    assert_eq!(refusal(&client).await, Some(Code::Unavailable));
    assert_eq!(refusal(&other).await, None);
    assert_eq!(refusal(&Client::connect(&server).await).await, None, "the first one of a connection is free");
    assert_eq!(server.admission.counters().refused_requests(), 1);
    body.send_data(Bytes::new(), true).expect("the stream is open");
    assert_eq!(answer.await.expect("an answer").status(), StatusCode::OK);
    assert_eq!(refusal(&client).await, None);
}

#[tokio::test]
async fn a_new_client_without_certificate_replaces_an_idle_one_and_not_a_busy_one() {
    let bounds = Bounds { total: 9, per_address: 2 };
    let mut server = Server::start(Admission::of_anonymous_clients(bounds)).await;
    let busy = Client::connect(&server).await;
    let answer = busy.send("/held").await.expect("a stream");
    server.until_called("/held").await;
    let mut idle = Client::connect(&server).await;
    assert_eq!(idle.call("/").await.expect("an answer"), StatusCode::OK);
    // For so long it may be about to call.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    let new = Client::connect(&server).await;
    idle.until_closed().await;
    assert_eq!(new.call("/").await.expect("an answer"), StatusCode::OK);
    server.release.cancel();
    assert_eq!(answer.await.expect("an answer").status(), StatusCode::OK);
}

/// h2 would remember the last sixty dates of each connection.
#[tokio::test]
async fn responses_have_no_date() {
    let server = Server::start(Admission::default()).await;
    let client = Client::connect(&server).await;
    let response = client.send("/").await.expect("a stream").await.expect("an answer");
    assert!(!response.headers().contains_key(DATE));
}
