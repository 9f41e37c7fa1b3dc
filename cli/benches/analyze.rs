//! Ten times the objects take `kubectl dapr analyze` about ten times as long: `cargo bench -p cli --bench analyze`.

use std::fmt::Write;
use std::process::Command;
use std::time::{Duration, Instant};

/// Four objects for each app, all in one namespace. With `is_wrong`, they have three misspelt references.
fn manifests(objects: usize, is_wrong: bool) -> String {
    let (mut text, typo) = (String::new(), if is_wrong { "s" } else { "" });
    for n in 0..objects / 4 {
        let documents = write!(
            text,
            "---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: app-{n}
spec:
  template:
    metadata:
      annotations:
        dapr.io/enabled: 'true'
        dapr.io/app-id: app-{n}
        dapr.io/app-port: '8080'
    spec:
      containers:
        - name: app
          image: example.com/app-{n}:1
---
apiVersion: v1
kind: Secret
metadata:
  name: valkey-{n}
stringData:
  password: example
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata:
  name: bus-{n}
spec:
  type: pubsub.redis
  version: v1
  metadata:
    - name: redisHost
      value: valkey:6379
    - name: redisPassword
      secretKeyRef:
        name: valkey-{n}{typo}
        key: password
---
apiVersion: dapr.io/v2alpha1
kind: Subscription
metadata:
  name: orders-{n}
spec:
  pubsubname: bus-{n}{typo}
  topic: orders
  routes:
    default: /orders
scopes:
  - app-{n}{typo}
"
        );
        documents.expect("a text grows");
    }
    text
}

/// The best of three runs.
fn time(objects: usize, is_wrong: bool) -> Duration {
    let file = tempfile::NamedTempFile::with_suffix(".yaml").expect("a file can be made");
    std::fs::write(&file, manifests(objects, is_wrong)).expect("the file can be written");
    let once = |_| {
        let start = Instant::now();
        let mut plugin = Command::new(env!("CARGO_BIN_EXE_kubectl-dapr"));
        let run = plugin.env_clear().args(["analyze", "--complete"]).arg(file.path()).output().expect("it starts");
        let [out, err] = [&run.stdout, &run.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        let errors = if is_wrong { objects / 2 } else { 0 };
        assert!(out.contains(&format!("{objects} objects: {errors} errors")), "{err}");
        start.elapsed()
    };
    (0..3).map(once).min().expect("three runs")
}

fn main() {
    for is_wrong in [false, true] {
        let [few, many] = [10_000, 100_000].map(|objects| time(objects, is_wrong));
        println!("with mistakes: {is_wrong}; 10,000 objects: {few:.2?}; 100,000 objects: {many:.2?}");
        assert!(many < few * 15, "not linear");
        assert!(cfg!(debug_assertions) || few <= Duration::from_secs(1), "too slow");
    }
}
