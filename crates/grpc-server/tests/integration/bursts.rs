//! Many small messages on a stream that the service does not read yet.

use bytes::Bytes;
use grpc_server::{Admission, End};
use h2::SendStream;
use testkit::wait_until;

use crate::support::{Client, DEADLINE, Server};

/// As long as the result of a job.
const MESSAGE: &[u8] = &[0, 0, 0, 0, 6, 1, 2, 3, 4, 5, 6];

/// Sends each message in a frame of its own, as Go's client does.
fn burst(stream: &mut SendStream<Bytes>, messages: usize) {
    for _ in 0..messages {
        stream.send_data(Bytes::from_static(MESSAGE), false).expect("it is queued");
    }
}

#[tokio::test]
async fn a_burst_ends_no_connection_of_a_server_that_takes_bursts() {
    let mut server = Server::start(Admission::default().with_bursts(&["/held"])).await;
    let client = Client::connect(&server).await;
    let (response, mut stream) = client.begin("/held").await.expect("it is sent");
    server.until_called("/held").await;
    burst(&mut stream, 50_000);
    // A client gets capacity only after all that it has queued was sent.
    stream.reserve_capacity(1);
    std::future::poll_fn(|cx| stream.poll_capacity(cx)).await.expect("it is open").expect("no error");
    client.call("/").await.expect("the connection is open");
    server.release.cancel();
    response.await.expect("an answer");
    assert_eq!(server.admission.counters().protocol_errors(), 0);
}

#[tokio::test]
async fn unread_messages_count_toward_the_quota_of_their_namespace() {
    let mut server = Server::start(Admission::default().with_bursts(&["/held"]).request_bytes(300_000)).await;
    let client = Client::connect(&server).await;
    let (_response, mut stream) = client.begin("/held").await.expect("it is sent");
    server.until_called("/held").await;
    burst(&mut stream, 50_000);
    let refused = || async { (server.admission.counters().refused_requests() == 1).then_some(()) };
    wait_until("the stream is refused", DEADLINE, refused).await;
    client.call("/").await.expect("the connection is open");
}

#[tokio::test]
async fn a_connection_that_is_ended_for_a_protocol_error_is_counted() {
    let mut server = Server::start(Admission::default()).await;
    let client = Client::connect(&server).await;
    let (_response, mut stream) = client.begin("/held").await.expect("it is sent");
    server.until_called("/held").await;
    burst(&mut stream, 200);
    assert_eq!(server.next_end().await, End::Broken);
    assert_eq!(server.admission.counters().protocol_errors(), 1);
}
