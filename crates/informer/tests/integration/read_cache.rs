//! A caller that reads one Secret every second. The clock is paused.

use informer::ReadCache;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::ApiResource;
use serde_json::json;
use testkit::api_server::{ApiServer, Fault, Verb};

use crate::rig::seconds;

struct Reader {
    server: ApiServer,
    cache: ReadCache<Option<String>>,
}

impl Reader {
    fn of(server: ApiServer) -> Self {
        server.serve("/api/v1", "secrets");
        let cache = ReadCache::start(&server.client(), &[ApiResource::erase::<Secret>(&())], Some("ns"), "mine");
        Self { server, cache }
    }

    fn put(&self, value: &str) {
        self.server.put("secrets", "ns", "mine", &json!({ "apiVersion": "v1", "kind": "Secret", "type": value }));
    }

    async fn get(&self) -> Option<String> {
        Api::<Secret>::namespaced(self.server.client(), "ns").get_opt("mine").await.unwrap()?.type_
    }

    async fn read(&self) -> Option<String> {
        self.cache.get(async { Ok::<_, ()>(self.get().await) }).await.unwrap()
    }

    /// Returns the number of requests that the reads of this many seconds made. Each must find `expected`.
    async fn reads(&self, count: u64, expected: Option<&str>) -> usize {
        let before = self.server.count(Verb::Get, "mine");
        for _ in 0..count {
            seconds(1).await;
            assert_eq!(self.read().await.as_deref(), expected);
        }
        self.server.count(Verb::Get, "mine") - before
    }
}

#[tokio::test(start_paused = true)]
async fn an_object_is_requested_once_after_each_change() {
    let reader = Reader::of(ApiServer::new());
    assert_eq!(reader.reads(100, None).await, 1);
    reader.put("first");
    assert_eq!(reader.reads(100, Some("first")).await, 1);
    reader.server.delete("secrets", "ns", "mine");
    assert_eq!(reader.reads(10, None).await, 1);
    // Rights for one name allow only such lists and watches.
    let mut others = reader.server.asked().into_iter().filter(|asked| asked.verb != Verb::Get);
    assert!(others.all(|asked| asked.query.contains("fieldSelector=metadata.name%3Dmine")));
}

#[tokio::test(start_paused = true)]
async fn without_the_right_to_list_or_to_watch_every_read_is_a_request() {
    for verb in [Verb::List, Verb::Watch] {
        let server = ApiServer::new();
        server.fail(move |asked| (asked.verb == verb).then_some(Fault::Status(403)));
        let reader = Reader::of(server);
        for value in ["first", "second"] {
            reader.put(value);
            assert_eq!(reader.reads(100, Some(value)).await, 100);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_is_not_missed_while_no_watch_can_be_opened() {
    let reader = Reader::of(ApiServer::new());
    reader.reads(20, None).await;
    reader.server.fail(|asked| (asked.verb != Verb::Get).then_some(Fault::Status(500)));
    reader.server.end_watches();
    reader.reads(1, None).await;
    reader.put("first");
    assert_eq!(reader.reads(30, Some("first")).await, 30);
}

#[tokio::test(start_paused = true)]
async fn an_answer_from_before_a_change_is_not_kept() {
    let reader = Reader::of(ApiServer::new());
    seconds(1).await;
    let slow = async {
        let answer = reader.get().await;
        reader.put("first");
        seconds(1).await;
        Ok::<_, ()>(answer)
    };
    assert_eq!(reader.cache.get(slow).await, Ok(None));
    reader.reads(1, Some("first")).await;
    reader.put("written by the caller");
    reader.cache.invalidate();
    assert_eq!(reader.read().await.as_deref(), Some("written by the caller"));
}
