//! The images of a pod in its certificate.

use std::net::Ipv4Addr;

use proto::sentry::v1::SignCertificateResponse;
use sentry::core::issuance::images::MAX_BYTES;
use serde_json::{Value, json};
use testkit::api_server::{Fault, Verb};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::support::api::pod;
use crate::support::certificates;
use crate::support::cluster::{client, objects, sidecar};
use crate::support::service::{Service, authenticated};

/// The value of the extension, if the certificate has it.
fn images(answer: &SignCertificateResponse) -> Option<Vec<u8>> {
    let chain = certificates(&answer.workload_certificate);
    let (_, leaf) = X509Certificate::from_der(&chain[0]).unwrap();
    let last = leaf.extensions().last().filter(|last| last.oid.to_id_string() == "1.3.6.1.4.1.57683.100.1")?;
    assert!(!last.critical);
    Some(last.value.to_vec())
}

/// The same for `pod`, which must not depend on whether the pod is cached.
async fn images_of(pod: &Value) -> Option<Vec<u8>> {
    let mut found = Vec::new();
    for is_cached in [true, false] {
        let objects = objects(&json!({}));
        objects.put("pods", "app", "p", pod);
        objects.fail(move |asked| (!is_cached && asked.path.ends_with("/pods")).then_some(Fault::Status(403)));
        let service = Service::start(client(&objects, |review| async { authenticated(review) })).await;
        found.push(images(&service.sign(Ipv4Addr::LOCALHOST.into(), sidecar()).await.unwrap()));
        assert_eq!(objects.count(Verb::Get, "/pods/p"), usize::from(!is_cached));
    }
    assert_eq!(found[0], found[1]);
    found.remove(0)
}

/// `pod-with-images.der` is the value that the sentry of Dapr 1.19.0 wrote for this pod.
#[tokio::test(start_paused = true)]
async fn the_extension_has_the_bytes_of_upstreams() {
    let pod = serde_json::from_str(include_str!("../data/pod-with-images.json")).unwrap();
    let ours = images_of(&pod).await.unwrap();
    assert_eq!(
        ours.escape_ascii().to_string(),
        include_bytes!("../data/pod-with-images.der").escape_ascii().to_string()
    );
}

#[tokio::test(start_paused = true)]
async fn a_pod_without_containers_or_with_too_long_a_list_gets_a_certificate_without_images() {
    let with = |containers: Value| {
        let mut pod = pod("sa", &json!({"dapr.io/app-id": "my-app"}));
        pod["spec"]["containers"] = containers;
        pod
    };
    let frame = r#"[{"role":"app","containerName":"c","image":""}]"#.len();
    let with_list_of = |bytes: usize| with(json!([{"name": "c", "image": "x".repeat(bytes - frame)}]));
    let header = 4;
    assert_eq!(images_of(&with_list_of(MAX_BYTES)).await.map(|value| value.len()), Some(header + MAX_BYTES));
    assert_eq!(images_of(&with_list_of(MAX_BYTES + 1)).await, None);
    assert_eq!(images_of(&with(Value::Null)).await, None);
}
